"""No pod is evicted only because the whole cluster stood still."""

from __future__ import annotations

import pytest

from apimachinery import objects as o
from controllers import taints as tt
from controllers.nodelifecycle import NodeLifecycleController, TaintEvictionController
from kubeclient import resources as r
from kubeclient.fence import Fence
from tests.controllers import make
from tests.controllers.conftest import run
from tests.controllers.heartbeats import fresh, heartbeat
from tests.controllers.world import World


def evicted(world: World) -> bool:
    return o.is_terminating(fresh(world.api, r.PODS, "p", "default"))


def tainted(key: str, age: float, toleration: int) -> World:
    """A pod on a node that has had a taint for `age` seconds."""
    world, node, pod = World(), make.node("n1"), make.pod("p", node="n1")
    added = o.format_time(world.clock.now())
    node["spec"] = {"taints": [{"key": key, "effect": "NoExecute", "timeAdded": added}]}
    pod["spec"]["tolerations"] = [{"key": key, "operator": "Exists", "tolerationSeconds": toleration}]
    world.api.put(r.NODES, node)
    world.api.put(r.PODS, pod)
    world.clock.advance(age)
    return world


def test_nodes_get_a_grace_period_after_a_time_in_which_all_were_silent() -> None:
    async def scenario() -> None:
        world = World()
        for name in ("n1", "n2"):
            world.api.put(r.NODES, make.node(name))
        world.api.put(r.PODS, make.pod("p", node="n2"))
        async with world.running(NodeLifecycleController, TaintEvictionController):
            await world.pass_time(5, step=5)
            await world.pass_time(600, step=600)
            world.api.put(r.NODES, {**fresh(world.api, r.NODES, "n1"), "status": make.node("n1")["status"]})
            for seconds in range(5, 60, 5):
                heartbeat(world, "n1")
                await world.pass_time(5, step=5)
                assert evicted(world) is (seconds > 50), seconds

    run(scenario())


@pytest.mark.parametrize(
    ("key", "age", "toleration", "wait"),
    [
        (tt.UNREACHABLE, 600, 300, 50),
        (tt.NOT_READY, 600, 5, 5),
        (tt.UNREACHABLE, 200, 300, 100),
        ("k", 9, 10, 1),
    ],
)
def test_a_new_manager_lets_an_unready_node_report_first(
    key: str, age: int, toleration: int, wait: int
) -> None:
    async def scenario() -> None:
        world = tainted(key, age, toleration)
        async with world.running(TaintEvictionController):
            await world.settle()
            await world.pass_time(wait - 0.5, step=wait)
            assert not evicted(world)
            await world.pass_time(0.5)
            assert evicted(world)

    run(scenario())


def test_the_sleep_of_the_machine_does_not_use_up_a_toleration() -> None:
    async def scenario() -> None:
        world = tainted("k", 0, 300)
        async with world.running(TaintEvictionController):
            await world.settle()
            world.clock.jump(3600)
            node = fresh(world.api, r.NODES, "n1")
            more = [*tt.taints(node), {"key": "other", "effect": "NoSchedule"}]
            world.api.put(r.NODES, {**node, "spec": {"taints": more}})
            await world.settle()
            await world.pass_time(299, step=299)
            assert not evicted(world)
            await world.pass_time(1)
            assert evicted(world)

    run(scenario())


@pytest.mark.parametrize("controller", [NodeLifecycleController, TaintEvictionController])
def test_a_manager_waits_for_its_lease_and_then_gives_nodes_a_grace_period(controller: type) -> None:
    async def scenario() -> None:
        world = tainted(tt.UNREACHABLE, 0, 300)
        fence = Fence("kube-system/manager", "me", 15, world.clock)
        fence.renewed(world.clock.monotonic())
        async with world.running(controller, fence=fence):
            await world.settle()
            before = len(world.api.writes)
            await world.pass_time(600, step=300)
            for seconds in range(0, 55, 5):
                assert seconds == 50 or len(world.api.writes) == before
                fence.renewed(world.clock.monotonic())
                await world.pass_time(5, step=5)
            assert evicted(world) or o.condition_status(fresh(world.api, r.NODES, "n1"), "Ready") == "Unknown"

    run(scenario())
