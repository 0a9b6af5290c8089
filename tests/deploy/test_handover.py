"""The volumes of a former worker get to another, even if the command is killed at any request."""

from __future__ import annotations

import contextlib
import copy
import itertools
from pathlib import Path
from typing import Any, cast

import pytest

from apimachinery.objects import Object
from deploy import topology
from deploy.access.api import Api, APIError, Unreachable
from deploy.bringup import clusters, handover
from deploy.bringup.handover import VOLUMES, Handover
from deploy.inventory import objects, volumes
from deploy.plan import sizes
from deploy.plan.state import State
from tests.deploy.backup.objects import by_hand, volume

BEFORE = topology.load(clusters.DEFAULT)
AFTER = topology.parse(sizes.without_worker(clusters.read(clusters.DEFAULT), "worker-0"))
FOLDERS = ("var-lib/local-path/pvc-a", "root/mnt/tied", "root/mnt/loose")


class Cluster:
    """An API with PersistentVolumes that have finalizers. It stops responding after `writes` writes."""

    def __init__(self, writes: int = -1) -> None:
        found = (
            volume("pvc-a", "worker-0"),
            by_hand("tied", "/mnt/tied", "worker-0"),
            by_hand("loose", "/mnt/loose"),
        )
        self.volumes = {each["metadata"]["name"]: each for each in found}
        self.writes = writes

    def get(self, path: str) -> Any:
        if path == "/api/v1/nodes":
            return {"items": [{"metadata": {"name": "worker-1"}, "spec": {"unschedulable": True}}]}
        if not path.startswith(f"{VOLUMES}/"):
            return {"items": copy.deepcopy(list(self.volumes.values())) if path == VOLUMES else []}
        if Path(path).name not in self.volumes:
            raise APIError(404, "not found")
        return self.volumes[Path(path).name]

    def request(self, method: str, path: str, body: Any = None, kind: str = "") -> None:
        self.writes -= 1
        if self.writes == -1:
            raise Unreachable("killed")
        if method == "POST":
            assert self.volumes.setdefault(body["metadata"]["name"], body) is body
        elif path.startswith(VOLUMES):
            self._change(self.get(path), method, body)

    def _change(self, found: Object, method: str, body: Any) -> None:
        if method == "DELETE":
            assert found["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
            found["metadata"]["deletionTimestamp"] = "now"
        elif "spec" in body:
            found["spec"] |= body["spec"]
        else:
            del self.volumes[found["metadata"]["name"]]


def state_with_data(root: Path) -> State:
    state = State("lab", root)
    for folder in FOLDERS:
        (state.host("worker-0") / folder).mkdir(parents=True)
    return state


def test_a_handover_goes_on_after_any_request(tmp_path: Path) -> None:
    for writes in itertools.count():
        state, cluster, said = state_with_data(tmp_path / str(writes)), Cluster(writes), list[str]()
        with contextlib.suppress(Unreachable):
            Handover(AFTER, state, said.append).run(cast(Api, cluster))
        was_killed, cluster.writes = handover.is_unfinished(state), -1
        Handover(AFTER, state, said.append).after_the_start(cast(Api, cluster))
        assert cluster.volumes["pvc-a"]["spec"] == volume("pvc-a", "worker-2")["spec"]
        assert volumes.host_of(cluster.volumes["tied"]) == "worker-2"
        assert [(state.host("worker-2") / folder).exists() for folder in FOLDERS] == [True, True, False]
        assert said[-1].endswith(
            f"of-loose: its data of worker-0 stays in {state.host('worker-0') / FOLDERS[2]}"
        )
        if not was_killed:
            assert writes > 8
            break


def test_the_folder_of_another_volume_is_not_overwritten(tmp_path: Path) -> None:
    state, cluster, said = state_with_data(tmp_path), Cluster(), list[str]()
    (state.host("worker-2") / "root/mnt/tied").mkdir(parents=True)
    Handover(AFTER, state, said.append).after_the_start(cast(Api, cluster))
    assert volumes.host_of(cluster.volumes["tied"]) == "worker-0"
    assert any("of-tied: its data of worker-0 stays in" in line for line in said)


def test_a_volume_inside_another_does_not_keep_that_one_from_moving(tmp_path: Path) -> None:
    state, cluster = state_with_data(tmp_path), Cluster()
    cluster.volumes = {"inner": by_hand("inner", "/mnt/tied/inner", "worker-0"), **cluster.volumes}
    for name in ("inner", "outer"):
        (state.host("worker-0") / "root/mnt/tied" / name).mkdir()
    Handover(AFTER, state, lambda line: None).run(cast(Api, cluster))
    assert sorted(path.name for path in state.host("worker-2").glob("root/mnt/tied/*")) == ["inner", "outer"]


def test_a_renamed_worker_gets_all_its_volumes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    document = clusters.read(clusters.DEFAULT)
    next(host for host in document["hosts"] if host["name"] == "worker-0")["name"] = "renamed"
    state, api = state_with_data(tmp_path), cast(Api, Cluster())
    monkeypatch.setattr(objects, "from_members", lambda *_: objects.from_api(api))
    work = Handover(topology.parse(document), state, lambda line: None)
    work.before_the_start(BEFORE)
    assert (state.host("renamed") / "root/mnt/loose").exists(), "a pod must not find it empty"
    work.after_the_start(api)
    assert all((state.host("renamed") / folder).exists() for folder in FOLDERS)
