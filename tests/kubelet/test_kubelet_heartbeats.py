"""The node's Lease and status while the API does not respond."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from componentbase import virtualtime
from componentbase.tasks import Background
from componentbase.virtualtime import VirtualClock
from kubeclient.resources import LEASES, NODES
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from kubelet import app
from kubelet.agent import Kubelet
from kubelet.node.agent import NodeAgent
from tests.kubelet.world import World


@pytest.mark.parametrize(("verb", "resource"), [("update", LEASES), ("get", NODES)])
def test_a_request_without_a_response_is_followed_by_another(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    verb: str,
    resource: object,
) -> None:
    send = getattr(RestClient, verb)
    attempts: asyncio.Queue[object] = asyncio.Queue()

    async def hang(client: RestClient, gvr: object, *arguments: Any, **options: Any) -> Any:
        if gvr == resource:
            attempts.put_nowait(gvr)
            await asyncio.Event().wait()
        return await send(client, gvr, *arguments, **options)

    async def scenario(_: World) -> None:
        assert [await attempts.get(), await attempts.get()] == [resource, resource]
        await asyncio.sleep(2)
        logged = [f"{each.getMessage()} {vars(each).get('err')}" for each in caplog.records]
        assert any(f"the API server at {world.kubelet.client.server}: no result" in line for line in logged)

    monkeypatch.setattr(RestClient, verb, hang)
    world = World(tmp_path)
    world.config = replace(world.config, node_status_update=0.2, node_lease_seconds=1)
    virtualtime.run(world.play(scenario))


def test_a_slow_report_does_not_undo_a_later_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    send = RestClient.patch
    is_delayed = asyncio.Event()
    disks = ["first"]

    async def delay_once(client: RestClient, *arguments: Any, **options: Any) -> Any:
        if not is_delayed.is_set():
            is_delayed.set()
            await asyncio.sleep(1)
        return await send(client, *arguments, **options)

    async def scenario(world: World) -> None:
        await world.api.until(lambda: "/api/v1/nodes/worker-0" in world.api.objects)
        node = world.kubelet.node
        await asyncio.sleep(2)  # the reports of the start are over then
        monkeypatch.setattr(node, "_volumes_in_use", disks.copy)
        monkeypatch.setattr(RestClient, "patch", delay_once)
        async with asyncio.TaskGroup() as reports:
            reports.create_task(node.report())
            await is_delayed.wait()
            disks.append("second")
            reports.create_task(node.report())
        assert world.api.objects["/api/v1/nodes/worker-0"]["status"]["volumesInUse"] == disks

    world = World(tmp_path)
    world.config = replace(world.config, node_status_update=10)
    virtualtime.run(world.play(scenario))


def test_in_a_long_outage_the_lease_is_tried_at_least_once_a_period() -> None:
    clock = VirtualClock()
    attempts: list[float] = []

    async def refuse() -> None:
        attempts.append(clock.monotonic())
        raise ConnectionRefusedError

    async def scenario() -> None:
        agent = Mock(_lease_seconds=40, _renew=refuse, _clock=clock)
        async with Background("test") as background:
            background.spawn("lease", NodeAgent._renew_for_ever(agent))
            for _ in range(120):
                await clock.settle()
                clock.advance(1)

    virtualtime.run(scenario(), clock)
    assert max(later - earlier for earlier, later in pairwise(attempts)) <= 10


def test_the_rate_limit_delays_requests_but_no_heartbeat(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def flood(kubelet: Kubelet) -> None:
        before = len(world.api.history)
        async with Background("test") as tasks:
            requests = [tasks.spawn("get", kubelet.client.get(NODES, "worker-0")) for _ in range(20)]
            tasks.spawn("node", kubelet.node.run())
            await asyncio.sleep(3.5)
            assert sum(request.done() for request in requests) == 4
            assert sum("/leases/" in path for _, path, _ in world.api.history[before:]) >= 3

    async def scenario(_: World) -> None:
        await world.api.until(lambda: "/api/v1/nodes/worker-0" in world.api.objects)
        await world.kill()
        assert world.kubelet is not None
        await app.serve(world.kubelet.settings, Target(f"http://127.0.0.1:{world.port}"))

    world = World(tmp_path)
    world.config = replace(world.config, api_qps=1, api_burst=1, node_lease_seconds=4)
    monkeypatch.setattr(app, "open_runtime", lambda settings: (world.runtime, settings))
    monkeypatch.setattr(app, "_run_with_servers", flood)
    virtualtime.run(world.play(scenario))
