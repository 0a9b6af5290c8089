"""DNS responses per second over loopback.

There are three kinds of queries: for a Service with a cached response, for one without, and for a name
outside the cluster with a cached response. For comparison, the table shows a server that only echoes
datagrams.
"""

from __future__ import annotations

import asyncio
import multiprocessing
import socket
import time
from collections.abc import Callable, Iterable
from multiprocessing.connection import Connection
from typing import Any, cast

import uvloop
from dnslib import QTYPE, RR, A, DNSRecord

from apimachinery.objects import Object
from clusterdns import app
from clusterdns.cache import MAX_TTL
from clusterdns.plugins import Chain
from clusterdns.resolver import Resolver
from clusterdns.server import serve

SECONDS = 3.0
IN_FLIGHT = 64
NAMES = 2000
_SPACE = "bench.svc.cluster.local"


class View:
    """A cluster view with NAMES services."""

    def __init__(self) -> None:
        self._services = {
            f"s{number}": {
                "metadata": {"namespace": "bench", "name": f"s{number}"},
                "spec": {"clusterIP": f"10.32.{number // 250}.{number % 250 + 1}", "ports": [{"port": 80}]},
            }
            for number in range(NAMES)
        }

    def service(self, namespace: str, name: str) -> Object | None:
        return self._services.get(name)

    def slices(self, namespace: str, name: str) -> Iterable[Object]:
        return ()

    def has_namespace(self, namespace: str) -> bool:
        return namespace == "bench"

    def has_pod(self, namespace: str, ip: str) -> bool:
        return False

    def services_at(self, ip: str) -> Iterable[Object]:
        return ()

    def slices_at(self, ip: str) -> Iterable[Object]:
        return ()


class _Echo(asyncio.DatagramProtocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self._transport.sendto(data, addr)


async def _echo(on_listening: Callable[[int], None]) -> None:
    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_datagram_endpoint(_Echo, local_addr=("127.0.0.1", 0))
    on_listening(transport.get_extra_info("sockname")[1])
    await asyncio.Event().wait()


async def _dns(on_listening: Callable[[int], None], memo: bool) -> None:
    query = DNSRecord.question("example.org")
    response = query.reply()
    response.add_answer(RR("example.org", QTYPE.A, ttl=MAX_TTL, rdata=A("192.0.2.1")))
    chain = Chain(app.block_of(app.declare_flags().parse(["--forward=127.0.0.1:9"])), View(), lambda: True)
    chain.caches["success"].put(bytes(query.pack()), bytes(response.pack()), time.monotonic())
    changes = iter(range(1 << 62))
    resolver = Resolver({".": chain}, "dns://:53", (lambda: 1) if memo else (lambda: next(changes)))
    await serve(resolver, "127.0.0.1", 0, on_listening=on_listening)


def _serve(pipe: Connection, what: str) -> None:
    work = _echo(pipe.send) if what == "echo" else _dns(pipe.send, what != "cold")
    uvloop.run(work)


def rate(what: str, queries: list[bytes]) -> float:
    """Responses per second, while a fixed number of queries is in flight."""
    near, far = multiprocessing.Pipe()
    server = multiprocessing.get_context("spawn").Process(target=_serve, args=(far, what), daemon=True)
    server.start()
    try:
        if not near.poll(30):
            raise TimeoutError("the server did not start within 30 s")
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.settimeout(5)
            client.connect(("127.0.0.1", near.recv()))
            return _query(client, queries)
    finally:
        server.kill()
        server.join()


def _query(client: socket.socket, queries: list[bytes]) -> float:
    for number in range(IN_FLIGHT):
        client.send(queries[number % len(queries)])
    count, started = 0, time.perf_counter()
    while (now := time.perf_counter()) - started < SECONDS:
        client.recv(2048)
        count += 1
        client.send(queries[count % len(queries)])
    return count / (now - started)


def main() -> None:
    """Print the table."""
    names = [bytes(DNSRecord.question(f"s{number}.{_SPACE}").pack()) for number in range(NAMES)]
    foreign = [bytes(DNSRecord.question("example.org").pack())]
    limit = rate("echo", names)
    print("| query | responses per second | of bare echo |")
    print("| --- | ---: | ---: |")
    print(f"| bare UDP echo | {limit:,.0f} | 1.00 |")
    for title, what, queries in (
        ("a service, queried before", "warm", names),
        ("a service, for the first time", "cold", names),
        ("a forwarded name, cached", "warm", foreign),
    ):
        responses = rate(what, queries)
        print(f"| {title} | {responses:,.0f} | {responses / limit:.2f} |", flush=True)


if __name__ == "__main__":
    main()
