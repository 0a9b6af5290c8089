"""What each simulated fault and each action of the user does to a small cluster.

A cluster takes a second to start, so each test has several stages.
"""

from __future__ import annotations

import asyncio
import logging
import time
from random import Random

import pytest

from componentbase.wellknown import API_PORT, ETCD_PEER_PORT
from hardway.chaos.catalogue import SCHEDULABLE
from hardway.chaos.targets import Target
from hardway.simulation.cluster import simulate
from hardway.simulation.faults import SIMULATED, Faults
from hardway.simulation.judges.judges import MAX_REPEATS, Judges
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import RESOURCES, Action
from hardway.simulation.user.perform import perform

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
CONTROLLER, WORKER = "controller-0", "worker-0"


class User:
    """Breaks and uses a cluster, and reads the resulting state from etcd."""

    def __init__(self, cluster, client):
        self.cluster, self.client, self.restores = cluster, client, []
        self._faults = Faults(cluster, lambda: self.restores.append(time.monotonic()), self._revision)

    async def _revision(self):
        return self.cluster.commits.revision

    def fault(self, name, *targets, **values):
        chosen = tuple(Target(*each.split("/")) for each in targets)
        return SIMULATED[name](self._faults, chosen, SCHEDULABLE[name].values(values))

    async def do(self, verb, kind, name="", body=None, namespace="default", **options):
        namespace = namespace if RESOURCES[kind].namespaced else ""
        return await perform(self.client, Action(0, verb, kind, name, namespace, body or {}, **options))

    def stored(self, kind):
        objects = self.cluster.commits.objects.values()
        return {each["metadata"]["name"]: each for each in objects if each["kind"] == kind}


async def network_faults_hit_only_their_links(user):
    network = user.cluster.network

    def blocked(port=API_PORT):
        links = {"out": (WORKER, CONTROLLER), "in": (CONTROLLER, WORKER), "user": (WORKER, "user")}
        return {
            name for name, link in links.items() if not all(network.passes(*link, port) for _ in range(50))
        }

    for values, expected in (
        ({}, {"out", "in", "user"}),
        ({"direction": "in"}, {"in"}),
        ({"direction": "out", "from": "controllers"}, {"out"}),
        ({"traffic": "store-peers"}, set()),
    ):
        async with user.fault("partition", WORKER, **values):
            assert blocked() == expected
            assert blocked(ETCD_PEER_PORT)
        assert not blocked(ETCD_PEER_PORT)
    for sides, expected in (("together", {"user"}), ("apart", {"out", "in", "user"})):
        async with user.fault("partition", WORKER, CONTROLLER, sides=sides):
            assert blocked() == expected
    async with user.fault("loss", WORKER, percent=50):
        assert blocked() == {"out", "in", "user"}
    async with user.fault("delay", WORKER, ms=200):
        assert network.latency(CONTROLLER, WORKER, API_PORT) >= 0.2
    assert network.latency(CONTROLLER, WORKER, API_PORT) < 0.01
    assert not blocked()


async def lost_requests_and_stalls_end_with_their_fault(user):
    network = user.cluster.network

    def losses():
        requests = [network.loses_request(WORKER, CONTROLLER, API_PORT) for _ in range(60)]
        return any(requests), any(network.loses_response(CONTROLLER, WORKER, API_PORT) for _ in range(60))

    async with user.fault("lose-requests", WORKER):
        assert losses() == (True, False)
    async with user.fault("lose-responses", WORKER):
        assert losses() == (False, True)
    async with user.fault("stall", f"{WORKER}/kubeproxy", connection="all"):
        assert {(each.host, each.unit) for each in network.sockets.values() if each.stalls} == {
            (WORKER, "kubeproxy")
        }
    assert losses() == (False, False)
    assert not any(each.stalls for each in network.sockets.values())


async def overlapping_faults_end_with_the_last(user):
    cluster, scheduler = user.cluster, f"{CONTROLLER}/scheduler"
    async with user.fault("kill", scheduler):
        async with user.fault("kill", scheduler):
            await asyncio.sleep(2)
        assert not cluster.is_running(CONTROLLER, "scheduler")
    (process,) = cluster.processes("scheduler")
    async with user.fault("pause", scheduler):
        assert process.loop.paused
    assert not process.loop.paused
    async with user.fault("restart", scheduler):
        assert not process.alive
    assert cluster.is_running(CONTROLLER, "scheduler")
    async with user.fault("disk-slow", CONTROLLER, ms=100), user.fault("disk-slow", CONTROLLER, ms=400):
        assert cluster.disk(CONTROLLER).slow == 0.5
    async with user.fault("clock", f"{WORKER}/kubelet", seconds=-5):
        assert cluster.machine.hosts[WORKER].clock_skew == -5
    assert cluster.wrong_clocks_until == cluster.commits.now + 5
    assert (cluster.disk(CONTROLLER).slow, cluster.machine.hosts[WORKER].clock_skew) == (0, 0)
    async with user.fault("fail-writes", CONTROLLER, percent=100):
        assert await user.do("create", "ConfigMap", "refused")
    assert "refused" not in user.stored("ConfigMap")


async def a_power_loss_takes_containers_and_rules(user):
    cluster = user.cluster
    await user.do("create", "Pod", "single", manifests.pod_on_node(WORKER, 1))
    await asyncio.sleep(2)
    (container,), address = cluster.containers(WORKER), user.stored("Pod")["single"]["status"]["podIP"]
    assert cluster.sandboxes(WORKER) == [container.pod_uid]
    assert (cluster.host_of_pod(address), cluster.host_that_serves(address, 80)) == (WORKER, WORKER)
    assert (cluster.host_of_pod("192.0.2.1"), cluster.host_that_serves("192.0.2.1", 80)) == (None, None)
    async with user.fault("power-off", WORKER):
        await asyncio.sleep(2)
        assert (cluster.containers(WORKER), cluster.sandboxes(WORKER), cluster.proxy_rules(WORKER)) == (
            [],
            [],
            None,
        )
        assert not cluster.is_up(WORKER)
        assert not cluster.is_running(WORKER, "kubelet")
        async with user.fault("power-on", WORKER):
            assert cluster.is_running(WORKER, "kubelet")
    await asyncio.sleep(3)
    (successor,) = cluster.containers(WORKER)
    assert (successor.pod_uid, successor.id != container.id) == (container.pod_uid, True)


async def a_restore_takes_back_later_writes(user):
    async with user.fault("restore", CONTROLLER, WORKER, revision="kept"):
        await user.do("create", "Secret", "later")
        before = user.cluster.processes("kubelet")
        assert "later" in user.stored("Secret")
    await asyncio.sleep(8)
    assert "later" not in user.stored("Secret")
    assert "single" in user.stored("Pod")
    assert len(user.restores) == 1
    assert user.cluster.processes("kubelet") != before


async def owners_and_taints_replace_their_earlier_versions(user):
    for name in ("part", "one", "two"):
        assert await user.do("create", "ConfigMap", name, namespace="new") == ""
    for name in ("one", "two", "one"):
        await user.do("own", "ConfigMap", "part", {"kind": "ConfigMap", "name": name}, "new")
    assert [each["name"] for each in user.stored("ConfigMap")["part"]["metadata"]["ownerReferences"]] == [
        "two",
        "one",
    ]
    assert "already exists" in await user.do("create", "ConfigMap", "part", namespace="new")
    assert "not found" in await user.do("delete", "Pod", "nothing", pod=0)
    for taint in (
        {"key": "a", "effect": "PreferNoSchedule"},
        {"key": "b", "effect": "PreferNoSchedule"},
        {"key": "a"},
    ):
        await user.do("taint", "Node", WORKER, taint)
    assert [each["key"] for each in user.stored("Node")[WORKER]["spec"]["taints"]] == ["b"]
    await user.do("create", "PersistentVolume", "disk", manifests.volume(Random(0), [WORKER]))
    await user.do("patch", "PersistentVolume", "disk", {"metadata": {"finalizers": ["example.com/hold"]}})
    claim = {"spec": manifests.claim(Random(0))["spec"] | {"volumeName": "disk"}}
    await user.do("create", "PersistentVolumeClaim", "files", claim)
    await user.do("remove volume", "PersistentVolumeClaim", "files")
    assert not user.stored("PersistentVolume")


async def pods_leave_by_prune_eviction_and_drain(user):
    def active():
        pods = user.stored("Pod").items()
        return sorted(name.split("-")[0] for name, pod in pods if "deletionTimestamp" not in pod["metadata"])

    for kind, name in (("DaemonSet", "agent"), ("ReplicaSet", "queue")):
        template = manifests.pod_template(name, "server:1", ())
        await user.do(
            "create", kind, name, {"spec": {"selector": {"matchLabels": {"app": name}}, "template": template}}
        )
    for name, origin in (("bare", "bare"), ("orphan-x", "orphan"), ("spare", "spare")):
        await user.do("create", "Pod", name, manifests.pod_template(origin, "server:1", ()))
    await asyncio.sleep(2)
    await user.do("prune", "Pod")
    await user.do("evict", "Pod", "spare", pod=3)
    assert active() == ["agent", "bare", "queue"]
    await user.do("scale", "ReplicaSet", "queue", {"spec": {"replicas": 0}})
    await user.do("drain", "Node", WORKER)
    assert active() == ["agent"]
    assert user.stored("Node")[WORKER]["spec"]["unschedulable"]


async def only_the_daemons_that_are_held_up_have_an_excuse(user):
    cluster, judges = user.cluster, Judges(user.cluster)
    async with judges.watching():
        await asyncio.sleep(3.1)
        assert not judges.history.delays
        with judges.during_fault():
            cluster.pause(WORKER, "kubelet")
            cluster.network.stall(WORKER, "kubeproxy")
            cluster.stop(CONTROLLER, "scheduler")
            await user.do("create", "Service", "web", {"spec": {"ports": [{"port": 80}]}})
            await asyncio.sleep(4)
        assert {daemon: delay.reason for daemon, delay in judges.history.delays.items()} == {
            "scheduler": "it has no leader",
            f"{WORKER}/kubelet": "it is paused",
            f"{WORKER}/kubeproxy": "its cache is behind",
        }
        assert judges.violations == []
        await wrong_behaviour_is_reported_once(user, judges)


async def wrong_behaviour_is_reported_once(user, judges):
    for error in (OSError("expected"), ExceptionGroup("", [KeyError("key")]), KeyError("key")):
        logging.getLogger().error("failed", exc_info=error)
    await user.do("delete", "ConfigMap", "judges")
    for _ in range(2 * MAX_REPEATS + 1):
        await user.client.raw("GET", "/version")
    assert [(each.rule, each.what.split()[-1]) for each in judges.violations] == [
        ("exceptions", "KeyError('key')"),
        ("deletion has a cause", f"{judges.violations[1].revision})"),
        ("back-off", "s"),
    ]


def play(*stages):
    async def main(cluster):
        async with cluster.client() as client:
            user = User(cluster, client)
            for stage in stages:
                await stage(user)

    simulate(1, main, controllers=1, workers=1)


def test_each_fault_acts_and_is_undone():
    play(
        network_faults_hit_only_their_links,
        lost_requests_and_stalls_end_with_their_fault,
        overlapping_faults_end_with_the_last,
        a_power_loss_takes_containers_and_rules,
        a_restore_takes_back_later_writes,
    )


def test_the_actions_of_the_user_take_effect_and_the_judges_follow():
    play(
        owners_and_taints_replace_their_earlier_versions,
        pods_leave_by_prune_eviction_and_drain,
        only_the_daemons_that_are_held_up_have_an_excuse,
    )
