"""Passes a request on to another server: an upgrade as a tunnel of bytes, everything else as a stream.

The headers of both sides are passed on, then bytes in both directions. This works for WebSocket and SPDY.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from apimachinery import errors
from apiserver.request.message import AnyResponse, Request, Response, Taken
from componentbase.http.stream import CLOSE_TIMEOUT, DIAL_TIMEOUT, RawStream

if TYPE_CHECKING:
    import httpx

    from componentbase.http.client import Headers

HOP_HEADERS = frozenset(
    {
        "host",
        "connection",
        "authorization",
        "content-length",
        "transfer-encoding",
        "accept-encoding",
        "keep-alive",
    }
)


async def tunnel(
    request: Request,
    url: str,
    context: ssl.SSLContext | None,
    headers: Headers,
    *,
    connect_to: tuple[str, int] | None = None,
    seconds: float = DIAL_TIMEOUT,
) -> AnyResponse:
    """Take over the client's connection and join it with a new one to `url`.

    If the other server refuses, its response is returned. Raises 400 if the request is no upgrade, OSError or
    ValueError if the server cannot be reached, or has not responded in `seconds`.
    """
    from componentbase.http.client import dial, read_refusal  # h11 would delay the start

    take = request.extensions.get("hardway.upgrade")
    if take is None:
        raise errors.bad_request("Upgrade request required")
    status, response, upstream = await dial(
        url, context, headers, request.method, connect_to=connect_to, seconds=seconds
    )
    if status != 101:
        refused = await read_refusal(status, response, upstream)
        return Response(refused.status, refused.body, response.get("content-type", "text/plain"))
    lines = [
        b"HTTP/1.1 101 Switching Protocols",
        *(f"{name}: {value}".encode("latin-1") for name, value in response.items()),
    ]
    try:
        downstream = await take(b"\r\n".join(lines) + b"\r\n\r\n")
        await _join(downstream, upstream)
    finally:
        upstream.close()
    return Taken()


async def chunks(response: httpx.Response) -> AsyncIterator[bytes]:
    """The undecoded body in chunks. Raises StatusError if the backend breaks off."""
    import httpx

    try:
        async for chunk in response.aiter_raw():
            yield chunk
    except httpx.TransportError as error:
        cause = str(error) or type(error).__name__
        raise errors.service_unavailable(f"error reading from backend: {cause}") from error
    finally:
        await response.aclose()


class _Over(Exception):
    """One side has closed, and the connection of the other one cannot be half-closed."""


class _Gone(Exception):
    """The client's connection is closed, and the other side does not take the client's last data."""


async def _join(client: RawStream, server: RawStream) -> None:
    """Copy in both directions until both sides have closed, or one if there is no half-close (TLS)."""

    async def copy(source: RawStream, target: RawStream) -> None:
        while data := await source.read():
            await target.write(data)
        if not target.write_eof():
            raise _Over

    async def watch() -> None:
        await client.wait_closed()
        await asyncio.sleep(CLOSE_TIMEOUT)
        raise _Gone

    try:
        async with asyncio.TaskGroup() as tasks:
            watching = tasks.create_task(watch(), name="tunnel-client")
            up = tasks.create_task(copy(client, server), name="tunnel-up")
            down = tasks.create_task(copy(server, client), name="tunnel-down")
            await asyncio.wait([up, down])
            watching.cancel()
    except* _Gone:
        server.abort()
    except* OSError, _Over:
        pass
    finally:
        client.close()
        server.close()
