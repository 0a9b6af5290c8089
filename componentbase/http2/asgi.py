"""Requests over HTTP/2 for an ASGI application. It sees what `componentbase.http.server` shows of HTTP/1.1.

Each request has a task. A request's body is read as fast as the application takes it, and `send` waits for
the stream's own window. So a client that reads one watch slowly gets its other responses in time.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final, NamedTuple
from urllib.parse import unquote

from componentbase import listening, tlsutil
from componentbase.http2.connection import Limits, Stream
from componentbase.http2.fields import CONNECTION_SPECIFIC, check_plain, content_length, take_request_line
from componentbase.http2.frames import ErrorCode
from componentbase.http2.hpack import Field, Fields
from componentbase.http2.protocol import HIGH_WATER, ServerProtocol
from componentbase.http2.server import ServerEndpoint

log = logging.getLogger(__name__)

Message = MutableMapping[str, Any]
App = Callable[
    [Message, Callable[[], Awaitable[Message]], Callable[[Message], Awaitable[None]]], Awaitable[None]
]

ON_DISCONNECT: Final = "hardway.on_disconnect"
DISCONNECTED: Final = "hardway.disconnected"
LIMITS: Final = Limits(max_streams=1000, max_header_list=256 << 10, max_buffered=64 << 20)
_PIECE: Final = 256 << 10  # bytes of a body that are sent before the next check for capacity
# If the response is complete before the request is, so many more bytes are read and dropped. A reset would be
# allowed, but many clients would then report an error instead of the response.
_LINGER: Final = 16 << 20
_REMEMBERED_HEADS: Final = 4  # for each connection
_ASGI: Final = {"version": "3.0", "spec_version": "2.3"}
_METHOD: Final = re.compile(r"[A-Z-]+")
_TARGET: Final = re.compile(r"[!-~]+")
_LINE_BREAK: Final = re.compile(rb"[\r\n\0]")
_BAD_REQUEST: Final[Fields] = ((":status", "400"),)
_FAILED: Final = {"type": "http.response.start", "status": 500, "headers": [(b"content-type", b"text/plain")]}


def report_disconnect(extensions: Message) -> None:
    """Note that the client has left, and call the application's function for that, if it has one."""
    extensions[DISCONNECTED] = True
    if notify := extensions.pop(ON_DISCONNECT, None):
        notify()


@lru_cache(64)  # all headers but an id or a length are those of the responses before
def _response_field(name: bytes, value: bytes) -> Field:
    """A header of ASGI as a field of HTTP/2. Raises RuntimeError."""
    if _LINE_BREAK.search(name + value):
        raise RuntimeError(f"the header {name!r} holds a line break")
    return name.decode("latin-1").lower(), value.decode("latin-1").strip(" \t")


@dataclass(frozen=True, slots=True)
class Site:
    """The shared state of one server. The server closes `connections` and cancels `tasks` at its shutdown."""

    app: App
    connections: set[Any]
    tasks: set[asyncio.Task[None]]
    default_headers: Callable[[], Iterable[tuple[bytes, bytes]]]
    keep_alive: float  # seconds without a request after which a connection is closed
    limits: Limits = LIMITS


class Exchange(Stream):
    """One request and its response."""

    __slots__ = (
        "_bodiless",
        "_body",
        "_body_delivered",
        "_continues",
        "_dropped",
        "_owner",
        "_sending",
        "_started",
        "_waiters",
        "extensions",
    )

    def __init__(
        self, owner: Protocol, id: int, *, length: int | None, bodiless: bool, continues: bool
    ) -> None:
        super().__init__(owner.core, id)
        self._owner = owner
        self.expected = length
        self._bodiless = bodiless  # the response has no body
        self._continues = continues  # the client waits for "100 Continue"
        self._body = bytearray()
        self._dropped = 0
        self.extensions: Message = {}  # of the scope, until the application has returned
        self._body_delivered = False  # the application has got the end of the body
        self._started = self._sending = False
        self._waiters: list[asyncio.Future[None]] = []

    # -- from the connection

    def on_data(self, data: bytes) -> None:
        if self.local_closed:
            self._dropped += len(data)
            if self._dropped > _LINGER:
                self.connection.reset(self, ErrorCode.NO_ERROR)
            return
        self._body += data
        self.connection.unread(self, len(data))
        self._wake()

    def on_overflow(self) -> None:
        self.connection.refuse(self, ErrorCode.ENHANCE_YOUR_CALM, "too many bytes of bodies are unread")

    def on_end(self) -> None:
        self._wake()

    def on_reset(self, code: int | None, reason: str) -> None:
        self._body.clear()
        self._wake()
        report_disconnect(self.extensions)

    def on_writable(self) -> None:
        self._wake()

    def _wake(self) -> None:
        while self._waiters:
            if not (waiter := self._waiters.pop()).done():
                waiter.set_result(None)

    async def _change(self) -> None:
        """Wait until something happens to the stream."""
        waiter = self._owner.loop.create_future()
        self._waiters = [*(each for each in self._waiters if not each.done()), waiter]
        await waiter

    # -- for the application

    async def receive(self) -> Message:
        """The next part of the body. After the last, this waits for the end of the stream."""
        if self._continues and not self._started and not self.remote_closed:
            self._continues = False
            self.connection.send_fields(self, ((":status", "100"),), end=False)
            self._owner.schedule()
        while not self.local_closed:
            if self._body or (self.remote_closed and not self._body_delivered):
                body, self._body_delivered = bytes(self._body), self.remote_closed
                self._body.clear()
                self.connection.consumed(self, len(body))
                if self.connection.out:
                    self._owner.schedule()
                return {"type": "http.request", "body": body, "more_body": not self._body_delivered}
            await self._change()
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        """Send the headers or a part of the body. Nothing is sent to a client that has disconnected."""
        if message["type"] != ("http.response.body" if self._started else "http.response.start"):
            raise RuntimeError(f"the ASGI message {message['type']!r} is out of order")
        if not self._started:
            self._start(message["status"], message.get("headers", ()))
            return
        self._sending = True
        try:
            body = b"" if self._bodiless else message.get("body", b"")
            await self._send_body(memoryview(body), end=not message.get("more_body"))
        finally:
            self._sending = False
        if self.local_closed:
            self._wake()

    async def _send_body(self, body: memoryview, *, end: bool) -> None:
        for start in range(0, len(body) or 1, _PIECE):
            while not self._has_capacity and not self.local_closed:
                await self._change()
            if self.local_closed:
                return
            self._write(body[start : start + _PIECE], end=end and start + _PIECE >= len(body))
        while self.pending:
            await self._change()

    def push(self, data: bytes) -> bool:
        """The `Push` of HTTP/2."""
        if (
            not self._started
            or self._sending
            or self._bodiless
            or self.local_closed
            or not self._has_capacity
        ):
            return False
        self._write(data, end=False)
        return True

    @property
    def _has_capacity(self) -> bool:
        return self._owner.writable and not self.pending

    def _start(self, status: int, headers: Iterable[tuple[bytes, bytes]]) -> None:
        fields = [(":status", str(status))]
        for name, value in (*self._owner.site.default_headers(), *headers):
            field = _response_field(name, value)
            if field[0] not in CONNECTION_SPECIFIC:
                fields.append(field)
        self._started = True
        self._bodiless |= status in (204, 304)
        self.connection.send_fields(self, tuple(fields), end=False)
        self._owner.schedule()

    def _write(self, data: bytes | memoryview, *, end: bool) -> None:
        self.connection.send_data(self, data, end=end)
        self._owner.wrote(len(data))

    async def run(self, scope: Message) -> None:
        """Run the application. A response that it leaves incomplete is reset."""
        try:
            await self._owner.site.app(scope, self.receive, self.send)
        except Exception:
            log.exception("the application failed", extra={"path": scope["path"]})
            if not self._started:
                await self.send(dict(_FAILED))
                await self.send({"type": "http.response.body", "body": b"Internal Server Error"})
        finally:
            self.extensions = {}  # they refer to this object
            if not self.local_closed:
                self.connection.reset(self, ErrorCode.INTERNAL_ERROR)
            self.connection.consumed(self, len(self._body))
            self._body.clear()
            self._owner.schedule()
            self._wake()


class _Head(NamedTuple):
    """The parsed headers of a request, without its method and target."""

    headers: tuple[tuple[bytes, bytes], ...]  # as HTTP/1.1 would have them
    length: int | None
    continues: bool


def _read_head(authority: str | None, plain: Fields, ended: bool) -> _Head:
    """Raises Malformed."""
    check_plain(plain)
    named = dict(plain)
    length = content_length(plain)
    if authority is not None:
        plain = (("host", authority), *(field for field in plain if field[0] != "host"))
    if length is None and not ended:  # this is how HTTP/1.1 announces that a body of unknown length follows
        plain += (("transfer-encoding", "chunked"),)
    if "cookie" in named:  # they may come in several fields (RFC 9113, section 8.2.3)
        cookies = "; ".join(value for name, value in plain if name == "cookie")
        plain = (*(field for field in plain if field[0] != "cookie"), ("cookie", cookies))
    headers = tuple((name.encode(), value.encode("latin-1")) for name, value in plain)
    continues = named.get("expect", "").lower() == "100-continue"
    return _Head(headers, length, continues)


class _Core(ServerEndpoint[Exchange]):
    def __init__(self, owner: Protocol, limits: Limits) -> None:
        super().__init__(limits, asyncio.get_running_loop().time)
        self._owner = owner
        self.on_pinged = self.spend
        # Most requests of one client differ only in their targets. The cache ends with the connection.
        self._read_head = lru_cache(_REMEMBERED_HEADS)(_read_head)

    def _is_full(self) -> bool:
        """A task may outlive its stream. A client must not start ever more of them by resetting streams."""
        return super()._is_full() or self._owner.running >= 2 * self.limits.max_streams

    def _begin(self, id: int, fields: Fields, ended: bool) -> None:
        pseudo, plain = take_request_line(fields)
        head = self._read_head(pseudo.get(":authority"), plain, ended)
        method, target = pseudo[":method"], pseudo[":path"]
        if not _METHOD.fullmatch(method) or not _TARGET.fullmatch(target):
            self.respond_at_once(id, _BAD_REQUEST, ended)
            return
        bodiless = method == "HEAD"
        exchange = Exchange(self._owner, id, length=head.length, bodiless=bodiless, continues=head.continues)
        self._owner.start(exchange, method, target, list(head.headers))


class Protocol(ServerProtocol):
    """One client's connection. `running` is the number of its tasks."""

    def __init__(self, site: Site) -> None:
        super().__init__(_Core(self, site.limits))
        self.site = site
        self.running = 0
        self._unflushed = 0  # bytes of bodies
        self._last_use = self.loop.time()
        self._idle = self.loop.call_later(site.keep_alive, self._check_idle)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        tls = transport.get_extra_info("ssl_object")
        self._tls = tlsutil.peer(tls) if tls is not None else {"peer_cert_der": None}
        self._common = {
            "type": "http",
            "asgi": _ASGI,
            "http_version": "2",
            "scheme": "http" if tls is None else "https",
            "root_path": "",
            "client": _address(transport, "peername"),
            "server": _address(transport, "sockname"),
        }
        self.site.connections.add(self)
        self.flush()

    def connection_lost(self, error: Exception | None) -> None:
        self._idle.cancel()
        self.site.connections.discard(self)
        super().connection_lost(error)

    def start(self, exchange: Exchange, method: str, target: str, headers: list[tuple[bytes, bytes]]) -> None:
        """Start the task of a request."""
        path, _, query = target.partition("?")
        exchange.extensions = {"tls": self._tls, "hardway.push": exchange.push}
        scope = {
            **self._common,
            "method": method,
            "path": unquote(path),
            "raw_path": path.encode(),
            "query_string": query.encode(),
            "headers": headers,
            "extensions": exchange.extensions,
        }
        task = self.loop.create_task(exchange.run(scope))
        self.running += 1
        self.site.tasks.add(task)
        task.add_done_callback(self._task_done)

    def _task_done(self, task: asyncio.Task[None]) -> None:
        self.site.tasks.discard(task)
        self.running -= 1
        self._last_use = self.loop.time()
        if self.core.draining:
            self.flush()

    def wrote(self, size: int) -> None:
        """Have a body's bytes sent soon. Many are sent at once, so that a full socket shows in time."""
        self._unflushed += size
        if self._unflushed >= HIGH_WATER:
            self.flush()
        else:
            self.schedule()

    def flush(self) -> None:
        self._unflushed = 0
        super().flush()
        if self.core.draining and not self.running:
            self.close()

    def shutdown(self) -> None:
        """Send the client elsewhere, and close the connection after the last response."""
        self.drain()

    def _check_idle(self) -> None:
        keep_alive = self.site.keep_alive
        left = keep_alive if self.running else self._last_use + keep_alive - self.loop.time()
        if left > 0:
            self._idle = self.loop.call_later(left, self._check_idle)
        else:  # a request on its way is refused by this GOAWAY, so the client can send it again
            self.core.drain(final=True)
            self.flush()


def _address(transport: asyncio.BaseTransport, name: str) -> tuple[str, int] | None:
    found = transport.get_extra_info(name)
    return listening.host_and_port(found) if isinstance(found, tuple) else None
