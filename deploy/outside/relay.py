"""Relays bytes between two TCP connections, in both directions."""

from __future__ import annotations

import asyncio
import contextlib

CHUNK = 1 << 16


async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy until the sender has finished, then close the receiver's direction too."""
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
