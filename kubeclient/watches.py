"""The watches of a client share one connection of HTTP/2, as in client-go.

With HTTP/1.1 each costs a TLS handshake, and a controller-manager has over fifty. The lists of informers use
that connection too, because they all start at once and would fill the pool. All other requests go to the
pool. So do watches, if the server has no HTTP/2 or allows no more streams.

A quiet watch looks the same as one whose server is frozen, and a balancer in between keeps TCP alive. So a
silent connection gets a PING, and all its watches fail if that is not acknowledged.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from typing import cast

from componentbase import tlsutil
from componentbase.grpcwire.keepalive import Keepalive, Watchdog
from componentbase.http2 import frames
from componentbase.http2.client import ClientEndpoint
from componentbase.http2.connection import Limits, Stream
from componentbase.http2.frames import ErrorCode
from componentbase.http2.hpack import Fields
from componentbase.orderedset import OrderedSet
from kubeclient.http1.connection import HIGH_WATER
from kubeclient.http1.message import ConnectionFailed, NotSent, Request, Response
from kubeclient.http1.pool import Pool

LIMITS = Limits(stream_window=HIGH_WATER)
FIRST_STREAMS = 100  # until the server has named its limit (RFC 9113, 6.5.2)
# A node's last heartbeat may be 10 s old when the silence begins, and it counts as lost after 50 s. So these
# must add up to less than 40 s. client-go has 30 and 15.
PINGS = Keepalive(interval=20.0, timeout=15.0)
STOOD_STILL = 1.0  # seconds; a timer that is so late shows that this process did not run


class SharedWatches:
    """A Transport. `make_context` makes a TLS context that offers HTTP/2, when the first watch needs it."""

    def __init__(self, pool: Pool, make_context: Callable[[], ssl.SSLContext]) -> None:
        self._pool, self._make_context = pool, make_context
        self._context: ssl.SSLContext | None = None
        self._in_force: ssl.SSLContext | None = None  # the one of the last connection
        self._dialling = asyncio.Lock()
        self._failure: NotSent | None = None  # of the last attempt that failed
        self._open: OrderedSet[_Connection] = OrderedSet()
        self._shares = True

    async def send(self, request: Request) -> Response:
        if request.precedes_watch or (request.stream and request.method == "GET"):
            connection = await self._connection()
            if connection is not None and not connection.full:
                response = await _Watch(connection, request).response()
                if not request.stream:
                    await response.read()
                return response
        return await self._pool.send(request)

    async def _connection(self) -> _Connection | None:
        """The connection for new watches. Those that wait for an attempt share its NotSent."""
        earlier = self._failure
        async with self._dialling:
            if tlsutil.in_force(self._context) is not self._in_force:
                self._retire_all()
            if usable := next((each for each in self._open if each.usable), None):
                return usable
            if self._failure is not earlier:
                raise NotSent(str(self._failure))
            try:
                return await self._dial() if self._shares else None
            except (NotSent, OSError) as error:
                self._failure = NotSent(str(error))
                raise NotSent(str(error)) from error

    def _retire_all(self) -> None:
        """The certificate has been renewed. Open watches go on, but new ones need a new connection."""
        for connection in list(self._open):
            connection.retired = True
            connection.flush()

    async def _dial(self) -> _Connection | None:
        self._context = self._context or self._make_context()
        self._in_force = tlsutil.in_force(self._context)
        connection = await self._pool.dial(
            lambda: _Connection(self._open, self._pool.close_idle), self._context
        )
        self._shares &= connection.is_http2
        if not self._shares:
            connection.abort()
            return None
        connection.start_pings()
        return connection

    async def aclose(self) -> None:
        self._shares = False
        for connection in list(self._open):
            connection.abort()
        await self._pool.aclose()


class _Connection(asyncio.Protocol):
    """It is in `others` while it is open. A `retired` one takes no new watches, and closes after its last."""

    def __init__(self, others: OrderedSet[_Connection], on_silence: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self.core: ClientEndpoint[_Watch] = ClientEndpoint(LIMITS, self._loop.time)
        self.now = self._loop.time
        self.is_http2 = self.retired = False
        self._others = others
        self._transport: asyncio.Transport | None = None
        self._on_silence = on_silence
        self._watchdog = Watchdog(PINGS, self._loop.time())
        self._timer: asyncio.TimerHandle | None = None

    @property
    def usable(self) -> bool:
        return self.core.usable and not self.retired

    @property
    def full(self) -> bool:
        return self.core.full if self.core.settled else len(self.core.streams) >= FIRST_STREAMS

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.is_http2 = transport.get_extra_info("ssl_object").selected_alpn_protocol() == "h2"
        if self.is_http2:
            self._others.add(self)

    def start_pings(self) -> None:
        """They replace the keepalive of TCP. `hardway chaos stall` knows this connection by that."""
        if self._transport is not None:
            with contextlib.suppress(OSError):  # the connection may be closed already
                self._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
            self._check_silence(self._loop.time())

    def _check_silence(self, due: float) -> None:
        now = self._loop.time()
        # After a pause of this process, the acknowledgement may be waiting in the socket.
        if now - due > STOOD_STILL or not self.core.streams:
            self._watchdog.received(now)
        try:
            if self._watchdog.check(now):
                self.core.out.append(frames.ping(bytes(8)))
        except TimeoutError:
            self.abort(f"http2: client connection lost: no response to a PING within {PINGS.timeout:g}s")
            self._on_silence()
            return
        delay = self._watchdog.next_check(now)
        self._timer = self._loop.call_later(delay, self._check_silence, now + delay)
        self.flush()

    def data_received(self, data: bytes) -> None:
        self._watchdog.received(self._loop.time())
        self.core.receive(data)
        self.flush()

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        self.abort(str(error or "the server closed the connection"))

    def flush(self) -> None:
        if self._transport is None or self._transport.is_closing():
            return self.abort()
        if self.core.out:
            self._transport.write(b"".join(self.core.out))
            self.core.out.clear()
        return None if self.usable or self.core.streams else self.abort()

    def abort(self, reason: str = "the connection was closed") -> None:
        transport, self._transport = self._transport, None
        self._others.discard(self)
        if self._timer is not None:
            self._timer.cancel()
        self.core.reset_all(reason)
        if transport is not None:
            transport.abort()


class _Watch(Stream):
    """One request, and the stream of its response. A reader that stops holds up only its own watch."""

    def __init__(self, owner: _Connection, request: Request) -> None:
        request.encode()  # refuses what HTTP/1.1 refuses
        fields = {name.decode("latin-1").lower(): value.decode("latin-1") for name, value in request.headers}
        line = {":method": "GET", ":scheme": "https", ":path": request.target.decode("ascii")}
        line[":authority"] = fields.pop("host", "")
        super().__init__(owner.core, owner.core.take_id())
        self._owner, self._timeout, self._is_list = owner, request.timeout, not request.stream
        self._headers: dict[str, str] = {}
        self._chunks: list[bytes] = []
        self._news = asyncio.Event()
        self._complete, self._failure = False, ""
        owner.core.send_fields(self, (*line.items(), *fields.items()), end=True)
        owner.flush()

    def on_headers(self, fields: Fields) -> None:
        status = dict(fields).get(":status", "")
        if not self._headers and status.isdecimal() and not status.startswith("1"):
            self._headers = dict(fields)
            self._news.set()

    def on_data(self, data: bytes) -> None:
        self._chunks.append(data)
        self.connection.unread(self, len(data))
        self._news.set()

    def on_overflow(self) -> None:
        self.connection.refuse(self, ErrorCode.ENHANCE_YOUR_CALM, "too many bytes of watches are unread")

    def on_end(self) -> None:
        self._complete, self._failure = True, "the response has no status"
        self._news.set()

    def on_reset(self, code: int | None, reason: str) -> None:
        self._failure = reason or "the connection was reset"
        self._news.set()

    def on_writable(self) -> None:
        """A watch sends no body."""

    async def _wait(self) -> None:
        """Wait for more of the response. Raises ConnectionFailed."""
        if self._failure:
            raise ConnectionFailed(self._failure)
        self._news.clear()
        due = self._owner.now() + self._timeout
        try:
            async with asyncio.timeout_at(due):
                await self._news.wait()
        except TimeoutError:
            if self._owner.now() - due > STOOD_STILL:
                return  # this process was paused, which says nothing about the server
            raise ConnectionFailed(f"nothing received for {self._timeout:g}s") from None

    async def response(self) -> Response:
        try:
            while not self._headers:
                await self._wait()
        except BaseException:
            await self.aclose()
            raise
        headers = dict(self._headers)
        return Response(int(headers.pop(":status")), headers, stream=self)

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self

    async def __anext__(self) -> bytes:
        """All data that has arrived, in one piece."""
        while not self._chunks:
            if self._complete:
                raise StopAsyncIteration
            await self._wait()
        data, self._chunks = b"".join(self._chunks), []
        self.connection.consumed(self, len(data))
        self._owner.flush()
        return data

    async def aclose(self) -> None:
        """After a watch that failed or was given up, the next one may reach another server."""
        is_refused = self._headers.get(":status", "5").startswith(("5", "401"))
        # A list may fail for hours because of one webhook or extension server, and is repeated all that time.
        if not self._complete or (is_refused and not self._is_list):
            self._owner.retired = True
        self.connection.reset(self)
        self._owner.flush()
