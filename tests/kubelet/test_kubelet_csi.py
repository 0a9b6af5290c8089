"""CSI volumes of a whole kubelet, with a driver that was written from the specification alone."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import grpc
import orjson
import pytest

from componentbase.csi.volumes import attachment_name
from componentbase.mountinfo import mounted_below, unmount
from controllers.csidriver.app import offered
from controllers.csidriver.store import Store
from hardway.simulation.storage.disks import Call
from hardway.simulation.storage.objects import NODE_LABEL, ZONE_LABEL
from hardway.simulation.storage.services import rpc_error
from kubelet.base import pluginmanager
from kubelet.server.stats import summary
from kubelet.volumes import attachments, expansion, mounts, reconciler, selinux
from kubelet.volumes.csi import registration
from kubelet.volumes.manager import SUB_PATHS
from tests.kubelet.csidriver import NAME, NODE_ID, SocketDriver
from tests.kubelet.mounts import in_own_mounts_without_fork
from tests.kubelet.world import NODE, World
from tests.support.sockets import short_folder

pytestmark = pytest.mark.medium

CSI_NODE = "/apis/storage.k8s.io/v1/csinodes/worker-0"
DRIVER = f"/apis/storage.k8s.io/v1/csidrivers/{NAME}"
ATTACHMENTS = "/apis/storage.k8s.io/v1/volumeattachments"
CLAIM = "/api/v1/namespaces/default/persistentvolumeclaims/data"
PV = "/api/v1/persistentvolumes/pv"
UNIQUE = f"kubernetes.io/csi/{NAME}^disk-1"
MOUNTS = [{"name": "v", "mountPath": "/data"}]
CONTAINER = {"name": "c", "image": "busybox:1.36", "volumeMounts": MOUNTS}
BY_CLAIM = {"name": "v", "persistentVolumeClaim": {"claimName": "data"}}


@pytest.fixture
def often(play: object, monkeypatch: pytest.MonkeyPatch) -> None:
    """The kubelet polls everything without delay."""
    monkeypatch.setattr(pluginmanager, "SCAN", 0.02)
    monkeypatch.setattr(registration, "PERIOD", 0.02)
    monkeypatch.setattr(registration, "REVIEW", 0.02)
    monkeypatch.setattr(expansion, "INTERVAL", 0.02)
    monkeypatch.setattr(expansion, "RETRY", (0.02, 0.5))
    monkeypatch.setattr(attachments, "POLL", 0.02)


@pytest.fixture
def play_csi(often: None) -> Callable[[Callable[[World, SocketDriver], Awaitable[None]]], None]:
    """Play a scenario with a kubelet and a registered driver."""

    def run(scenario: Callable[[World, SocketDriver], Awaitable[None]]) -> None:
        async def whole(world: World) -> None:
            driver = SocketDriver(world.root)
            driver.start()
            try:
                await world.api.until(lambda: registered(world))
                await scenario(world, driver)
                assert driver.violations == []
            finally:
                driver.stop()

        with short_folder() as directory:
            asyncio.run(World(directory).play(whole))

    return run


def registered(world: World) -> list[Any]:
    return list(world.api.objects.get(CSI_NODE, {}).get("spec", {}).get("drivers", []))


async def provide(world: World, **driver: Any) -> None:
    """Create the CSIDriver, and a claim that is bound to a volume of it."""
    await world.api.write(DRIVER, {"metadata": {"name": NAME}, "spec": {"attachRequired": False, **driver}})
    csi = {"driver": NAME, "volumeHandle": "disk-1", "volumeAttributes": {"colour": "red"}}
    claim_ref = {"namespace": "default", "name": "data", "uid": "c1"}
    spec = {
        "csi": csi,
        "claimRef": claim_ref,
        "capacity": {"storage": "1Ki"},
        "accessModes": ["ReadWriteOnce"],
    }
    bound = {"phase": "Bound"}
    await world.api.write(PV, {"metadata": {"name": "pv"}, "spec": spec, "status": bound})
    metadata = {"name": "data", "namespace": "default", "uid": "c1"}
    status = {**bound, "capacity": {"storage": "1Ki"}}
    await world.api.write(CLAIM, {"metadata": metadata, "spec": {"volumeName": "pv"}, "status": status})


async def expand(world: World, size: str) -> None:
    """Do what an external resizer does after it has expanded the volume."""
    volume, claim = world.api.objects[PV], world.api.objects[CLAIM]
    await world.api.write(PV, {**volume, "spec": {**volume["spec"], "capacity": {"storage": size}}})
    pending = {"type": "FileSystemResizePending", "status": "True"}
    stages = {"storage": "NodeResizePending"}
    status = {**claim["status"], "conditions": [pending], "allocatedResourceStatuses": stages}
    await world.api.write(CLAIM, {**claim, "status": status})


def claim_status(world: World) -> dict[str, Any]:
    return dict(world.api.objects[CLAIM]["status"])


async def gone(world: World, name: str) -> None:
    await world.api.delete_pod(name, grace=0)
    await world.api.until(lambda: world.api.pod(name) is None)


def test_a_registered_driver_is_in_the_api(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        keys = [NODE_LABEL, ZONE_LABEL]
        entry = {"name": NAME, "nodeID": "node-7", "topologyKeys": keys, "allocatable": {"count": 9}}
        assert registered(world) == [entry]
        metadata = world.api.objects[NODE]["metadata"]
        assert metadata["labels"][ZONE_LABEL] == "east"
        assert orjson.loads(metadata["annotations"]["csi.volume.kubernetes.io/nodeid"]) == {NAME: "node-7"}
        driver.stop()
        await world.api.until(lambda: not registered(world))

    play_csi(scenario)


def test_agents_find_a_raw_volume_by_the_name_of_its_persistent_volume(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world)
        volume = world.api.objects[PV]
        await world.api.write(PV, {**volume, "spec": {**volume["spec"], "volumeMode": "Block"}})
        raw = {**CONTAINER, "volumeMounts": [], "volumeDevices": [{"name": "v", "devicePath": "/dev/raw"}]}
        uid = (await world.pod("p", volumes=[BY_CLAIM], containers=[raw]))["metadata"]["uid"]
        await world.until_ready("p")
        link = world.root / "pods" / uid / "volumeDevices/kubernetes.io~csi/pv"
        assert world.runtime.config_of(world.running("c")).devices[0].host_path == str(link)
        assert not link.readlink().is_absolute()
        assert str(link.resolve()) == driver.requests("NodePublishVolume")[0].target_path

    play_csi(scenario)


@pytest.mark.parametrize("has_option", [True, False])
def test_a_volume_that_is_mounted_with_an_selinux_label_is_only_for_pods_with_that_label(
    play_csi: Callable[..., None], monkeypatch: pytest.MonkeyPatch, has_option: bool
) -> None:
    monkeypatch.setattr(selinux, "file_context", lambda: "u:r:t:s0")

    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world, seLinuxMount=has_option)
        for name, level in (("first", "s0:c1"), ("second", "s0:c2")):
            context = {"seLinuxOptions": {"level": level}}
            await world.pod(name, volumes=[BY_CLAIM], containers=[CONTAINER], securityContext=context)
            await world.until_ready("first")
        flags = driver.requests("NodeStageVolume")[0].volume_capability.mount.mount_flags
        assert flags == ['context="u:r:t:s0:c1"'] * has_option
        assert world.runtime.config_of(world.running("c")).mounts[0].selinux_relabel is not has_option
        if has_option:
            await world.api.until(lambda: world.api.events("FailedMount"))
            assert "conflicting SELinux labels of volume pv" in world.api.events("FailedMount")[0]["message"]
            await gone(world, "first")
        await world.until_ready("second")
        assert len(driver.requests("NodeStageVolume")) == 1 + has_option

    play_csi(scenario)


def volume_limit(world: World) -> int:
    return int(registered(world)[0]["allocatable"]["count"])


def test_the_limit_of_volumes_is_read_again_each_period(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world, nodeAllocatableUpdatePeriodSeconds=0.05)
        for limit in (5, 7):
            driver.max_volumes = limit
            await world.api.until(lambda limit=limit: volume_limit(world) == limit)  # type: ignore[misc]

    play_csi(scenario)


def test_a_pod_is_rejected_when_no_more_volumes_can_be_attached(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world, attachRequired=True, nodeAllocatableUpdatePeriodSeconds=3600)
        name = attachment_name(UNIQUE, "worker-0")
        status = {"attached": False, "attachError": {"errorCode": 8}}
        await world.api.write(f"{ATTACHMENTS}/{name}", {"metadata": {"name": name}, "status": status})
        driver.max_volumes = 2
        await world.pod("p", volumes=[BY_CLAIM], containers=[CONTAINER])
        await world.api.until(lambda: world.status("p").get("phase") == "Failed")
        assert (world.status("p")["reason"], volume_limit(world)) == ("VolumeAttachmentLimitExceeded", 2)
        await world.api.until(lambda: not world.api.objects[NODE]["status"].get("volumesInUse"))

    play_csi(scenario)


def test_the_claim_of_a_local_directory_follows_its_volume(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world)
        volume = world.api.objects[PV]
        spec = {"local": {"path": str(world.root)}, "claimRef": volume["spec"]["claimRef"]}
        await world.api.write(PV, {**volume, "spec": {**spec, "capacity": {"storage": "2Ki"}}})
        await world.pod("p", volumes=[BY_CLAIM], containers=[CONTAINER])
        await world.api.until(lambda: world.api.objects[CLAIM]["status"]["capacity"] == {"storage": "2Ki"})

    play_csi(scenario)


def test_a_volume_grows_in_use_and_outlives_kubelet_and_driver(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world)
        await world.pod("p", volumes=[BY_CLAIM], containers=[CONTAINER])
        await world.until_ready("p")
        (running,) = world.living()
        mounts = {m.container_path: m.host_path for m in world.runtime.config_of(running).mounts}
        assert driver.disk.published == {(NODE_ID, mounts["/data"])}
        driver.disk.size = 2048
        await expand(world, "2Ki")
        await world.api.until(lambda: claim_status(world)["capacity"] == {"storage": "2Ki"})
        assert claim_status(world) == {"phase": "Bound", "capacity": {"storage": "2Ki"}}
        assert driver.requests("NodeExpandVolume")[-1].capacity_range.required_bytes == 2048

        driver.stop()
        await world.kill()
        await world.start()
        driver.start()
        await world.api.until(lambda: registered(world))
        driver.disk.size = 3072
        await expand(world, "3Ki")
        await world.api.until(lambda: claim_status(world)["capacity"] == {"storage": "3Ki"})
        assert world.living() == [running]

        await gone(world, "p")
        assert (driver.disk.published, driver.disk.staged) == (set(), {})
        assert not list(world.root.rglob("vol_data.json"))

    play_csi(scenario)


def test_a_volume_that_cannot_grow_reports_it(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world)
        driver.NodeExpandVolume = Mock(
            side_effect=rpc_error(grpc.StatusCode.OUT_OF_RANGE, "the disk is full")
        )
        await world.pod("p", volumes=[BY_CLAIM], containers=[CONTAINER])
        await world.until_ready("p")
        driver.disk.size = 2048
        await expand(world, "2Ki")
        await world.api.until(lambda: world.api.events("VolumeResizeFailed"))
        (event,) = world.api.events("VolumeResizeFailed")
        assert "code = OUT_OF_RANGE desc = the disk is full" in event["message"]
        status = claim_status(world)
        assert status["allocatedResourceStatuses"] == {"storage": "NodeResizeInfeasible"}
        assert status["capacity"] == {"storage": "1Ki"}

    play_csi(scenario)


def test_two_pods_share_one_staged_volume(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world)
        for name in ("a", "b"):
            await world.pod(name, volumes=[BY_CLAIM], containers=[CONTAINER])
            await world.until_ready(name)
        assert len(driver.disk.published) == 2
        await gone(world, "a")
        assert (len(driver.disk.published), list(driver.disk.staged)) == (1, [NODE_ID])
        await gone(world, "b")
        assert not driver.disk.staged

    play_csi(scenario)


def test_sub_paths_are_unmounted_before_the_driver_gets_its_volume_back(
    play_csi: Callable[..., None], request: pytest.FixtureRequest
) -> None:
    """A subPath is a bind mount of its own. It would keep the disk in use after the unstage."""

    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world)
        await world.pod("a", volumes=[BY_CLAIM], containers=[CONTAINER])
        await world.until_ready("a")
        (directory,) = (world.root / "pods").iterdir()
        (world.root / "disk").mkdir()
        mounts.bind_sub_path(world.root / "disk", "part", directory / SUB_PATHS / "v")
        assert mounted_below(directory / SUB_PATHS)
        respond, still_mounted = driver.respond, {}

        def note_and_respond(call: Call) -> Any:
            still_mounted[call.method] = list(mounted_below(directory / SUB_PATHS))
            return respond(call)

        driver.respond = note_and_respond  # type: ignore[method-assign]
        await gone(world, "a")
        assert still_mounted["NodeUnpublishVolume"] == still_mounted["NodeUnstageVolume"] == []

    in_own_mounts_without_fork(request, lambda: play_csi(scenario))


def test_a_volume_is_mounted_only_when_it_is_attached(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world, attachRequired=True)
        await world.pod("p", volumes=[BY_CLAIM], containers=[CONTAINER])
        await world.api.until(lambda: world.api.objects[NODE]["status"].get("volumesInUse") == [UNIQUE])
        assert not driver.disk.staged
        name = attachment_name(UNIQUE, "worker-0")
        status = {"attached": True, "attachmentMetadata": {"device": "vdb"}}
        await world.api.write(f"{ATTACHMENTS}/{name}", {"metadata": {"name": name}, "status": status})
        node = world.api.objects[NODE]
        attached = [{"name": UNIQUE, "devicePath": ""}]
        await world.api.write(NODE, {**node, "status": {**node["status"], "volumesAttached": attached}})
        await world.until_ready("p")
        assert dict(driver.requests("NodeStageVolume")[-1].publish_context) == {"device": "vdb"}
        assert world.api.objects[NODE]["status"]["volumesInUse"] == [UNIQUE]
        await gone(world, "p")
        await world.api.until(lambda: not world.api.objects[NODE]["status"].get("volumesInUse"))

    play_csi(scenario)


def test_an_inline_volume_lives_as_long_as_its_pod(
    play_csi: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reconciler, "REPUBLISH", 0.0)
    volume = {"name": "v", "csi": {"driver": NAME, "volumeAttributes": {"colour": "blue"}}}

    async def scenario(world: World, driver: SocketDriver) -> None:
        tokens = [{"audience": "vault", "expirationSeconds": 600}]
        rules = {"podInfoOnMount": True, "requiresRepublish": True, "tokenRequests": tokens}
        await provide(world, volumeLifecycleModes=["Ephemeral"], **rules)
        await world.pod(
            "p",
            volumes=[volume],
            containers=[CONTAINER],
            serviceAccountName="robot",
            securityContext={"fsGroup": os.getgid()},
        )
        await world.until_ready("p")
        context = dict(driver.requests("NodePublishVolume")[-1].volume_context)
        given = orjson.loads(context.pop("csi.storage.k8s.io/serviceAccount.tokens"))
        assert {audience: each["token"] for audience, each in given.items()} == {"vault": "token-for-robot"}
        assert context.pop("csi.storage.k8s.io/pod.uid") == world.api.pod("p")["metadata"]["uid"]  # type: ignore[index]
        assert context == {
            "colour": "blue",
            "csi.storage.k8s.io/pod.name": "p",
            "csi.storage.k8s.io/pod.namespace": "default",
            "csi.storage.k8s.io/serviceAccount.name": "robot",
            "csi.storage.k8s.io/ephemeral": "true",
        }
        assert world.kubelet is not None
        first = driver.requests("NodePublishVolume")[-1]
        await world.kubelet.volumes.refresh(world.api.pod("p") or {})  # as whenever the pod is checked
        assert len(driver.requests("NodePublishVolume")) > 1
        assert driver.requests("NodePublishVolume")[-1] == first
        assert not driver.requests("NodeStageVolume")
        await gone(world, "p")
        assert not driver.mount_points(NODE_ID)

    play_csi(scenario)


def test_a_pod_that_is_deleted_while_its_volume_is_mounted_leaves_nothing(
    play_csi: Callable[..., None],
) -> None:
    """The driver finishes a call although the kubelet has given up waiting for it."""
    publishing, may_publish = threading.Event(), threading.Event()

    def hold_back(call: Call) -> None:
        if call.method == "NodePublishVolume":
            publishing.set()
            may_publish.wait(60)

    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world)
        driver.on_call = hold_back
        await world.pod("p", volumes=[BY_CLAIM], containers=[CONTAINER])
        assert await asyncio.to_thread(publishing.wait, 40)
        await world.api.delete_pod("p", grace=0)
        may_publish.set()
        await world.api.until(lambda: world.api.pod("p") is None)
        assert (driver.disk.published, driver.disk.staged) == (set(), {})

    play_csi(scenario)


def test_usage_is_in_the_summary(play_csi: Callable[..., None]) -> None:
    async def scenario(world: World, driver: SocketDriver) -> None:
        await provide(world)
        await world.pod("p", volumes=[BY_CLAIM], containers=[CONTAINER])
        await world.until_ready("p")
        assert world.kubelet is not None
        (found,) = (await summary(world.kubelet, whole=True))["pods"]
        (volume,) = found["volume"]
        del volume["time"]
        assert volume == {
            "name": "v",
            "pvcRef": {"name": "data", "namespace": "default"},
            "capacityBytes": 1024,
            "usedBytes": 64,
            "availableBytes": 960,
            "inodes": 1000,
            "inodesUsed": 1,
            "inodesFree": 999,
        }

    play_csi(scenario)


@pytest.mark.needs("root")
@pytest.mark.slow
def test_the_driver_of_the_project_mounts_a_directory(often: None) -> None:
    """A running pod needs the driver neither after a restart of the kubelet nor after one of the driver."""

    async def scenario(world: World) -> None:
        disk, path = world.root / "disk", world.root / "pods"
        with offered(NAME, "worker-0", disk, world.root):
            await world.api.until(lambda: registered(world))
            await provide(world)
            Store(disk).create("disk-1", 1024)
            await world.pod("p", volumes=[BY_CLAIM], containers=[CONTAINER])
            await world.until_ready("p")
            (running,) = world.living()
            (target,) = (each for each in mounted_below(path) if each.endswith("/pv/mount"))
            await world.kill()
            await world.start()
            await expand(world, "2Ki")
            await world.api.until(lambda: claim_status(world)["capacity"] == {"storage": "2Ki"})
        await world.api.until(lambda: not registered(world))
        assert mounted_below(path) == [target] and world.living() == [running]
        with offered(NAME, "worker-0", disk, world.root):
            await gone(world, "p")
        assert not mounted_below(world.root) and Store(disk).describe("disk-1")

    with short_folder() as directory:
        try:
            asyncio.run(World(directory).play(scenario))
        finally:
            for each in mounted_below(directory):
                unmount(Path(each))
