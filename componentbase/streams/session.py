"""SPDY streams on asyncio: a session over any byte stream, for client and server."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import Protocol

from componentbase.streams import spdy
from componentbase.streams.presence import Presence

log = logging.getLogger(__name__)

QUEUE = 64
"""Unread chunks of a stream after which the whole session waits. Peers of this protocol do not limit what
they send.
"""
MAX_STREAMS = 16_384
"""Streams that a peer may have open at once. A forwarded connection has two."""


class ByteStream(Protocol):
    """Transport of a session: `componentbase.http.stream.RawStream`, or a WebSocket tunnel."""

    async def read(self) -> bytes: ...

    async def write(self, data: bytes) -> None: ...

    def close(self) -> None: ...


class SpdyStream:
    """One stream. Read until b"", write, and `finish` this direction.

    A reset or the close of the session closes both directions. The session forgets a stream when both have
    ended.
    """

    def __init__(self, session: Session, stream_id: int, headers: Mapping[str, str]) -> None:
        self.session = session
        self.id = stream_id
        self.headers = headers
        self.replied = asyncio.Event()
        self._chunks: asyncio.Queue[bytes] = asyncio.Queue(QUEUE)
        self._ended = False
        self._finished = False
        self._peer_finished = False
        self.broken = False

    async def read(self) -> bytes:
        """The next bytes; b"" at the end. Raises ConnectionError after a reset or a lost session."""
        if self._ended and self._chunks.empty():
            if self.broken:
                raise ConnectionResetError("stream was reset")
            return b""
        chunk = await self._chunks.get()
        if not chunk:
            self._ended = True
            return await self.read()
        return chunk

    async def write(self, data: bytes) -> None:
        if self._finished or self.broken:
            raise ConnectionResetError("write to a finished stream")
        await self.session.send(self.session.core.data(self.id, data))

    async def finish(self) -> None:
        """Send no more. Reading goes on."""
        if not self._finished and not self.broken:
            self._finished = True
            if self._peer_finished:
                self.session.drop(self.id)
            await self.session.send(self.session.core.data(self.id, b"", fin=True))

    async def close(self) -> None:
        """Send no more, and read no more. What the peer still sends is dropped."""
        self._discard_input()
        await self.finish()

    async def reset(self) -> None:
        self._discard_input()
        if not self.broken:
            self.abort()
            await self.session.send(self.session.core.reset(self.id))

    def _discard_input(self) -> None:
        """A full queue that nobody reads would stop the whole session."""
        self.session.drop(self.id)
        while not self._chunks.empty():
            self._chunks.get_nowait()
        self._chunks.put_nowait(b"")

    async def feed(self, payload: bytes, fin: bool) -> None:
        if payload and not self.broken:
            await self.session.presence.put(self._chunks, payload)
        if fin and not self.broken:
            await self.session.presence.put(self._chunks, b"")
            self._peer_finished = True
            if self._finished:
                self.session.drop(self.id)

    def abort(self) -> None:
        """Abort the stream. No reader may be left waiting, even if its queue is full."""
        self.broken = True
        self._ended = True
        self.replied.set()
        if self._chunks.full():
            self._chunks.get_nowait()
        self._chunks.put_nowait(b"")


class Session:
    """A SPDY session. Run `run` as a task while its streams are used, until the connection closes."""

    def __init__(self, stream: ByteStream, *, client: bool) -> None:
        self.core = spdy.Connection(client=client)
        self._stream = stream
        self._streams: dict[int, SpdyStream] = {}
        self._accepted: asyncio.Queue[SpdyStream | None] = asyncio.Queue(MAX_STREAMS + 1)
        self._writing = asyncio.Lock()
        self.presence = Presence(self._ping)
        self._ping_id = 1 if client else 2
        self.closed = False

    async def _ping(self) -> None:
        await self.send(self.core.ping(self._ping_id))

    async def send(self, frame: bytes) -> None:
        async with self._writing:
            await self._stream.write(frame)

    async def open(self, headers: Mapping[str, str]) -> SpdyStream:
        """Open a stream. The peer's reply is not awaited; `stream.replied` does that."""
        async with self._writing:
            # Header blocks share one compression state, so they must be sent in the order of their encoding.
            stream_id, frame = self.core.open_stream(headers)
            stream = self._streams[stream_id] = SpdyStream(self, stream_id, headers)
            await self._stream.write(frame)
        return stream

    async def accept(self) -> SpdyStream | None:
        """The next stream that the peer opened, already accepted. None when the session has closed."""
        return await self._accepted.get()

    def drop(self, stream_id: int) -> None:
        self._streams.pop(stream_id, None)

    async def run(self) -> None:
        """Transfer frames until the connection closes. A protocol error closes it."""
        try:
            await self.presence.during(self._transfer())
        finally:
            self.closed = True
            for stream in list(self._streams.values()):
                stream.abort()
            if self._accepted.full():
                self._accepted.get_nowait()
            self._accepted.put_nowait(None)
            self._stream.close()

    async def _transfer(self) -> None:
        try:
            while data := await self._stream.read():
                for event in self.core.receive(data):
                    await self._handle(event)
                if self.core.outgoing:
                    reply = bytes(self.core.outgoing)
                    self.core.outgoing.clear()
                    await self.send(reply)
        except spdy.SpdyError as error:
            log.info("SPDY session ended: %s", error)
        except ConnectionError:
            pass

    async def _handle(self, event: spdy.Event) -> None:
        if isinstance(event, spdy.StreamOpened):
            await self._opened(event)
            return
        if isinstance(event, spdy.GoneAway):
            return
        stream = self._streams.get(event.stream_id)
        if stream is None:
            return
        if isinstance(event, spdy.StreamReplied):
            stream.replied.set()
            await stream.feed(b"", event.fin)
        elif isinstance(event, spdy.Data):
            await stream.feed(event.payload, event.fin)
        else:
            stream.abort()
            self.drop(event.stream_id)

    async def _opened(self, event: spdy.StreamOpened) -> None:
        if max(self._accepted.qsize(), len(self._streams)) >= MAX_STREAMS:
            await self.send(self.core.reset(event.stream_id, spdy.REFUSED_STREAM))
            return
        stream = SpdyStream(self, event.stream_id, event.headers)
        self._streams[event.stream_id] = stream
        async with self._writing:
            await self._stream.write(self.core.reply(event.stream_id))
        await stream.feed(b"", event.fin)
        await self._accepted.put(stream)

    def close(self) -> None:
        self._stream.close()
