"""A bounded pool of connections to one server.

At most `limit` requests are in progress; further ones wait in order. The most recently used connection is
used first, so surplus ones become old and are closed. A stream has a connection of its own, because it keeps
it for minutes. New connections are opened a few at a time.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
import time
from collections import deque
from collections.abc import AsyncIterator, Callable
from urllib.parse import urlsplit

from componentbase import portable, tlsutil
from componentbase.orderedset import OrderedSet
from kubeclient.http1.connection import Broken, Connection
from kubeclient.http1.message import IDEMPOTENT, ConnectionFailed, NotSent, Request, Response, Stream
from kubeclient.http1.proxy import Proxy

CONNECT_TIMEOUT = 5.0
"""Seconds to open a TCP connection, and the first limit for its TLS handshake."""
LONGEST_HANDSHAKE = 30.0
LIMIT = 32
"""Requests in progress at once. More would only wait in the server's queue instead of ours."""
KEEP_ALIVE = 60.0
"""Seconds after which an idle connection is not used again.

This is less than the server's limit, so that the server does not close a connection under a request.
"""
DIALS = 2
"""Connections that are opened at once. Further requests wait, and take any connection that becomes free.

A handshake costs the server as much as several requests. If all informers dialled together, a slow server
would miss its health checks and its clients' leases.
"""
LONGEST_DIAL_QUEUE = 64
"""With so many waiting, a request dials at once. Thousands of simulated nodes would take too long."""
_FRESH = 1.0
_UNANSWERED = 0.9  # seconds; a request that is given up sooner says nothing about the server
_CLOCK_RESOLUTION = 0.01
_CLOSE_TIMEOUT = 5.0

# With these options a lost server is detected within half a minute, even by a watch that only reads.
_SOCKET_OPTIONS = [
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, portable.TCP_KEEPIDLE, 15),
    (socket.IPPROTO_TCP, portable.TCP_KEEPINTVL, 5),
    (socket.IPPROTO_TCP, portable.TCP_KEEPCNT, 3),
    (socket.IPPROTO_TCP, portable.TCP_USER_TIMEOUT, 30_000),
    (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
]


class HandshakeTimeout:
    """The seconds that a TLS handshake may take: twice as long as a recent one took. Pure.

    A busy server still works on a handshake that its client has given up. With a fixed limit, it would
    finish none in time, and each retry would add to its work.
    """

    def __init__(self) -> None:
        self.seconds = CONNECT_TIMEOUT

    def took(self, seconds: float) -> None:
        """Record the duration of a handshake that succeeded or timed out."""
        self.seconds = min(max(CONNECT_TIMEOUT, 2 * seconds), LONGEST_HANDSHAKE)


async def _open_socket(host: str, port: int) -> socket.socket:
    """A TCP connection to the first address of `host` that accepts it. Raises OSError."""
    loop, failure = asyncio.get_running_loop(), OSError(f"{host} has no address")
    for family, kind, _, _, address in await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM):
        try:
            with contextlib.ExitStack() as closing:
                sock = closing.enter_context(socket.socket(family, kind))
                sock.setblocking(False)
                await loop.sock_connect(sock, address)
                closing.pop_all()
                return sock
        except OSError as error:
            failure = OSError(error.errno, os.strerror(error.errno)) if error.errno else error
    raise failure


async def take_slot(slots: asyncio.Semaphore, seconds: float) -> None:
    """Wait until one more request may be in progress. Raises NotSent."""
    if not slots.locked():
        await slots.acquire()  # at once, so it needs no timer
        return
    try:
        async with asyncio.timeout(seconds):
            await slots.acquire()
    except TimeoutError:
        raise NotSent(f"no free connection within {seconds:g}s") from None


class Pool:
    """A Transport over HTTP/1.1 to `server`, an http or https URL. Raises ValueError for any other URL.

    With `proxy`, an http URL, each connection is a tunnel through that proxy.
    """

    def __init__(
        self, server: str, context: ssl.SSLContext | None = None, *, limit: int = LIMIT, proxy: str = ""
    ) -> None:
        parts = urlsplit(server)
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise ValueError(f"not the URL of a server: {server!r}")
        self._host = parts.hostname
        self._secure = parts.scheme == "https"
        self._port = parts.port or (443 if self._secure else 80)
        self._context = (context or tlsutil.client_context(None)) if self._secure else None
        self._proxy = Proxy(proxy) if proxy else None
        self._limit = limit
        self._handshake_timeout = HandshakeTimeout()
        self._slots = asyncio.Semaphore(limit)
        self._dials = self._waiting = 0
        self._changed = asyncio.Event()  # a dial has ended, or a connection is free
        self._idle: deque[Connection] = deque()
        self._open: OrderedSet[Connection] = OrderedSet()
        self._in_force = tlsutil.in_force(self._context)
        self._outdated: set[Connection] = set()  # they have an old certificate, and end with their request
        self._closed = False
        self._all_lost = asyncio.Event()

    async def send(self, request: Request) -> Response:
        data = request.encode()
        self._retire_after_reload()
        if request.stream:
            return await self._stream(request, data)
        await take_slot(self._slots, request.timeout)
        try:
            _, response = await self._attempt(request, data)
            return response
        finally:
            self._slots.release()

    async def _stream(self, request: Request, data: bytes) -> Response:
        connection, response = await self._attempt(request, data)
        assert response.stream is not None
        response.stream = _Held(response.stream, connection, self)
        return response

    async def _attempt(self, request: Request, data: bytes) -> tuple[Connection, Response]:
        """Send the request on a kept or a new connection.

        The server may close a kept connection just when the request is written. If no byte came back,
        a repeatable request is sent once more, on a new connection. Any other request fails, because it
        may have been executed.
        """
        connection, kept = self._take(), True
        if connection is None:
            connection, kept = await self._wait_or_dial(request.timeout)
        while True:
            sent_at = time.monotonic()
            try:
                return connection, await connection.exchange(request, data)
            except (ConnectionFailed, asyncio.CancelledError) as error:
                if (waited := time.monotonic() - sent_at) >= _UNANSWERED:
                    self.close_idle(waited)
                was_closed = kept and isinstance(error, Broken) and error.silent
                if not (was_closed and (request.repeatable or request.method in IDEMPOTENT)):
                    raise
            finally:
                if not request.stream:
                    self.give_back(connection)
            connection, kept = await self._connect(), False

    # -- connections -----------------------------------------------------------------------------------------

    def _retire_after_reload(self) -> None:
        if (in_force := tlsutil.in_force(self._context)) is not self._in_force:
            self._in_force = in_force
            self._outdated = set(self._open)
            self.close_idle()

    async def _wait_or_dial(self, seconds: float) -> tuple[Connection, bool]:
        """A connection that becomes free and True, or a new one and False. Raises NotSent."""
        self._waiting += 1
        try:
            async with asyncio.timeout(seconds):
                while self._dials >= DIALS and self._waiting <= LONGEST_DIAL_QUEUE:
                    self._changed.clear()
                    await self._changed.wait()
                    if (connection := self._take()) is not None:
                        return connection, True
        except TimeoutError:
            raise NotSent(f"no free connection within {seconds:g}s") from None
        finally:
            self._waiting -= 1
        self._dials += 1
        try:
            return await self._connect(), False
        finally:
            self._dials -= 1
            self._changed.set()

    def _take(self) -> Connection | None:
        while self._idle:
            connection = self._idle.pop()
            idle = connection.idle_seconds
            if not connection.reusable:
                continue
            if idle > KEEP_ALIVE or (idle > _FRESH and connection.has_news()):
                connection.close()
                continue
            return connection
        return None

    def close_idle(self, seconds: float = 0.0) -> None:
        """Close the connections that have been idle for so long, because another one has fallen silent.

        They may lead to the same frozen server. A retry would try them all before it opens a new one.
        """
        while self._idle and self._idle[0].idle_seconds + _CLOCK_RESOLUTION >= seconds:
            self._idle.popleft().abort()

    def give_back(self, connection: Connection) -> None:
        """Return a connection to the pool after its exchange."""
        if not connection.reusable or self._closed or connection in self._outdated:
            connection.close()
            return
        self._idle.append(connection)
        self._changed.set()
        oldest = self._idle[0]
        # As many connections are kept as a burst needs; otherwise the next burst would need new handshakes.
        if len(self._idle) > self._limit or connection.idle_since - oldest.idle_since > KEEP_ALIVE:
            self._idle.popleft().close()

    async def _connect(self) -> Connection:
        connection = await self.dial(lambda: Connection(self._lost), self._context)
        self._open.add(connection)
        return connection

    async def dial[P: asyncio.Protocol](self, protocol: Callable[[], P], context: ssl.SSLContext | None) -> P:
        """A new connection to the server, which belongs to the caller. Raises NotSent."""
        if self._closed:
            raise NotSent("the client is closed")
        try:
            # This limit does not grow: a new SYN finds a repaired network sooner than a retransmitted one.
            async with asyncio.timeout(CONNECT_TIMEOUT):
                sock = await (self._proxy.tunnel if self._proxy else _open_socket)(self._host, self._port)
            transport, connection = await self._handshake(sock, protocol, context)
        except TimeoutError:
            raise NotSent(f"no connection within {CONNECT_TIMEOUT:g}s") from None
        except OSError as error:
            raise NotSent(f"{type(error).__name__}: {error}") from error
        if transport.is_closing():
            raise NotSent("the server closed the connection at once")
        with contextlib.suppress(OSError):  # the connection may be closed already
            for option in _SOCKET_OPTIONS:
                portable.set_socket_option(transport.get_extra_info("socket"), *option)
        return connection

    async def _handshake[P: asyncio.Protocol](
        self, sock: socket.socket, protocol: Callable[[], P], context: ssl.SSLContext | None
    ) -> tuple[asyncio.Transport, P]:
        loop, limit = asyncio.get_running_loop(), self._handshake_timeout.seconds
        began, name = loop.time(), self._host if self._secure else None
        try:
            async with asyncio.timeout(limit):
                made = await loop.create_connection(protocol, sock=sock, ssl=context, server_hostname=name)
        except TimeoutError:
            self._handshake_timeout.took(limit)
            raise NotSent(f"no TLS handshake within {limit:.0f}s") from None
        self._handshake_timeout.took(loop.time() - began)
        return made

    def _lost(self, connection: Connection) -> None:
        self._open.discard(connection)
        self._outdated.discard(connection)
        with contextlib.suppress(ValueError):
            self._idle.remove(connection)
        if self._closed and not self._open:
            self._all_lost.set()

    async def aclose(self) -> None:
        """Close all connections, and wait a moment for the orderly shutdown of TLS."""
        self._closed = True
        for connection in self._open:
            if connection.reusable:
                connection.close()
            else:
                connection.abort()
        if not self._open:
            return
        try:
            async with asyncio.timeout(_CLOSE_TIMEOUT):
                await self._all_lost.wait()
        except TimeoutError:
            for connection in self._open:
                connection.abort()


class _Held:
    """A stream that returns its connection to the pool when it is closed."""

    def __init__(self, inner: Stream, connection: Connection, pool: Pool) -> None:
        self._inner = inner
        self._connection = connection
        self._pool = pool
        self._done = False

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self._inner.__aiter__()

    async def aclose(self) -> None:
        if not self._done:
            self._done = True
            await self._inner.aclose()
            self._pool.give_back(self._connection)
