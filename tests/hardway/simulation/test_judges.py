"""The judges on a simulated cluster: they accept our daemons, and find a fault that is planted in them."""

from __future__ import annotations

import asyncio
import functools
import logging
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest
import yaml

from apiserver.storage.etcd import EtcdStore
from apiserver.storage.interface import Stored
from apiserver.storage.watchcache import ResourceCache
from componentbase import wellknown
from controllers.garbage.monitors import Monitors
from controllers.quota.controller import ResourceQuotaController
from etcdlite.client import EtcdClient
from etcdlite.raft import reads
from hardway.simulation.cluster import simulate
from hardway.simulation.judges.judges import MAX_REPEATS, Judges
from hardway.simulation.judges.rules.catalogue import LIVENESS, SAFETY
from hardway.simulation.runtime import SimulatedRuntime
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import Action
from hardway.simulation.user.generator import DEFINITION
from hardway.simulation.user.perform import perform
from kubeclient.rest import RestClient
from kubeproxy.proxy import Proxy

ORDINARY = Path(__file__).with_name("ordinary.yaml").read_text()
SERVICE = {"spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}}
ACTIONS = (
    Action(0, "create", "Service", "web", "default", SERVICE),
    Action(
        0, "create", "Deployment", "web", "default", manifests.workload(Random(1), "Deployment", "web", ())
    ),
    Action(0, "create", *DEFINITION, manifests.widget_definition(["v1alpha1"])),
    Action(0, "patch", *DEFINITION, manifests.widget_definition(["v1"])),
    Action(0, "create", "Widget", "owner", "default"),
    Action(0, "create", "ConfigMap", "part", "default"),
    Action(0, "own", "ConfigMap", "part", "default", {"kind": "Widget", "name": "owner"}),
    Action(0, "delete", "Widget", "owner", "default"),
)


def keep_the_old_version(patch):
    patch.setattr(Monitors, "_stop", lambda monitors, name: monitors._running[name].informer.gvr)


def ignore_slices(patch):
    patch.setattr(Proxy, "_on_slice", lambda *_: None)


def forget_a_creation(patch):
    """No rule asks for this ConfigMap. Only a new controller manager shows that it is missing."""
    create = RestClient.create

    async def forget_once(client, resource, obj, *arguments, **options):
        if obj.get("metadata", {}).get("name") == "kube-root-ca.crt":
            patch.undo()
            return obj
        return await create(client, resource, obj, *arguments, **options)

    patch.setattr(RestClient, "create", forget_once)


FAULTS = {
    "": lambda patch: None,
    "garbage is collected": keep_the_old_version,
    "proxies follow endpoints": ignore_slices,
}


async def broken_rules(cluster):
    judges = Judges(cluster)
    async with judges.watching(), cluster.client() as client:
        for action in ACTIONS:
            await asyncio.sleep(1)
            assert await perform(client, action) == ""
        await judges.check_convergence()
        await judges.check_restart()
    return {violation.rule for violation in judges.violations}


def break_the_storage(patch):
    """Stale reads and short leases in etcd. Lost writes and lost events in the API servers."""
    grant, update, apply = EtcdClient.lease_grant, EtcdStore.update, ResourceCache.apply

    async def lose_write(store, key, value, expected, **options):
        if key.endswith("/judges"):
            return Stored(key, value, await store.current_revision())
        return await update(store, key, value, expected, **options)

    def lose_event(cache, key, revision, entry):
        return None if key == "default/lost" else apply(cache, key, revision, entry)

    patch.setattr(reads, "lease_read_index", lambda raft: raft.log.applied)
    patch.setattr(EtcdClient, "lease_grant", lambda client, ttl: grant(client, ttl // 5))
    patch.setattr(EtcdStore, "update", lose_write)
    patch.setattr(ResourceCache, "apply", lose_event)


async def broken_during_a_partition(cluster):
    patch = pytest.MonkeyPatch()
    patch.setattr("hardway.simulation.judges.judges.MAX_VIOLATIONS", 1000)
    judges = Judges(cluster)
    leader = cluster.etcd_leader()
    async with judges.watching(), cluster.client(leader) as client:
        with judges.during_fault():
            follower = next(host for host in cluster.hosts("controller") if host != leader)
            cluster.network.block(leader, follower, ports=[wellknown.ETCD_PEER_PORT])
            await asyncio.sleep(1)
            break_the_storage(patch)
            for name in ("lost", "seen"):
                manifest = manifests.pod_template(name, "server:1", ())
                assert await perform(client, Action(0, "create", "Pod", name, "default", manifest)) == ""
            logging.getLogger().error("unexpected", exc_info=KeyError("key"))
            for _ in range(2 * MAX_REPEATS + 1):
                await client.raw("GET", "/version")
            await asyncio.sleep(25)
            assert all(violation.daemon or violation.awaited for violation in judges.violations)
            return {violation.rule for violation in judges.violations}


def trust_the_stored_usage(patch):
    """This bug outlasts the fault, or the last restart would count the objects again."""

    async def count_nothing(controller, key):
        return None

    ResourceQuotaController.sync = count_nothing


def lose_sight_of_sandboxes(patch):
    """A sandbox that is stopped during the fault stays, and the kubelet never sees it again."""
    lost = set()
    list_sandboxes = SimulatedRuntime.list_sandboxes

    async def lose(runtime, sandbox_id):
        lost.add(sandbox_id)

    async def list_the_others(runtime, labels=None):
        return [sandbox for sandbox in await list_sandboxes(runtime, labels) if sandbox.id not in lost]

    patch.setattr(SimulatedRuntime, "stop_sandbox", lose)
    patch.setattr(SimulatedRuntime, "remove_sandbox", lose)
    SimulatedRuntime.list_sandboxes = list_the_others


LASTING_DAMAGE = {
    "restart: after a restart of all daemons, ConfigMap default/kube-root-ca.crt was created": (
        forget_a_creation
    ),
    "quota adds up: ResourceQuota default/few counts 1 pods, but there are 0": trust_the_stored_usage,
    "no sandbox is forgotten: worker-0 still has an unneeded sandbox for Pod default/old": (
        lose_sight_of_sandboxes
    ),
}


async def found_after_a_fault(plant, cluster):
    """The user deletes two objects while a fault is in force, and a daemon gets one of them wrong."""
    judges = Judges(cluster)
    async with judges.watching(), cluster.client() as client:
        for kind, name, manifest in (
            ("ResourceQuota", "few", {"spec": {"hard": {"pods": "5"}}}),
            ("Pod", "old", manifests.pod_template("old", "server:1", ())),
        ):
            assert await perform(client, Action(0, "create", kind, name, "default", manifest)) == ""
            await asyncio.sleep(2)
        with judges.during_fault(), pytest.MonkeyPatch.context() as patch:
            cluster.pause("controller-0", "controllers")
            plant(patch)
            for kind, name in (("Pod", "old"), ("ConfigMap", "kube-root-ca.crt")):
                assert await perform(client, Action(0, "delete", kind, name, "default")) == ""
            await asyncio.sleep(3)
            cluster.resume("controller-0", "controllers")
            await asyncio.sleep(3)
        await judges.check_convergence()
        assert judges.violations == []
        await judges.check_restart()
    return judges.violations


async def objections_to_ordinary_manifests(cluster):
    restart = {"spec": {"template": {"metadata": {"annotations": {"restartedAt": "now"}}}}}
    judges = Judges(cluster)
    async with judges.watching(), cluster.client() as client:
        for obj in yaml.safe_load_all(ORDINARY):
            action = Action(0, "create", obj["kind"], obj["metadata"]["name"], "default", obj)
            assert await perform(client, action) == ""
        await asyncio.sleep(15)
        for kind, name in (("Deployment", "shop"), ("StatefulSet", "db"), ("DaemonSet", "agent")):
            assert await perform(client, Action(0, "patch", kind, name, "default", restart)) == ""
        await asyncio.sleep(15)
        assert await perform(client, Action(0, "drain", "Node", "worker-0")) == ""
        await judges.check_convergence()
        await judges.check_capacity()
        await judges.check_restart()
    return judges.violations


async def delays_of_faults(cluster):
    judges = Judges(cluster)
    async with judges.watching(), cluster.client() as client:
        await asyncio.sleep(3.1)
        with judges.during_fault():
            cluster.terminate("controller-0", "controllers")
            cluster.pause("worker-0", "kubelet")
            cluster.network.stall("worker-1", "kubeproxy")
            cluster.stop("controller-0", "scheduler")
            await perform(client, ACTIONS[0])
            await asyncio.sleep(5)
    return sorted(f"{daemon}: {delay.reason}" for daemon, delay in judges.history.delays.items())


def in_new_process(story):
    command = [sys.executable, "-m", "tests.hardway.simulation.test_judges", story]
    return subprocess.check_output(command, text=True, cwd=Path(__file__).parents[3]).strip()


@pytest.mark.slow
@pytest.mark.parametrize("rule", FAULTS)
def test_a_fault_breaks_its_rule(rule):
    assert in_new_process(rule) == rule


@pytest.mark.slow
def test_the_checks_of_responses_and_caches_fail_during_a_fault():
    """The rules of the catalogue fail in test_rules.py and test_liveness.py."""
    others = {rule.name for rule in (*SAFETY, *LIVENESS)}
    assert set(in_new_process("partition").splitlines()) - others == {
        *("Raft reads", "etcd reads", "etcd leases", "API writes", "API reads", "API watches"),
        *("watch caches", "informers", "exceptions", "back-off"),
    }


@pytest.mark.slow
@pytest.mark.parametrize("violation", LASTING_DAMAGE, ids=["restart", "quota", "sandbox"])
def test_the_last_checks_find_damage_that_was_done_during_a_fault(violation):
    assert in_new_process(violation) == violation


@pytest.mark.slow
def test_only_the_daemons_that_a_fault_holds_up_have_an_excuse():
    assert in_new_process("delays").splitlines() == [
        "controllers: it has just taken over",
        "scheduler: it has no leader",
        "worker-0/kubelet: it is paused",
        "worker-1/kubeproxy: its cache is behind",
    ]


@pytest.mark.slow
def test_no_rule_objects_to_ordinary_manifests():
    assert in_new_process("ordinary") == ""


if __name__ == "__main__":
    match sys.argv[1]:
        case "partition":
            found = simulate(1, broken_during_a_partition, controllers=3, workers=1)
        case "delays":
            found = simulate(1, delays_of_faults, controllers=1, workers=2)
        case "ordinary":
            found = simulate(1, objections_to_ordinary_manifests, controllers=1, workers=2)
        case violation if violation in LASTING_DAMAGE:
            story = functools.partial(found_after_a_fault, LASTING_DAMAGE[violation])
            found = simulate(1, story, controllers=1, workers=1)
        case rule:
            FAULTS[rule](pytest.MonkeyPatch())
            found = simulate(1, broken_rules, controllers=1, workers=1)
    print(*found, sep="\n")
