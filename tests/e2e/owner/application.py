"""The owner's database and Secrets, and the record of what they must have."""

from __future__ import annotations

import base64
import json
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from deploy.access.api import Api, Unreachable
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.owner.recipes import Recipe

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
# Two replicas on a loaded image. They never share a worker, and only one may be down.
REPLICATED = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {disk: fast}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: shop}}}
      containers:
      - name: shop
        image: shop:1
        command: [sh, -c, "touch /data/rows; exec httpd -f -p 8080 -h /"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: shop}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: shop}}}
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec: {selector: {app: shop}, ports: [{port: 8080}]}
"""
REPLICAS = ("shop-0", "shop-1")
ASK = "for at; do echo $(wget -q -T 10 -O - http://$at:8080/app/build http://$at:8080/data/rows); done"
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
class Settings:
    """What the owner has set up: the image's build, the number of IP families, and recipes by their names."""

    build: str = ""
    families: int = 1
    recipes: dict[str, Recipe] = field(default_factory=dict)


@dataclass(frozen=True)
class Moment:
    """A backup's content. The count has grown during the command, from `earliest` to `latest`."""

    written: list[str]
    earliest: Seen
    latest: Seen
    settings: Settings
    topology: dict


@dataclass
class Application:
    state: Path
    written: list[str] = field(default_factory=list)
    serial: int = 0
    settings: Settings = field(default_factory=Settings)

    def kubectl(self, *words: str, stdin: str | None = None) -> str:
        return Cluster(Path(), self.state).kubectl(*words, stdin=stdin)

    def _request(self, method: str, path: str, body: dict | None = None) -> dict:
        """Each request has a new client, since the certificates may have changed."""
        api = replace(Api.from_kubeconfig(self.state / "pki/commands.kubeconfig"), timeout=30.0)
        with closing(api):
            return api.request(method, path, body)

    def install(self) -> None:
        self.kubectl("apply", "-f", "-", stdin=f"{MANIFESTS}---{REPLICATED}")
        self.check(has_saved=False)

    def write(self) -> None:
        """One more row, one more entry in the cache, and one more Secret."""
        self.serial += 1
        name = f"w{self.serial}"
        self.kubectl("exec", "db-0", "--", "sh", "-c", f"echo {name} | tee -a /cache >> /data/rows")
        for pod in REPLICAS:
            self.kubectl("exec", pod, "--", "sh", "-c", f"echo {name} >> /data/rows")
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
            counts, rows, cached, starts, torn = self.kubectl(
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
        eventually("both replicas serve their data", self._replicas_serve, RECOVERY, pause=3.0)
        for name, recipe in self.settings.recipes.items():
            eventually(f"the recipe {name} works", partial(recipe.works, self.state), RECOVERY, pause=3.0)
        return seen

    def _replicas_serve(self) -> bool:
        """Ask from another pod: each replica in each IP family, and their Service."""
        *pods, service = Cluster(Path(), self.state).get(*(f"pod/{pod}" for pod in REPLICAS), "service/shop")[
            "items"
        ]
        addresses = [each["ip"] for pod in pods for each in pod["status"].get("podIPs", ())]
        assert len(addresses) == len(REPLICAS) * self.settings.families, addresses
        hosts = [f"[{each}]" if ":" in each else each for each in (*addresses, service["spec"]["clusterIP"])]
        answers = self.kubectl("exec", "db-0", "--", "sh", "-c", ASK, "sh", *hosts).splitlines()
        assert answers == [" ".join([self.settings.build, *self.written])] * len(hosts), answers
        return True

    def check_restored(self, moment: Moment) -> None:
        self.written, self.settings = list(moment.written), moment.settings
        found = self.check(has_saved=False).starts[len(moment.earliest.starts)]
        assert moment.earliest.count <= found <= moment.latest.count
