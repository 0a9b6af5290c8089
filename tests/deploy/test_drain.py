"""Draining a worker before it is removed, with a small simulated API."""

from __future__ import annotations

from typing import Any, cast

import pytest

from deploy.access.api import Api, APIError
from deploy.bringup.drain import Drain, DrainError
from tests.deploy.backup.objects import volume

RS = {"kind": "ReplicaSet", "name": "web", "uid": "rs"}


def pod(name: str, node: str, *, owner: dict[str, str] | None = None, **metadata: Any) -> dict[str, Any]:
    owners = [owner] if owner else []
    return {
        "metadata": {
            "namespace": "default",
            "name": name,
            "uid": name,
            "ownerReferences": owners,
            **metadata,
        },
        "spec": {"nodeName": node},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    }


class Cluster:
    """Evicts pods at once if the budget allows it. Pods of a ReplicaSet are replaced on the node `other`."""

    def __init__(self, *pods: dict[str, Any], budget: bool = True, replaces: bool = True) -> None:
        self.pods = {each["metadata"]["name"]: each for each in pods}
        self.budget, self.replaces = budget, replaces
        self.said: list[str] = []

    def request(self, method: str, path: str, body: Any = None, kind: str = "") -> None:
        self.said.append(f"{method} {path}")
        if path.endswith("/eviction"):
            if not self.budget:
                raise APIError(429, "Cannot evict pod as it would violate the pod's disruption budget.")
            gone = self.pods.pop(body["metadata"]["name"])
            if gone["metadata"]["ownerReferences"] and self.replaces:
                self.pods["new"] = pod("new", "other", owner=RS)

    def get(self, path: str) -> Any:
        if path.endswith("/persistentvolumes"):
            return {"items": [volume("pvc-a", "old")]}
        if "replicasets" in path:
            return {"spec": {"replicas": 1}}
        if "fieldSelector" in path:
            return {"items": [each for each in self.pods.values() if each["spec"]["nodeName"] == "old"]}
        if path.endswith("/pods"):
            return {"items": list(self.pods.values())}
        name = path.rpartition("/")[2]
        if name not in self.pods:
            raise APIError(404, "not found")
        return self.pods[name]


def drain(cluster: Cluster, timeout: float = 5.0) -> list[str]:
    moved: list[str] = []
    Drain(cast(Api, cluster), "old", timeout, moved.append).run()
    return moved


def test_pods_move_one_after_another_and_daemons_stay() -> None:
    daemon = {"kind": "DaemonSet", "name": "d", "uid": "d"}
    mirror = {"annotations": {"kubernetes.io/config.mirror": "x"}}
    cluster = Cluster(
        pod("web-0", "old", owner=RS),
        pod("plain", "old"),
        pod("agent", "old", owner=daemon),
        pod("static", "old", **mirror),
        pod("far", "other"),
    )
    assert drain(cluster) == ["default/web-0 has moved", "default/plain is evicted"]
    assert cluster.said[0] == "PATCH /api/v1/nodes/old"
    assert set(cluster.pods) == {"agent", "static", "far", "new"}


def test_a_pod_that_must_wait_for_its_volume_is_not_said_to_have_moved() -> None:
    database = pod("db", "old", owner=RS)
    database["spec"]["volumes"] = [{"name": "v", "persistentVolumeClaim": {"claimName": "of-pvc-a"}}]
    assert drain(Cluster(database, replaces=False)) == ["default/db is evicted; its volume is on old"]


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"budget": False}, "old: pod default/web-0 cannot be evicted; the node stays"),
        ({"replaces": False}, "old: nothing replaces pod default/web-0"),
    ],
)
def test_what_keeps_a_worker(monkeypatch: pytest.MonkeyPatch, options: dict[str, bool], said: str) -> None:
    monkeypatch.setattr("deploy.bringup.drain.POLL", 0)
    with pytest.raises(DrainError, match=said):
        drain(Cluster(pod("web-0", "old", owner=RS), **options), timeout=0.01)
