"""DNS over UDP and TCP."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from clusterdns import measures, wire
from clusterdns.cache import Cache
from clusterdns.forward import Forwarder, NoUpstream
from clusterdns.records import Answer, Records, Status
from componentbase.tasks import Background

log = logging.getLogger(__name__)

TCP_IDLE = 10.0
MAX_TCP_CONNECTIONS = 500
MAX_FORWARDED = 1000
MAX_AT_ONCE = 64  # queries that are answered before other callbacks get their turn
MAX_QUERY = 65_535
IP_PKTINFO = 8  # ip(7); the socket module has no name for it
PACKET_INFO_SPACE = socket.CMSG_SPACE(20)  # of IPv6, the larger one
MAX_MEMO = 10_000
"""The maximum of cached answers from records; any change of an object clears them."""
_TRANSFERS = frozenset({"AXFR", "IXFR"})


class Reply(NamedTuple):
    """An answer and the labels of its metrics: zone, type, rcode, and the plugin that CoreDNS would name."""

    data: bytes
    zone: str
    type: str
    rcode: str
    plugin: str


class Resolver:
    """Decides how a query is answered: from the cluster's records, the cache, or an upstream server.

    `version` grows when records may have changed; until then, answers from records are cached.
    """

    def __init__(
        self,
        records: Records,
        forwarder: Forwarder,
        *,
        domain: str,
        ready: Callable[[], bool],
        serial: int = 1,
        version: Callable[[], int] | None = None,
        cache: Cache | None = None,
    ) -> None:
        self._records = records
        self._forwarder = forwarder
        self._zone = domain.strip(".").lower() + "."
        self._domain = f".{self._zone}"
        self._ready = ready
        self._serial = serial
        self._version = version
        self._memo: dict[bytes, Reply] = {}
        self._memo_version = -1
        self._cache = Cache() if cache is None else cache

    def handle(self, data: bytes, *, tcp: bool) -> Reply | wire.Query | None:
        """The answer if it is known, the query if an upstream must be asked, or None for no answer."""
        key = (b"t" if tcp else b"u") + data[2:]
        known = self._remembered(key)
        if known is not None:
            return known._replace(data=data[:2] + known.data[2:])
        try:
            query = wire.parse(data)
        except wire.BadQuery as error:
            return self._reply(error.reply, ".", "other", "") if error.reply else None
        answer = self._records.resolve(query.name, query.type, serial=self._serial)
        ours = ("." + query.name.lower()).endswith(self._domain)
        zone = self._zone if ours else "."
        if (refusal := self._refusal(query, ours)) is not None:
            return self._reply(wire.pack(wire.failure(query, refusal)), zone, query.type, "")
        if answer.status is Status.NOT_OURS:
            return self._foreign(data, query, tcp=tcp)
        answer, elsewhere = self._records.follow(answer, query.type)
        if elsewhere and self._forwarder.available:
            return query
        packed = wire.pack(wire.respond(query, answer), None if tcp else query.udp_size)
        reply = self._reply(packed, zone, query.type, "kubernetes")
        if self._version is not None and len(self._memo) < MAX_MEMO:
            self._memo[key] = reply
        return reply

    def _remembered(self, key: bytes) -> Reply | None:
        """A cached answer, if no record has changed since."""
        if self._version is None or self._version() != self._memo_version:
            self._memo.clear()
            self._memo_version = self._version() if self._version is not None else -1
        return self._memo.get(key)

    def _refusal(self, query: wire.Query, ours: bool) -> str | None:
        """The rcode if the query must be refused, otherwise None.

        REFUSED is for our own probe and for zone transfers. SERVFAIL is for cluster names before the first
        list: "no such name" could be wrong, and clients would cache it.
        """
        if self._forwarder.noticed(query.name) or query.type in _TRANSFERS:
            return "REFUSED"
        return "SERVFAIL" if ours and not self._ready() else None

    def _foreign(self, data: bytes, query: wire.Query, *, tcp: bool) -> Reply | wire.Query:
        if not self._forwarder.available:
            return self._reply(wire.pack(wire.failure(query, "REFUSED")), ".", query.type, "")
        found = self._cache.get(data, time.monotonic())
        if found is None:
            measures.cache_misses.labels(measures.SERVER, ".", "").inc()
            return query
        answer, kind = found
        measures.cache_hits.labels(measures.SERVER, kind, ".", "").inc()
        return self._reply(_fitting(query, answer, tcp=tcp), ".", query.type, "cache")

    def _reply(self, data: bytes, zone: str, kind: str, plugin: str) -> Reply:
        return Reply(data, zone, kind, wire.rcode_of(data), plugin)

    async def forward(self, data: bytes, query: wire.Query, *, tcp: bool) -> Reply:
        """An upstream's answer; SERVFAIL when there is none."""
        try:
            answer = self._records.resolve(query.name, query.type, serial=self._serial)
            if answer.status is not Status.NOT_OURS:
                packed = await self._complete(query, answer, None if tcp else query.udp_size)
                return self._reply(packed, self._zone, query.type, "kubernetes")
            found = await self._forwarder.ask(data, tcp=tcp)
        except (NoUpstream, wire.BadQuery) as error:
            log.debug("not forwarded: %s", error, extra={"query": query.name})
            return self._reply(wire.pack(wire.failure(query, "SERVFAIL")), ".", query.type, "forward")
        if self._cache.put(data, found, time.monotonic()):
            for kind, size in zip(("success", "denial"), self._cache.sizes, strict=True):
                measures.cache_entries.labels(measures.SERVER, kind, ".", "").set(size)
        return self._reply(_fitting(query, found, tcp=tcp), ".", query.type, "forward")

    async def _complete(self, query: wire.Query, answer: Answer, limit: int | None) -> bytes:
        """The answer, completed with the records of a CNAME target outside the cluster.

        Raises NoUpstream, BadQuery.
        """
        answer, elsewhere = self._records.follow(answer, query.type)
        if not elsewhere:
            return wire.pack(wire.respond(query, answer), limit)
        asked = wire.question(elsewhere, query.type)
        now = time.monotonic()
        if known := self._cache.get(asked, now):
            rest = known[0]
        else:
            rest = await self._forwarder.ask(asked)
            self._cache.put(asked, rest, now)
        return wire.pack(wire.completed(query, answer, rest), limit)


def _fitting(query: wire.Query, answer: bytes, *, tcp: bool) -> bytes:
    return answer if tcp or len(answer) <= query.udp_size else wire.truncated(query)


def _finish(started: float, reply: Reply, proto: str, asked: int) -> None:
    """Update the metrics for an answered query."""
    request = measures.request(reply.zone, proto, reply.type)
    request.total.inc()
    request.size.observe(asked)
    response = measures.response(reply.zone, proto, reply.rcode, reply.plugin)
    response.total.inc()
    response.size.observe(len(reply.data))
    response.seconds.observe(time.monotonic() - started)


class _Udp:
    """Answers cluster names directly in the callback; only forwarded queries need a task.

    A host may have several addresses, and a client accepts an answer only from the one it asked (RFC 2181
    4.1). So each answer is sent with the packet information of its query.
    """

    def __init__(self, resolver: Resolver, background: Background, sock: socket.socket) -> None:
        self._resolver = resolver
        self._background = background
        self._sock = sock

    def receive(self) -> None:
        """Answer the received queries, a limited number at a time, because other callbacks wait too."""
        for _ in range(MAX_AT_ONCE):
            try:
                data, info, _, client = self._sock.recvmsg(MAX_QUERY, PACKET_INFO_SPACE)
            except BlockingIOError:
                return
            except OSError as error:
                log.debug("a client is gone: %s", error)
                continue
            self._answer(data, _Asker(client, info))

    def _answer(self, data: bytes, asker: _Asker) -> None:
        started = time.monotonic()
        handled = self._resolver.handle(data, tcp=False)
        if isinstance(handled, Reply):
            self._send(handled, len(data), asker, started)
        elif handled is not None and len(self._background) < MAX_FORWARDED:
            self._background.spawn("forward", self._forward(data, handled, asker, started))

    async def _forward(self, data: bytes, query: wire.Query, asker: _Asker, started: float) -> None:
        self._send(await self._resolver.forward(data, query, tcp=False), len(data), asker, started)

    def _send(self, reply: Reply, asked: int, asker: _Asker, started: float) -> None:
        try:
            self._sock.sendmsg([reply.data], asker.info, 0, asker.client)
        except OSError as error:  # the buffer is full or the client is gone: clients ask again
            log.debug("an answer is lost: %s", error)
            return
        _finish(started, reply, "udp", asked)


class _Asker(NamedTuple):
    """The sender of a query, and the packet information with the address that it was sent to."""

    client: tuple[Any, ...]
    info: list[tuple[int, int, bytes]]


async def _udp_socket(host: str, port: int) -> socket.socket:
    """A socket that returns packet information with each message. Raises OSError."""
    found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_DGRAM)
    family, _, _, _, address = found[0]
    sock = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        else:
            sock.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
        sock.bind(address)
    except OSError:
        sock.close()
        raise
    return sock


class _Tcp:
    def __init__(self, resolver: Resolver) -> None:
        self._resolver = resolver
        self._open = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer the queries on one connection, until it is idle for too long."""
        self._open += 1
        try:
            if self._open <= MAX_TCP_CONNECTIONS:
                await self._converse(reader, writer)
        except (TimeoutError, OSError, asyncio.IncompleteReadError):
            pass
        finally:
            self._open -= 1
            writer.close()

    async def _converse(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            async with asyncio.timeout(TCP_IDLE):
                size = int.from_bytes(await reader.readexactly(2), "big")
                data = await reader.readexactly(size)
            started = time.monotonic()
            handled = self._resolver.handle(data, tcp=True)
            if handled is None:
                return
            reply = (
                handled
                if isinstance(handled, Reply)
                else await self._resolver.forward(data, handled, tcp=True)
            )
            writer.write(len(reply.data).to_bytes(2, "big") + reply.data)
            async with asyncio.timeout(TCP_IDLE):
                await writer.drain()
            _finish(started, reply, "tcp", len(data))


async def serve(
    resolver: Resolver, host: str, port: int, *, on_listening: Callable[[int], None] | None = None
) -> None:
    """Answer on UDP and TCP `host`:`port` until cancelled. Raises OSError when the address is unavailable."""
    loop = asyncio.get_running_loop()
    async with Background("dns") as background:
        listener = await asyncio.start_server(_Tcp(resolver).serve, host, port)
        port = listener.sockets[0].getsockname()[1]
        try:
            sock = await _udp_socket(host, port)
        except OSError:
            listener.close()
            raise
        loop.add_reader(sock, _Udp(resolver, background, sock).receive)
        if on_listening is not None:
            on_listening(port)
        try:
            await asyncio.Event().wait()
        finally:
            loop.remove_reader(sock)
            sock.close()
            listener.close()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await listener.wait_closed()
