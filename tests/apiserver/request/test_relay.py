"""Tunnels whose server does not read."""

from __future__ import annotations

import asyncio
import socket

import pytest

from apiserver.request import relay
from componentbase.http.stream import RawStream


async def connected() -> tuple[RawStream, RawStream]:
    """Both ends of a connection."""
    loop = asyncio.get_running_loop()
    pair = socket.socketpair()
    (_, left), (_, right) = [await loop.create_connection(RawStream, sock=end) for end in pair]
    return left, right


def test_a_client_that_has_gone_closes_the_tunnel_to_a_blocked_server(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(relay, "CLOSE_TIMEOUT", 0.0)

    async def test() -> None:
        (user, client), (server, kubelet) = await connected(), await connected()
        assert server.transport is not None
        server.transport.write(bytes(4 << 20))  # more than the kubelet's side takes without reading
        await user.write(b"input")
        user.close()
        await kubelet.write(b"ping")  # the tunnel notices that nobody takes it
        async with asyncio.timeout(20):
            await relay._join(client, server)
            await server.wait_closed()
        kubelet.abort()

    asyncio.run(test())
