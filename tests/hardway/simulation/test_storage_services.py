"""What the simulated CSI driver does with its disks, and how its attacher follows the API."""

from __future__ import annotations

import asyncio
import time

import grpc
import pytest

from apimachinery import objects as o
from apimachinery.persistentvolumes import SELECTED_NODE
from componentbase import tasks, virtualtime
from componentbase.csi.pb import csi_pb2 as pb
from controllers.options import Options
from hardway.simulation.storage import objects, services, sidecars
from hardway.simulation.storage.disks import Mode
from hardway.simulation.storage.driver import ATTACH, DETACH, Failure, SimulatedDriver, make_call
from kubeclient import resources as r
from kubeclient.manager.loops import run_controllers
from kubeclient.rest import RestClient, Target
from tests.hardway.simulation.csicalls import send
from tests.support.fakeapi.api import FakeApi

GIB = 1 << 30
PLACE = {objects.ZONE_LABEL: "east", objects.NODE_LABEL: "a"}


@pytest.fixture
def driver():
    made = SimulatedDriver({"a": "east", "b": "west"}, attach_seconds=4, call_seconds=1)
    made.add_disk("disk")
    return made


def ask(driver, method, **fields):
    """The response of the driver on the node a, or the name of its error."""
    try:
        return driver.respond(make_call("a", method, getattr(pb, f"{method}Request")(**fields)))
    except grpc.aio.AioRpcError as error:
        return error.code().name


@pytest.mark.parametrize(
    ("modes", "preferred", "parameters", "label"),
    [
        ([Mode.SINGLE_NODE_WRITER], [PLACE], {}, objects.ZONE_LABEL),
        ([Mode.SINGLE_NODE_WRITER], [PLACE], {objects.LOCAL: "true"}, objects.NODE_LABEL),
        ([Mode.SINGLE_NODE_WRITER], [], {}, None),
        ([Mode.SINGLE_NODE_WRITER, Mode.MULTI_NODE_READER_ONLY], [PLACE], {}, None),
    ],
)
def test_a_new_disk_is_where_its_request_wants_it(driver, modes, preferred, parameters, label):
    volume = ask(
        driver,
        "CreateVolume",
        name="new",
        parameters=parameters,
        capacity_range={"required_bytes": 5},
        volume_capabilities=[{"access_mode": {"mode": mode}} for mode in modes],
        accessibility_requirements={"preferred": [{"segments": each} for each in preferred]},
    ).volume
    assert [dict(each.segments) for each in volume.accessible_topology] == (
        [{label: PLACE[label]}] if label else []
    )
    assert (volume.capacity_bytes, ask(driver, "CreateVolume", name="new").volume) == (5, volume)
    assert ask(driver, "CreateVolume", name="default").volume.capacity_bytes == GIB


def test_a_node_takes_only_so_many_disks(driver):
    def attach(*steps):
        responses = [ask(driver, ATTACH, volume_id=each[:-2], node_id=each[-1]) for each in steps]
        return [each if isinstance(each, str) else "OK" for each in responses]

    driver.max_volumes = 1
    driver.add_disk("more")
    assert attach("disk@x", "none@a", "disk@a", "disk@a", "more@a", "more@b") == [
        *("NOT_FOUND", "NOT_FOUND", "OK", "OK", "RESOURCE_EXHAUSTED", "OK")
    ]
    with pytest.raises(grpc.aio.AioRpcError, match="UNIMPLEMENTED"):
        driver.respond(make_call("", "ListSnapshots", None))


def test_a_disk_grows_first_and_its_file_system_then(driver, tmp_path):
    def expand(method, size, **fields):
        return ask(driver, method, volume_id="disk", capacity_range={"required_bytes": size}, **fields)

    def usage():
        return [
            (each.total, each.used + each.available)
            for each in ask(driver, "NodeGetVolumeStats", volume_id="disk").usage
        ]

    send(driver, tmp_path, "attach stage")
    assert expand("NodeExpandVolume", 2 * GIB, volume_path=str(tmp_path)) == "FAILED_PRECONDITION"
    assert [expand("ControllerExpandVolume", size).capacity_bytes for size in (2 * GIB, 1)] == [2 * GIB] * 2
    send(driver, tmp_path, "stage publish")
    assert usage() == [(GIB, GIB), (1000, 1000)]
    expand("NodeExpandVolume", 2 * GIB, volume_path=str(tmp_path))
    assert usage()[0] == (2 * GIB, 2 * GIB)


@pytest.mark.parametrize(("access", "is_folder"), [("mount", True), ("block", False)])
def test_an_inline_disk_is_a_folder_or_a_file_until_it_is_unpublished(driver, tmp_path, access, is_folder):
    target = tmp_path / "target"

    def publish(path=target, inline="true", **capability):
        fields = {"volume_context": {services.EPHEMERAL: inline}, "volume_capability": capability}
        return ask(driver, "NodePublishVolume", volume_id="inline", target_path=str(path), **fields)

    assert publish(inline="false", **{access: {}}) == "NOT_FOUND"
    assert [publish(), publish(target / "deep", **{access: {}})] == ["INVALID_ARGUMENT"] * 2
    publish(**{access: {}})
    assert (target.is_dir(), target.is_file(), driver.mount_points("a")) == (
        is_folder,
        not is_folder,
        [str(target)],
    )
    assert driver.disks["inline"].file_system_size == GIB
    ask(driver, "NodeUnpublishVolume", volume_id="inline", target_path=str(target))
    assert (target.exists(), driver.mount_points("a"), driver.violations) == (False, [], [])


def test_staging_needs_a_folder_and_an_access_type_and_only_that_path_is_unstaged(driver, tmp_path):
    def call(method, path, **fields):
        return ask(driver, method, volume_id="disk", staging_target_path=str(path), **fields)

    send(driver, tmp_path, "attach")
    assert call("NodeStageVolume", tmp_path) == "INVALID_ARGUMENT"
    assert (
        call("NodeStageVolume", tmp_path / "missing", volume_capability={"mount": {}}) == "INVALID_ARGUMENT"
    )
    send(driver, tmp_path, "stage")
    call("NodeUnstageVolume", tmp_path / "other")
    assert driver.mount_points("a") == [str(tmp_path)]


def test_a_node_can_unmount_a_disk_that_was_deleted_meanwhile(driver, tmp_path):
    assert send(driver, tmp_path, "attach stage publish force detach delete force detach") == []
    assert (len(driver.mount_points("a")), driver.disks) == (2, {})
    assert send(driver, tmp_path, "unpublish unstage") == driver.mount_points("a") == []
    ask(driver, "CreateVolume", name="disk")
    assert driver.deleted == {}


def test_after_a_restore_the_deleted_disks_are_back_and_no_call_is_refused(driver, tmp_path):
    judgements = []
    driver.on_judgement = judgements.append
    send(driver, tmp_path, "delete")
    driver.note_restore()
    assert (send(driver, tmp_path, "stage reboot"), driver.violations, driver.deleted) == ([], [], {})
    assert driver.mount_points("a") == []
    assert (str(judgements[-1]), judgements[-1].is_excused) == (
        "the disk disk got NodeStageVolume for a, although it is not attached",
        True,
    )


@pytest.mark.parametrize(
    ("method", "handle", "topology", "seconds"),
    [
        (ATTACH, "disk", {}, 4),
        (DETACH, "disk", {}, 4),
        (ATTACH, "disk", PLACE, 1),
        (DETACH, "none", {}, 1),
        ("DeleteVolume", "disk", {}, 1),
    ],
)
def test_a_call_takes_effect_in_the_middle_of_its_time(driver, method, handle, topology, seconds):
    served_at = []
    driver.disks["disk"].topology = topology
    driver.on_call = lambda call: served_at.append(time.monotonic())
    call = driver.channel().unary_unary(f"/csi.v1.Controller/{method}")
    request = getattr(pb, f"{method}Request")(
        volume_id=handle, **({} if "Delete" in method else {"node_id": "a"})
    )

    async def main():
        await call(request)
        assert time.monotonic() == seconds
        with pytest.raises(grpc.aio.AioRpcError, match="DEADLINE_EXCEEDED"):
            await call(request, timeout=0.1)

    virtualtime.run(main())
    assert (served_at, len(driver.calls)) == ([seconds / 2], 1)


# -- the sidecars --------------------------------------------------------------------------------------------


def with_sidecars(driver, scenario):
    async def main():
        api = FakeApi()
        async with RestClient(Target("http://api"), transport=api) as client:
            await tasks.until_one_returns(
                run_controllers(client, Options(), sidecars.builders(driver)), scenario(api, client)
            )

    virtualtime.run(main())


def volume(mode="ReadWriteOnce"):
    return {
        "metadata": {"name": "pv"},
        "spec": {"csi": {"driver": objects.DRIVER, "volumeHandle": "disk"}, "accessModes": [mode]},
    }


def attachment(name, attacher=objects.DRIVER):
    return {
        "metadata": {"name": name},
        "spec": {"attacher": attacher, "nodeName": name, "source": {"persistentVolumeName": "pv"}},
    }


def test_a_volume_and_its_attachment_stay_until_the_disk_is_detached(driver):
    async def scenario(api, client):
        async def after(seconds, failure):
            driver.choose_failure = lambda call: failure
            await asyncio.sleep(seconds)
            return o.status(api.get(r.VOLUMEATTACHMENTS, "a") or {})

        api.put(r.VOLUMEATTACHMENTS, attachment("a"))
        api.put(r.VOLUMEATTACHMENTS, attachment("b", "another driver"))
        assert (await after(5, None), len(driver.calls)) == ({}, 0), "the volume is missing"
        api.put(r.PERSISTENTVOLUMES, volume())
        assert list(await after(10, Failure.ERROR)) == ["attachError"]
        assert await after(10, None) == {
            "attached": True,
            "attachmentMetadata": {"device": "/dev/disk/by-id/disk"},
        }
        api.drop(r.VOLUMEATTACHMENTS, "b")
        await client.delete(r.PERSISTENTVOLUMES, "pv")
        await client.delete(r.VOLUMEATTACHMENTS, "a")
        assert "detachError" in await after(10, Failure.ERROR)
        assert (driver.disks["disk"].attached, len(api.all(r.PERSISTENTVOLUMES))) == ({"a"}, 1)
        await after(10, None)
        assert (driver.disks["disk"].attached, api.objects, driver.violations) == (set(), {}, [])

    with_sidecars(driver, scenario)


@pytest.mark.parametrize(
    ("mode", "expected"),
    [
        ("ReadWriteOnce", Mode.SINGLE_NODE_WRITER),
        ("ReadOnlyMany", Mode.MULTI_NODE_READER_ONLY),
        ("ReadWriteMany", Mode.MULTI_NODE_MULTI_WRITER),
    ],
)
def test_a_disk_is_attached_once_with_the_mode_of_its_volume(driver, mode, expected):
    async def scenario(api, client):
        api.put(r.PERSISTENTVOLUMES, volume(mode))
        api.put(r.VOLUMEATTACHMENTS, attachment("a"))
        await asyncio.sleep(20)
        assert [call.request.volume_capability.access_mode.mode for call in driver.calls] == [expected]
        await client.delete(r.PERSISTENTVOLUMES, "pv")
        api.put(r.VOLUMEATTACHMENTS, attachment("b"))
        await asyncio.sleep(10)
        assert len(driver.calls) == 1, "a terminating volume is attached nowhere else"

    with_sidecars(driver, scenario)


@pytest.mark.parametrize(
    ("binding", "node", "zones"),
    [
        ("WaitForFirstConsumer", "", [[]]),
        ("WaitForFirstConsumer", "a", [["east"]]),
        ("WaitForFirstConsumer", "b", [["west"]]),
        ("Immediate", "", [["east"], ["west"]]),
    ],
)
def test_a_disk_is_made_in_the_zone_of_its_first_pod(driver, binding, node, zones):
    async def scenario(api, client):
        api.put(r.STORAGECLASSES, objects.storage_class("disks") | {"volumeBindingMode": binding})
        annotations = {"volume.kubernetes.io/storage-provisioner": objects.DRIVER} | (
            {SELECTED_NODE: node} if node else {}
        )
        spec = {
            "storageClassName": "disks",
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}},
        }
        api.put(
            r.PERSISTENTVOLUMECLAIMS,
            {
                "metadata": {"name": "a", "namespace": "ns", "annotations": annotations},
                "spec": spec,
                "status": {"phase": "Pending"},
            },
        )
        await asyncio.sleep(10)
        assert [zone for disk in driver.disks.values() for zone in disk.topology.values()] in zones

    with_sidecars(driver, scenario)
