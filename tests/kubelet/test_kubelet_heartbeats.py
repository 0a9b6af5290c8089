"""The node's Lease and status on a connection that has fallen silent."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kubeclient.resources import LEASES, NODES
from kubeclient.rest import RestClient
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
    asyncio.run(world.play(scenario))
