"""Each call in the life of a disk fails in turn, in each way, with and without a restart at that moment."""

import asyncio

import pytest

from apimachinery import objects as o
from hardway.simulation.cluster import simulate
from hardway.simulation.storage import objects
from hardway.simulation.storage.driver import Failure
from kubeclient.resources import NODES, PERSISTENTVOLUMECLAIMS, PODS, STORAGECLASSES, VOLUMEATTACHMENTS
from tests.support.seeds import sample

MOUNTING = ("ControllerPublishVolume", "NodeStageVolume", "NodePublishVolume")
UNMOUNTING = ("NodeUnpublishVolume", "NodeUnstageVolume", "ControllerUnpublishVolume")
METHODS = (
    "CreateVolume",
    *MOUNTING,
    "ControllerExpandVolume",
    "NodeExpandVolume",
    *UNMOUNTING,
    "DeleteVolume",
)
FAULT_SECONDS = 8  # a retry that succeeds at once would hide a step that comes too early
PATIENCE = 180  # seconds; less than a forced detach needs


class Fault:
    """Lets one method fail for a while, from its first call on."""

    def __init__(self, cluster, method, failure, victim):
        self.cluster, self.method, self.failure, self.victim = cluster, method, failure, victim
        self.has_struck = False
        self.is_over = False

    def __call__(self, call):
        if call.method != self.method or self.is_over:
            return None
        if not self.has_struck:
            self.has_struck = True
            timeline = self.cluster.machine.timeline
            timeline.call_later(FAULT_SECONDS, setattr, self, "is_over", True)
            if self.victim:
                timeline.call_later(0, self.cluster.kill, *self.victim)
        return self.failure


def pod_on(node):
    container = {"name": "main", "image": "db:1", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    spec = {
        "nodeSelector": {"kubernetes.io/hostname": node},
        "containers": [container],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    }
    return {"metadata": {"name": node}, "spec": spec}


async def live_one_life(cluster, client, fault, *, gives_up):
    """A disk is made, grows, moves and goes. If the user `gives_up`, the first pod goes at the fault."""
    driver = cluster.storage

    async def until(what, condition):
        for _ in range(PATIENCE):
            assert driver.violations == [], fault.method
            if condition():
                return
            await asyncio.sleep(1)
        raise AssertionError(f"{fault.method}, {gives_up=}: waited in vain for {what}")

    claim = {"storageClassName": "disks", "accessModes": ["ReadWriteOnce"]}
    claim["resources"] = {"requests": {"storage": "1Gi"}}
    await client.create(PERSISTENTVOLUMECLAIMS, {"metadata": {"name": "data"}, "spec": claim}, "default")
    await client.create(PODS, pod_on("worker-0"), "default")
    await until("the first pod", lambda: fault.has_struck if gives_up else cluster.containers("worker-0"))
    (disk,) = driver.disks.values()
    await client.create(PODS, pod_on("worker-1"), "default")
    if not gives_up:
        larger = {"spec": {"resources": {"requests": {"storage": "2Gi"}}}}
        await client.patch(PERSISTENTVOLUMECLAIMS, "data", larger, "default")
        await until("the expansion", lambda: disk.file_system_size == 2 << 30)

    await client.delete(PODS, "worker-0", "default")
    await until("the second pod", lambda: cluster.containers("worker-1"))
    assert disk.users() == {"worker-1"} and not cluster.containers("worker-0")
    await client.delete(PODS, "worker-1", "default")
    await client.delete(PERSISTENTVOLUMECLAIMS, "data", "default")
    await until("the deletion", lambda: not driver.disks and fault.is_over)


async def leftovers(client):
    found = [*(await client.list(PODS, "default"))["items"], *(await client.list(VOLUMEATTACHMENTS))["items"]]
    for node in (await client.list(NODES))["items"]:
        found += o.status(node).get("volumesInUse") or []
        found += o.status(node).get("volumesAttached") or []
    return found


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("failure", sample(Failure, 1))
@pytest.mark.parametrize(
    "victim",
    [None, ("worker-0", "kubelet"), ("controller-0", "controllers")],
    ids=["no-restart", "kubelet", "manager"],
)
def test_no_failed_call_breaks_the_order_or_leaves_anything(failure, victim):
    stories = [(method, False) for method in METHODS] + [(method, True) for method in MOUNTING]

    async def main(cluster):
        async with cluster.client() as client:
            await client.create(STORAGECLASSES, objects.storage_class("disks"))
            for method, gives_up in stories:
                fault = cluster.storage.choose_failure = Fault(cluster, method, failure, victim)
                await live_one_life(cluster, client, fault, gives_up=gives_up)
                assert await leftovers(client) == [], method

    simulate(1, main, controllers=1, workers=2)
