"""A NoExecute taint on a device evicts the pods that use it."""

from __future__ import annotations

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.devicetainteviction import DeviceTaintEvictionController
from kubeclient import resources as r
from tests.controllers import make
from tests.controllers.conftest import run
from tests.controllers.heartbeats import fresh
from tests.controllers.world import World

TOLERATES = {"key": "hot", "operator": "Exists", "effect": "NoExecute"}


def publish(world: World, name: str, generation: int, device: str, effect: str) -> None:
    devices = [{"name": device, "taints": [{"key": "hot", "effect": effect, "timeAdded": world.now()}]}]
    spec = {"driver": "gpu.example", "pool": {"name": "n1", "generation": generation}, "devices": devices}
    world.api.put(r.RESOURCESLICES, {"metadata": {"name": name}, "spec": spec})


def with_pod_on_device(tolerations: list[Object]) -> World:
    world = World()
    world.api.put(r.PODS, make.pod("p", node="n1"))
    result = {"driver": "gpu.example", "pool": "n1", "device": "used", "tolerations": tolerations}
    consumer = {"resource": "pods", "name": "p", "uid": o.uid(fresh(world.api, r.PODS, "p", "default"))}
    status = {"allocation": {"devices": {"results": [result]}}, "reservedFor": [consumer]}
    world.api.put(r.RESOURCECLAIMS, {"metadata": {"name": "c", "namespace": "default"}, "status": status})
    return world


@pytest.mark.parametrize(
    ("device", "effect", "tolerations", "evicted_after"),
    [
        ("used", "NoExecute", [], 0),
        ("used", "NoExecute", [TOLERATES | {"key": "cold"}], 0),
        ("used", "NoExecute", [TOLERATES | {"tolerationSeconds": seconds} for seconds in (45, 25)], 25),
        ("used", "NoExecute", [TOLERATES | {"tolerationSeconds": 25}, TOLERATES], None),
        ("used", "NoSchedule", [], None),
        ("used", "None", [], None),
        ("other", "NoExecute", [], None),
    ],
)
def test_a_taint(device: str, effect: str, tolerations: list[Object], evicted_after: int | None) -> None:
    async def scenario() -> None:
        world = with_pod_on_device(tolerations)
        async with world.running(DeviceTaintEvictionController):
            await world.settle()
            publish(world, "slice", 1, device, effect)
            for seconds in range(10, 70, 10):
                await world.pass_time(10, step=5)
                pod = fresh(world.api, r.PODS, "p", "default")
                is_due = evicted_after is not None and seconds > evicted_after
                assert o.is_terminating(pod) is is_due
                assert bool(o.condition(pod, "DisruptionTarget")) is is_due

    run(scenario())


def test_a_newer_generation_without_the_taint_saves_the_pod() -> None:
    async def scenario() -> None:
        world = with_pod_on_device([TOLERATES | {"tolerationSeconds": 25}])
        publish(world, "old", 1, "used", "NoExecute")
        async with world.running(DeviceTaintEvictionController):
            await world.pass_time(10, step=5)
            publish(world, "new", 2, "used", "None")
            await world.pass_time(60, step=5)
            assert not o.is_terminating(fresh(world.api, r.PODS, "p", "default"))

    run(scenario())


def add_rule(world: World, effect: str, selector: Object | None) -> None:
    spec = {"deviceSelector": selector, "taint": {"key": "hot", "effect": effect, "timeAdded": world.now()}}
    world.api.put(r.DEVICETAINTRULES, {"metadata": {"name": "r", "generation": 1}, "spec": spec})


def condition_of_rule(world: World) -> str:
    condition = o.condition(fresh(world.api, r.DEVICETAINTRULES, "r"), "EvictionInProgress")
    return "{status} {reason}: {message}".format_map(condition)


@pytest.mark.parametrize(
    ("effect", "selector", "first", "last"),
    [
        ("NoExecute", {}, "True PodsPendingEviction: 1 pod needs", "False Completed: 1 pod evicted"),
        ("NoExecute", {"device": "other"}, "False NotStarted", "False NotStarted"),
        ("NoExecute", None, "False NotStarted", "False NotStarted"),
        ("NoSchedule", {}, "False OtherEffect", "False OtherEffect"),
        ("None", {"pool": "n1"}, "1 allocated device selected. 1 pod would be evicted", "False NoEffect"),
    ],
)
def test_a_rule_reports_its_evictions(effect: str, selector: Object | None, first: str, last: str) -> None:
    async def scenario() -> None:
        world = with_pod_on_device([TOLERATES | {"tolerationSeconds": 25}])
        async with world.running(DeviceTaintEvictionController):
            add_rule(world, effect, selector)
            await world.pass_time(20, step=5)
            assert first in condition_of_rule(world)
            await world.pass_time(30, step=5)
            assert last in condition_of_rule(world)
            assert o.is_terminating(fresh(world.api, r.PODS, "p", "default")) == ("Completed" in last)

    run(scenario())


def test_the_deletion_of_a_rule_saves_the_pod() -> None:
    async def scenario() -> None:
        world = with_pod_on_device([TOLERATES | {"tolerationSeconds": 25}])
        add_rule(world, "NoExecute", {})
        async with world.running(DeviceTaintEvictionController):
            await world.pass_time(10, step=5)
            world.api.drop(r.DEVICETAINTRULES, "r")
            await world.pass_time(60, step=5)
            assert not o.is_terminating(fresh(world.api, r.PODS, "p", "default"))

    run(scenario())
