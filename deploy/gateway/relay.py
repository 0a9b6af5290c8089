"""Relays bytes between two TCP connections, in both directions."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncIterator, Awaitable, Callable

log = logging.getLogger(__name__)

CHUNK = 1 << 16
MAX_CONNECTIONS = 256

Connected = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy data from `reader` to `writer` until EOF, and then half-close the writer."""
    while data := await reader.read(CHUNK):
        writer.write(data)
        await writer.drain()
    with contextlib.suppress(OSError, RuntimeError):
        writer.write_eof()


async def join(
    near: tuple[asyncio.StreamReader, asyncio.StreamWriter],
    far: tuple[asyncio.StreamReader, asyncio.StreamWriter],
) -> None:
    """Relay until both sides have finished or one fails, then close both."""
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(pump(near[0], far[1]), name="relay/in")
            group.create_task(pump(far[0], near[1]), name="relay/out")
    except* OSError:
        pass  # one side failed; the other is closed below
    finally:
        for _, writer in (near, far):
            writer.close()


@contextlib.asynccontextmanager
async def serving(sock: socket.socket, connected: Connected) -> AsyncIterator[None]:
    """Accept connections on `sock` during the block, closing each when its `connected` handler returns."""
    running: set[asyncio.Task[object]] = set()

    async def guarded(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        running.add(task)
        try:
            if len(running) <= MAX_CONNECTIONS:
                await connected(reader, writer)
            else:
                log.warning("refused: %s already has %d connections", sock.getsockname(), MAX_CONNECTIONS)
        except (OSError, EOFError, asyncio.LimitOverrunError) as error:
            log.debug("connection closed: %r", error)
        finally:
            running.discard(task)
            writer.close()

    server = await asyncio.start_server(guarded, sock=sock)
    try:
        yield
    finally:
        server.close()
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)
