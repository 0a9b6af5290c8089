"""A pod's initialization never goes back within a sandbox, and its status never runs ahead of the runtime."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from kubelet.cri.interface import ExecResult, RuntimeFailure
from kubelet.pods.facts import Facts
from kubelet.pods.observed import ContainerView
from kubelet.pods.status import compute_pod_status
from tests.kubelet.builders import CREATED, EXITED, NOW, container, pod, sandbox, seen, view
from tests.kubelet.plans import plan
from tests.kubelet.world import World

CHECK = {"exec": {"command": ["check"]}, "periodSeconds": 1, "failureThreshold": 1}
SIDECAR = container("side", restartPolicy="Always", startupProbe=CHECK)
CHAIN = pod(init=(container("first"), SIDECAR, container("last")))
FACTS = Facts(NOW, ())


@pytest.mark.parametrize(
    ("present", "starts"),
    [
        ([], ["first"]),
        ([seen("side")], []),
        ([seen("last")], ["side"]),
        ([seen("side", attempt=1), seen("last", EXITED)], ["c"]),
        ([seen("side", EXITED), seen("last", EXITED, code=1)], ["side", "last"]),
        ([seen("side"), seen("c", CREATED)], ["c"]),
        ([seen("last", EXITED, sandbox_id="older")], ["first"]),
        ([seen("first", image="older:1")], []),
    ],
)
def test_initialization_goes_on_at_the_furthest_container(
    present: list[ContainerView], starts: list[str]
) -> None:
    assert [start.name for start in plan(CHAIN, sandbox(), *present).start] == starts


@pytest.mark.parametrize(
    ("running", "sandbox_id", "phase"),
    [("first", "older", "Pending"), ("side", "older", "Pending"), ("side", "s0", "Running")],
)
def test_a_pod_is_pending_while_it_initializes_again(running: str, sandbox_id: str, phase: str) -> None:
    present = view(sandbox(), seen(running, attempt=1), seen("c", EXITED, sandbox_id=sandbox_id))
    assert compute_pod_status(CHAIN, present, FACTS)["phase"] == phase


def test_a_container_is_reported_with_the_image_that_it_was_made_from(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        await world.change("p", containers=[container(image="missing:1")])
        await world.api.until(lambda: "waiting" in world.container("p")["state"])
        await world.change("p", containers=[container(image="pullable:1")])
        await world.api.until(lambda: world.container("p")["restartCount"] == 1)
        reports = [each for status in world.statuses("p") for each in status.get("containerStatuses", [])]
        assert {(each["restartCount"], each["image"]) for each in reports} == {
            (0, "busybox:1.36"),
            (1, "pullable:1"),
        }

    play(scenario)


@pytest.mark.parametrize(("made_from", "shown"), [("busybox:1.36", "busybox:1.36"), ("older:1", "alias:1")])
def test_the_image_of_a_container_from_an_earlier_release(made_from: str, shown: str) -> None:
    present = view(sandbox(), replace(seen(image=made_from), image="alias:1"))
    assert compute_pod_status(pod(), present, FACTS)["containerStatuses"][0]["image"] == shown


@pytest.mark.parametrize("kind", ["livenessProbe", "startupProbe"])
def test_a_failed_probe_ends_before_the_hook(play: Callable[..., None], kind: str) -> None:
    probed = []

    def fail(container_id: str, _: list[str]) -> ExecResult:
        probed.append(container_id)
        return ExecResult(stdout=b"", stderr=b"", exit_code=1)

    async def scenario(world: World) -> None:
        world.runtime.exec_handler = fail
        main = container(lifecycle={"preStop": {"sleep": {"seconds": 3}}}) | {kind: CHECK}
        await world.pod("p", containers=[main], restartPolicy="Never")
        await world.api.until(lambda: world.status("p").get("phase") == "Failed")
        assert len(probed) == 1

    play(scenario)


@pytest.mark.parametrize("stop_fails", [False, True])
def test_a_late_hook_runs_until_its_container_has_stopped(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch, stop_fails: bool
) -> None:
    moments = {}

    async def hang(container_id: str, command: list[str], timeout: float) -> None:
        try:
            await asyncio.sleep(timeout)
        finally:
            moments["hook ends"] = time.monotonic()

    async def stop(*_: Any) -> None:
        moments["signal"] = time.monotonic()
        await asyncio.sleep(1)
        if stop_fails:
            raise RuntimeFailure("no")

    async def scenario(world: World) -> None:
        made = await world.pod(
            "p", containers=[container(lifecycle={"preStop": {"exec": {"command": ["x"]}}})]
        )
        await world.until_ready("p")
        monkeypatch.setattr(world.runtime, "exec_sync", hang)
        monkeypatch.setattr(world.runtime, "stop_container", stop)
        assert world.kubelet is not None
        (running,) = world.kubelet.cache.view(made["metadata"]["uid"]).containers
        began = time.monotonic()
        kill = world.kubelet.executor.stopper.kill_container(made, running, 1, "", "")
        (result,) = await asyncio.gather(kill, return_exceptions=True)
        assert isinstance(result, RuntimeFailure) is stop_fails
        assert {name: round(at - began) for name, at in moments.items()} == {"signal": 1, "hook ends": 2}

    play(scenario)
