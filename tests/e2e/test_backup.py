"""A pod on a loaded image has its data after `backup`, `clean`, `restore` and `up`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.e2e.cluster import CONTROLLERS, Cluster, eventually

pytestmark = pytest.mark.own_cluster(hosts=(*CONTROLLERS, "worker-0", "balancer"))

CONTAINER = {
    "name": "c",
    "image": "diary:1",
    "command": ["sleep", "9999"],
    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
DIARY = {
    "apiVersion": "apps/v1",
    "kind": "StatefulSet",
    "metadata": {"name": "diary"},
    "spec": {
        "selector": {"matchLabels": {"app": "diary"}},
        "template": {"metadata": {"labels": {"app": "diary"}}, "spec": {"containers": [CONTAINER]}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": CLAIM}],
    },
}


def test_a_restored_pod_has_its_image_and_its_data(cluster: Cluster, tmp_path: Path) -> None:
    def inside(script: str, code: int | None = 0) -> str:
        return cluster.kubectl("exec", "diary-0", "--", "sh", "-c", script, code=code)

    (tmp_path / "files").mkdir()
    (tmp_path / "files/first").write_text("of the image\n")
    cluster.hardway("load", str(tmp_path / "files"), "--as", "diary:1", "--base", "busybox", "--to", "/files")
    (tmp_path / "diary.json").write_text(json.dumps(DIARY))
    cluster.kubectl("apply", "-f", str(tmp_path / "diary.json"))
    eventually("the pod runs", lambda: "of the image" in inside("cat /files/first", None), 180)
    inside("echo of the volume > /data/second")
    cluster.hardway("backup", str(tmp_path / "lab.tar"))
    cluster.hardway("clean")
    assert "not be restored" not in cluster.hardway("restore", str(tmp_path / "lab.tar"))
    cluster.hardway("up")
    both = "of the image\nof the volume"
    eventually("the pod runs again", lambda: both in inside("cat /files/first /data/second", None), 180)
