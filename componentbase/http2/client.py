"""The client endpoint of a connection: it opens streams. Pure."""

from __future__ import annotations

from collections.abc import Callable

from componentbase.http2 import frames
from componentbase.http2.connection import Connection, Limits, Stream
from componentbase.http2.frames import ErrorCode, H2Error, Setting
from componentbase.http2.hpack import Fields


class ClientEndpoint[S: Stream](Connection[S]):
    """The client endpoint."""

    def __init__(self, limits: Limits, now: Callable[[], float]) -> None:
        super().__init__(limits, now)
        self._next = 1
        self.out.append(frames.PREFACE)
        self._send_settings({Setting.ENABLE_PUSH: 0})

    @property
    def usable(self) -> bool:
        """True if new streams may begin here."""
        return self.failure is None and self.goaway is None and self._next < frames.MAX_WINDOW

    @property
    def full(self) -> bool:
        """True if the server allows no more streams for now."""
        return len(self.streams) >= self.peer_streams

    def take_id(self) -> int:
        """The id for a new stream, whose headers must be sent next. Check `usable` and `full` before."""
        self._next += 2
        return self._next - 2

    def _is_idle(self, id: int) -> bool:
        return id % 2 == 0 or id >= self._next

    def _ours(self, id: int) -> bool:
        return True

    def _on_fields(self, id: int, fields: Fields | None, ended: bool) -> None:
        stream = self.streams.get(id)
        if stream is None:
            if self._is_idle(id):
                raise H2Error(ErrorCode.PROTOCOL_ERROR, f"headers on stream {id}, which was never open")
            return
        if fields is None:
            self.refuse(stream, ErrorCode.INTERNAL_ERROR, "the response headers are too large")
            return
        stream.on_headers(fields)
        if ended and stream.id in self.streams:
            self._end_of(stream)

    def _end_of(self, stream: S) -> None:
        super()._end_of(stream)
        if not stream.local_closed:
            self.reset(stream, ErrorCode.NO_ERROR)
