"""The server endpoint of a connection on a socket: output in batches, and the steps of a shutdown."""

from __future__ import annotations

import asyncio
import logging
from typing import Any, Final, cast

from componentbase.http2 import frames
from componentbase.http2.server import ServerEndpoint

log = logging.getLogger(__name__)

PREFACE_TIMEOUT: Final = 20.0
HIGH_WATER: Final = 256 << 10  # unsent bytes of a connection above which nothing more is read from it
_MAX_UNSENT: Final = 256 << 20  # a client with this many unread bytes is disconnected
_BYTES_PER_TURN: Final = 2 << 20  # of large responses; to encrypt more would stall the event loop
_DRAIN_PING: Final = b"draining"


class ServerProtocol(asyncio.Protocol):
    """One client's connection. `writable` is False while its socket is full."""

    def __init__(self, core: ServerEndpoint[Any]) -> None:
        self.loop = asyncio.get_running_loop()
        self.core = core
        core.on_pong = self._pong
        core.make_room(_BYTES_PER_TURN)
        self.writable = True
        self.transport: asyncio.Transport | None = None
        self._scheduled = False
        self._preface_timer = self.loop.call_later(PREFACE_TIMEOUT, self.abort)

    # -- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)  # uvloop's TLS transport is not a subclass
        self.transport.set_write_buffer_limits(HIGH_WATER)

    def connection_lost(self, error: Exception | None) -> None:
        self._preface_timer.cancel()
        self.transport = None
        self.core.reset_all("connection lost")

    def data_received(self, data: bytes) -> None:
        self.core.receive(data)
        if self.core.settled:
            self._preface_timer.cancel()
        self.flush()

    def pause_writing(self) -> None:
        """Read nothing more from a client that does not read."""
        self.writable = False
        if self.transport is not None:
            self.transport.pause_reading()

    def resume_writing(self) -> None:
        self.writable = True
        if self.transport is not None:
            self.transport.resume_reading()
        for stream in list(self.core.streams.values()):
            stream.on_writable()
        self.schedule()

    # -- output

    def schedule(self) -> None:
        """Write the content of `core.out` at the end of this turn of the loop, in one write."""
        if not self._scheduled:
            self._scheduled = True
            self.loop.call_soon(self.flush)

    def flush(self) -> None:
        """Write the content of `core.out` now."""
        self._scheduled = False
        core, transport = self.core, self.transport
        if transport is None or transport.is_closing():
            core.out.clear()
            return
        if core.out:
            data = b"".join(core.out)
            core.out.clear()
            transport.write(data)
        if core.failure is not None:
            log.info("closing a client's connection: %s", core.failure)
            self.close()
        elif self._has_too_much_unsent(transport):
            log.warning("closing a client's connection: it sends requests and does not read")
            self.abort()
        elif core.room < _BYTES_PER_TURN and self.writable:
            core.make_room(_BYTES_PER_TURN)
            if core.out:
                self.schedule()

    def _has_too_much_unsent(self, transport: asyncio.Transport) -> bool:
        """The largest response does not count: its size says nothing about the client."""
        unsent = self.core.unsent + transport.get_write_buffer_size()
        if unsent <= _MAX_UNSENT:
            return False
        largest: int = max((stream.pending_bytes for stream in self.core.streams.values()), default=0)
        return unsent - largest > _MAX_UNSENT

    # -- shutdown

    def drain(self) -> None:
        """Announce the shutdown. Requests on their way are still accepted, until the client has got it."""
        if not self.core.draining:
            self.core.drain(final=False)
            self.core.out.append(frames.ping(_DRAIN_PING))
            self.flush()

    def _pong(self, data: bytes) -> None:
        if data == _DRAIN_PING and not self.core.draining:
            self.core.drain(final=True)

    def close(self) -> None:
        """Close the connection after the written data has been sent."""
        if self.transport is not None and not self.transport.is_closing():
            self.transport.close()

    def abort(self) -> None:
        """Close the connection at once."""
        if self.transport is not None:
            self.transport.abort()
