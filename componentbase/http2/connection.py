"""One HTTP/2 connection without a socket.

Received bytes go into `receive`, and bytes to send are in `out`.

This is the common part of both endpoints; `server` and `client` add the rest. A subclass of `Stream` takes
what arrives on a stream. The limits of a connection:

* the number of open streams, and the size of header lists
* `buffered`: bytes that streams have received and keep. Data that exceeds the limit resets its own stream.
* `unsent`: bytes that wait for the peer's flow control. The server closes a connection with too many.
* `room`: how much of that may move to `out` now. A peer's windows can allow gigabytes at once.
* resets and empty frames, which cost their sender nothing (`spend`)

The connection's window is given back when data arrives, a stream's window when its data is read. So a stream
that nobody reads delays only itself.
"""

from __future__ import annotations

import sys
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from componentbase.http2 import frames
from componentbase.http2.frames import ErrorCode, H2Error, Setting
from componentbase.http2.hpack import Decoder, Encoder, Fields, HeaderListTooLarge, HpackError

_BURST: Final = 5000.0  # frames that cost their sender nothing: this many at once,
_RATE: Final = 500.0  # and this many per second
_LARGE_LIST: Final = 1000  # a header list above the limit counts as so many of them
_RESETS: Final = 1000  # streams that this endpoint has reset and remembers


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """Limits for the peer. Sizes are bytes."""

    max_streams: int = 10_000
    max_header_list: int = 64 << 10
    max_frame: int = frames.DEFAULT_FRAME
    stream_window: int = 256 << 10
    connection_window: int = 8 << 20
    max_buffered: int = 256 << 20


class Stream(ABC):
    """One request and its response. Its connection has it until both endpoints have closed it."""

    __slots__ = (
        "connection",
        "expected",
        "headers_sent",
        "held",
        "id",
        "local_closed",
        "missing",
        "pending",
        "pending_bytes",
        "remote_closed",
        "send_window",
        "unread",
        "window",
    )

    def __init__(self, connection: Connection[Any], id: int) -> None:
        self.connection, self.id = connection, id
        self.send_window, self.window = connection.peer_window, connection.limits.stream_window
        self.unread = self.held = self.missing = 0  # see `Connection.unread` and `Connection.hold`
        self.pending: deque[memoryview | Fields | None] = deque()  # data, trailers, or the end of the stream
        self.pending_bytes = 0
        self.expected: int | None = None  # bytes of the content-length that have not arrived yet
        self.local_closed = self.remote_closed = self.headers_sent = False
        connection.streams[id] = self

    def on_headers(self, fields: Fields) -> None:  # noqa: B027
        """Take the headers or trailers of a response. Only a client gets them."""

    @abstractmethod
    def on_data(self, data: bytes) -> None:
        """Take data. It counts as read, unless `Connection.unread` or `Connection.hold` is called."""

    @abstractmethod
    def on_overflow(self) -> None:
        """Reset the stream: with its last data, the connection keeps more than `max_buffered`."""

    @abstractmethod
    def on_end(self) -> None:
        """The peer sends nothing more."""

    @abstractmethod
    def on_reset(self, code: int | None, reason: str) -> None:
        """The stream was reset: with an `ErrorCode`, or with None because the connection closed."""

    @abstractmethod
    def on_writable(self) -> None:
        """All that waited for flow control has been sent."""


class Connection[S: Stream](ABC):
    """Common part of both endpoints."""

    def __init__(self, limits: Limits, now: Callable[[], float]) -> None:
        """`now` is a monotonic clock in seconds."""
        self.limits = limits
        self.out: list[bytes | memoryview] = []
        self.streams: dict[int, S] = {}
        self.unsent = self.buffered = 0
        self.room = sys.maxsize
        self.failure: H2Error | None = None
        self.goaway: tuple[int, int, bytes] | None = None  # the peer's GOAWAY
        self.last_stream = 0  # the highest id that the peer has opened
        self.peer_streams = frames.MAX_WINDOW
        self.sent_data = False  # headers or data were sent since the owner has cleared this
        self.on_pong: Callable[[bytes], None] = lambda data: None  # called when a PING is acknowledged
        self.on_pinged: Callable[[], None] = lambda: None  # called when the peer sends a PING
        self._now, self._tokens, self._counted = now, _BURST, now()
        self._encoder, self._decoder = Encoder(), Decoder(max_list=limits.max_header_list)
        self._rest = b""
        self._block: tuple[int, int, bytearray] | None = None  # a header block that is not complete
        self._send_window = self.peer_window = frames.DEFAULT_WINDOW
        self._peer_frame = frames.DEFAULT_FRAME
        self._window, self._taken = limits.connection_window, 0
        self._blocked: dict[int, S] = {}  # streams that wait only for the connection's window, or for `room`
        self._resets: deque[int] = deque(maxlen=_RESETS)  # their frames may still be on the way
        self._acknowledged = False
        self.settled = False  # the peer's SETTINGS have arrived: it accepts this endpoint
        self._handlers: tuple[Callable[[int, int, bytes], None], ...] = (
            self._on_data,
            self._on_headers,
            self._on_priority,
            self._on_rst,
            self._on_settings,
            self._on_push,
            self._on_ping,
            self._on_goaway,
            self._on_window_update,
            self._on_continuation,
        )

    def _send_settings(self, settings: dict[Setting, int]) -> None:
        limits = self.limits
        settings |= {
            Setting.INITIAL_WINDOW_SIZE: limits.stream_window,
            Setting.MAX_FRAME_SIZE: limits.max_frame,
            Setting.MAX_HEADER_LIST_SIZE: limits.max_header_list,
        }
        self.out.append(frames.settings(settings))
        more = limits.connection_window - frames.DEFAULT_WINDOW
        if more > 0:
            self.out.append(frames.window_update(0, more))

    # -- receiving

    def receive(self, data: bytes) -> None:
        """Process received bytes. A protocol error is sent as GOAWAY and stored in `failure`."""
        if self.failure is not None:
            return
        if self._rest:
            data = self._rest + data
        try:
            self._rest = data[self._frames(data) :]
        except H2Error as error:
            self.fail(error)

    def _frames(self, data: bytes) -> int:
        position, size, unpack, limit = 0, len(data), frames.HEADER.unpack_from, self.limits.max_frame
        while size - position >= frames.HEADER_BYTES:
            high, low, kind, flags, stream = unpack(data, position)
            length = high << 8 | low
            if length > limit:
                raise H2Error(ErrorCode.FRAME_SIZE_ERROR, f"frame of {length} bytes")
            start = position + frames.HEADER_BYTES
            position = start + length
            if position > size:
                return start - frames.HEADER_BYTES
            if self._block is not None and kind != frames.CONTINUATION:
                raise H2Error(ErrorCode.PROTOCOL_ERROR, "a header block was interrupted")
            if not self.settled:
                self._expect_settings(kind, flags)
            if kind < len(self._handlers):
                self._handlers[kind](flags, stream & frames.MAX_WINDOW, data[start:position])
            else:
                self.spend()
        return position

    def _expect_settings(self, kind: int, flags: int) -> None:
        if kind != frames.SETTINGS or flags & frames.ACK:
            raise H2Error(ErrorCode.PROTOCOL_ERROR, "the first frame must be SETTINGS")
        self.settled = True

    def fail(self, error: H2Error) -> None:
        """Close the connection: send the reason, and reset every stream."""
        self.failure = error
        self.out.append(frames.goaway(self.last_stream, error.code, error.reason.encode()))
        self.reset_all(f"connection error: {error}")

    def reset_all(self, reason: str) -> None:
        """Reset every stream, because the connection has closed."""
        streams, self.streams = list(self.streams.values()), {}
        self._blocked.clear()
        self.unsent = self.buffered = 0
        for stream in streams:
            stream.local_closed = stream.remote_closed = True
            stream.pending.clear()
            stream.on_reset(None, reason)

    def spend(self, tokens: int = 1) -> None:
        """Take tokens for a frame that costs its sender nothing. Raises H2Error if there are none left."""
        now = self._now()
        self._tokens = min(_BURST, self._tokens + (now - self._counted) * _RATE) - tokens
        self._counted = now
        if self._tokens < 0:
            raise H2Error(ErrorCode.ENHANCE_YOUR_CALM, "too many resets or empty frames")

    # -- data

    def _on_data(self, flags: int, id: int, payload: bytes) -> None:
        size = len(payload)
        self._window -= size
        self._taken += size
        if self._window < 0 or self._taken * 2 >= self.limits.connection_window:
            self._give_window_back()
        stream = self.streams.get(id)
        if stream is None:
            self._stray(id)
        elif stream.remote_closed:
            self.refuse(stream, ErrorCode.STREAM_CLOSED, "DATA after END_STREAM")
        else:
            self._take_data(stream, flags, payload)

    def _take_data(self, stream: S, flags: int, payload: bytes) -> None:
        stream.window -= len(payload)
        if stream.window < 0:
            self.refuse(stream, ErrorCode.FLOW_CONTROL_ERROR, "data beyond the stream's window")
            return
        if flags & frames.PADDED:
            payload = frames.without_padding(payload)
        if stream.expected is not None:
            stream.expected -= len(payload)
            if stream.expected < 0:
                self.refuse(stream, ErrorCode.PROTOCOL_ERROR, "the body is longer than announced")
                return
        ended = flags & frames.END_STREAM
        if not payload and not ended:
            self.spend()
        stream.on_data(payload)
        if stream.remote_closed:  # it has reset itself
            return
        if self.buffered > self.limits.max_buffered:
            stream.on_overflow()
        elif ended:
            self._end_of(stream)
        else:
            self._grant(stream)

    def _give_window_back(self) -> None:
        if self._window < 0:
            raise H2Error(ErrorCode.FLOW_CONTROL_ERROR, "data beyond the connection's window")
        self.out.append(frames.window_update(0, self._taken))
        self._window += self._taken
        self._taken = 0

    def _end_of(self, stream: S) -> None:
        if stream.expected and not stream.local_closed:
            self.refuse(stream, ErrorCode.PROTOCOL_ERROR, "the body is shorter than announced")
            return
        stream.remote_closed = True
        stream.on_end()
        self._forget_if_done(stream)

    def hold(self, stream: S, held: int, missing: int) -> None:
        """Record that a stream keeps `held` bytes, which nobody can read until `missing` more have come."""
        self.buffered += held - stream.held
        stream.held, stream.missing = held, missing

    def unread(self, stream: S, size: int) -> None:
        """Record that a stream keeps `size` more bytes until they are read."""
        if stream.id in self.streams:
            stream.unread += size
            self.buffered += size

    def consumed(self, stream: S, size: int) -> None:
        """Record that kept bytes have been read."""
        if stream.id not in self.streams:
            return
        stream.unread -= size
        self.buffered -= size
        if not stream.remote_closed:
            self._grant(stream)

    def _grant(self, stream: S) -> None:
        """Give window back: when half is used up, more for a large message, and none while much is unread."""
        whole = self.limits.stream_window
        wanted = max(whole, stream.missing)
        if stream.unread * 2 <= whole and stream.window * 2 <= wanted:
            self.out.append(frames.window_update(stream.id, wanted - stream.window))
            stream.window = wanted

    def _stray(self, id: int) -> None:
        """Handle data of a stream that is not open. Only data that crossed our reset is no error."""
        if id == 0 or self._is_idle(id):
            raise H2Error(ErrorCode.PROTOCOL_ERROR, f"data on stream {id}, which is not open")
        if id not in self._resets:
            self._send_reset(id, ErrorCode.STREAM_CLOSED)
        self.spend()

    @abstractmethod
    def _is_idle(self, id: int) -> bool:
        """True if the stream has not been opened yet."""

    # -- headers

    def _on_headers(self, flags: int, id: int, payload: bytes) -> None:
        if flags & frames.PADDED:
            payload = frames.without_padding(payload)
        if flags & frames.PRIORITISED:
            frames.check_priority(id, payload[: frames.PRIORITY_BYTES])
            payload = payload[frames.PRIORITY_BYTES :]
        if not flags & frames.END_HEADERS:
            self._block = (id, flags, bytearray(payload))
        elif (fields := self._decoder.known.get(payload)) is not None:
            self._on_fields(id, fields, bool(flags & frames.END_STREAM))
        else:
            self._take_block(id, payload, flags)

    def _on_continuation(self, flags: int, id: int, payload: bytes) -> None:
        if self._block is None or self._block[0] != id:
            raise H2Error(ErrorCode.PROTOCOL_ERROR, "CONTINUATION of nothing")
        _, first_flags, block = self._block
        if len(payload) < self.limits.max_frame // 4 and not flags & frames.END_HEADERS:
            self.spend()
        block += payload
        if len(block) > 2 * self.limits.max_header_list:
            raise H2Error(ErrorCode.ENHANCE_YOUR_CALM, "header block too large")
        if flags & frames.END_HEADERS:
            self._block = None
            self._take_block(id, bytes(block), first_flags)

    def _take_block(self, id: int, block: bytes, flags: int) -> None:
        try:
            fields: Fields | None = self._decoder.decode(block)
        except HeaderListTooLarge:
            fields = None
            self.spend(_LARGE_LIST)
        except HpackError as error:
            raise H2Error(ErrorCode.COMPRESSION_ERROR, str(error)) from None
        self._on_fields(id, fields, bool(flags & frames.END_STREAM))

    @abstractmethod
    def _on_fields(self, id: int, fields: Fields | None, ended: bool) -> None:
        """Handle a header list. None means that it was too large."""

    # -- the other frames

    def _on_priority(self, flags: int, id: int, payload: bytes) -> None:
        frames.check_priority(id, payload)
        self.spend()

    def _on_rst(self, flags: int, id: int, payload: bytes) -> None:
        code = frames.word(payload, "RST_STREAM")
        if id == 0 or self._is_idle(id):
            raise H2Error(ErrorCode.PROTOCOL_ERROR, f"reset of stream {id}, which was never open")
        stream = self.streams.get(id)
        self.spend()
        if stream is not None:
            self._drop(stream)
            stream.on_reset(code, f"stream terminated by RST_STREAM with error code: {frames.name_of(code)}")

    def _on_settings(self, flags: int, id: int, payload: bytes) -> None:
        if id:
            raise H2Error(ErrorCode.PROTOCOL_ERROR, "SETTINGS on a stream")
        if flags & frames.ACK:
            self._on_settings_ack(payload)
            return
        for name, value in frames.parse_settings(payload):
            self._set(name, value)
        self.out.append(frames.SETTINGS_ACK)
        self.spend(1 + len(self.streams) // 10)
        for stream in [each for each in self.streams.values() if each.pending]:
            self._pump(stream)

    def _on_settings_ack(self, payload: bytes) -> None:
        if payload:
            raise H2Error(ErrorCode.FRAME_SIZE_ERROR, "an ACK of SETTINGS with a payload")
        if self._acknowledged:  # this endpoint sends SETTINGS only once
            raise H2Error(ErrorCode.PROTOCOL_ERROR, "an ACK of no SETTINGS")
        self._acknowledged = True

    def _set(self, name: int, value: int) -> None:
        if name == Setting.HEADER_TABLE_SIZE:
            self._encoder.set_limit(value)
        elif name == Setting.MAX_CONCURRENT_STREAMS:
            self.peer_streams = value
        elif name == Setting.MAX_FRAME_SIZE:
            self._peer_frame = value
        elif name == Setting.INITIAL_WINDOW_SIZE:
            self.spend(1 + len(self.streams) // 10)
            for stream in self.streams.values():
                stream.send_window += value - self.peer_window
                if stream.send_window > frames.MAX_WINDOW:
                    raise H2Error(ErrorCode.FLOW_CONTROL_ERROR, f"the window of stream {stream.id} overflows")
            self.peer_window = value

    def _on_push(self, flags: int, id: int, payload: bytes) -> None:
        raise H2Error(ErrorCode.PROTOCOL_ERROR, "PUSH_PROMISE is not supported")

    def _on_ping(self, flags: int, id: int, payload: bytes) -> None:
        if len(payload) != 8:
            raise H2Error(ErrorCode.FRAME_SIZE_ERROR, f"PING of {len(payload)} bytes")
        if id:
            raise H2Error(ErrorCode.PROTOCOL_ERROR, "PING on a stream")
        if flags & frames.ACK:
            self.on_pong(payload)
        else:
            self.out.append(frames.ping(payload, ack=True))
            self.on_pinged()

    def _on_goaway(self, flags: int, id: int, payload: bytes) -> None:
        if id:
            raise H2Error(ErrorCode.PROTOCOL_ERROR, "GOAWAY on a stream")
        self.spend(1 + len(self.streams) // 10)
        self.goaway = frames.parse_goaway(payload)
        last, code, debug = self.goaway
        reason = debug.decode("utf-8", "replace") or f"code {code}"
        for stream in [each for each in self.streams.values() if each.id > last and self._ours(each.id)]:
            self._drop(stream)
            stream.on_reset(ErrorCode.REFUSED_STREAM, f"GOAWAY: {reason}")

    @abstractmethod
    def _ours(self, id: int) -> bool:
        """True if this endpoint opened the stream."""

    def _on_window_update(self, flags: int, id: int, payload: bytes) -> None:
        increment = frames.word(payload, "WINDOW_UPDATE") & frames.MAX_WINDOW
        code = ErrorCode.FLOW_CONTROL_ERROR if increment else ErrorCode.PROTOCOL_ERROR
        if id == 0:
            self._send_window += increment
            if not increment or self._send_window > frames.MAX_WINDOW:
                raise H2Error(code, f"WINDOW_UPDATE by {increment}")
            self._pump_all()
            return
        stream = self.streams.get(id)
        if stream is None:
            if self._is_idle(id):
                raise H2Error(ErrorCode.PROTOCOL_ERROR, f"WINDOW_UPDATE of stream {id}, which was never open")
            return
        stream.send_window += increment
        if not increment or stream.send_window > frames.MAX_WINDOW:
            self.refuse(stream, code, f"WINDOW_UPDATE by {increment}")
        elif stream.pending:
            self._pump(stream)

    # -- sending

    def send_data(self, stream: S, data: bytes | memoryview, *, end: bool = False) -> None:
        """Send data, now or when the peer's windows allow it. With `end`, this endpoint has no more."""
        size = len(data)
        if stream.local_closed:
            return
        if stream.pending or (size and size > self._sendable(stream)):
            if size:
                stream.pending.append(memoryview(data))
            if end:
                stream.pending.append(None)
            stream.pending_bytes += size
            self.unsent += size
            self._pump(stream)
        elif size or end:
            self._put(stream, data, end)

    def _sendable(self, stream: S) -> int:
        """The bytes that the next DATA frame may have."""
        return min(self._peer_frame, stream.send_window, self._send_window)

    def _put(self, stream: S, data: bytes | memoryview, end: bool) -> None:
        size = len(data)
        self.sent_data = True
        stream.send_window -= size
        self._send_window -= size
        self.out += (frames.header(size, frames.DATA, frames.END_STREAM if end else 0, stream.id), data)
        if end:
            self._end_local(stream)

    def send_fields(self, stream: S, fields: Fields, *, end: bool) -> None:
        """Send headers at once, or trailers after the data that waits."""
        if stream.local_closed:
            return
        if end and stream.pending:
            stream.pending.append(fields)
        else:
            self._put_fields(stream, fields, end)

    def _put_fields(self, stream: S, fields: Fields, end: bool) -> None:
        self.sent_data = stream.headers_sent = True
        block = self._encoder.encode(fields)
        self.out.append(frames.headers(stream.id, block, end=end, limit=self._peer_frame))
        if end:
            self._end_local(stream)

    def reset(self, stream: S, code: ErrorCode = ErrorCode.CANCEL) -> None:
        """Reset the stream. Its `on_reset` is not called, since it requested this."""
        if stream.id in self.streams:
            self._drop(stream)
            self._send_reset(stream.id, code)

    def _send_reset(self, id: int, code: ErrorCode) -> None:
        self.out.append(frames.rst_stream(id, code))
        self._resets.append(id)

    def refuse(self, stream: S, code: ErrorCode, reason: str) -> None:
        """Reset one stream, because a received frame broke the protocol. Raises H2Error like `spend`."""
        self.reset(stream, code)
        stream.on_reset(code, reason)
        self.spend()

    def _end_local(self, stream: S) -> None:
        stream.local_closed = True
        self._discard(stream)
        self._forget_if_done(stream)

    def _forget_if_done(self, stream: S) -> None:
        if stream.local_closed and stream.remote_closed:
            self._drop(stream)

    def _drop(self, stream: S) -> None:
        stream.local_closed = stream.remote_closed = True
        if self.streams.pop(stream.id, None) is None:
            return
        self.buffered -= stream.unread + stream.held
        self._discard(stream)

    def _discard(self, stream: S) -> None:
        """Forget what waits to be sent."""
        self._blocked.pop(stream.id, None)
        self.unsent -= stream.pending_bytes
        stream.pending.clear()
        stream.pending_bytes = 0

    def make_room(self, size: int) -> None:
        """Let `size` bytes of waiting data move to `out`, until the next call."""
        self.room = size
        self._pump_all()

    def _pump_all(self) -> None:
        for stream in list(self._blocked.values()):
            if self._send_window <= 0 or self.room <= 0:
                return
            self._pump(stream)

    def _pump(self, stream: S) -> None:
        """Send waiting data as far as the windows allow. A blocked stream goes to the queue's end."""
        self._blocked.pop(stream.id, None)
        pending = stream.pending
        while pending:
            item = pending.popleft()
            if item is None:
                self._put(stream, b"", True)
            elif not isinstance(item, memoryview):
                self._put_fields(stream, item, True)
            elif (size := min(len(item), self._sendable(stream), self.room)) <= 0:
                pending.appendleft(item)
                if stream.send_window > 0:
                    self._blocked[stream.id] = stream
                return
            else:
                stream.pending_bytes -= size
                self.unsent -= size
                self.room -= size
                if size < len(item):
                    pending.appendleft(item[size:])
                last = bool(pending) and pending[0] is None
                self._put(stream, item[:size], last)
        stream.on_writable()
