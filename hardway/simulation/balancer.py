"""A small load balancer that stands in for haproxy, which cannot run inside the simulation.

It follows the configuration that `deploy/plan/balancer.py` generates for haproxy.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Final, cast

from deploy.topology import API_PORT

log = logging.getLogger(__name__)

CONNECT_TIMEOUT: Final = 3.0
CONNECT_ATTEMPTS: Final = 4
CHECK_TIMEOUT: Final = 10.0
CHECK_INTERVAL: Final = 3.0
CHECK_INTERVAL_IF_FAILING: Final = 0.5
FAILURES_UNTIL_DOWN: Final = 2
_CHECK: Final = b"GET /readyz HTTP/1.1\r\nHost: kubernetes\r\nConnection: close\r\n\r\n"


class _Half(asyncio.Protocol):
    """One side of a proxied connection, which forwards the data that it receives to the other side."""

    transport: asyncio.Transport
    other: _Half

    def __init__(self, closed: asyncio.Event) -> None:
        self.closed = closed

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.transport.pause_reading()

    def forward_to(self, other: _Half) -> None:
        self.other = other
        self.transport.resume_reading()

    def data_received(self, data: bytes) -> None:
        self.other.transport.write(data)

    def pause_writing(self) -> None:
        self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        self.other.transport.resume_reading()

    def connection_lost(self, error: Exception | None) -> None:
        self.closed.set()


@dataclass(eq=False)
class _Server:
    address: str
    ready: bool = True
    sessions: list[_Half] = field(default_factory=list)


async def run(addresses: Sequence[str], context: ssl.SSLContext) -> None:
    """Forward incoming connections to the API servers at `addresses` until cancelled."""
    servers = [_Server(address) for address in addresses]
    async with asyncio.TaskGroup() as group:

        def accept() -> _Half:
            client = _Half(asyncio.Event())
            group.create_task(_serve(client, servers))
            return client

        for server in servers if len(servers) > 1 else ():
            group.create_task(_keep_checking(server, context))
        with contextlib.closing(await asyncio.get_running_loop().create_server(accept, port=API_PORT)):
            await asyncio.Event().wait()


def _choose(servers: Sequence[_Server], failed: _Server | None) -> _Server:
    ready = [server for server in servers if server.ready and server is not failed]
    if not ready:
        return random.choice(servers)
    return min(ready, key=lambda server: len(server.sessions))


async def _serve(client: _Half, servers: Sequence[_Server]) -> None:
    server = None
    with contextlib.closing(client.transport):
        for _ in range(CONNECT_ATTEMPTS):
            server = _choose(servers, failed=server)
            server.sessions.append(client)
            try:
                await _relay(client, server.address)
                return
            except OSError as error:
                log.debug("no connection to %s: %r", server.address, error)
            finally:
                server.sessions.remove(client)


async def _relay(client: _Half, address: str) -> None:
    backend = _Half(client.closed)
    async with asyncio.timeout(CONNECT_TIMEOUT):
        await asyncio.get_running_loop().create_connection(lambda: backend, address, API_PORT)
    with contextlib.closing(backend.transport):
        client.forward_to(backend)
        backend.forward_to(client)
        await client.closed.wait()


async def _keep_checking(server: _Server, context: ssl.SSLContext) -> None:
    failures = 0
    while True:
        try:
            server.ready = await _is_ready(server.address, context)
            failures = 0
        except OSError as error:
            failures += 1
            if failures == FAILURES_UNTIL_DOWN:
                log.info("server %s is down: %r", server.address, error)
                server.ready = False
                for session in server.sessions:
                    session.closed.set()
        await asyncio.sleep(CHECK_INTERVAL_IF_FAILING if failures else CHECK_INTERVAL)


async def _is_ready(address: str, context: ssl.SSLContext) -> bool:
    """Return True if the API server's /readyz check passes. Raises OSError if the server does not respond."""
    async with asyncio.timeout(CHECK_INTERVAL):
        reader, writer = await asyncio.open_connection(address, API_PORT, ssl=context)
    with contextlib.closing(writer):
        writer.write(_CHECK)
        async with asyncio.timeout(CHECK_TIMEOUT):
            response = await reader.read()
    if not response:
        raise ConnectionResetError("closed without a response")
    return int(response.split()[1]) == HTTPStatus.OK
