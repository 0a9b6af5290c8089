"""Tunnels whose server does not read, and streams whose server breaks off."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator

import httpx
import pytest

from apimachinery.errors import StatusError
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


@pytest.mark.parametrize("failure", [httpx.ReadError, httpx.ReadTimeout, httpx.RemoteProtocolError])
def test_a_backend_that_breaks_off_is_no_crash_of_ours(failure: type[httpx.TransportError]) -> None:
    async def body() -> AsyncIterator[bytes]:
        yield b"first"
        raise failure("")

    async def scenario() -> None:
        response = httpx.Response(200, content=body())
        chunks = relay.chunks(response)
        assert await anext(chunks) == b"first"
        with pytest.raises(StatusError, match=f"error reading from backend: {failure.__name__}"):
            await anext(chunks)
        assert response.is_closed

    asyncio.run(scenario())
