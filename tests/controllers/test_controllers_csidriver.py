"""The CSI driver: its services against the specification, then provisioner and resizer with the binder."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import grpc
import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.objects import Object
from componentbase.csi.pb import csi_pb2 as pb
from componentbase.mountinfo import mounted_below, unmount
from controllers.csidriver import plan as p
from controllers.csidriver.capacity import CapacityController
from controllers.csidriver.provisioner import ProvisionerController
from controllers.csidriver.resizer import ResizerController
from controllers.csidriver.services import EPHEMERAL, TOPOLOGY, Controller, Node
from controllers.csidriver.store import Store
from controllers.localpath.plan import Settings, volume_name
from controllers.runtime import Context, TryAgain
from controllers.volumeprotection import VolumeProtectionController
from controllers.volumes.binder import VolumeBinderController
from kubeclient import resources as r
from tests.controllers import make
from tests.controllers.bench import BROKEN, EXISTS, GONE, Bench
from tests.controllers.conftest import run
from tests.controllers.volumes import bound, claim, storage_class
from tests.controllers.world import World

NAME = "csi.hardway.dev"
SETTINGS = Settings(provisioner=NAME)
HERE = pb.Topology(segments={TOPOLOGY: "n1"})
CLASS = storage_class("csi", NAME, "WaitForFirstConsumer")
USAGE = pb.VolumeCapability(
    mount=pb.VolumeCapability.MountVolume(), access_mode=pb.VolumeCapability.AccessMode(mode=1)
)
Code = grpc.StatusCode


class Local:
    """A service without a socket. Its refusals are those of gRPC."""

    def __init__(self, service: Any) -> None:
        self._service = service

    def abort(self, code: Code, text: str) -> None:
        raise grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), text)

    def __getattr__(self, method: str) -> Any:
        async def call(request: Any, timeout: float = 0) -> Any:
            return getattr(self._service, method)(request, self)

        return call

    def run(self, method: str, request: Any) -> Any:
        return getattr(self._service, method)(request, self)

    def refusal(self, method: str, request: Any) -> tuple[Code, str]:
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            self.run(method, request)
        return caught.value.code(), str(caught.value.details())


def wanted(name: str = "v", size: int = 4096, **more: Any) -> pb.CreateVolumeRequest:
    more = {"volume_capabilities": [USAGE], "capacity_range": pb.CapacityRange(required_bytes=size)} | more
    return pb.CreateVolumeRequest(name=name, **more)


def test_volumes_are_created_once_and_grow_in_two_steps(tmp_path: Path) -> None:
    disk = Store(tmp_path)
    driver, node = Local(Controller(disk, "n1")), Local(Node(disk, "n1"))
    made = driver.run("CreateVolume", wanted()).volume
    assert (made.volume_id, made.capacity_bytes, list(made.accessible_topology)) == ("v", 4096, [HERE])
    assert driver.run("CreateVolume", wanted()).volume == made
    assert driver.refusal("CreateVolume", wanted(size=8192))[0] is Code.ALREADY_EXISTS
    more = pb.CapacityRange(required_bytes=8192)
    grown = driver.run(
        "ControllerExpandVolume", pb.ControllerExpandVolumeRequest(volume_id="v", capacity_range=more)
    )
    assert (grown.capacity_bytes, grown.node_expansion_required) == (8192, True)
    disk.data("v").joinpath("file").write_bytes(b"x" * 100)
    place = {"volume_id": "v", "volume_path": "/unused"}
    (before,) = node.run("NodeGetVolumeStats", pb.NodeGetVolumeStatsRequest(**place)).usage
    assert before.total == 4096 and before.used > 0
    assert node.run("NodeExpandVolume", pb.NodeExpandVolumeRequest(**place)).capacity_bytes == 8192
    (after,) = node.run("NodeGetVolumeStats", pb.NodeGetVolumeStatsRequest(**place)).usage
    assert after.total == 8192
    for _ in range(2):
        driver.run("DeleteVolume", pb.DeleteVolumeRequest(volume_id="v"))
    assert not list(tmp_path.iterdir())


BLOCK = pb.VolumeCapability(block=pb.VolumeCapability.BlockVolume(), access_mode=USAGE.access_mode)
SHARED = pb.VolumeCapability(mount=USAGE.mount, access_mode=pb.VolumeCapability.AccessMode(mode=5))
ELSEWHERE = pb.TopologyRequirement(requisite=[pb.Topology(segments={TOPOLOGY: "n2"})])
COPY = pb.VolumeContentSource(snapshot=pb.VolumeContentSource.SnapshotSource(snapshot_id="s"))


@pytest.mark.parametrize(
    ("request_", "code", "text"),
    [
        (wanted(""), Code.INVALID_ARGUMENT, "name is missing"),
        (wanted("../etc"), Code.FAILED_PRECONDITION, "invalid volume id '../etc'"),
        (wanted(volume_capabilities=[]), Code.INVALID_ARGUMENT, "volume_capabilities is missing"),
        (wanted(volume_capabilities=[BLOCK]), Code.INVALID_ARGUMENT, "block volumes are not supported"),
        (wanted(volume_capabilities=[SHARED]), Code.INVALID_ARGUMENT, "MULTI_NODE_MULTI_WRITER is not"),
        (wanted(parameters={"fast": "yes"}), Code.INVALID_ARGUMENT, "parameter 'fast' is not supported"),
        (wanted(volume_content_source=COPY), Code.INVALID_ARGUMENT, "content from elsewhere"),
        (wanted(accessibility_requirements=ELSEWHERE), Code.RESOURCE_EXHAUSTED, "only on its own node"),
        (wanted(size=1 << 60), Code.RESOURCE_EXHAUSTED, "but the disk has only"),
    ],
)
def test_what_the_driver_cannot_create_is_refused_by_name(
    tmp_path: Path, request_: pb.CreateVolumeRequest, code: Code, text: str
) -> None:
    output = Local(Controller(Store(tmp_path), "n1")).refusal("CreateVolume", request_)
    assert output[0] is code and text in output[1]
    assert not list(tmp_path.iterdir())


@pytest.fixture
def place(tmp_path: Path) -> Iterator[Path]:
    """A directory in which tests mount. Nothing stays mounted."""
    yield tmp_path
    for each in mounted_below(tmp_path):
        unmount(Path(each))


@pytest.mark.needs("root")
def test_the_node_mounts_a_volume_and_unmounts_it(place: Path) -> None:
    disk = Store(place / "disk")
    node, staging, target = Local(Node(disk, "n1")), place / "staging", place / "target"
    disk.create("v", 4096)
    stage = pb.NodeStageVolumeRequest(
        volume_id="v", staging_target_path=str(staging), volume_capability=USAGE
    )
    publish = pb.NodePublishVolumeRequest(
        volume_id="v",
        staging_target_path=str(staging),
        target_path=str(target),
        volume_capability=USAGE,
        readonly=True,
    )
    assert node.refusal("NodePublishVolume", publish)[0] is Code.FAILED_PRECONDITION
    for _ in range(2):  # each call may be repeated
        node.run("NodeStageVolume", stage)
        node.run("NodePublishVolume", publish)
    (staging / "file").write_text("hello")
    assert (target / "file").read_text() == "hello"
    with pytest.raises(OSError, match="Read-only"):
        (target / "file").write_text("changed")
    for _ in range(2):
        node.run("NodeUnpublishVolume", pb.NodeUnpublishVolumeRequest(volume_id="v", target_path=str(target)))
        unstage = pb.NodeUnstageVolumeRequest(volume_id="v", staging_target_path=str(staging))
        node.run("NodeUnstageVolume", unstage)
    assert not target.exists() and not mounted_below(place)
    assert (disk.data("v") / "file").read_text() == "hello"


@pytest.mark.needs("root")
def test_an_inline_volume_is_deleted_when_it_is_unpublished(place: Path) -> None:
    disk = Store(place / "disk")
    node, target = Local(Node(disk, "n1")), str(place / "target")
    publish = pb.NodePublishVolumeRequest(
        volume_id="csi-1", target_path=target, volume_capability=USAGE, volume_context={EPHEMERAL: "true"}
    )
    node.run("NodePublishVolume", publish)
    assert mounted_below(place) == [target]
    for _ in range(2):
        node.run("NodeUnpublishVolume", pb.NodeUnpublishVolumeRequest(volume_id="csi-1", target_path=target))
    assert not list((place / "disk").iterdir())


# -- at work -------------------------------------------------------------------------------------------------


def called(**spec: Any) -> Object:
    notes = {pv.STORAGE_PROVISIONER: NAME, pv.SELECTED_NODE: "n1"}
    return claim(**{"storageClassName": "csi", "annotations": notes, **spec})


class Site:
    """A world with the driver of the node n1."""

    def __init__(self, folder: Path) -> None:
        self.world, self.disk, self.folder = World(), Store(folder), folder
        self.world.api.put(r.STORAGECLASSES, {**CLASS, "allowVolumeExpansion": True})

    def provisioner(self, ctx: Context) -> ProvisionerController:
        return ProvisionerController(ctx, SETTINGS, Local(Controller(self.disk, "n1")), "n1", HERE)

    def resizer(self, ctx: Context) -> ResizerController:
        return ResizerController(ctx, SETTINGS, Local(Controller(self.disk, "n1")), HERE)

    def running(self) -> Any:
        return self.world.running(
            VolumeBinderController, VolumeProtectionController, self.provisioner, self.resizer
        )

    def names(self) -> list[str]:
        """The volumes on the disk."""
        return sorted(each.name for each in self.folder.iterdir())

    def claim(self) -> Object:
        return self.world.api.get(r.PERSISTENTVOLUMECLAIMS, "data", "default") or {}


def test_a_volume_comes_grows_and_goes_with_its_claim(tmp_path: Path) -> None:
    async def scenario() -> None:
        site = Site(tmp_path)
        api = site.world.api
        name = volume_name(api.put(r.PERSISTENTVOLUMECLAIMS, called(size="1Mi")))
        async with site.running():
            await site.world.until(lambda: bound(api) == name)
            (volume,) = api.all(r.PERSISTENTVOLUMES)
            assert o.spec(volume)["csi"] == {"driver": NAME, "volumeHandle": name}
            assert p.is_at(volume, HERE) and site.disk.describe(name).size == 1 << 20
            found = site.claim()
            found["spec"]["resources"]["requests"]["storage"] = "2Mi"
            api.put(r.PERSISTENTVOLUMECLAIMS, found)
            await site.world.until(lambda: "FileSystemResizeRequired" in site.world.events.reasons)
            await site.world.settle()
            status = o.status(site.claim())
            assert status["allocatedResourceStatuses"] == {"storage": p.NODE_PENDING}
            assert [each["type"] for each in status["conditions"]] == [p.PENDING]
            assert status["capacity"] == {"storage": "1Mi"}  # until the kubelet has done its part
            assert pv.capacity(api.all(r.PERSISTENTVOLUMES)[0]) == pv.size("2Mi")
            assert site.world.events.reasons.count("Resizing") == 1
            api.drop(r.PERSISTENTVOLUMECLAIMS, "data", "default")
            await site.world.until(lambda: not api.all(r.PERSISTENTVOLUMES))
            assert site.names() == []

    run(scenario())


def test_a_full_disk_gives_the_claim_back_to_the_scheduler(tmp_path: Path) -> None:
    async def scenario() -> None:
        site = Site(tmp_path)
        site.world.api.put(r.PERSISTENTVOLUMECLAIMS, called(size="1Ei"))
        async with site.running():
            await site.world.until(lambda: pv.SELECTED_NODE not in o.annotations_of(site.claim()))
            assert "ProvisioningFailed" in site.world.events.reasons

    run(scenario())


def test_volumes_of_other_nodes_and_kept_ones_stay(tmp_path: Path) -> None:
    async def scenario() -> None:
        site = Site(tmp_path)
        api = site.world.api
        for name, node, policy in (
            ("far", "n2", "Delete"),
            ("kept", "n1", "Retain"),
            ("old", "n1", "Delete"),
        ):
            site.disk.create(name, 1)
            there = pb.Topology(segments={TOPOLOGY: node})
            made = pb.Volume(volume_id=name, capacity_bytes=1, accessible_topology=[there])
            volume = p.new_volume(called(), {**CLASS, "reclaimPolicy": policy}, made, SETTINGS)
            volume["metadata"] |= {"name": name}
            api.put(r.PERSISTENTVOLUMES, {**volume, "status": {"phase": "Released"}})
        async with site.running():
            await site.world.until(lambda: len(api.all(r.PERSISTENTVOLUMES)) == 2)
            await site.world.settle()
            assert site.names() == ["far", "kept"]
            api.drop(r.PERSISTENTVOLUMES, "kept")
            await site.world.settle()
            assert site.names() == ["far", "kept"]

    run(scenario())


def test_the_free_storage_of_a_node_is_published_for_each_class(tmp_path: Path) -> None:
    async def scenario() -> None:
        site = Site(tmp_path)
        api = site.world.api
        api.put(r.NODES, make.node("n1"))

        def published(ctx: Context) -> CapacityController:
            return CapacityController(ctx, SETTINGS, Local(Controller(site.disk, "n1")), "n1", HERE)

        async with site.world.running(published):
            await site.world.until(lambda: api.all(r.CSISTORAGECAPACITIES, "kube-system"))
            (found,) = api.all(r.CSISTORAGECAPACITIES, "kube-system")
            assert found["storageClassName"] == "csi" and pv.size(found["capacity"]) > pv.size("0")
            assert found["nodeTopology"] == {"matchLabels": {TOPOLOGY: "n1"}}
            api.drop(r.STORAGECLASSES, "csi")
            await site.world.until(lambda: not api.all(r.CSISTORAGECAPACITIES, "kube-system"))

    run(scenario())


ONE_GI = {"metadata": make.meta("data"), "spec": {"resources": {"requests": {"storage": "1Gi"}}}}


@pytest.mark.parametrize(
    ("spec", "parameters"), [({"dataSource": {"name": "a"}}, {}), ({}, {f"{p.PREFIX}fstype": "xfs"})]
)
def test_what_the_provisioner_refuses(spec: Object, parameters: Object) -> None:
    with pytest.raises(p.Unprovisionable, match="is not supported"):
        p.request_for(make.changed(ONE_GI, spec=spec), {"parameters": parameters}, p.pb.Topology())


@pytest.mark.parametrize(("reported", "size"), [(0, "1Gi"), (2 << 30, "2Gi"), (1025, "1025")])
def test_a_volume_has_the_size_that_its_driver_reports(reported: int, size: str) -> None:
    made = p.new_volume(ONE_GI, {"metadata": {"name": "c"}}, p.pb.Volume(capacity_bytes=reported), Mock())
    assert made["spec"]["capacity"] == {"storage": size}
    assert "nodeAffinity" not in made["spec"] and not p.is_at(made, p.pb.Topology())


@pytest.mark.parametrize(
    ("stage", "allocated", "acts"),
    [
        (p.CONTROLLER_INFEASIBLE, "1Gi", False),
        (p.CONTROLLER_INFEASIBLE, "9Gi", True),
        (p.CONTROLLER_BUSY, "1Gi", True),
        (p.NODE_PENDING, None, True),
    ],
)
def test_when_the_resizer_acts(stage: str, allocated: str | None, acts: bool) -> None:
    status = {"allocatedResources": {"storage": allocated}, "allocatedResourceStatuses": {"storage": stage}}
    assert p.unfinished(make.changed(ONE_GI, status=status)) == acts


# -- single syncs of the provisioner -------------------------------------------------------------------------

CLAIM = make.changed(called(), metadata={"uid": "x"})
FAR_CLAIM = make.changed(CLAIM, metadata={"annotations": {pv.SELECTED_NODE: "n2"}})
CREATED = pb.Volume(volume_id="pvc-x", accessible_topology=[HERE])
RELEASED = make.changed(
    p.new_volume(CLAIM, CLASS, CREATED, SETTINGS),
    metadata=make.meta("pvc-x", ""),
    status={"phase": "Released"},
)
RETAINED = make.changed(RELEASED, spec={"persistentVolumeReclaimPolicy": "Retain"})


def provisioner_with(**cached: list[Object]) -> Bench:
    """The calls of its driver are recorded among those of its client."""
    driver = AsyncMock(**{"CreateVolume.return_value": pb.CreateVolumeResponse(volume=CREATED)})
    bench = Bench(ProvisionerController, SETTINGS, driver, "n1", HERE, storageclasses=[CLASS], **cached)
    bench.client.attach_mock(driver, "driver")
    return bench


def test_only_a_claim_for_its_node_wakes_the_provisioner() -> None:
    bench = provisioner_with()
    assert [bench.woken("persistentvolumeclaims", each, each) for each in (CLAIM, FAR_CLAIM)] == ["pvc-x", ""]


@pytest.mark.parametrize(
    ("claims", "live", "verbs"),
    [
        ([CLAIM], GONE, "driver.CreateVolume create"),
        ([FAR_CLAIM], GONE, ""),
        ([make.changed(CLAIM, spec={"volumeName": "other"})], GONE, ""),
        ([make.changed(CLAIM, spec={"dataSource": {"name": "a"}})], GONE, ""),
        # The volume may have been retained, or removed by force while a pod uses it.
        ([make.deleted(CLAIM)], GONE, ""),
        ([], GONE, ""),
    ],
)
def test_a_volume_that_is_not_cached(claims: list[Object], live: Any, verbs: str) -> None:
    bench = provisioner_with(persistentvolumeclaims=claims)
    bench.client.get.side_effect = [live]
    bench.client.create.side_effect = EXISTS
    assert (bench.sync("pvc-x"), bench.verbs()) == (None, verbs)


@pytest.mark.parametrize(
    ("cached", "live", "verbs"),
    [
        (RELEASED, [RELEASED, GONE], "get driver.DeleteVolume delete get"),
        (RELEASED, [make.deleted(RELEASED)], "get driver.DeleteVolume update"),
        (
            RELEASED,
            [RELEASED, make.changed(make.deleted(RELEASED), metadata={"finalizers": []})],
            "get driver.DeleteVolume delete get",
        ),
        (RELEASED, [GONE], "get"),
        (RELEASED, [RETAINED], "get"),
        (RELEASED, [make.changed(RELEASED, metadata={"uid": "other"})], "get"),
        (RETAINED, [], ""),
        (make.deleted(RETAINED), [make.deleted(RETAINED)], "get update"),
        (make.changed(RELEASED, metadata={"annotations": None}), [], ""),
    ],
)
def test_the_api_decides_about_a_deletion(cached: Object, live: list[Any], verbs: str) -> None:
    bench = provisioner_with(persistentvolumes=[cached])
    bench.client.get.side_effect = live
    assert (bench.sync("pvc-x"), bench.verbs()) == (None, verbs)


@pytest.mark.parametrize(("live", "verbs"), [(GONE, "get driver.DeleteVolume"), (RETAINED, "get")])
def test_a_volume_is_abandoned_only_if_it_never_got_its_object(live: Any, verbs: str) -> None:
    bench = provisioner_with(persistentvolumeclaims=[CLAIM])
    bench.client.create.side_effect = BROKEN
    bench.client.get.side_effect = [live]
    with pytest.raises(errors.StatusError):
        bench.sync("pvc-x")
    bench.cache("persistentvolumeclaims", make.deleted(CLAIM))
    for _ in range(2):
        assert (bench.sync("pvc-x"), bench.verbs()) == (None, f"driver.CreateVolume create {verbs}")


def test_a_claim_keeps_its_node_while_the_api_or_the_driver_fails() -> None:
    bench = provisioner_with(persistentvolumeclaims=[CLAIM])
    bench.client.create.side_effect = BROKEN
    with pytest.raises(errors.StatusError):
        bench.sync("pvc-x")
    bench.client.driver.CreateVolume.side_effect = grpc.aio.AioRpcError(
        Code.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata()
    )
    with pytest.raises(TryAgain):
        bench.sync("pvc-x")
    assert not bench.client.update.called
