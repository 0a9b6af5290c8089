"""What controllers remember ends when an object returns with a new UID, or a restore undoes a write."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest

from apimachinery import errors, objects
from componentbase import virtualtime
from controllers.daemonset import DaemonSetController
from controllers.nodelifecycle.controller import NodeLifecycleController
from controllers.nodelifecycle.eviction import TaintEvictionController
from controllers.options import Options
from controllers.replicaset import ReplicaSetController
from kubeclient.resources import CONFIGMAPS, DAEMONSETS, NODES, PODS, REPLICASETS
from tests.controllers import make
from tests.controllers.changingapi import ChangingApi, managing

REPLICA_SETS = partial(ReplicaSetController, workers=1)


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_write_that_a_restore_has_undone_is_repeated(replicas: int) -> None:
    async def scenario() -> None:
        api = ChangingApi()
        api.put(REPLICASETS, make.replicaset("web", 2))
        async with managing(api, REPLICA_SETS):
            api.lagging.add(PODS)
            api.put(REPLICASETS, make.changed(api.all(REPLICASETS)[0], spec={"replicas": replicas}))
            snapshot = api.snapshot()
            for _ in range(50):  # the new history does not reach the revision of the lost write
                api.put(CONFIGMAPS, {"metadata": make.meta("busy")})
            await asyncio.sleep(2)
            assert len(api.all(PODS)) == replicas
            api.lagging.clear()
            api.restore(snapshot)
            await asyncio.sleep(5)
            assert len(api.all(PODS)) == replicas

    virtualtime.run(scenario())


def test_a_successor_inherits_no_back_off() -> None:
    def refuse_pods(method: str, path: str) -> None:
        if path.endswith("/pods"):
            raise errors.forbidden("", "pods", "", "exceeded quota")

    async def scenario() -> None:
        api = ChangingApi()
        api.before = refuse_pods
        api.put(REPLICASETS, make.replicaset("web", 1))
        async with managing(api, REPLICA_SETS):
            await asyncio.sleep(200)
            api.drop(REPLICASETS, "web", "default")
            api.put(REPLICASETS, make.replicaset("web", 1))
            await asyncio.sleep(1)
            api.before = lambda method, path: None
            await asyncio.sleep(5)
            assert len(api.all(PODS)) == 1

    virtualtime.run(scenario())


def test_a_node_that_returns_gets_a_new_grace_period() -> None:
    async def scenario() -> None:
        api = ChangingApi()
        api.put(NODES, make.node("n1"))
        async with managing(api, NodeLifecycleController):
            grace = Options().node_monitor_grace_period
            await asyncio.sleep(grace - 10)
            api.drop(NODES, "n1")
            api.put(NODES, make.node("n1"))
            for expected in ("True", "Unknown"):
                await asyncio.sleep(grace - 10)
                assert objects.condition_status(api.all(NODES)[0], "Ready") == expected

    virtualtime.run(scenario())


def test_the_timer_of_an_eviction_ends_with_its_node() -> None:
    async def scenario() -> None:
        api = ChangingApi()
        taints = [{"key": "k", "effect": "NoExecute"}]
        api.put(NODES, make.node("n1", taints=taints))
        tolerations = [{"operator": "Exists", "tolerationSeconds": 10}]
        api.put(PODS, make.changed(make.pod("p"), spec={"tolerations": tolerations}))
        async with managing(api, TaintEvictionController):
            await asyncio.sleep(5)
            api.drop(NODES, "n1")
            api.put(NODES, make.node("n1", taints=taints))
            for is_evicted in (False, True):
                await asyncio.sleep(7)
                assert objects.is_terminating(api.all(PODS)[0]) == is_evicted

    virtualtime.run(scenario())


@pytest.mark.parametrize("end", ["new node", "quiet time"])
def test_the_back_off_for_failed_daemon_pods_ends(end: str) -> None:
    async def fail_pod(api: ChangingApi, seconds: float) -> None:
        (pod,) = api.all(PODS)
        api.put(PODS, make.changed(pod, status={"phase": "Failed"}))
        await asyncio.sleep(seconds)
        assert [each["status"]["phase"] for each in api.all(PODS)] == ["Pending"]

    async def scenario() -> None:
        api = ChangingApi()
        api.put(NODES, make.node("n1"))
        api.put(DAEMONSETS, make.replicaset("agent"))
        async with managing(api, DaemonSetController):
            for failures in range(6):
                await fail_pod(api, 2**failures)
            if end == "new node":
                api.drop(NODES, "n1")
                api.put(NODES, make.node("n1"))
            await asyncio.sleep(1 if end == "new node" else 2000)
            for _ in range(2):
                await fail_pod(api, 3)

    virtualtime.run(scenario())
