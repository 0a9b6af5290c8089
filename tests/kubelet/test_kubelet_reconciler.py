"""The life of a disk in the kubelet, with calls that fail. The simulated driver judges their order."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from grpc import StatusCode

from componentbase import mountinfo, virtualtime
from componentbase.clock import RealClock
from componentbase.csi.volumes import unique_name
from componentbase.tasks import Background
from hardway.simulation.storage.driver import Failure, SimulatedDriver
from hardway.simulation.storage.services import rpc_error
from kubelet.objects.payload import VolumeError
from kubelet.volumes.attachments import Attachment
from kubelet.volumes.claims import Backing
from kubelet.volumes.csi import driver as driver_client
from kubelet.volumes.csi.records import Records
from kubelet.volumes.csi.volumes import CsiVolumes
from kubelet.volumes.expansion import Expander
from kubelet.volumes.reconciler import Reconciler
from tests.kubelet.disks import pod_volume

DISK = unique_name("d", "disk")
LATER = 200  # seconds, after which each retry has come


class Node:
    """A reconciler whose disks are attached. `failures` are by method, and strike only the handle `disk`."""

    def __init__(self, root: Path, tasks: Background) -> None:
        self.root, self.tasks = root, tasks
        self.pods: list[str] = []
        self.failures: dict[str, Failure | StatusCode] = {}
        self.driver = SimulatedDriver({"n": "east"}, call_seconds=0.2)
        self.driver.choose_failure = self._choose_failure
        for handle in ("disk", "other"):
            disk = self.driver.add_disk(handle)
            disk.attached, disk.size = {"n"}, 4096
        self.attachments = mock.AsyncMock(**{"wait.return_value": Attachment("first")})
        self.spec: dict[str, Any] = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Ki"}}
        self.status: dict[str, Any] = {"capacity": {"storage": "1Ki"}}

    def _choose_failure(self, call: Any) -> Failure | None:
        failure = self.failures.get(call.method) if call.handle == "disk" else None
        if isinstance(failure, StatusCode):
            raise rpc_error(failure, "refused")
        return failure

    async def start(self, *reported: str) -> None:
        """Start the kubelet, or kill and start it. `reported` is the Node's `volumesInUse`."""
        self.tasks.cancel()
        with mock.patch.object(driver_client, "connect", lambda _: self.driver.channel("n")):
            client = driver_client.Driver("d", "")
        await client.introduce()
        objects = mock.AsyncMock(**{"csi_driver.return_value": None})
        csi = CsiVolumes(Records(self.root, "n"), mock.Mock(get=lambda _: client), self.attachments, objects)
        expander = Expander(mock.Mock(get=self._get, update=self._update), RealClock(), mock.Mock())
        node = {"status": {"volumesInUse": list(reported)}}
        self.reconciler = Reconciler([csi], expander, lambda: node, mock.AsyncMock(), RealClock(), self.tasks)
        self.reconciler.in_use()
        self.tasks.spawn("expansion", self.reconciler.run())
        self.driver.calls.clear()

    async def _get(self, gvr: object, *_: object) -> Any:
        """The claim and the volume share their spec here."""
        return copy.deepcopy({"metadata": {}, "spec": self.spec, "status": self.status})

    async def _update(self, gvr: object, claim: Any, subresource: str) -> Any:
        self.status = claim["status"]
        return claim

    async def mount(self, uid: str, handle: str = "disk", name: str = "pv", **how: bool) -> None:
        self.pods.append(uid)
        source = {"driver": "d", "volumeHandle": handle}
        volume = {"metadata": {"name": name}, "spec": {**self.spec, "csi": source}}
        backing = Backing("csi", source, name, volume=volume, claim=await self._get(None))
        await self.reconciler.mount(pod_volume(uid, backing, **how))

    def enlarge(self) -> None:
        size = {"storage": "2Ki"}
        self.spec |= {"capacity": size, "resources": {"requests": size}}
        self.status |= {
            "allocatedResources": size,
            "allocatedResourceStatuses": {"storage": "NodeResizePending"},
        }

    def calls(self) -> str:
        return " ".join(call.method.removeprefix("Node").removesuffix("Volume") for call in self.driver.calls)

    def mounted_below(self, directory: Path) -> list[str]:
        return [path for path in self.driver.mount_points("n") if Path(path).is_relative_to(directory)]


def play(root: Path, scenario: Callable[[Node], Awaitable[None]]) -> None:
    """After the scenario all faults end and all pods terminate. Then nothing may be left."""

    async def whole() -> None:
        async with Background("kubelet") as tasks:
            node = Node(root, tasks)
            with mock.patch.object(mountinfo, "mounted_below", node.mounted_below):
                await node.start()
                await scenario(node)
                node.failures.clear()
                for uid in node.pods:
                    await node.reconciler.unmount(uid)
                await asyncio.sleep(LATER)
            assert node.driver.violations == node.reconciler.in_use() == node.mounted_below(root) == []

    virtualtime.run(whole())
    assert not list(root.rglob("vol_data.json"))


@pytest.mark.parametrize(
    ("method", "failures", "calls"),
    [
        ("NodeStageVolume", [Failure.ERROR], "Stage"),
        ("NodeStageVolume", [Failure.LOST_REQUEST], "Stage Unstage"),
        ("NodeStageVolume", [Failure.LOST_RESPONSE, Failure.ERROR], "Stage Stage Unstage"),
        ("NodePublishVolume", [Failure.ERROR], "Stage Publish Unstage"),
        (
            "NodePublishVolume",
            [Failure.LOST_RESPONSE, Failure.ERROR],
            "Stage Publish Publish Unpublish Unstage",
        ),
    ],
)
def test_only_what_may_have_happened_is_undone(
    tmp_path: Path, method: str, failures: Any, calls: str
) -> None:
    async def scenario(node: Node) -> None:
        for failure in failures:
            node.failures[method] = failure
            with pytest.raises((VolumeError, OSError), match="rpc error"):
                await node.mount("a")
        await node.reconciler.unmount("a")
        assert node.calls() == calls

    play(tmp_path, scenario)


@pytest.mark.parametrize("failure", [*Failure, StatusCode.NOT_FOUND])
def test_a_disk_is_in_use_until_it_is_unstaged(tmp_path: Path, failure: Any) -> None:
    async def scenario(node: Node) -> None:
        await node.mount("a")
        node.failures["NodeUnstageVolume"] = failure
        await node.reconciler.unmount("a")
        assert node.reconciler.in_use() == [DISK]
        await node.start()
        await asyncio.sleep(5)
        assert node.reconciler.in_use() == [DISK]
        await node.mount("b")
        assert node.calls().endswith("Unstage Stage Publish")

    play(tmp_path, scenario)


def test_a_disk_that_does_not_exist_holds_no_pod(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        node.failures = {
            "NodePublishVolume": Failure.LOST_REQUEST,
            "NodeUnpublishVolume": StatusCode.NOT_FOUND,
        }
        with pytest.raises(OSError, match="UNAVAILABLE"):
            await node.mount("a")
        await node.reconciler.unmount("a")
        assert node.reconciler.in_use() == []

    play(tmp_path, scenario)


def test_a_stuck_volume_holds_no_other(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.mount("a")
        await node.mount("a", "other", "second")
        node.failures["NodeUnpublishVolume"] = Failure.ERROR
        with pytest.raises(OSError, match='TearDown failed for volume "pv"'):
            await node.reconciler.unmount("a")
        assert node.reconciler.in_use() == [DISK]

    play(tmp_path, scenario)


def test_a_disk_for_one_pod_waits_for_the_first_also_after_a_restart(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        node.spec["accessModes"] = ["ReadWriteOncePod"]
        results = await asyncio.gather(node.mount("a"), node.mount("b"), return_exceptions=True)
        assert results.count(None) == 1
        winner, loser = "ab" if results[0] is None else "ba"
        await node.start()
        with pytest.raises(VolumeError, match="already in use by another pod"):
            await node.mount(loser)
        await node.mount(winner, has_started=True)
        assert node.calls() == ""
        await node.reconciler.unmount(winner)
        await node.mount(loser)

    play(tmp_path, scenario)


def test_damaged_records_give_no_disk_away(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.mount("a")
        for file in node.root.rglob("vol_data.json"):
            file.write_text("{")
        await node.start(DISK)
        await asyncio.sleep(LATER)
        assert (node.calls(), node.reconciler.in_use()) == ("", [DISK])
        await node.mount("a", has_started=True)

    play(tmp_path, scenario)


def test_a_replaced_volume_is_not_mounted_over_the_old_one(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.mount("a")
        await node.start()
        with pytest.raises(VolumeError, match="the pod still has"):
            await node.mount("a", "other", has_started=True)

    play(tmp_path, scenario)


def test_a_disk_is_staged_once_for_each_attachment(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.mount("a")
        await node.mount("b")
        node.attachments.wait.return_value = Attachment("second")
        await node.mount("c")
        assert node.calls() == "Stage Publish Publish Stage Publish"

    play(tmp_path, scenario)


def test_a_disk_is_expanded_before_a_writer_gets_it(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        node.enlarge()
        await node.mount("reader", read_only=True)
        await node.mount("writer")
        assert (node.calls(), node.status["capacity"]) == ("Stage Publish Publish Expand", {"storage": "2Ki"})

    play(tmp_path, scenario)


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize(("mode", "expansions"), [("ReadWriteMany", 1), ("ReadWriteOnce", 0)])
def test_each_node_expands_a_shared_disk(tmp_path: Path, mode: str, expansions: int, restart: bool) -> None:
    async def scenario(node: Node) -> None:
        node.spec["accessModes"] = [mode]
        await node.mount("a")
        node.enlarge()
        node.status |= {"capacity": {"storage": "2Ki"}, "allocatedResourceStatuses": {}}
        if restart:
            await node.start()
            await node.mount("a", has_started=True)
        await asyncio.sleep(LATER)
        assert node.calls().count("Expand") == expansions

    play(tmp_path, scenario)


def test_a_driver_that_expands_nothing_in_use_is_asked_once(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        node.enlarge()
        node.failures["NodeExpandVolume"] = StatusCode.FAILED_PRECONDITION
        await node.mount("a")
        await asyncio.sleep(LATER)
        assert node.calls() == "Stage Publish Expand"

    play(tmp_path, scenario)


def test_a_failing_expansion_is_given_up_for_another_size(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.mount("a")
        node.enlarge()
        node.failures["NodeExpandVolume"] = Failure.ERROR
        for size, stage in (("2Ki", "NodeResizeInProgress"), ("1500", "NodeResizeInfeasible")):
            node.spec["resources"] = {"requests": {"storage": size}}
            await asyncio.sleep(LATER)
            assert node.status["allocatedResourceStatuses"] == {"storage": stage}
            assert [each["type"] for each in node.status["conditions"]] == ["NodeResizeError"]

    play(tmp_path, scenario)
