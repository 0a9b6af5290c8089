"""The status with which the API learns that the kubelet has failed a pod before its containers ran."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from tests.kubelet.builders import container
from tests.kubelet.world import World

Play = Callable[..., None]


def waits_for(world: World, reason: str) -> bool:
    return bool(world.container("p")["state"].get("waiting", {}).get("reason") == reason)


def evict(world: World, pod: dict[str, Any]) -> None:
    assert world.kubelet is not None
    world.kubelet.workers.evict_pod(pod, "The node was low on resource: memory.", grace=0)


async def assert_fails_with_unknown_exit(world: World) -> None:
    """Clients such as the Job controller read the containers' states once, when the phase turns."""
    await world.api.until(lambda: world.status("p").get("phase") == "Failed")
    first = next(status for status in world.statuses("p") if status.get("phase") == "Failed")
    state = first["containerStatuses"][0]["state"]
    assert state.get("terminated", {}).get("reason") == "ContainerStatusUnknown", state


def test_a_pod_that_is_evicted_without_a_sandbox(play: Play) -> None:
    async def scenario(world: World) -> None:
        pod = await world.pod("p", volumes=[{"name": "v", "configMap": {"name": "absent"}}])
        await world.api.until(lambda: waits_for(world, "ContainerCreating"))
        evict(world, pod)
        await assert_fails_with_unknown_exit(world)

    play(scenario)


def test_a_pod_whose_sandbox_is_slow_to_stop(play: Play, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(world: World) -> None:
        stop_sandbox, may_stop = world.runtime.stop_sandbox, asyncio.Event()

        async def stop_late(sandbox_id: str) -> None:
            await may_stop.wait()
            await stop_sandbox(sandbox_id)

        monkeypatch.setattr(world.runtime, "stop_sandbox", stop_late)
        pod = await world.pod("p", containers=[container("c", image="absent:1", imagePullPolicy="Never")])
        await world.api.until(lambda: waits_for(world, "ErrImageNeverPull"))
        evict(world, pod)
        path = "/api/v1/namespaces/default/pods/p"
        await world.api.until(lambda: world.condition(path, "Ready", "reason") == "PodFailed")
        may_stop.set()
        await assert_fails_with_unknown_exit(world)

    play(scenario)
