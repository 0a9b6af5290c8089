"""The judges of disks on a simulated cluster: they find a planted fault, and name its daemon."""

import asyncio
from random import Random

import pytest

from apimachinery import objects as o
from componentbase.csi.pb.csi_pb2 import NodeUnpublishVolumeRequest
from componentbase.csi.volumes import State
from controllers.attachdetach import AttachDetachController
from controllers.volumes import attachments
from hardway.simulation.cluster import simulate
from hardway.simulation.judges.judges import Judges
from hardway.simulation.storage.driver import Failure
from hardway.simulation.storage.objects import storage_class
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import Action
from hardway.simulation.user.perform import perform
from kubelet.volumes import states

pytestmark = pytest.mark.slow

INSTALL = (
    Action(0, "create", "StorageClass", "disks", body=storage_class("disks")),
    Action(0, "create", "StatefulSet", "db", "default", manifests.database(Random(1), "db", "disks", 1)),
)
SCALE_DOWN = Action(0, "scale", "StatefulSet", "db", "default", {"spec": {"replicas": 0}})
DELETE_NODE = Action(0, "delete", "Node", "worker-0")
REMOVE_VOLUME = Action(0, "remove volume", "PersistentVolumeClaim", "data-db-0", "default")


def forget_a_failed_unstage(patch):
    after_failure = states.after_failure

    def forget(step, before, **facts):
        return State.NO if step is states.Step.UNSTAGE else after_failure(step, before, **facts)

    patch.setattr(states, "after_failure", forget)


def take_missing_for_unused(patch):
    observe = AttachDetachController._observe

    def forget(controller, name, node, records):
        observe(controller, name, node, records)
        for record in records.values():
            if node is None or (record.volume and not controller.volumes.store.get(o.name(record.volume))):
                record.pods.clear()
                record.mounted = State.NO

    patch.setattr(AttachDetachController, "_observe", forget)


def force_too_early(patch):
    patch.setattr(attachments, "LONGEST_UNMOUNT", 10.0)


def judge(action, seconds):
    """Act on a database whose disk can never be unstaged."""

    async def main(cluster):
        judges = Judges(cluster)
        failures = {"NodeUnstageVolume": Failure.ERROR}
        cluster.storage.choose_failure = lambda call: failures.get(call.method)
        async with judges.watching(), cluster.client() as client:
            for each in (*INSTALL, action):
                await asyncio.sleep(8)
                assert await perform(client, each) == ""
            await asyncio.sleep(seconds)
        return judges

    return simulate(1, main, controllers=1, workers=1)


@pytest.mark.parametrize(
    ("plant", "action", "seconds", "daemon"),
    [
        (forget_a_failed_unstage, SCALE_DOWN, 20, "worker-0/kubelet"),
        (take_missing_for_unused, REMOVE_VOLUME, 5, "controller-0/controllers"),
        (take_missing_for_unused, DELETE_NODE, 5, "controller-0/controllers"),
        (force_too_early, DELETE_NODE, 90, "controller-0/controllers"),
    ],
)
def test_the_detach_of_a_mounted_disk_is_found(monkeypatch, plant, action, seconds, daemon):
    plant(monkeypatch)
    found = judge(action, seconds).violations[0]  # a run would end here
    assert (found.rule, found.daemon) == ("CSI calls keep their order", daemon)


def test_a_forced_detach_after_six_minutes_is_excused():
    judges = judge(DELETE_NODE, 440)
    assert judges.violations == []
    assert judges.tally.judged["disks leave lost nodes"] == 1
    assert judges.tally.excused["CSI calls keep their order"] > 0


def test_a_mount_that_is_lost_or_left_behind_is_found(tmp_path):
    async def main(cluster):
        judges, driver = Judges(cluster), cluster.storage
        async with judges.watching(), cluster.client() as client:
            for each in INSTALL:
                assert await perform(client, each) == ""
            await judges.check_convergence()
            (disk,) = driver.disks.values()
            driver.add_disk("stray").staged["worker-0"] = str(tmp_path)
            await judges.check_restart()
            request = NodeUnpublishVolumeRequest(
                volume_id=disk.handle, target_path=disk.targets_on("worker-0")[0]
            )
            await driver.call("worker-0", "NodeUnpublishVolume", request)
        return [violation.rule for violation in judges.violations]

    assert simulate(1, main, controllers=1, workers=1) == [
        "no disk is forgotten",
        "containers keep their disks",
    ]
