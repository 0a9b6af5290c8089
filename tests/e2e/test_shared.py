"""What the nodes of a local cluster have in common: ReadWriteMany volumes, and a registry for pods."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.bringup import clusters
from deploy.plan.state import State
from tests.e2e.cluster import Cluster, eventually, small_topology

pytestmark = [pytest.mark.needs("containerd"), pytest.mark.timeout(600), pytest.mark.minutes(2)]
CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared}
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
"""
POD = """
---
apiVersion: v1
kind: Pod
metadata: {name: NODE}
spec:
  nodeSelector: {kubernetes.io/hostname: NODE}
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 1000}
  containers:
  - {name: c, image: "busybox:1.35", command: [sleep, "9999"], volumeMounts: [{name: v, mountPath: /data}]}
  volumes: [{name: v, persistentVolumeClaim: {claimName: shared}}]
"""
WORKERS = ("worker-0", "worker-1")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster with a pod on each worker. `worker remove` needs the topology in the state folder."""
    folder = tmp_path_factory.mktemp("shared")
    document = yaml.safe_load(small_topology(folder, "shared").read_text())
    made = Cluster(clusters.write(folder / "state", document | {"pushFromPods": True}), folder / "state")
    try:
        made.hardway("up")
        made.kubectl("apply", "-f", "-", stdin=CLAIM + "".join(POD.replace("NODE", name) for name in WORKERS))
        made.kubectl("wait", "pods", *WORKERS, "--for=condition=Ready", "--timeout=100s")
        yield made
    finally:
        made.hardway("clean")


def shell(cluster: Cluster, pod: str, script: str) -> str:
    return cluster.kubectl("exec", pod, "--", "sh", "-c", script)


def test_a_pod_pushes_to_the_address_in_the_config_map(cluster: Cluster) -> None:
    found = cluster.get("-n", "kube-public", "configmap", "local-registry-hosting")
    address = yaml.safe_load(found["data"]["localRegistryHosting.v1"])["hostFromClusterNetwork"]
    digest, blobs = "sha256:" + hashlib.sha256(b"layer").hexdigest(), f"http://{address}/v2/app/blobs"
    begun = shell(cluster, "worker-0", f"wget -qS -O- --post-data= {blobs}/uploads/ 2>&1")
    upload = next(line.split()[1] for line in begun.splitlines() if "location:" in line.lower())
    request = (
        f"PUT {upload}&digest={digest} HTTP/1.0\\r\\nHost: {address}\\r\\nContent-Length: 5\\r\\n\\r\\nlayer"
    )
    script = f"(printf %b {json.dumps(request)}; sleep 2) | nc {address.replace(':', ' ')}"
    assert " 201 " in shell(cluster, "worker-0", script)
    assert shell(cluster, "worker-1", f"wget -qO- {blobs}/{digest}") == "layer"


def test_a_shared_volume_outlives_a_worker_and_a_restore(cluster: Cluster, tmp_path: Path) -> None:
    for name in WORKERS:
        shell(cluster, name, f"echo {name} >> /data/file")
    assert shell(cluster, "worker-0", "cat /data/file").split() == list(WORKERS)
    for name in WORKERS:
        shell(cluster, name, "(while :; do date > /data/$HOSTNAME; sleep 0.1; done) > /dev/null 2>&1 &")
    assert "shared" not in cluster.hardway("backup", str(tmp_path / "saved.tar")).replace(str(tmp_path), "")
    shell(cluster, "worker-0", "echo later >> /data/file")
    assert "could not be restored" not in cluster.hardway("restore", "--replace", str(tmp_path / "saved.tar"))
    cluster.hardway("up")
    assert shell(cluster, "worker-1", "cat /data/file").split() == list(WORKERS)

    claim = cluster.get("pvc", "shared")
    first = claim["metadata"]["annotations"]["volume.kubernetes.io/selected-node"]
    (other,) = set(WORKERS) - {first}
    cluster.hardway("worker", "remove", first, "--force")
    assert shell(cluster, other, "cat /data/file").split() == list(WORKERS)

    folder = State("shared", cluster.state).shared_volumes / claim["spec"]["volumeName"]
    assert folder.is_dir()
    cluster.kubectl("delete", f"pod/{other}", "pvc/shared")
    eventually("the volume is deleted", lambda: not cluster.get("pv")["items"], 60)
    assert not folder.exists()
