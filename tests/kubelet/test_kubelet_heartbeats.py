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
from kubelet.node.agent import NodeAgent
from tests.kubelet.world import World


@pytest.mark.parametrize(("verb", "resource"), [("update", LEASES), ("get", NODES)])
def test_a_request_without_a_response_is_followed_by_another(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, verb: str, resource: object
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

    monkeypatch.setattr(RestClient, verb, hang)
    world = World(tmp_path)
    world.config = replace(world.config, node_status_update=0.2, node_lease_seconds=1)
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
