"""The asyncio server: listeners, TLS, tasks for calls, deadlines, graceful shutdown.

A method is either `Unary` or `Streaming`. A unary handler takes one message and returns one. A streaming
handler reads and writes any number, which covers the three other kinds of gRPC methods. An RpcError that a
handler raises is the status of the call.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import ssl
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from types import TracebackType
from typing import Any, Final, Protocol, Self

from componentbase import listening, optionaltls, tlsutil
from componentbase.deadlines import Timetable
from componentbase.grpcwire import rpc
from componentbase.grpcwire.connection import Limits, Stream
from componentbase.grpcwire.keepalive import TOO_MANY_PINGS, Keepalive, PingGuard, Watchdog
from componentbase.grpcwire.serverconn import ServerConnection
from componentbase.grpcwire.status import Code, RpcError
from componentbase.http2 import frames
from componentbase.http2.frames import ErrorCode, H2Error
from componentbase.http2.hpack import Fields
from componentbase.http2.protocol import ServerProtocol
from componentbase.orderedset import OrderedSet

log = logging.getLogger(__name__)

_CLOSING_SECONDS: Final = 0.5  # for the client to read the rest and close its socket
_DEADLINE_MARGIN: Final = 0.05  # seconds; the client has an exact timer of its own
_SNIFF_BYTES: Final = 3  # bytes of the preface that distinguish HTTP/2 from HTTP/1.1
_KEEPALIVE_STEP: Final = 5.0
_STREAM_HIGH_WATER: Final = 64 << 10


class Caller(Protocol):
    """The caller, as a handler sees it."""

    @property
    def metadata(self) -> rpc.Metadata:
        """Metadata that the client sent."""

    @property
    def common_name(self) -> str:
        """Common name of the client's verified certificate; empty without one."""


class ServerStream(Caller, Protocol):
    """A streaming call, as a handler sees it."""

    on_capacity: Callable[[], None] | None
    """Called when a client that was slow has capacity again."""

    @property
    def has_capacity(self) -> bool:
        """True if more can be sent without waiting for the client."""

    async def read(self) -> bytes | None:
        """The client's next message; None after the last one."""

    def stop_reading(self) -> None:
        """Make `read` return None, as if the client had sent its last message."""

    def send(self, message: bytes) -> None:
        """Send one message without waiting."""

    async def write(self, message: bytes) -> None:
        """Send one message. Waits until the client's window allows it."""


@dataclass(frozen=True, slots=True)
class Unary:
    """A method with one request and one response."""

    handler: Callable[[bytes, Caller], Awaitable[bytes]]


@dataclass(frozen=True, slots=True)
class Streaming:
    """A method with any number of messages in both directions. Its return finishes the call with OK."""

    handler: Callable[[ServerStream], Awaitable[None]]


Method = Unary | Streaming


class Call:
    """One call, for its handler (`Caller`) and for its connection (`connection.Receiver`)."""

    __slots__ = ("_message", "connection", "method", "request", "stream", "task")

    def __init__(
        self, connection: _ServerProtocol, stream: Stream, request: rpc.Request, method: Any
    ) -> None:
        self.connection, self.stream, self.request = connection, stream, request
        self.method = method
        self.task: asyncio.Future[Any] | None = None
        self._message: bytes | None = None

    @property
    def metadata(self) -> rpc.Metadata:
        """Implements `Caller`."""
        return self.request.metadata

    @property
    def common_name(self) -> str:
        """Implements `Caller`."""
        return self.connection.common_name

    def on_headers(self, fields: Fields) -> None:
        """Do nothing: a client's trailers carry no information."""

    def on_message(self, message: bytes) -> None:
        if self._message is not None:
            self.fail(RpcError(Code.INTERNAL, "more than one message in a unary call"))
            return
        self._message = message
        self.connection.core.unread(self.stream, len(message))  # counted until the call is over

    def on_end(self) -> None:
        if self._message is None:
            self.fail(RpcError(Code.INTERNAL, "a unary call without a message"))
        elif not self.stream.local_closed:
            self.start(self._run(self._message))

    def start(self, work: Any) -> None:
        """Run the handler."""
        self.task = self.connection.server.spawn(work)
        self.task.add_done_callback(self._done)

    def _done(self, _: object) -> None:
        self.task = None
        self.connection.server.deadlines.remove(self)

    def on_reset(self, error: RpcError) -> None:
        self.connection.server.deadlines.remove(self)
        if self.task is not None:
            self.task.cancel()

    def on_writable(self) -> None:
        """Do nothing: a unary handler does not wait for capacity."""

    def fail(self, error: RpcError) -> None:
        """Fail the call with a status, from outside its handler."""
        self.on_reset(error)
        self.connection.core.respond_status(self.stream, error.code, error.text)
        self.connection.schedule()

    def expire(self) -> None:
        """Cancel the call, because its deadline has passed."""
        self.fail(RpcError(Code.DEADLINE_EXCEEDED, "context deadline exceeded"))

    async def _run(self, message: bytes) -> None:
        try:
            response = await self.method.handler(message, self)
        except Exception as error:
            self.connection.finish(self.stream, *_status_of(error, self.request.path))
        else:
            self.connection.core.respond(self.stream, response)
            self.connection.schedule()


def _status_of(error: Exception, path: str) -> tuple[Code, str]:
    if isinstance(error, RpcError):
        return error.code, error.text
    log.error("%s failed: %s: %s", path, type(error).__name__, error, exc_info=error)
    return Code.UNKNOWN, f"{type(error).__name__} in the server"


class StreamCall(Call):
    """A `ServerStream` over HTTP/2.

    Reading gives window back to the client. Writing waits while the client is slow. A caller that must not
    wait checks `has_capacity`, and sets a callback in `on_capacity`.
    """

    __slots__ = ("_ended", "_inbox", "_reading", "_writing", "on_capacity")

    def __init__(
        self, connection: _ServerProtocol, stream: Stream, request: rpc.Request, method: Any
    ) -> None:
        super().__init__(connection, stream, request, method)
        self._inbox: deque[bytes] = deque()
        self._ended = False
        self._reading: asyncio.Future[None] | None = None
        self._writing: asyncio.Future[None] | None = None
        self.on_capacity: Callable[[], None] | None = None

    def on_message(self, message: bytes) -> None:
        self._inbox.append(message)
        self.connection.core.unread(self.stream, len(message))
        _wake(self._reading)

    def on_end(self) -> None:
        self._ended = True
        _wake(self._reading)

    def on_writable(self) -> None:
        if self.on_capacity is not None and self.has_capacity:
            self.on_capacity()
        _wake(self._writing)

    async def read(self) -> bytes | None:
        """Implements `ServerStream`."""
        while not self._inbox:
            if self._ended:
                return None
            self._reading = asyncio.get_running_loop().create_future()
            await self._reading
        message = self._inbox.popleft()
        self.connection.core.consumed(self.stream, len(message))
        if self.connection.core.out:
            self.connection.schedule()
        return message

    def stop_reading(self) -> None:
        """Implements `ServerStream`."""
        self._inbox.clear()
        self.on_end()

    @property
    def has_capacity(self) -> bool:
        """Implements `ServerStream`."""
        return self.connection.writable and self.stream.pending_bytes < _STREAM_HIGH_WATER

    def send(self, message: bytes) -> None:
        """Implements `ServerStream`."""
        core, stream = self.connection.core, self.stream
        if not stream.headers_sent:
            core.respond_headers(stream)
        stream.send_message(message)
        self.connection.schedule()

    async def write(self, message: bytes) -> None:
        """Implements `ServerStream`."""
        while not self.has_capacity:
            self._writing = asyncio.get_running_loop().create_future()
            await self._writing
        self.send(message)

    def run(self) -> None:
        """Start the handler."""
        self.start(self._stream())

    async def _stream(self) -> None:
        try:
            await self.method.handler(self)
        except Exception as error:
            self.connection.finish(self.stream, *_status_of(error, self.request.path))
        else:
            if not self.stream.headers_sent:
                self.connection.core.respond_headers(self.stream)
            self.connection.finish(self.stream, Code.OK, "")


def _wake(waiter: asyncio.Future[None] | None) -> None:
    if waiter is not None and not waiter.done():
        waiter.set_result(None)


class _ServerProtocol(ServerProtocol):
    """One client's connection."""

    core: ServerConnection

    def __init__(self, server: Server) -> None:
        super().__init__(ServerConnection(server.limits, asyncio.get_running_loop().time, self._accept))
        self.server = server
        self.core.on_pinged = self._pinged
        self.watchdog = Watchdog(server.keepalive, self.loop.time())
        self._guard = PingGuard(server.keepalive.min_time)
        self._name: str | None = None
        self._unknown: bytearray | None = None  # the first bytes, until they show the protocol

    # -- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.server.connections.add(self)
        if not self.server.serving:
            self.abort()
        tls = transport.get_extra_info("ssl_object")
        if self.server.other is not None and (tls is None or tls.selected_alpn_protocol() != "h2"):
            self._unknown = bytearray()
        else:
            self.flush()

    def connection_lost(self, error: Exception | None) -> None:
        self.server.lost(self)
        super().connection_lost(error)

    def data_received(self, data: bytes) -> None:
        self.watchdog.received(self.loop.time())
        if self._unknown is not None:
            self._unknown += data
            if len(self._unknown) < _SNIFF_BYTES:
                return
            data, self._unknown = bytes(self._unknown), None
            if not data.startswith(frames.PREFACE[:_SNIFF_BYTES]):
                self._hand_over(data)
                return
        super().data_received(data)

    def _hand_over(self, data: bytes) -> None:
        """Pass the connection to the other protocol, which its client speaks."""
        assert self.transport is not None and self.server.other is not None
        transport, self.transport = self.transport, None
        self._preface_timer.cancel()
        self.server.lost(self)
        other = self.server.other()
        transport.set_protocol(other)
        other.connection_made(transport)
        other.data_received(data)

    # -- calls

    def finish(self, stream: Stream, code: Code, text: str) -> None:
        """Finish a call with a status."""
        self.core.respond_status(stream, code, text)
        self.schedule()

    def _accept(self, stream: Stream, request: rpc.Request) -> None:
        method = self.server.methods.get(request.path)
        if method is None:
            self.core.respond_status(stream, Code.UNIMPLEMENTED, self.server.unknown(request.path))
            return
        kind = Call if type(method) is Unary else StreamCall
        call = stream.receiver = kind(self, stream, request, method)
        if request.timeout is not None:
            self.server.deadlines.add(call, request.timeout + _DEADLINE_MARGIN)
        if isinstance(call, StreamCall):
            call.run()

    def tasks(self) -> list[asyncio.Future[Any]]:
        """Tasks of the running calls."""
        calls = (stream.receiver for stream in self.core.streams.values())
        return [call.task for call in calls if isinstance(call, Call) and call.task is not None]

    @property
    def common_name(self) -> str:
        """Common name of the client's certificate, which TLS has verified."""
        if self._name is None:
            connection = self.transport.get_extra_info("ssl_object") if self.transport else None
            der = connection.getpeercert(binary_form=True) if connection is not None else None
            self._name = tlsutil.identity(der).common_name if der else ""
        return self._name

    # -- keepalive

    def _pinged(self) -> None:
        core = self.core
        if self._guard.pinged(self.loop.time(), has_calls=bool(core.streams), sent_data=core.sent_data):
            core.fail(H2Error(ErrorCode.ENHANCE_YOUR_CALM, TOO_MANY_PINGS.decode()))
        core.sent_data = False

    def check_alive(self) -> None:
        """Send a PING to a silent client. Disconnect it if an earlier PING was not acknowledged."""
        try:
            if self.watchdog.check(self.loop.time()):
                self.core.out.append(frames.ping(b"\0" * 8))
                self.flush()
        except TimeoutError as error:
            log.info("closing a client's connection: %s", error)
            self.abort()


class Server:
    """A gRPC server for `methods`, a mapping from full path to method.

    Use it as an asynchronous context manager. On exit it stops gracefully, within `grace` seconds. `other`
    returns a protocol for clients that do not speak HTTP/2.
    """

    def __init__(
        self,
        methods: Mapping[str, Method],
        *,
        limits: Limits | None = None,
        keepalive: Keepalive | None = None,
        grace: float = 0.5,
        other: Callable[[], asyncio.Protocol] | None = None,
    ) -> None:
        self.methods, self.other = methods, other
        self.limits, self.keepalive = limits or Limits(), keepalive or Keepalive()
        self.connections: OrderedSet[_ServerProtocol] = OrderedSet()
        self.deadlines = Timetable(Call.expire)
        self.serving = True
        self._services = {path.split("/")[1] for path in methods}
        self._grace = grace
        self._listeners: list[asyncio.Server] = []
        self._accepting: list[asyncio.Task[None]] = []
        self._tasks = asyncio.TaskGroup()
        self._gone = asyncio.Event()
        self._keepalive_task: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        await self._tasks.__aenter__()
        self._keepalive_task = self._tasks.create_task(self._keep_alive(), name="keepalive")
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._stop()
        await self._tasks.__aexit__(None, None, None)

    async def listen(self, host: str, port: int, tls: ssl.SSLContext | None = None) -> int:
        """Accept connections. Returns the port. `tls` is changed to offer h2. Raises OSError.

        With `other`, HTTP/1.1 is preferred in TLS: a client that accepts both is not a gRPC client.
        """
        return await self._listen(tls, **listening.server_address(host, port))

    async def listen_bound(self, sock: socket.socket, tls: ssl.SSLContext | None = None) -> int:
        """The same on a TCP socket that is bound already. It is closed at shutdown."""
        return await self._listen(tls, sock=sock)

    def listen_with_optional_tls(self, sock: socket.socket, tls: ssl.SSLContext) -> None:
        """Accept clients with TLS and without, on a TCP socket that listens. It is closed at shutdown."""
        self._offer_protocols(tls)
        self._accepting.append(self.spawn(optionaltls.serve(sock, tls, lambda: _ServerProtocol(self))))

    def _offer_protocols(self, tls: ssl.SSLContext) -> None:
        tls.set_alpn_protocols(["http/1.1", "h2"] if self.other is not None else ["h2"])

    async def _listen(self, tls: ssl.SSLContext | None, **where: Any) -> int:
        if tls is not None:
            self._offer_protocols(tls)
        loop = asyncio.get_running_loop()
        listener = await loop.create_server(lambda: _ServerProtocol(self), ssl=tls, backlog=1024, **where)
        self._listeners.append(listener)
        return int(listener.sockets[0].getsockname()[1])

    def spawn(self, work: Any) -> asyncio.Task[None]:
        """Start a task for a call."""
        return self._tasks.create_task(work)

    def unknown(self, path: str) -> str:
        """The error text for an unknown method."""
        service, _, method = path.removeprefix("/").rpartition("/")
        if service in self._services:
            return f"unknown method {method} for service {service}"
        return f"unknown service {service}"

    async def _keep_alive(self) -> None:
        while True:
            await asyncio.sleep(min(_KEEPALIVE_STEP, self.keepalive.interval / 2))
            for connection in list(self.connections):
                connection.check_alive()

    # -- shutdown

    async def _stop(self) -> None:
        self.serving = False
        for listener in self._listeners:
            listener.close()
        for task in self._accepting:
            task.cancel()
        for connection in list(self.connections):
            connection.drain()
        running = [task for connection in self.connections for task in connection.tasks()]
        if running:
            await asyncio.wait(running, timeout=self._grace)
        for connection in list(self.connections):
            connection.core.reset_all("server is stopping")
            connection.close()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_CLOSING_SECONDS):
                await self._all_gone()
        for connection in list(self.connections):
            connection.abort()
        await self._all_gone()
        if self._keepalive_task is not None:
            self._keepalive_task.cancel()

    async def _all_gone(self) -> None:
        while self.connections:
            self._gone.clear()
            await self._gone.wait()

    def lost(self, connection: _ServerProtocol) -> None:
        """Forget a connection that has closed."""
        self.connections.discard(connection)
        self._gone.set()
