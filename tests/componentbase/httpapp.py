"""A small ASGI application, and its server."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import orjson
import uvloop

from componentbase import tlsutil
from componentbase.http import server

SWITCH = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n"
UPGRADE = {"Upgrade": "echo"}


def on_loop(test: Callable[[], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(30):
            await test()

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(bounded())


@contextlib.asynccontextmanager
async def serving(app: Any, context: ssl.SSLContext | None = None, **options: Any) -> AsyncIterator[int]:
    port: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(
            server.serve(app, ssl_context=context, on_listening=port.set_result, **options)
        )
        try:
            yield await port
        finally:
            task.cancel()


async def respond(send: Any, status: int, body: bytes) -> None:
    headers = [(b"content-length", str(len(body)).encode())]
    await send({"type": "http.response.start", "status": status, "headers": headers})
    await send({"type": "http.response.body", "body": body})


async def read_body(receive: Any) -> bytes:
    body, more = b"", True
    while more:
        message = await receive()
        body += message.get("body", b"")
        more = message.get("more_body", False)
    return body


async def app(scope: Any, receive: Any, send: Any) -> None:
    """`/echo` upgrades to an echo and `/flood` to a source.

    Other paths return a description of the request.
    """
    take = scope["extensions"].get("hardway.upgrade")
    if scope["path"] == "/echo" and take:
        stream = await take(SWITCH)
        while data := await stream.read():
            await stream.write(data)
        stream.close()
        return
    if scope["path"] == "/flood" and take:
        stream = await take(SWITCH)
        for _ in range(256):
            await stream.write(b"x" * 65536)
        stream.close()
        return
    der = scope["extensions"]["tls"]["peer_cert_der"]
    seen = {
        "method": scope["method"],
        "path": scope["path"],
        "body": (await read_body(receive)).decode(),
        "user": tlsutil.identity(der).common_name if der else None,
        "upgrade": take is not None,
        "error": scope["extensions"]["tls"].get("peer_cert_error"),
    }
    await respond(send, 200, orjson.dumps(seen))


async def wait_closed(writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(ConnectionError):
        await writer.wait_closed()
