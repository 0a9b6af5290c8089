"""An asyncio wrapper around h11 for the client or server side of the fault proxy's HTTP/1.1 connections."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine, Iterable
from typing import Any

import h11

CHUNK = 1 << 16
MAX_HEADER_BYTES = 1 << 20
LARGEST_BODY = 64 << 20
BROKEN = (OSError, h11.ProtocolError)
"""The exceptions that mean that a connection is no longer usable."""


class Peer:
    """One end of an HTTP/1.1 connection. Its methods raise an exception in BROKEN if the connection fails."""

    def __init__(
        self,
        role: type[h11.CLIENT] | type[h11.SERVER],
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        self.http = h11.Connection(role, MAX_HEADER_BYTES)
        self.reader, self.writer = reader, writer

    async def next(self) -> Any:
        while (event := self.http.next_event()) is h11.NEED_DATA:
            if self.http.they_are_waiting_for_100_continue:
                await self.send(h11.InformationalResponse(status_code=100, headers=[]))
            self.http.receive_data(await self.reader.read(CHUNK))
        return event

    async def request(self) -> h11.Request | None:
        """Read the next request's headers, or return None if the connection has ended."""
        if self.http.our_state is not h11.IDLE and not self.reuse():
            return None
        event = await self.next()
        return event if isinstance(event, h11.Request) else None

    def reuse(self) -> bool:
        """Prepare the connection for another request. Return False if it cannot be reused."""
        done = self.http.our_state is h11.DONE and self.http.their_state is h11.DONE
        if not done or self.reader.at_eof() or self.writer.is_closing():
            return False
        self.http.start_next_cycle()
        return True

    async def piece(self) -> bytes:
        """Read the next chunk of the message body, or return b"" at its end."""
        event = await self.next()
        return bytes(event.data) if isinstance(event, h11.Data) else b""

    async def body(self) -> bytes:
        whole = bytearray()
        while piece := await self.piece():
            whole += piece
            if len(whole) > LARGEST_BODY:
                raise h11.RemoteProtocolError(f"the body exceeds {LARGEST_BODY >> 20} MiB", 413)
        return bytes(whole)

    async def send(self, *events: h11.Event) -> None:
        """Send HTTP events in a single write, so that cancellation cannot leave them partly written."""
        if self.writer.is_closing():
            raise ConnectionResetError("the connection is closed")
        self.writer.write(b"".join(self.http.send(event) or b"" for event in events))
        await self.writer.drain()

    async def respond(self, status: int, body: bytes, more: Iterable[tuple[str, str]] = ()) -> None:
        """Send a complete HTTP response with a JSON body."""
        headers = [("content-type", "application/json"), ("content-length", str(len(body))), *more]
        await self.send(h11.Response(status_code=status, headers=headers), h11.Data(body), h11.EndOfMessage())

    async def left(self) -> None:
        """Wait until the client disconnects while it is waiting for a response."""
        with contextlib.suppress(OSError):
            while len(self.http.trailing_data[0]) < MAX_HEADER_BYTES and (
                data := await self.reader.read(CHUNK)
            ):
                self.http.receive_data(data)

    async def pour(self, other: Peer) -> None:
        """Copy all bytes from this upgraded connection to `other` until the stream ends."""
        source, target = Upgraded(self), Upgraded(other)
        while data := await source.read():
            await target.write(data)

    def close(self) -> None:
        self.writer.close()


class Upgraded:
    """The raw byte stream of an upgraded HTTP connection, including any bytes read along with the headers."""

    def __init__(self, peer: Peer) -> None:
        self._peer, self._early = peer, peer.http.trailing_data[0]

    async def read(self) -> bytes:
        early, self._early = self._early, b""
        return early or await self._peer.reader.read(CHUNK)

    async def write(self, data: bytes) -> None:
        self._peer.writer.write(data)
        await self._peer.writer.drain()

    def close(self) -> None:
        self._peer.close()


async def first(*works: Coroutine[Any, Any, Any]) -> int:
    """Run tasks until one finishes, and cancel the rest. Return its index, or raise its exception."""
    try:
        async with asyncio.TaskGroup() as group:
            running = [group.create_task(work) for work in works]
            done, rest = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            for task in rest:
                task.cancel()
    except ExceptionGroup as failed:
        raise failed.exceptions[0] from None
    return min(map(running.index, done))
