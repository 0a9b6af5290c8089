"""A real Redis, on the default storage class, keeps every write that it has acknowledged."""

from __future__ import annotations

import contextlib
import shutil
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from deploy.images import python
from deploy.system import pinned
from tests.e2e.cluster import Cluster, eventually
from tests.programs import pins

pytestmark = [
    pytest.mark.own_cluster(hosts=("controller-0", "worker-0", "balancer")),
    pytest.mark.needs("redis-cli"),
    pytest.mark.minutes(2),
]

DATABASE = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 1500}
      containers:
      - name: redis
        image: redis:test
        command: [redis-server, --dir, /data, --appendonly, "yes", --appendfsync, always]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
# With its default settings, Redis writes to its disk only now and then, and when it is asked to stop.
CACHE = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: cache}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: cache}
spec:
  containers:
  - name: redis
    image: redis:test
    command: [redis-server]
    workingDir: /data
    lifecycle: {preStop: {exec: {command: [redis-cli, set, hook, ran]}}}
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: cache}}]
"""
BACKUP = """
apiVersion: v1
kind: Pod
metadata: {name: backup}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 2000, fsGroup: 2000, supplementalGroups: [1500]}
  containers:
  - name: backup
    image: redis:test
    command: [sh, -c, "redis-check-rdb /data/dump.rdb && ! touch /data/new"]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data-db-0, readOnly: true}}]
"""


def load_image(cluster: Cluster, folder: Path) -> None:
    root = pinned.folder_of(pins.REDIS) / "root"
    server, client = root / "usr/bin/redis-check-rdb", root / "usr/bin/redis-cli"
    files = {"bin/redis-server": server, "bin/redis-check-rdb": server, "bin/redis-cli": client}
    for library in python.libraries([server, client], needed_from=list(root.glob("usr/lib/*-linux-*"))):
        files[str(library.relative_to(root if library.is_relative_to(root) else "/"))] = library
    for name, source in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, folder / name)
    cluster.hardway("load", str(folder), "--as", "redis:test", "--base", "busybox", "--to", "/")


class Client:
    """Appends to lists. Redis acknowledges each write with the new length."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.acknowledged: list[int] = []

    def shell(self, script: str, code: int | None = 0) -> str:
        return self._cluster.kubectl("exec", "db-0", "--", "sh", "-c", script, code=code)

    def write(self) -> int:
        output = self.shell(f"redis-cli -r 100 -i 0.02 rpush list-{len(self.acknowledged)} x", code=None)
        self.acknowledged.append(
            max((int(line) for line in output.splitlines() if line.isdigit()), default=0)
        )
        return self.acknowledged[-1]

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        """Write during the block. Afterwards Redis must take writes again, and have all earlier ones."""
        done = threading.Event()

        def keep_writing() -> None:
            while not done.is_set():
                if not self.write():
                    done.wait(2)

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(keep_writing)
            try:
                yield
            finally:
                done.set()
            writer.result()
        eventually("Redis takes writes", self.write, 180)
        lengths = self.shell(
            f"for n in $(seq 0 {len(self.acknowledged) - 1}); do redis-cli llen list-$n; done"
        )
        pairs = zip(map(int, lengths.split()), self.acknowledged, strict=True)
        assert [(stored, promised) for stored, promised in pairs if stored < promised] == []


@pytest.mark.timeout(900)
def test_no_acknowledged_write_is_lost(cluster: Cluster, tmp_path: Path) -> None:
    load_image(cluster, tmp_path / "image")
    cluster.kubectl("apply", "-f", "-", stdin=DATABASE)
    cluster.kubectl("rollout", "status", "statefulset/db")
    client = Client(cluster)
    eventually("Redis takes writes", client.write)
    client.shell("redis-cli save; umask 077; echo secret > /data/key")
    first = cluster.get("pod", "db-0")

    with client.writing():
        cluster.kubectl("apply", "-f", "-", stdin=BACKUP)
        eventually("the backup", lambda: cluster.get("pod", "backup")["status"]["phase"] == "Succeeded")
    assert client.shell("stat -c '%g %a' /data/key").strip() == "1500 600"

    with client.writing():
        cluster.hardway("kill", first["spec"]["nodeName"], "kubelet")
        cluster.kubectl("delete", "pod", "backup")
        cluster.kubectl("apply", "-f", "-", stdin=BACKUP)
        eventually("a new kubelet", lambda: cluster.get("pod", "backup")["status"]["phase"] == "Succeeded")
    assert client.shell("stat -c '%g %a' /data/key").strip() == "1500 600"
    assert cluster.get("pod", "db-0")["status"]["containerStatuses"][0]["restartCount"] == 0

    with client.writing():
        cluster.kubectl("rollout", "restart", "statefulset/db")
        cluster.kubectl("rollout", "status", "statefulset/db")
    assert cluster.get("pod", "db-0")["metadata"]["uid"] != first["metadata"]["uid"]

    def cache(*words: str) -> list[str]:
        return cluster.kubectl("exec", "cache", "--", "redis-cli", *words).split()

    cluster.kubectl("apply", "-f", "-", stdin=CACHE)
    eventually("the cache takes a write", lambda: cache("set", "last", "write") == ["OK"], 180)
    with client.writing():
        cluster.hardway("down")
        cluster.hardway("up")
    eventually("the cache has its last write", lambda: cache("mget", "last", "hook") == ["write", "ran"], 180)
    print(f"{sum(client.acknowledged)} acknowledged writes")
