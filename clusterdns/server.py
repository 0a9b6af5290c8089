"""DNS over UDP and TCP."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import time
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from clusterdns.resolver import Received, Resolver
from componentbase import listening
from componentbase.tasks import Background

log = logging.getLogger(__name__)

TCP_IDLE = 10.0
MAX_TCP_CONNECTIONS = 500
MAX_FORWARDED = 1000
MAX_AT_ONCE = 64  # queries that are served before other callbacks get their turn
MAX_QUERY = 65_535
IP_PKTINFO = 8  # ip(7); the socket module has no name for it
PACKET_INFO_SPACE = socket.CMSG_SPACE(20)  # of IPv6, the larger one


class _Udp:
    """Resolves cluster names directly in the callback; only forwarded queries need a task.

    A host may have several addresses, and a client accepts a response only from the one it queried (RFC 2181
    4.1). So each response is sent with the packet information of its query.
    """

    def __init__(self, resolver: Resolver, background: Background, sock: socket.socket) -> None:
        self._resolver = resolver
        self._background = background
        self._sock = sock

    def receive(self) -> None:
        """Serve the received queries, a limited number at a time, because other callbacks wait too."""
        for _ in range(MAX_AT_ONCE):
            try:
                data, info, _, client = self._sock.recvmsg(MAX_QUERY, PACKET_INFO_SPACE)
            except BlockingIOError:
                return
            except OSError as error:
                log.debug("a client is gone: %s", error)
                continue
            self._respond(data, _Client(client, info))

    def _respond(self, data: bytes, client: _Client) -> None:
        response = self._resolver.handle(Received(data, False, client.client, time.monotonic()))
        if isinstance(response, bytes):
            self._send(response, client)
        elif response is not None and len(self._background) < MAX_FORWARDED:
            self._background.spawn("forward", self._send_later(response, client))

    async def _send_later(self, fetch: Callable[[], Awaitable[bytes]], client: _Client) -> None:
        self._send(await fetch(), client)

    def _send(self, response: bytes, client: _Client) -> None:
        try:
            self._sock.sendmsg([response], client.info, 0, client.client)
        except OSError as error:  # the buffer is full or the client is gone: clients retry
            log.debug("a response is lost: %s", error)


class _Client(NamedTuple):
    """The sender of a query, and the packet information with the address that it was sent to."""

    client: tuple[Any, ...]
    info: list[tuple[int, int, bytes]]


def _udp_socket(host: str, port: int) -> socket.socket:
    """A socket that returns packet information with each message. Raises OSError."""
    try:
        sock = listening.bind(host, port, socket.SOCK_DGRAM)
    except OSError as error:
        raise OSError(error.errno, f"cannot listen on {host}:{port}/udp: {error.strerror}") from error
    if sock.family == socket.AF_INET6:  # a wildcard's clients of IPv4 get this information too
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
    else:
        sock.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
    return sock


class _Tcp:
    def __init__(self, resolver: Resolver) -> None:
        self._resolver = resolver
        self._open = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve the queries on one connection, until it is idle for too long."""
        self._open += 1
        try:
            if self._open <= MAX_TCP_CONNECTIONS:
                await self._converse(reader, writer)
        except TimeoutError, OSError, asyncio.IncompleteReadError:
            pass
        finally:
            self._open -= 1
            writer.close()

    async def _converse(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            async with asyncio.timeout(TCP_IDLE):
                size = int.from_bytes(await reader.readexactly(2), "big")
                data = await reader.readexactly(size)
            client = writer.get_extra_info("peername") or ("", 0)
            response = self._resolver.handle(Received(data, True, client, time.monotonic()))
            if response is None:
                return
            if not isinstance(response, bytes):
                response = await response()
            writer.write(len(response).to_bytes(2, "big") + response)
            async with asyncio.timeout(TCP_IDLE):
                await writer.drain()


async def serve(
    resolver: Resolver, host: str, port: int, *, on_listening: Callable[[int], None] | None = None
) -> None:
    """Serve on UDP and TCP `host`:`port` until cancelled. Raises OSError when the address is unavailable."""
    with listening.listen(host, port) as tcp:
        port = tcp.getsockname()[1]
        with _udp_socket(host, port) as udp:
            await _serve_on(resolver, tcp, udp, on_listening or (lambda _: None))


async def _serve_on(
    resolver: Resolver, tcp: socket.socket, udp: socket.socket, on_listening: Callable[[int], None]
) -> None:
    loop = asyncio.get_running_loop()
    async with Background("dns") as background:
        listener = await asyncio.start_server(_Tcp(resolver).serve, sock=tcp.dup())  # it closes its copy
        loop.add_reader(udp, _Udp(resolver, background, udp).receive)
        try:
            on_listening(tcp.getsockname()[1])
            await asyncio.Event().wait()
        finally:
            loop.remove_reader(udp)
            listener.close()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await listener.wait_closed()
