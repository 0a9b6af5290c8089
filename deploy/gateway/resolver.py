"""Forwards the cluster's DNS queries to the machine's current name servers.

Hosts query the router, and the gateway queries the servers in the machine's resolv.conf from the machine's
network, so a resolver on the machine's loopback works too.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Protocol, cast

from clusterdns import wire
from clusterdns.forward import MAX_IN_FLIGHT, NoUpstream
from clusterdns.records import Record, Result, Status
from componentbase import udp
from componentbase.tasks import Background
from deploy.gateway import nameservers, relay

log = logging.getLogger(__name__)

MAX_QUERIES = 500  # the maximum number of queries that may be pending at once
TCP_IDLE = 10.0


def machine_address() -> str | None:
    """Return the machine's source address for outgoing connections, or None if it has no route.

    For a datagram socket, connect(2) only chooses a route. Nothing is sent.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        try:
            sock.connect(("192.0.2.1", 9))
        except OSError:
            return None
        return str(sock.getsockname()[0])


class Responder(Protocol):
    """The interface of an object that answers DNS queries."""

    async def respond(self, data: bytes, *, tcp: bool) -> bytes | None: ...


class Resolver:
    """Forwards DNS queries to the machine's name servers, and answers only for the machine's own name."""

    def __init__(self, resolv_conf: Path, name: str, address: Callable[[], str | None]) -> None:
        self._path = resolv_conf
        self._name = name
        self._address = address
        self._read: tuple[int, int, int] | None = None
        self._servers = nameservers.NameServers(nameservers.parse(""))
        self._slots = asyncio.Semaphore(MAX_IN_FLIGHT)

    def _current_servers(self) -> nameservers.NameServers:
        """Return the machine's name servers. The file is read again when it has changed."""
        try:
            about = self._path.stat()
            seen = (about.st_ino, about.st_mtime_ns, about.st_size)
            if seen != self._read:
                text = self._path.read_text(encoding="utf-8", errors="replace")
                self._read, self._servers = seen, nameservers.NameServers(nameservers.parse(text))
        except OSError as error:
            log.warning("using the default name server: %s", error)
            self._read, self._servers = None, nameservers.NameServers(nameservers.parse(""))
        return self._servers

    async def respond(self, data: bytes, *, tcp: bool) -> bytes | None:
        """Return the response to a DNS query, or None if it should be ignored."""
        try:
            query = wire.parse(data, tcp=tcp)
        except wire.BadQuery as error:
            return error.reply
        if query.name.rstrip(".").lower() == self._name:
            return wire.pack(wire.respond(query, self._own(query)), query.limit)
        try:
            if self._slots.locked():
                raise NoUpstream("too many concurrent queries")
            async with self._slots:
                found = await self._current_servers().exchange(data, tcp=tcp)
        except NoUpstream as error:
            log.info("not resolved: %s", error, extra={"query": query.name})
            return wire.pack(wire.failure(query, "SERVFAIL"))
        return wire.fitting(query, found)

    async def addresses(self, name: str) -> list[str]:
        """Resolve a name to IPv4 addresses as a cluster host would. The gateway's own resolver may differ."""
        if name == "localhost" or name.replace(".", "").isdecimal():
            return [name]
        try:
            return wire.addresses_in(await self.respond(wire.question(name, "A"), tcp=False) or b"")
        except wire.BadQuery:
            return []

    def _own(self, query: wire.Query) -> Result:
        address = self._address()
        if address is None:
            return Result(Status.NO_SUCH_NAME)
        return Result(Status.FOUND, (Record(query.name, "A", address),) if query.type == "A" else ())


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, resolver: Responder, background: Background) -> None:
        self._resolver = resolver
        self._background = background
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)  # uvloop's transport is not a subclass

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if len(self._background) < MAX_QUERIES:
            self._background.spawn("query", self._reply(data, addr))

    async def _reply(self, data: bytes, client: tuple[str, int]) -> None:
        response = await self._resolver.respond(data, tcp=False)
        if response is not None and self._transport is not None:
            self._transport.sendto(response, client)


async def _converse(resolver: Responder, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Respond to the queries of one TCP connection, until it is idle for TCP_IDLE seconds."""
    while True:
        async with asyncio.timeout(TCP_IDLE):
            data = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
        response = await resolver.respond(data, tcp=True)
        if response is None:
            return
        writer.write(len(response).to_bytes(2, "big") + response)
        await writer.drain()


async def serve(resolver: Responder, datagrams: socket.socket, streams: socket.socket) -> None:
    """Serve DNS on the UDP and TCP sockets until cancelled."""
    async with Background("resolver") as background, relay.serving(streams, partial(_converse, resolver)):
        with contextlib.closing(await udp.open_transport(_Datagrams(resolver, background), sock=datagrams)):
            await asyncio.Event().wait()
