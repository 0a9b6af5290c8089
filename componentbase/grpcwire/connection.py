"""A gRPC call as a stream of HTTP/2: its data is cut into messages, and a reset becomes a status. Pure."""

from __future__ import annotations

from abc import abstractmethod
from dataclasses import dataclass
from typing import Any, Final, Protocol

from componentbase.grpcwire import messages
from componentbase.grpcwire.status import Code, RpcError
from componentbase.http2 import connection as http2
from componentbase.http2.frames import ErrorCode
from componentbase.http2.hpack import Fields

_COPIED_BYTES: Final = 1 << 20
_RESETS: Final[dict[int | None, Code]] = {
    None: Code.UNAVAILABLE,
    **dict.fromkeys(ErrorCode, Code.INTERNAL),
    ErrorCode.REFUSED_STREAM: Code.UNAVAILABLE,
    ErrorCode.CANCEL: Code.CANCELLED,
    ErrorCode.ENHANCE_YOUR_CALM: Code.RESOURCE_EXHAUSTED,
    ErrorCode.INADEQUATE_SECURITY: Code.PERMISSION_DENIED,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits(http2.Limits):
    """Limits for the peer. Sizes are bytes."""

    max_message: int = 4 << 20


class Receiver(Protocol):
    """The owner of a stream."""

    def on_headers(self, fields: Fields) -> None:
        """Take the headers or trailers of a response."""

    def on_message(self, message: bytes) -> None:
        """Take a whole message. If it is kept for later, call `Connection.unread`."""

    def on_end(self) -> None:
        """The peer sends nothing more."""

    def on_reset(self, error: RpcError) -> None:
        """The stream was reset."""

    def on_writable(self) -> None:
        """All data that waited for flow control has been sent."""


class Stream(http2.Stream):
    """One call on a connection. Set its `receiver` before it gets anything."""

    __slots__ = ("_reader", "receiver")
    receiver: Receiver

    def __init__(self, connection: http2.Connection[Any], id: int, max_message: int) -> None:
        super().__init__(connection, id)
        self._reader = messages.MessageReader(max_message)

    def send_message(self, message: bytes, *, end: bool = False) -> None:
        """Send one message, now or when the peer's windows allow it."""
        prefix = messages.prefix(len(message))
        if len(message) <= _COPIED_BYTES:
            self.connection.send_data(self, prefix + message, end=end)
        else:  # one more frame costs less than a copy
            self.connection.send_data(self, prefix)
            self.connection.send_data(self, message, end=end)

    @abstractmethod
    def abort(self, error: RpcError) -> None:
        """Fail the call with `error`, because the peer's messages are invalid or too large."""

    def on_data(self, data: bytes) -> None:
        reader = self._reader
        try:
            whole = reader.feed(data)
        except RpcError as error:
            self.abort(error)
            return
        self.connection.hold(self, reader.held, reader.missing)
        for message in whole:
            self.receiver.on_message(message)

    def on_overflow(self) -> None:
        text = "too many bytes of unfinished messages on this connection"
        self.abort(RpcError(Code.RESOURCE_EXHAUSTED, text))

    def on_end(self) -> None:
        if self.held:
            self.abort(RpcError(Code.INTERNAL, "the stream ended within a message"))
        else:
            self.receiver.on_end()

    def on_reset(self, code: int | None, reason: str) -> None:
        sent = code != ErrorCode.REFUSED_STREAM
        self.receiver.on_reset(RpcError(_RESETS.get(code, Code.UNKNOWN), reason, sent=sent))

    def on_writable(self) -> None:
        if not self.local_closed:
            self.receiver.on_writable()
