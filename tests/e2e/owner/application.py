"""The owner's database and Secrets, and the record of what they must have."""

from __future__ import annotations

import base64
import json
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path

from deploy.access.api import Api, Unreachable
from tests.e2e.cluster import Cluster, eventually

# It counts in two volumes, one after the other. A copy of several moments has counts that are further apart.
# Like Redis, it keeps /cache only in its container, and saves that when it is asked to stop.
SERVER = """
trap 'cat /cache >> /data/saved; exit' TERM
touch /cache /data/rows /data/saved /data/count /log/count
count=$(wc -l < /data/count) logged=$(wc -l < /log/count)
case $((count - logged)) in 0) ;; 1) echo >> /log/count ;; *) echo "$count $logged" >> /data/torn ;; esac
echo $count >> /data/starts
while :; do echo >> /data/count; echo >> /log/count; sleep 0.5 & wait $!; done
"""
# One volume is of the default class. The other is a hostPath that is tied to its node.
MANIFESTS = f"""
apiVersion: v1
kind: PersistentVolume
metadata: {{name: log}}
spec:
  storageClassName: manual
  capacity: {{storage: 1Mi}}
  accessModes: [ReadWriteOnce]
  hostPath: {{path: /mnt/log}}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{{key: kubernetes.io/hostname, operator: In, values: [worker-0]}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db}}
spec:
  selector: {{matchLabels: {{app: db}}}}
  template:
    metadata: {{labels: {{app: db}}}}
    spec:
      containers:
      - name: db
        image: busybox:1.35
        command: {json.dumps(["sh", "-c", SERVER.replace("$(", "$$(")])}
        volumeMounts: [{{name: data, mountPath: /data}}, {{name: log, mountPath: /log}}]
  volumeClaimTemplates:
  - metadata: {{name: data}}
    spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Mi}}}}}}
  - metadata: {{name: log}}
    spec:
      storageClassName: manual
      accessModes: [ReadWriteOnce]
      resources: {{requests: {{storage: 1Mi}}}}
"""
LOOK = """
before=$(wc -l < /data/count); sleep 0.7
echo $before $(wc -l < /data/count); echo $(cat /data/rows); echo $(cat /data/saved /cache)
echo $(cat /data/starts); echo $(cat /data/torn 2> /dev/null)
"""
SECRETS = "/api/v1/namespaces/default/secrets"
RECOVERY = 300.0  # seconds until the database must run again


@dataclass(frozen=True)
class Seen:
    """What the running database has. `starts` has the count that it found at each start."""

    count: int
    rows: list[str]
    cached: list[str]
    starts: list[int]
    torn: str


@dataclass(frozen=True)
class Moment:
    """A backup's content. The count has grown during the command, from `earliest` to `latest`."""

    written: list[str]
    earliest: Seen
    latest: Seen


@dataclass
class Application:
    state: Path
    written: list[str] = field(default_factory=list)
    serial: int = 0

    def _kubectl(self, *words: str, stdin: str | None = None) -> str:
        return Cluster(Path(), self.state).kubectl(*words, stdin=stdin)

    def _request(self, method: str, path: str, body: dict | None = None) -> dict:
        """Each request has a new client, since the certificates may have changed."""
        api = replace(Api.from_kubeconfig(self.state / "pki/commands.kubeconfig"), timeout=30.0)
        with closing(api):
            return api.request(method, path, body)

    def install(self) -> None:
        self._kubectl("apply", "-f", "-", stdin=MANIFESTS)
        self.look()

    def write(self) -> None:
        """One more row, one more entry in the cache, and one more Secret."""
        self.serial += 1
        name = f"w{self.serial}"
        self._kubectl("exec", "db-0", "--", "sh", "-c", f"echo {name} | tee -a /cache >> /data/rows")
        self._request("POST", SECRETS, {"metadata": {"name": name}, "stringData": {"word": name}})
        self.written.append(name)

    def secrets(self) -> list[dict]:
        """All Secrets, once the API responds. One that it cannot decrypt is an error."""
        found: list[list[dict]] = []

        def read() -> bool:
            try:
                found.append(self._request("GET", SECRETS)["items"])
            except Unreachable as error:
                raise AssertionError(error) from None
            return True

        eventually("the API responds", read, RECOVERY)
        return found[0]

    def rewrite_secrets(self) -> None:
        for secret in self.secrets():
            self._request("PUT", f"{SECRETS}/{secret['metadata']['name']}", secret)

    def node(self) -> str:
        return str(self._request("GET", "/api/v1/namespaces/default/pods/db-0")["spec"]["nodeName"])

    def look(self) -> Seen:
        """Wait until the database runs and writes."""
        found: list[Seen] = []

        def writes() -> bool:
            counts, rows, cached, starts, torn = self._kubectl(
                "exec", "db-0", "--", "sh", "-c", LOOK
            ).splitlines()
            before, after = map(int, counts.split())
            found.append(Seen(after, rows.split(), cached.split(), list(map(int, starts.split())), torn))
            return after > before

        eventually("the database writes", writes, RECOVERY, pause=2.0)
        return found[-1]

    def check(self, *, has_saved: bool) -> Seen:
        """Exactly the acknowledged writes are there. The last one of the cache is, if it `has_saved`."""
        seen = self.look()
        assert seen.rows == self.written
        assert not seen.torn, "the volumes are of different moments"
        assert not has_saved or self.written[-1] in seen.cached, "the database had no time to save"
        words = {each["metadata"]["name"]: base64.b64decode(each["data"]["word"]) for each in self.secrets()}
        assert words == {name: name.encode() for name in self.written}
        return seen

    def check_restored(self, moment: Moment) -> None:
        self.written = list(moment.written)
        found = self.check(has_saved=False).starts[len(moment.earliest.starts)]
        assert moment.earliest.count <= found <= moment.latest.count
