"""The simulated CSI driver: its judgements and failures, and its disks in a simulated cluster."""

import asyncio

import pytest

from hardway.simulation.cluster import simulate
from hardway.simulation.node import Hardware
from hardway.simulation.storage import objects
from hardway.simulation.storage.disks import Mode
from hardway.simulation.storage.driver import Failure, SimulatedDriver
from kubeclient.resources import NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, STORAGECLASSES
from tests.hardway.simulation.csicalls import send


@pytest.fixture
def driver():
    made = SimulatedDriver({"a": "east", "b": "east", "c": "west"})
    made.add_disk("disk").topology = {objects.ZONE_LABEL: "east"}
    return made


@pytest.mark.parametrize(
    ("steps", "problems"),
    [
        ("attach stage publish expand unpublish unstage detach attach@b detach@b delete", []),
        ("attach attach stage stage publish publish publish/other", []),
        ("unpublish unstage detach delete delete", []),
        ("stage", ["it is not attached"]),
        ("attach publish", ["it is not staged at that path"]),
        ("attach stage publish reboot publish", ["it is not staged at that path"]),
        ("attach expand", ["it is not mounted at that path"]),
        ("attach stage publish publish/other unpublish unstage", ["it is still published"]),
        ("attach stage detach attach@b", ["it is still staged", "it is in use on a"]),
        ("attach attach@b", ["it is in use on a"]),
        ("attach delete", ["it is in use on a"]),
        ("attach stage publish force detach attach@b stage@b unpublish unstage", []),
        ("attach stage force attach@b", ["it is in use on a"]),
        ("attach stage force@b detach", ["it is still staged"]),
        ("attach stage force detach attach detach", ["it is still staged"]),
    ],
)
def test_calls_are_judged(driver, tmp_path, steps, problems):
    send(driver, tmp_path, steps)
    assert [text.partition("although ")[2] for text in driver.violations] == problems


@pytest.mark.parametrize(
    ("mode", "violations"),
    [
        (Mode.MULTI_NODE_MULTI_WRITER, 0),
        (Mode.SINGLE_NODE_MULTI_WRITER, 1),
        (Mode.SINGLE_NODE_SINGLE_WRITER, 2),
    ],
)
def test_the_access_mode_says_who_is_a_second_writer(driver, tmp_path, mode, violations):
    send(driver, tmp_path, "attach stage publish publish/other attach@b", mode)
    assert len(driver.violations) == violations


def test_a_disk_attaches_only_in_its_zone(driver, tmp_path):
    assert send(driver, tmp_path, "attach@c attach@b") == ["NOT_FOUND"]


@pytest.mark.parametrize("failure", Failure)
def test_only_a_lost_response_has_an_effect(driver, tmp_path, failure):
    driver.choose_failure = lambda call: failure
    assert send(driver, tmp_path, "attach") == [failure.value.name]
    assert bool(driver.disks["disk"].attached) == (failure is Failure.LOST_RESPONSE)


CLAIM = {"storageClassName": "disks", "resources": {"requests": {"storage": "1Gi"}}}
POD = {
    "containers": [{"name": "main", "image": "db:1", "volumeMounts": [{"name": "a", "mountPath": "/a"}]}],
    "volumes": [{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}],
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("local", "mode", "reach"),
    [(False, "ReadWriteOnce", 2), (True, "ReadWriteOnce", 1), (False, "ReadWriteMany", 4)],
)
def test_a_disk_follows_its_pod_as_far_as_it_can_and_goes_with_its_claim(local, mode, reach):
    async def main(cluster):
        named, visited = {"metadata": {"name": "a"}}, []
        async with cluster.client() as client:
            await client.create(STORAGECLASSES, objects.storage_class("disks", local=local))
            claim = named | {"spec": CLAIM | {"accessModes": [mode]}}
            await client.create(PERSISTENTVOLUMECLAIMS, claim, "default")
            for size in range(2, 6):
                await client.create(PODS, named | {"spec": POD}, "default")
                await asyncio.sleep(15)
                for host in filter(cluster.containers, cluster.hosts("worker")):
                    visited.append(host)
                    larger = {"spec": {"resources": {"requests": {"storage": f"{size}Gi"}}}}
                    await client.patch(PERSISTENTVOLUMECLAIMS, "a", larger, "default")
                    await client.patch(NODES, host, {"spec": {"unschedulable": True}})
                    await asyncio.sleep(70)
                    (disk,) = cluster.storage.disks.values()
                    assert (disk.attached, disk.file_system_size) == ({host}, size << 30)
                await client.delete(PODS, "a", "default")
                await asyncio.sleep(3)
            await client.delete(PERSISTENTVOLUMECLAIMS, "a", "default")
            await asyncio.sleep(15)
            assert (await client.list(PERSISTENTVOLUMES))["items"] == []
        assert (len(visited), cluster.storage.disks, cluster.storage.violations) == (reach, {}, [])

    simulate(1, main, controllers=1, workers=4, hardware=Hardware(zones=("east", "west")))
