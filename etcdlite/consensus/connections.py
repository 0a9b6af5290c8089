"""One connection between two members, which carries frames. `transport` gives them their meaning."""

from __future__ import annotations

import asyncio
import logging
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from typing import cast

from etcdlite.consensus import wire
from etcdlite.consensus.frames import FrameReader, FrameTooLarge, frame

_QUEUE_FRAMES = 4096
_SILENT_CHECKS = 2

log = logging.getLogger(__name__)


class FramedConnection(asyncio.Protocol, ABC):
    """Frames in both directions on one connection."""

    def __init__(self) -> None:
        self._reader = FrameReader()
        self.transport: asyncio.Transport | None = None
        self.closed = asyncio.get_running_loop().create_future()
        self.checks_since_data = 0
        self.writable = True

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def connection_lost(self, error: Exception | None) -> None:
        self.transport = None
        if not self.closed.done():
            self.closed.set_result(error)

    def pause_writing(self) -> None:
        self.writable = False

    def resume_writing(self) -> None:
        self.writable = True

    def data_received(self, data: bytes) -> None:
        self.checks_since_data = 0
        try:
            for payload in self._reader.feed(data):
                self.on_frame(payload)
        except (FrameTooLarge, wire.DecodeError, ValueError) as reason:
            log.warning("closing a connection that sent nonsense: %s", reason)
            self.close()

    @abstractmethod
    def on_frame(self, payload: bytes) -> None:
        """Take one whole frame."""

    def stays_silent(self) -> bool:
        """Count one periodic check. True if nothing has arrived for two whole periods.

        It counts checks and not seconds, so that a member that was frozen does not blame its peers.
        """
        self.checks_since_data += 1
        return self.checks_since_data > _SILENT_CHECKS

    def write(self, data: bytes) -> None:
        """Send bytes, if still connected."""
        if self.transport is not None:
            self.transport.write(data)

    def close(self) -> None:
        """Drop the connection."""
        if self.transport is not None:
            self.transport.abort()


class Outbound(FramedConnection):
    """A connection that this member opened. The Hello gets one response, then each snapshot or probe one."""

    def __init__(self) -> None:
        super().__init__()
        self.responses: asyncio.Queue[bytes] = asyncio.Queue(4)
        self.echoes = False  # the peer responds to probes
        self.on_round_trip: Callable[[float], None] | None = None  # set once it carries messages
        self._probed_at: float | None = None
        self._drained = asyncio.Event()
        self._drained.set()
        self.on_writable: deque[bytes] = deque(maxlen=_QUEUE_FRAMES)

    def probe(self) -> None:
        """Ask the peer for a sign of life, unless the last probe is still on its way."""
        if self.echoes and self._probed_at is None:
            self._probed_at = time.perf_counter()
            self.write(frame(b""))

    def on_frame(self, payload: bytes) -> None:
        if self.on_round_trip is None:
            if self.responses.full():
                raise ValueError("unexpected frames")
            self.responses.put_nowait(payload)
        elif not payload and self._probed_at is not None:
            self.on_round_trip(time.perf_counter() - self._probed_at)
            self._probed_at = None

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self._drained.set()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._drained.clear()

    def resume_writing(self) -> None:
        super().resume_writing()
        self._drained.set()
        if self.on_writable:
            self.write(b"".join(self.on_writable))
            self.on_writable.clear()

    async def drain(self) -> None:
        """Wait until the connection takes more. Raises ConnectionError if it closed without a response."""
        await self._drained.wait()
        if self.transport is None and self.responses.empty():
            raise ConnectionResetError("the connection is closed")

    async def read_frame(self) -> bytes:
        """The next frame from the other side. Raises ConnectionError when it hangs up."""
        getter = asyncio.ensure_future(self.responses.get())  # noqa: TID251 -- awaited or cancelled right here
        try:
            await asyncio.wait({getter, self.closed}, return_when=asyncio.FIRST_COMPLETED)
            if not getter.done():
                raise ConnectionResetError("the peer hung up")
            return getter.result()
        finally:
            getter.cancel()
