"""The pods that a node admits, and those that are preempted for a critical one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from kubelet.config.thresholds import MEMORY
from kubelet.node import admission
from kubelet.node.eviction import admits
from kubelet.node.status import extended_allocatable
from kubelet.pods.resources import SYSTEM_PRIORITY
from tests.kubelet.builders import container, pod
from tests.kubelet.world import World

Play = Callable[..., None]
THING = "example.org/thing"
OWN = {"cpu": "4", "memory": "4Gi"}
TAINT = {"key": "a", "value": "b", "effect": "NoExecute"}


def asking(requests: dict[str, str], limits: dict[str, str] | None = None, **spec: Any) -> dict[str, Any]:
    return pod(container(resources={"requests": requests, "limits": limits or {}}), **spec)


@pytest.mark.parametrize(
    ("node", "made", "reason"),
    [
        ({}, asking({THING: "2"}), None),
        ({"status": {"capacity": {THING: "2"}}}, asking({THING: "2"}), None),
        ({"status": {"capacity": {THING: "1"}}}, asking({THING: "2"}), f"OutOf{THING}"),
        ({"spec": {"taints": [TAINT]}}, pod(), "TaintToleration"),
        ({"spec": {"taints": [TAINT]}}, pod(tolerations=[TAINT]), None),
        ({"spec": {"taints": [{**TAINT, "effect": "NoSchedule"}]}}, pod(), None),
    ],
)
def test_the_node_object_counts(node: dict[str, Any], made: dict[str, Any], reason: str | None) -> None:
    refusal = admission.misfit(made, [], node, OWN)
    assert (refusal and refusal[0]) == reason


def test_extended_resources_of_the_capacity_become_allocatable() -> None:
    held = {"capacity": {"cpu": "2", THING: "3"}, "allocatable": {"cpu": "1", "example.org/gone": "1"}}
    assert extended_allocatable(held) == {THING: "3", "example.org/gone": None}


def test_a_best_effort_pod_may_tolerate_memory_pressure() -> None:
    assert admits(pod(tolerations=[{"operator": "Exists"}]), frozenset({MEMORY}))


@pytest.mark.parametrize(
    ("cpu", "priority", "expected"),
    [
        ("1", SYSTEM_PRIORITY, [1]),
        ("2", SYSTEM_PRIORITY, [1, 0]),
        ("3", SYSTEM_PRIORITY, []),
        ("1", 1000, []),
    ],
)
def test_a_critical_pod_preempts_the_least_worthy(cpu: str, priority: int, expected: list[int]) -> None:
    both = {"cpu": "1", "memory": "1Mi"}
    others = [asking(both, both), asking(both), asking({"cpu": "2"}, priority=SYSTEM_PRIORITY), pod()]
    chosen = admission.victims(asking({"cpu": cpu}, priority=priority), others, OWN)
    assert sorted(map(others.index, chosen), reverse=True) == expected


def large(world: World, name: str) -> list[dict[str, Any]]:
    """A container of which only one fits the node."""
    assert world.kubelet is not None
    return [container(name, resources={"requests": {"memory": world.kubelet.allocatable["memory"]}})]


def test_a_preempted_pod_reports_why(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.api.until(lambda: world.kubelet)
        await world.pod("old", containers=large(world, "old"))
        await world.until_ready("old")
        await world.pod("new", containers=large(world, "new"), priority=SYSTEM_PRIORITY)
        await world.until_ready("new")
        await world.api.until(lambda: world.status("old").get("reason") == "Preempting")

    play(scenario)


@pytest.mark.parametrize("end", ["succeeds", "is deleted by force"])
def test_a_pod_gives_its_resources_back_when_the_scheduler_thinks_so(
    play: Play, monkeypatch: pytest.MonkeyPatch, end: str
) -> None:
    async def scenario(world: World) -> None:
        await world.api.until(lambda: world.kubelet)
        old = await world.pod("old", containers=large(world, "old"), restartPolicy="Never")
        await world.until_ready("old")
        monkeypatch.setattr(world.runtime, "stop_sandbox", lambda _: asyncio.Event().wait())
        if end == "succeeds":
            world.runtime.exit_container(world.running("old"))
            await world.api.until(lambda: world.status("old")["phase"] == "Succeeded")
        else:
            await world.api.write("/api/v1/namespaces/default/pods/old", old, "DELETED")
        await world.pod("new", containers=large(world, "new"))
        await world.api.until(lambda: world.status("new")["phase"] != "Pending")
        assert world.status("new")["phase"] == "Running"

    play(scenario)
