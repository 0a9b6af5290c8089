"""Attaching and detaching CSI volumes: tables of decisions, then the loop with a simulated attacher."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.csi.volumes import attachment_name
from controllers import attachdetach as ad
from controllers import taints as tt
from controllers.volumes.attachments import LONGEST_UNMOUNT, disk_of
from kubeclient import resources as r
from tests.controllers import make
from tests.controllers.conftest import run
from tests.controllers.world import World

DRIVER = "csi.example.org"
HOLDER = {"namespace": "default", "name": "data"}


def volume(name: str = "pv", mode: str = "ReadWriteOnce") -> Object:
    csi = {"driver": DRIVER, "volumeHandle": f"handle-{name}"}
    return {"metadata": make.meta(name, ""), "spec": {"csi": csi, "accessModes": [mode], "claimRef": HOLDER}}


def node(name: str, *in_use: Object, **spec: Any) -> Object:
    made = make.node(name, **spec)
    made["metadata"]["annotations"] = {ad.MANAGED: "true"}
    made["status"]["volumesInUse"] = [disk_of(each) for each in in_use]
    return made


def attachment(of: Object, on: str, *, attached: bool = True, **extra: Any) -> Object:
    metadata = make.meta(attachment_name(disk_of(of), on), "", **extra)
    spec = {"attacher": DRIVER, "nodeName": on, "source": {"persistentVolumeName": o.name(of)}}
    return {"metadata": metadata, "spec": spec, "status": {"attached": attached}}


def user(name: str = "p", on: str = "n1", **extra: Any) -> Object:
    pod = make.pod(name, node=on, **extra)
    pod["spec"]["volumes"] = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
    return pod


CLAIM: Object = {"metadata": make.meta("data"), "spec": {"volumeName": "pv"}, "status": {"phase": "Bound"}}
PV = volume()
ENTRY = {"name": f"kubernetes.io/csi/{DRIVER}^handle-pv", "devicePath": ""}
OUT = {"key": tt.OUT_OF_SERVICE, "effect": "NoExecute"}


def test_names_are_those_the_field_knows() -> None:
    assert disk_of(PV) == ENTRY["name"]
    name = attachment_name(disk_of(PV), "n1")
    assert name.startswith("csi-") and len(name) == 4 + 64 and name != attachment_name(disk_of(PV), "n2")


def world_with(**parts: list[Object]) -> World:
    """By default, a pod on n1 wants the volume."""
    world = World()
    usual = {
        "nodes": [node("n1"), node("n2")],
        "persistentvolumes": [PV],
        "persistentvolumeclaims": [CLAIM],
        "pods": [user()],
    }
    for resource, objects in (usual | parts).items():
        for each in objects:
            world.api.put(getattr(r, resource.upper()), each)
    return world


def attached_to(world: World) -> list[str]:
    return sorted(o.spec(each)["nodeName"] for each in world.api.all(r.VOLUMEATTACHMENTS))


def driver(**spec: bool) -> list[Object]:
    return [{"metadata": make.meta(DRIVER, ""), "spec": spec}]


HERE = {"volumeattachments": [attachment(PV, "n1")]}
UNWANTED = {**HERE, "pods": []}
MOUNTED = {**HERE, "nodes": [node("n1", PV), node("n2")]}
ELSEWHERE = {"nodes": [node("n1"), node("n2", PV)], "volumeattachments": [attachment(PV, "n2")]}
TWIN = {**PV, "metadata": make.meta("twin", "")}
ENDING: Object = {"deletionTimestamp": make.START, "finalizers": ["attacher"]}


@pytest.mark.parametrize(
    ("parts", "nodes", "listed"),
    [
        ({}, ["n1"], []),
        ({"csidrivers": driver()}, ["n1"], []),
        ({"csidrivers": driver(attachRequired=True)}, ["n1"], []),
        ({"csidrivers": driver(attachRequired=False)}, [], []),
        ({"persistentvolumes": [{**PV, "spec": {"hostPath": {"path": "/x"}, "claimRef": HOLDER}}]}, [], []),
        ({"pods": [user(**ENDING)]}, ["n1"], []),
        ({"pods": [user(phase="Succeeded")]}, [], []),
        ({"persistentvolumeclaims": [{**CLAIM, "status": {"phase": "Pending"}}]}, [], []),
        ({"persistentvolumeclaims": []}, [], []),
        ({"persistentvolumes": []}, [], []),
        (HERE, ["n1"], [ENTRY]),
        ({"volumeattachments": [attachment(PV, "n1", **ENDING)]}, ["n1"], []),
        (UNWANTED, [], []),
        (UNWANTED | MOUNTED, ["n1"], [ENTRY]),
        (UNWANTED | {"nodes": [node("n1", PV, taints=[OUT])]}, [], []),
        (UNWANTED | {"nodes": []}, ["n1"], []),
        (UNWANTED | {"persistentvolumes": []}, [], []),
        (MOUNTED | {"persistentvolumes": []}, ["n1"], [ENTRY]),
        (MOUNTED | {"csidrivers": driver(attachRequired=False)}, ["n1"], [ENTRY]),
        (ELSEWHERE, ["n2"], []),
        (ELSEWHERE | {"volumeattachments": [attachment(TWIN, "n2")]}, ["n2"], []),
        (ELSEWHERE | {"persistentvolumes": [volume("pv", "ReadWriteMany")]}, ["n1", "n2"], []),
    ],
)
def test_what_a_new_controller_does(parts: Object, nodes: list[str], listed: list[Object]) -> None:
    async def scenario() -> None:
        world = world_with(**parts)
        async with world.running(ad.AttachDetachController):
            await world.pass_time(2)
            assert (attached_to(world), volumes_attached(world, "n1")) == (nodes, listed)

    run(scenario())


def test_a_deleted_node_keeps_its_disk_for_six_minutes() -> None:
    async def scenario() -> None:
        world = world_with(**MOUNTED, pods=[user(), user("next", "n2")])
        async with world.running(ad.AttachDetachController):
            await world.pass_time(2)
            world.api.drop(r.NODES, "n1")
            world.api.drop(r.PODS, "p", "default")
            await world.pass_time(LONGEST_UNMOUNT - 20, step=10)
            assert attached_to(world) == ["n1"]
            await world.pass_time(40, step=5)
            assert attached_to(world) == ["n2"]

    run(scenario())


def test_a_pod_wants_its_disk_without_the_persistent_volume() -> None:
    async def scenario() -> None:
        world = world_with(**HERE, nodes=[node("n1", PV, ready=False)])
        async with world.running(ad.AttachDetachController):
            await world.pass_time(2)
            world.api.drop(r.PERSISTENTVOLUMES, "pv")
            await world.pass_time(2 * LONGEST_UNMOUNT, step=60)
            assert attached_to(world) == ["n1"]

    run(scenario())


def test_a_mounted_disk_stays_taken_without_its_attachment() -> None:
    async def scenario() -> None:
        world = world_with(**MOUNTED, pods=[user("next", "n2")])
        async with world.running(ad.AttachDetachController):
            await world.pass_time(2)
            world.api.drop(r.VOLUMEATTACHMENTS, o.name(attachment(PV, "n1")))
            await world.pass_time(30, step=5)
            assert attached_to(world) == []
            world.api.put(r.NODES, node("n1"))
            await world.until(lambda: attached_to(world) == ["n2"])

    run(scenario())


def test_a_silent_attacher_is_reported() -> None:
    async def scenario() -> None:
        world = world_with()
        async with world.running(ad.AttachDetachController):
            await world.pass_time(ad.ATTACH_TIMEOUT - 20, step=10)
            assert not world.events.reasons
            await world.pass_time(50, step=10)
            assert "FailedAttachVolume" in world.events.reasons

    run(scenario())


def attacher(world: World) -> None:
    """Simulate the driver's attacher: attach every requested volume."""
    for each in world.api.all(r.VOLUMEATTACHMENTS):
        if not o.status(each).get("attached"):
            world.api.put(r.VOLUMEATTACHMENTS, o.with_status(each, {"attached": True}))


def volumes_attached(world: World, name: str) -> list[Object]:
    return list(o.status(world.api.get(r.NODES, name) or {}).get("volumesAttached") or [])


def test_a_volume_follows_its_pod_from_node_to_node() -> None:
    async def scenario() -> None:
        world = World()
        for name in ("n1", "n2"):
            world.api.put(r.NODES, node(name))
        world.api.put(r.PERSISTENTVOLUMES, PV)
        world.api.put(r.PERSISTENTVOLUMECLAIMS, CLAIM)
        world.api.put(r.PODS, user("first", "n1"))
        async with world.running(ad.AttachDetachController):
            await world.until(lambda: volumes_attached(world, "n1") == [ENTRY], each=lambda: attacher(world))
            assert "SuccessfulAttachVolume" in world.events.reasons
            world.api.put(r.PODS, user("second", "n2"))
            await world.pass_time(5)
            assert "FailedAttachVolume" in world.events.reasons and not volumes_attached(world, "n2")
            world.api.drop(r.PODS, "first", "default")
            await world.until(lambda: volumes_attached(world, "n2") == [ENTRY], each=lambda: attacher(world))
            assert not volumes_attached(world, "n1")
            assert [o.spec(each)["nodeName"] for each in world.api.all(r.VOLUMEATTACHMENTS)] == ["n2"]

    run(scenario())


def test_the_iscsi_volume_in_a_pod_is_listed_until_the_pod_has_terminated() -> None:
    """The real kubelet waits for this entry."""

    async def scenario() -> None:
        world, pod = World(), user("p", "n1")
        source = {"targetPortal": "192.0.2.1", "iqn": "iqn.2026-01.test:a", "lun": 1}
        entry = {"name": "kubernetes.io/iscsi/192.0.2.1:iqn.2026-01.test:a:1", "devicePath": ""}
        pod["spec"]["volumes"] = [{"name": "v", "iscsi": source}]
        world.api.put(r.NODES, node("n1"))
        async with world.running(ad.AttachDetachController):
            stored = world.api.put(r.PODS, pod)
            await world.until(lambda: volumes_attached(world, "n1") == [entry])
            world.api.put(r.PODS, {**stored, "status": {"phase": "Succeeded"}})
            await world.until(lambda: not volumes_attached(world, "n1"))

    run(scenario())


@pytest.mark.parametrize(("mode", "at_once"), [("ReadWriteOnce", 1), ("ReadOnlyMany", 2)])
def test_an_iscsi_disk_goes_to_the_nodes_that_its_mode_allows(mode: str, at_once: int) -> None:
    async def scenario() -> None:
        world = World()
        source = {"targetPortal": "192.0.2.1", "iqn": "iqn.2026-01.test:a", "lun": 1}
        entry = {"name": "kubernetes.io/iscsi/192.0.2.1:iqn.2026-01.test:a:1", "devicePath": ""}
        spec = {"iscsi": source, "accessModes": [mode], "claimRef": HOLDER}
        world.api.put(r.PERSISTENTVOLUMES, {**volume(), "spec": spec})
        world.api.put(r.PERSISTENTVOLUMECLAIMS, CLAIM)
        for name in ("n1", "n2"):
            world.api.put(r.NODES, node(name))
            world.api.put(r.PODS, user(name, name))
        async with world.running(ad.AttachDetachController):
            await world.pass_time(5)
            holders = [name for name in ("n1", "n2") if volumes_attached(world, name) == [entry]]
            assert len(holders) == at_once and not world.api.all(r.VOLUMEATTACHMENTS)
            world.api.drop(r.PODS, holders[0], "default")
            (other,) = {"n1", "n2"} - {holders[0]}
            await world.pass_time(2 * ad.RETRY)
            assert (volumes_attached(world, holders[0]) or [], volumes_attached(world, other)) == (
                [],
                [entry],
            )

    run(scenario())


def test_a_volume_leaves_a_silent_node_after_six_minutes() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(r.NODES, node("n1", PV, ready=False))
        world.api.put(r.PERSISTENTVOLUMES, PV)
        world.api.put(r.PERSISTENTVOLUMECLAIMS, CLAIM)
        world.api.put(r.VOLUMEATTACHMENTS, attachment(PV, "n1"))
        async with world.running(ad.AttachDetachController):
            await world.pass_time(LONGEST_UNMOUNT - 20, step=10)
            assert world.api.all(r.VOLUMEATTACHMENTS) and volumes_attached(world, "n1") == [ENTRY]
            await world.pass_time(40, step=5)
            assert not world.api.all(r.VOLUMEATTACHMENTS) and not volumes_attached(world, "n1")

    run(scenario())


def test_the_six_minutes_begin_again_after_a_pod_has_needed_the_volume() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(r.NODES, node("n1", PV, ready=False))
        world.api.put(r.PERSISTENTVOLUMES, PV)
        world.api.put(r.PERSISTENTVOLUMECLAIMS, CLAIM)
        world.api.put(r.VOLUMEATTACHMENTS, attachment(PV, "n1"))
        async with world.running(ad.AttachDetachController):
            await world.pass_time(LONGEST_UNMOUNT - 20, step=10)
            world.api.put(r.PODS, user())
            await world.pass_time(10)
            world.api.drop(r.PODS, "p", "default")
            await world.pass_time(LONGEST_UNMOUNT - 20, step=10)
            assert world.api.all(r.VOLUMEATTACHMENTS)
            await world.pass_time(40, step=5)
            assert not world.api.all(r.VOLUMEATTACHMENTS)

    run(scenario())


def test_a_node_whose_kubelet_attaches_by_itself_is_left_alone() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(r.NODES, make.node("n1"))
        world.api.put(r.PERSISTENTVOLUMES, PV)
        world.api.put(r.PERSISTENTVOLUMECLAIMS, CLAIM)
        world.api.put(r.PODS, user())
        async with world.running(ad.AttachDetachController):
            await world.pass_time(5)
            assert not world.api.writes

    run(scenario())
