"""Each flag of the DNS server has its effect. See `tests/support/wholedaemon`.

`test_clusterdns_app.py` checks the addresses of the three pages, and the lame duck period.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest
from dnslib import QTYPE, RCODE, RR, DNSRecord

from clusterdns import app, forward
from tests.clusterdns.running import SERVICES, lookup, service, until
from tests.support.polling import poll_async
from tests.support.ports import free_port
from tests.support.wholedaemon import shared
from tests.support.wholedaemon.daemon import Daemon, untested

pytestmark = pytest.mark.medium
SHARED = (shared.verbosity, shared.kubeconfig)


class Upstream(asyncio.DatagramProtocol):
    """It knows `example.test`, ignores `silent.test`, and records the types of all queries."""

    def __init__(self) -> None:
        self.types: list[str] = []

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        query = DNSRecord.parse(data)
        self.types.append(QTYPE[query.q.qtype])
        reply = query.reply()
        if query.q.qname == "example.test":
            reply.add_answer(*RR.fromZone("example.test. 1000 A 192.0.2.1"))
        if query.q.qname != "silent.test":
            self.transport.sendto(reply.pack(), addr)


@contextlib.asynccontextmanager
async def serving(port: int) -> AsyncIterator[Upstream]:
    loop = asyncio.get_running_loop()
    transport, upstream = await loop.create_datagram_endpoint(Upstream, ("127.0.0.1", port))
    with contextlib.closing(transport):
        yield upstream


@pytest.fixture
def port() -> int:
    return free_port()


@pytest.fixture
def daemon(tmp_path: Path, port: int) -> Daemon:
    made = Daemon(app.main, tmp_path)
    made.flags += [f"--kubeconfig={made.files.kubeconfig()}", f"--listen=127.0.0.1:{port}", "--lameduck=0"]
    made.flags += [
        "--health-listen=",
        "--ready-listen=",
        "--metrics-listen=",
        f"--resolv-conf={tmp_path}/none",
    ]
    made.api.store("/api/v1/namespaces", {"metadata": {"name": "default"}})
    made.api.store(SERVICES, service("web", "10.32.0.20"))
    return made


@pytest.mark.parametrize("check", SHARED)
def test_shared_flags(check: Callable[[Daemon], None], daemon: Daemon) -> None:
    check(daemon)


def test_the_domain_and_the_ttl_of_cluster_names(daemon: Daemon, port: int) -> None:
    async def scenario() -> None:
        await until(port, "web.default.svc.lab.test", ["10.32.0.20"])
        assert (await lookup(port, "web.default.svc.lab.test")).a.ttl == 17

    daemon.run(scenario, "--domain=lab.test", "--ttl=17", real_time=True)


@pytest.mark.parametrize("source", ["--forward", "--resolv-conf"])
def test_other_names_are_forwarded_and_cached(
    source: str, daemon: Daemon, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    upstream_port = free_port()
    monkeypatch.setattr(forward, "PORT", upstream_port)  # a resolv.conf cannot name a port
    file = daemon.files.write("resolv.conf", "nameserver 127.0.0.1\n")

    async def scenario() -> None:
        async with serving(upstream_port):
            await until(port, "example.test", ["192.0.2.1"])
            assert 0 < (await lookup(port, "example.test")).a.ttl <= 19

    value = file if source == "--resolv-conf" else f"127.0.0.1:{upstream_port}"
    daemon.run(scenario, f"{source}={value}", "--cache-ttl=19", real_time=True)


def test_a_silent_upstream_takes_a_slot_and_is_then_checked(daemon: Daemon, port: int) -> None:
    upstream_port = free_port()

    async def scenario() -> None:
        async with serving(upstream_port) as upstream, asyncio.TaskGroup() as group:
            await poll_async(lambda: "HINFO" in upstream.types)  # the search for a loop
            await asyncio.sleep(0.1)
            group.create_task(lookup(port, "silent.test"))
            await poll_async(lambda: "A" in upstream.types)
            assert RCODE[(await lookup(port, "example.test")).header.rcode] == "REFUSED"
            await poll_async(lambda: "NS" in upstream.types, pause=0.5)

    daemon.run(scenario, f"--forward=127.0.0.1:{upstream_port}", "--max-concurrent=1")


def test_every_flag_has_a_test() -> None:
    assert not untested(app.declare_flags(), __file__, *SHARED)
