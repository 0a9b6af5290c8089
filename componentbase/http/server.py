r"""Serve an ASGI application over HTTP/1.1 and TLS, with four additions to uvicorn.

If the TLS context offers HTTP/2 and the client takes it, `componentbase.http2.asgi` serves the connection
instead. It has the same additions, except for upgrades.

Every request's scope has the client's certificate, which is read once per connection:

    scope["extensions"]["tls"] = {"peer_cert_der": bytes | None}

If the TLS context reports certificates that do not verify (see `tlsutil`), it also has "peer_cert_error".

A request for an upgrade arrives as a plain HTTP request. Its scope has a function that
takes over the connection:

    headers = b"HTTP/1.1 101 Switching Protocols\r\n...\r\n\r\n"
    stream = await scope["extensions"]["hardway.upgrade"](headers)

If the application does not call it, the connection goes on as HTTP.

Every scope also has a function that adds bytes to a streamed response without a coroutine (see `Push`):

    written = scope["extensions"]["hardway.push"](data)

The application may put a function into the scope. It is called if the client leaves before the response is
complete. So no task has to wait in `receive`. A client that has left earlier shows in the second entry:

    scope["extensions"][asgi.ON_DISCONNECT] = abort
    has_left = asgi.DISCONNECTED in scope["extensions"]
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
import time
from collections.abc import Callable
from dataclasses import replace
from email.utils import formatdate
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any

import httptools
from uvicorn import Config
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.server import ServerState

from componentbase import listening, tlsutil
from componentbase.http.stream import RawStream
from componentbase.http2 import asgi
from componentbase.orderedset import OrderedSet

if TYPE_CHECKING:
    from uvicorn._types import ASGI3Application, ASGIReceiveCallable, ASGISendCallable, Scope
    from uvicorn.protocols.http.httptools_impl import RequestResponseCycle

log = logging.getLogger(__name__)

Push = Callable[[bytes], bool]
"""Adds bytes to the body of a response that has started and has no length. With it, one callback can serve
many watches. It returns False if the client is slow or gone: then nothing was written, and `send` must wait.
"""

MAX_HEADER_BYTES = 1 << 20
"""Go's DefaultMaxHeaderBytes. Larger request headers are refused, even before they are complete."""
READ_HEADER_TIMEOUT = 32.0
"""Seconds from a request's first byte to the end of its headers, like kube-apiserver's ReadHeaderTimeout.
"""
KEEP_ALIVE = 90
"""Seconds that an idle connection stays open, like kube-apiserver's IdleTimeout. Clients must close earlier.
"""
HANDSHAKE_TIMEOUT = READ_HEADER_TIMEOUT
"""Seconds for a TLS handshake. Go's server, too, takes its limit for headers."""
_EARLY_LIMIT = 64 * 1024
_CLOSING_TURNS = 25
_HEAD_TOO_LARGE = (
    b"HTTP/1.1 431 Request Header Fields Too Large\r\n"
    b"content-type: text/plain; charset=utf-8\r\ncontent-length: 35\r\nconnection: close\r\n\r\n"
    b"431 Request Header Fields Too Large"
)


def _push(cycle: RequestResponseCycle, data: bytes) -> bool:
    """The `Push` of HTTP/1.1."""
    if cycle.flow.write_paused or cycle.disconnected or cycle.response_complete or not cycle.chunked_encoding:
        return False
    if data:  # an empty chunk would end the body
        cycle.transport.write(b"%x\r\n%b\r\n" % (len(data), data))
    return True


class Protocol(HttpToolsProtocol):
    """uvicorn's HTTP/1.1 protocol with client certificates, upgrades, and a limit for request headers."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        if self.client and self.server and self.server[1] is not None:
            self.client = listening.host_and_port(self.client)
            self.server = listening.host_and_port(self.server)
        tls = transport.get_extra_info("ssl_object")
        self._tls = tlsutil.peer(tls) if tls is not None else {"peer_cert_der": None}
        self._header_bytes: int | None = None  # received of request headers that are not complete
        self._header_timer: asyncio.TimerHandle | None = None
        self.timeout_keep_alive_task = self.loop.call_later(
            self.timeout_keep_alive, self.timeout_keep_alive_handler
        )
        # Bytes after the headers of an upgrade request. They belong to the tunnel, or to the next request.
        self._early: bytearray | None = None
        self._taken: RawStream | None = None

    def on_message_begin(self) -> None:
        # Only a request ends the idle time. Other bytes, such as empty lines, start no timer of their own.
        self._unset_keepalive_if_required()
        super().on_message_begin()
        self._header_bytes = 0
        self._extensions: dict[Any, Any] = {"tls": self._tls}
        self.scope["extensions"] = self._extensions

    def connection_lost(self, exc: Exception | None) -> None:
        self._finish_headers()
        super().connection_lost(exc)
        if self.cycle is not None and not self.cycle.response_complete:
            asgi.report_disconnect(self.cycle.scope["extensions"])

    def _should_upgrade(self) -> bool:
        # Without this, uvicorn would pass the request to its WebSocket protocol and not to the application.
        return False

    def on_headers_complete(self) -> None:
        self._unset_keepalive_if_required()  # an earlier response may have ended since this request began
        self._finish_headers()
        if self.parser.should_upgrade() and self._get_upgrade() is not None:
            self._early = bytearray()
            self._extensions["hardway.upgrade"] = self._take
        super().on_headers_complete()

    def data_received(self, data: bytes | memoryview) -> None:
        if self._early is not None:
            self._keep_early(data)
            return
        try:
            self.parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            if self._early is not None:
                self._keep_early(data[upgrade.args[0] :])
            elif rest := data[upgrade.args[0] :]:
                self.data_received(rest)
        except httptools.HttpParserError as error:
            log.debug("invalid HTTP request", extra={"client": self.client, "error": error})
            self.send_400_response("Invalid HTTP request received.")
        if self._header_bytes is not None:
            self._limit_headers(len(data))

    def _limit_headers(self, received: int) -> None:
        """Limit the size and the time of request headers that are not complete."""
        assert self._header_bytes is not None
        self._header_bytes += received
        if self._header_bytes > MAX_HEADER_BYTES:
            self._finish_headers()
            self.transport.write(_HEAD_TOO_LARGE)
            self.transport.close()
        elif self._header_timer is None:
            self._header_timer = self.loop.call_later(READ_HEADER_TIMEOUT, self.timeout_keep_alive_handler)

    def _finish_headers(self) -> None:
        self._header_bytes = None
        if self._header_timer is not None:
            self._header_timer.cancel()
            self._header_timer = None

    def _keep_early(self, data: bytes | memoryview) -> None:
        assert self._early is not None
        self._early += data
        if len(self._early) > _EARLY_LIMIT:
            self.flow.pause_reading()

    def on_response_complete(self) -> None:
        super().on_response_complete()
        if self._early is not None and self.cycle.response_complete:
            # The application did not take the connection: these bytes are the next request.
            early, self._early = bytes(self._early), None
            if early and not self.transport.is_closing():
                self.data_received(early)

    async def _take(self, headers: bytes) -> RawStream:
        """Write `headers` and return the connection as a stream. Raises ConnectionError."""
        cycle = self.cycle
        if self._early is None or cycle.response_started:
            raise RuntimeError("the connection has been taken, or has a response already")
        if cycle.disconnected or self.transport.is_closing():
            raise ConnectionResetError("the client closed the connection before the upgrade")
        cycle.response_started = cycle.response_complete = True
        self._taken = stream = RawStream(self.connections.discard)
        early, self._early = bytes(self._early), None
        self.connections.discard(self)
        self.connections.add(stream)  # type: ignore[arg-type]
        self.transport.set_protocol(stream)
        self.transport.write(headers)
        stream.attach(self.transport, early)
        self.flow.resume_reading()
        return stream

    def _start_asgi_task(self, cycle: RequestResponseCycle, app: ASGI3Application) -> None:
        extensions: Any = cycle.scope["extensions"]
        extensions["hardway.push"] = partial(_push, cycle)

        async def quiet_when_cancelled(
            scope: Scope, receive: ASGIReceiveCallable, send: ASGISendCallable
        ) -> None:
            try:
                await app(scope, receive, send)
            except asyncio.CancelledError:
                # Only the server's shutdown cancels a request. uvicorn would log it as an error.
                cycle.disconnected = True
                self.transport.abort()
            except ConnectionError as error:
                # The peer of a tunnel disconnected while this endpoint was writing.
                if self._taken is None:
                    raise
                log.debug("tunnel broke", extra={"client": self.client, "error": error})
                self._taken.abort()
            finally:
                # They refer to the cycle, and it to the scope. Only the garbage collector would free both.
                extensions.clear()

        super()._start_asgi_task(cycle, quiet_when_cancelled)


class _ByAlpn(asyncio.Protocol):
    """Passes a connection to the protocol that its TLS handshake has chosen."""

    def __init__(self, connections: Connections) -> None:
        self._connections = connections

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        chosen = transport.get_extra_info("ssl_object").selected_alpn_protocol()
        protocol = self._connections.http2() if chosen == "h2" else self._connections.protocol()
        transport.set_protocol(protocol)
        protocol.connection_made(transport)


class Connections:
    """The connections of one server. Another server may accept them."""

    def __init__(self, app: Any, keep_alive: int = KEEP_ALIVE, max_streams: int = 0) -> None:
        self._config = _config(app, keep_alive)
        self._state = state = _DatedState()
        limits = replace(asgi.LIMITS, max_streams=max_streams) if max_streams > 0 else asgi.LIMITS
        self._site = asgi.Site(
            app, state.connections, state.tasks, lambda: state.default_headers, keep_alive, limits
        )

    def protocol(self) -> asyncio.Protocol:
        """A protocol for one new connection of HTTP/1.1."""
        loop = asyncio.get_running_loop()
        return Protocol(config=self._config, server_state=self._state, app_state={}, _loop=loop)

    def http2(self) -> asyncio.Protocol:
        """A protocol for one new connection of HTTP/2."""
        return asgi.Protocol(self._site)

    async def run(self) -> None:
        """Wait until cancelled. The connections need no task."""
        await asyncio.Event().wait()

    async def close(self, grace: float = 5.0) -> None:
        """Close idle connections, give requests `grace` seconds, then cancel them."""
        await _drain(self._state, grace)


async def serve(
    app: Any,
    *,
    host: str = "127.0.0.1",
    port: int = 0,
    sock: socket.socket | None = None,
    ssl_context: ssl.SSLContext | None = None,
    shutdown_grace: float = 5.0,
    keep_alive: int = KEEP_ALIVE,
    max_streams: int = 0,
    accepts: int = 1,
    on_listening: Callable[[int], None] | None = None,
) -> None:
    """Serve `app` until cancelled, on `host`:`port` or on a bound socket.

    When cancelled, it stops listening, closes idle connections, gives requests `shutdown_grace` seconds, and
    then cancels them. `on_listening` is called with the port once connections are accepted. Raises OSError if
    the address is in use. `max_streams` limits the requests on one connection of HTTP/2; 0 is the default.

    uvloop accepts one connection of a listener in each turn of the loop. A busy server turns only a few times
    a second, so its new clients would time out. It listens on `accepts` copies of its socket.

    ASGI lifespan events are not sent: each daemon opens and closes its own resources.
    """
    sock = sock if sock is not None else listening.listen(host, port)
    connections = Connections(app, keep_alive, max_streams)
    listener = partial(
        asyncio.get_running_loop().create_server,
        partial(_ByAlpn, connections) if ssl_context else connections.protocol,
        backlog=listening.BACKLOG,
        ssl=ssl_context,
        ssl_handshake_timeout=HANDSHAKE_TIMEOUT if ssl_context else None,
    )
    servers = [await listener(sock=sock)]
    try:
        while len(servers) < accepts:
            servers.append(await listener(sock=sock.dup()))
        if on_listening is not None:
            on_listening(sock.getsockname()[1])
        await connections.run()
    finally:
        for server in servers:
            server.close()
        await connections.close(shutdown_grace)


def _config(app: Any, keep_alive: int) -> Config:
    config = Config(
        app,
        http=Protocol,
        ws="none",
        lifespan="off",
        interface="asgi3",
        log_config=None,
        access_log=False,
        server_header=False,
        proxy_headers=False,
        timeout_keep_alive=keep_alive,
    )
    config.load()
    return config


class _DatedState(ServerState):
    """Makes the Date header when a request needs it, so that an idle server never wakes up."""

    def __init__(self) -> None:
        super().__init__()
        self.connections = OrderedSet()  # type: ignore[assignment]

    @property
    def default_headers(self) -> list[tuple[bytes, bytes]]:
        return _date_header(int(time.time()))

    @default_headers.setter
    def default_headers(self, headers: list[tuple[bytes, bytes]]) -> None:
        """Ignore the empty list with which uvicorn begins."""


@lru_cache(1)
def _date_header(second: int) -> list[tuple[bytes, bytes]]:
    return [(b"date", formatdate(second, usegmt=True).encode("ascii"))]


async def _drain(state: ServerState, grace: float) -> None:
    for connection in list(state.connections):
        connection.shutdown()
    loop = asyncio.get_running_loop()
    end, turns = loop.time() + grace, _CLOSING_TURNS
    # Closing takes a few turns of the loop. Over TLS it also takes a response of the client. Until a client
    # of HTTP/2 has received the GOAWAY, it may start more requests.
    while state.tasks or (state.connections and turns):
        if not state.tasks:
            turns -= 1
            await asyncio.sleep(0.01)
        elif late := (await asyncio.wait(state.tasks, timeout=max(end - loop.time(), 0)))[1]:
            for task in late:
                task.cancel()
            if (await asyncio.wait(late, timeout=grace))[1]:
                break
    for connection in list(state.connections):
        connection.transport.abort()
    await asyncio.sleep(0)
