"""The server endpoint of a connection: it accepts streams. Pure."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable

from componentbase.http2 import frames
from componentbase.http2.connection import Connection, Limits, Stream
from componentbase.http2.fields import Malformed, check_trailers
from componentbase.http2.frames import ErrorCode, H2Error, Setting
from componentbase.http2.hpack import Fields


class ServerEndpoint[S: Stream](Connection[S]):
    """The server endpoint. A subclass makes the stream of each request in `_begin`."""

    def __init__(self, limits: Limits, now: Callable[[], float]) -> None:
        super().__init__(limits, now)
        self._preface = frames.PREFACE
        self.draining = False
        self._send_settings({Setting.MAX_CONCURRENT_STREAMS: limits.max_streams})

    def receive(self, data: bytes) -> None:
        """Process received bytes."""
        if self._preface:
            part = min(len(data), len(self._preface))
            if data[:part] != self._preface[:part]:
                self.failure = H2Error(ErrorCode.PROTOCOL_ERROR, "this is not HTTP/2")
                return
            data, self._preface = data[part:], self._preface[part:]
            if not data:
                return
        super().receive(data)

    def _is_idle(self, id: int) -> bool:
        return id % 2 == 0 or id > self.last_stream

    def _ours(self, id: int) -> bool:
        return False

    def _on_fields(self, id: int, fields: Fields | None, ended: bool) -> None:
        stream = self.streams.get(id)
        if stream is not None:
            self._on_trailers(stream, fields, ended)
        elif id % 2 == 0:
            raise H2Error(ErrorCode.PROTOCOL_ERROR, f"stream {id} is not a client's")
        elif id > self.last_stream:
            self.last_stream = id
            self._open(id, fields, ended)
        elif id in self._resets:  # trailers that crossed our reset
            self.spend()
        else:
            raise H2Error(ErrorCode.PROTOCOL_ERROR, f"HEADERS on stream {id}, which is closed")

    def _on_trailers(self, stream: S, fields: Fields | None, ended: bool) -> None:
        if stream.remote_closed:
            self.refuse(stream, ErrorCode.STREAM_CLOSED, "HEADERS after END_STREAM")
        elif fields is None or not ended:
            self.refuse(stream, ErrorCode.PROTOCOL_ERROR, "trailers are too large, or lack END_STREAM")
        else:
            try:
                check_trailers(fields)
            except Malformed as error:
                self.refuse(stream, ErrorCode.PROTOCOL_ERROR, str(error))
            else:
                self._end_of(stream)

    def _open(self, id: int, fields: Fields | None, ended: bool) -> None:
        if self.draining or self._is_full():
            self._reject(id, ErrorCode.REFUSED_STREAM)
        elif fields is None:
            self.respond_at_once(id, ((":status", "431"),), ended)
        else:
            try:
                self._begin(id, fields, ended)
            except Malformed:
                self._reject(id, ErrorCode.PROTOCOL_ERROR)
            if ended and id in self.streams:
                self._end_of(self.streams[id])

    def _is_full(self) -> bool:
        return len(self.streams) >= self.limits.max_streams

    def _reject(self, id: int, code: ErrorCode) -> None:
        self._send_reset(id, code)
        self.spend()

    @abstractmethod
    def _begin(self, id: int, fields: Fields, ended: bool) -> None:
        """Make the stream of a request, or respond at once. `ended`: it has no body. Raises Malformed."""

    def respond_at_once(self, id: int, fields: Fields, ended: bool) -> None:
        """Respond to a request with headers alone, without a stream for it."""
        self.out.append(frames.headers(id, self._encoder.encode(fields), end=True, limit=self._peer_frame))
        if not ended:
            self._send_reset(id, ErrorCode.NO_ERROR)

    def drain(self, *, final: bool) -> None:
        """Announce the shutdown (section 6.8).

        The first announcement has no limit, so that calls on their way are not lost.
        """
        last = self.last_stream if final else frames.MAX_WINDOW
        self.draining = final
        self.out.append(frames.goaway(last, ErrorCode.NO_ERROR))
