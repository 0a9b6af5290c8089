"""Secrets and tokens never reach the disk: also without containerd, without root, and after `up`."""

from __future__ import annotations

import json
import secrets

import pytest

from tests.e2e.cluster import Cluster, eventually, run
from tests.e2e.smallcluster import small_cluster

ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "p"},
    "spec": {
        "securityContext": {"runAsUser": 1000, "fsGroup": 2000},
        "containers": [
            {
                "name": "c",
                "image": "busybox:1.35",
                "command": ["sleep", "3600"],
                "volumeMounts": [{"name": "s", "mountPath": "/s"}],
            }
        ],
        "volumes": [{"name": "s", "secret": {"secretName": "s"}}],
    },
}


def seen_inside(cluster: Cluster) -> list[str]:
    script = f"stat -fc %T /s {ACCOUNT}; cat /s/word; test -s {ACCOUNT}/token"
    return cluster.kubectl("exec", "p", "--", "sh", "-c", script).split()


@pytest.mark.parametrize(
    "rootless",
    [False, True],
)
def test_secrets_stay_in_memory(rootless: bool) -> None:
    word = secrets.token_hex(12)
    with small_cluster("memory", rootless=rootless) as (cluster, _):
        cluster.kubectl("create", "secret", "generic", "s", f"--from-literal=word={word}")
        cluster.kubectl("apply", "-f", "-", stdin=json.dumps(POD))
        eventually("the pod has them", lambda: seen_inside(cluster) == ["tmpfs", "tmpfs", word], 180)
        node = cluster.get("pod", "p")["spec"]["nodeName"]
        summary = json.loads(cluster.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/stats/summary"))
        assert 0 < summary["node"]["memory"]["workingSetBytes"] < 1 << 30  # its own use, not the machine's
        cluster.hardway("down")
        places = [str(each) for each in cluster.state.glob("hosts/*/var-lib/kubelet")]
        assert places and run(["grep", "-rlF", word, *places], code=1) == ""
        cluster.hardway("up", timeout=300)
        eventually("the pod has them again", lambda: seen_inside(cluster) == ["tmpfs", "tmpfs", word], 180)
