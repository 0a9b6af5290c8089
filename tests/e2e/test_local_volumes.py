"""The kubelet binds a local directory for each pod: also without containerd, and without root."""

from __future__ import annotations

import pytest

from tests.e2e.cluster import Cluster, eventually
from tests.e2e.smallcluster import small_cluster

CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: p}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1000, fsGroup: 2000}
  containers:
  - name: c
    image: busybox:1.35
    command: [sh, -c, "(echo written >> /data/file) 2>/dev/null; cat /data/file"]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""


def run_pod(cluster: Cluster) -> list[str]:
    cluster.kubectl("apply", "-f", "-", stdin=POD)
    eventually("the pod ends", lambda: cluster.get("pod", "p")["status"]["phase"] == "Succeeded", 180)
    lines = cluster.kubectl("logs", "p").split()
    cluster.kubectl("delete", "pod", "p")
    return lines


@pytest.mark.parametrize(
    "rootless",
    [False, True],
)
def test_the_files_stay_and_the_mount_options_count(rootless: bool) -> None:
    with small_cluster("binds", rootless=rootless) as (cluster, _):
        cluster.kubectl("apply", "-f", "-", stdin=CLAIM)
        assert run_pod(cluster) == ["written"]
        volume = cluster.get("pvc", "data")["spec"]["volumeName"]
        cluster.kubectl("patch", "pv", volume, "--patch", '{"spec": {"mountOptions": ["ro"]}}')
        assert run_pod(cluster) == ["written"]
