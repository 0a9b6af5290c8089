"""Real UDP and TCP on loopback: responses, truncation, forwarding and invalid messages."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from dnslib import EDNS0, QTYPE, RCODE, RR, A, DNSHeader, DNSRecord
from prometheus_client import REGISTRY

from clusterdns import app, corefile, daemon, forward, wire
from clusterdns.config import Forward
from clusterdns.forward import Forwarder, Upstream, parse_upstream
from clusterdns.plugins import Chain
from clusterdns.resolver import Received, Resolver
from clusterdns.server import serve
from componentbase import virtualtime
from tests.clusterdns.objects import VIEW, Fixed, endpoint, service, slice_of
from tests.kubeclient.loops import eventually, on_loop
from tests.support.ports import free_port

MANY = Fixed(
    [service("crowd", clusterIP="None")],
    [slice_of("crowd", *(endpoint(f"10.200.{n // 250}.{n % 250 + 1}") for n in range(200)))],
)


def chain_of(view: Any, forwarder: Forwarder, ready: bool = True) -> Chain:
    chain = Chain(app.block_of(app.declare_flags().parse(["--forward=127.0.0.1:9"])), view, lambda: ready)
    chain.forwarders = [forwarder]
    return chain


@contextlib.asynccontextmanager
async def serving(
    view: Any = VIEW,
    upstreams: list[Upstream] | None = None,
    ready: bool = True,
    host: str = "127.0.0.1",
) -> AsyncIterator[tuple[int, Forwarder]]:
    forwarder = Forwarder(upstreams or [])
    resolver = Resolver({".": chain_of(view, forwarder, ready)}, "dns://:53", lambda: 0)
    listening: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    async with asyncio.TaskGroup() as group:
        # Not 0: what the kernel takes for TCP may be another's over UDP.
        task = group.create_task(serve(resolver, host, free_port(), on_listening=listening.set_result))
        try:
            yield await listening, forwarder
        finally:
            task.cancel()


async def udp(port: int, data: bytes, host: str = "127.0.0.1") -> bytes:
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.setblocking(False)
        sock.connect((host, port))
        await loop.sock_sendall(sock, data)
        async with asyncio.timeout(5):
            return await loop.sock_recv(sock, 65535)


async def tcp(port: int, *messages: bytes) -> list[bytes]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    responses = []
    for data in messages:
        writer.write(len(data).to_bytes(2, "big") + data)
        size = int.from_bytes(await reader.readexactly(2), "big")
        responses.append(await reader.readexactly(size))
    writer.close()
    await writer.wait_closed()
    return responses


def question(name: str, kind: str = "A") -> bytes:
    return bytes(DNSRecord.question(name, kind).pack())


def rcode(data: bytes) -> str:
    return str(RCODE[DNSRecord.parse(data).header.rcode])


def addresses(data: bytes) -> list[str]:
    return [str(rr.rdata) for rr in DNSRecord.parse(data).rr]


def test_udp_and_tcp_give_the_same_response() -> None:
    async def test() -> None:
        async with serving() as (port, _):
            queried = question("web.default.svc.cluster.local")
            over_udp = await udp(port, queried)
            assert addresses(over_udp) == ["10.32.0.20"]
            header = DNSRecord.parse(over_udp).header
            assert (header.aa, header.qr, header.rd, header.ra) == (1, 1, 1, 1)
            assert await tcp(port, queried, queried) == [over_udp, over_udp]

    on_loop(test)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("nothing.default.svc.cluster.local", "NXDOMAIN"),
        ("example.org", "REFUSED"),
    ],
)
def test_negative_responses(name: str, expected: str) -> None:
    async def test() -> None:
        async with serving() as (port, _):
            response = await udp(port, question(name))
            assert rcode(response) == expected
            if expected == "NXDOMAIN":
                assert [QTYPE[rr.rtype] for rr in DNSRecord.parse(response).auth] == ["SOA"]

    on_loop(test)


def test_before_the_first_list_cluster_names_fail_rather_than_not_exist() -> None:
    async def test() -> None:
        async with serving(ready=False) as (port, _):
            assert rcode(await udp(port, question("web.default.svc.cluster.local"))) == "SERVFAIL"

    on_loop(test)


def test_a_large_response_is_truncated_over_udp_and_whole_over_tcp() -> None:
    async def test() -> None:
        async with serving(MANY) as (port, _):
            queried = DNSRecord.question("crowd.default.svc.cluster.local")
            short = await udp(port, bytes(queried.pack()))
            assert len(short) <= 512
            assert DNSRecord.parse(short).header.tc == 1
            assert len(addresses(short)) > 20  # for clients that cannot ask over TCP
            (whole,) = await tcp(port, bytes(queried.pack()))
            assert len(addresses(whole)) == 200

    on_loop(test)


def test_edns_raises_the_limit_up_to_ours() -> None:
    view = Fixed(
        [service("some", clusterIP="None")],
        [slice_of("some", *(endpoint(f"10.200.0.{n}") for n in range(1, 41)))],
    )

    async def test() -> None:
        async with serving(view) as (port, _):
            queried = DNSRecord.question("some.default.svc.cluster.local")
            queried.add_ar(EDNS0(udp_len=4096))
            response = DNSRecord.parse(await udp(port, bytes(queried.pack())))
            assert len(response.rr) == 40
            assert [QTYPE[rr.rtype] for rr in response.ar] == ["OPT"]

    on_loop(test)


def test_additional_records_are_left_out_before_a_response_is_called_truncated() -> None:
    view = Fixed(
        [service("db", clusterIP="None")],
        [slice_of("db", *(endpoint(f"10.200.0.{n}") for n in range(1, 8)))],
    )

    async def test() -> None:
        async with serving(view) as (port, _):
            response = DNSRecord.parse(
                await udp(port, question("_http._tcp.db.default.svc.cluster.local", "SRV"))
            )
            assert (response.header.tc, len(response.rr), len(response.ar)) == (0, 7, 0)

    on_loop(test)


def test_a_response_comes_from_the_address_that_was_asked() -> None:
    async def test() -> None:
        async with serving(host="0.0.0.0") as (port, _):
            # A connected socket takes nothing from any other address.
            response = await udp(port, question("web.default.svc.cluster.local"), host="127.0.0.2")
            assert addresses(response) == ["10.32.0.20"]

    on_loop(test)


QUERY = b"\x12\x34\x01\x00\x00\x01" + bytes(6)  # the header for one question


@pytest.mark.parametrize(
    ("data", "reply"),
    [
        (b"", None),
        (b"\x00\x01\x02", None),
        (b"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\xff\xff", "FORMERR"),
        (bytes(DNSRecord(DNSHeader(id=1, opcode=5)).pack()), "NOTIMP"),
        (bytes(DNSRecord(DNSHeader(id=1)).pack()), "FORMERR"),
        (bytes(DNSRecord.question("a.b").reply().pack()), None),
        (QUERY + (b"\x3f" + b"a" * 63) * 4 + b"\0\0\1\0\1", "FORMERR"),
        (QUERY + b"\x40" + b"a" * 64 + b"\0\0\1\0\1", "FORMERR"),
    ],
    ids=[
        "nothing",
        "a stump",
        "cut off",
        "another opcode",
        "no question",
        "a response",
        "long name",
        "long label",
    ],
)
def test_messages_nobody_should_send(data: bytes, reply: str | None) -> None:
    with pytest.raises(wire.BadQuery) as caught:
        wire.parse(data)
    assert (rcode(caught.value.reply) if caught.value.reply else None) == reply

    async def test() -> None:
        async with serving() as (port, _):
            loop = asyncio.get_running_loop()
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
                sock.setblocking(False)
                sock.connect(("127.0.0.1", port))
                await loop.sock_sendall(sock, data)
            assert addresses(await udp(port, question("web.default.svc.cluster.local"))) == ["10.32.0.20"]

    on_loop(test)


class Upstreams(asyncio.DatagramProtocol):
    """An upstream server that knows one address. It sends some forged responses first."""

    def __init__(self) -> None:
        self.transport: Any = None
        self.forge = False

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        queried = DNSRecord.parse(data)
        if self.forge:
            wrong = queried.reply()
            wrong.header.id ^= 1
            wrong.add_answer(RR(queried.q.qname, QTYPE.A, rdata=A("6.6.6.6")))
            self.transport.sendto(wrong.pack(), addr)
            other = DNSRecord.question("other.org").reply()
            other.header.id = queried.header.id
            self.transport.sendto(other.pack(), addr)
        reply = queried.reply()
        reply.add_answer(RR(queried.q.qname, QTYPE.A, ttl=30, rdata=A("192.0.2.1")))
        self.transport.sendto(reply.pack(), addr)


@contextlib.asynccontextmanager
async def upstream(forge: bool = False) -> AsyncIterator[Upstream]:
    loop = asyncio.get_running_loop()
    transport, protocol = await loop.create_datagram_endpoint(Upstreams, local_addr=("127.0.0.1", 0))
    protocol.forge = forge
    try:
        yield transport.get_extra_info("sockname")
    finally:
        transport.close()


@pytest.mark.parametrize("forge", [False, True])
def test_other_names_are_forwarded_and_forged_responses_ignored(forge: bool) -> None:
    async def test() -> None:
        async with upstream(forge) as server, serving(upstreams=[server]) as (port, _):
            queried = question("example.org")
            response = await udp(port, queried)
            assert addresses(response) == ["192.0.2.1"]
            assert response[:2] == queried[:2]
            assert addresses(await udp(port, question("web.default.svc.cluster.local"))) == ["10.32.0.20"]

    on_loop(test)


def test_a_dead_upstream_is_passed_over(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forward, "TIMEOUT", 0.2)

    async def test() -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as mute:
            mute.bind(("127.0.0.1", 0))
            async with (
                upstream() as server,
                serving(upstreams=[mute.getsockname(), server]) as (port, forwarder),
            ):
                assert addresses(await udp(port, question("example.org"))) == ["192.0.2.1"]
                assert forwarder._upstreams[1] == server, "one lost packet must not change the order"
            async with serving(upstreams=[mute.getsockname()]) as (port, _):
                assert rcode(await udp(port, question("example.org"))) == "SERVFAIL"

    virtualtime.run(test())


def test_an_upstream_that_asks_us_back_is_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forward, "TIMEOUT", 1.0)

    async def test() -> None:
        async with serving() as (port, forwarder):
            forwarder._upstreams.append(("127.0.0.1", port))
            await forwarder.probe_loop("cluster.local")
            assert not forwarder.available
            assert rcode(await udp(port, question("example.org"))) == "REFUSED"

    virtualtime.run(test())


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("1.2.3.4", ("1.2.3.4", 53)),
        ("1.2.3.4:5353", ("1.2.3.4", 5353)),
        ("fd00::1", ("fd00::1", 53)),
        ("[fd00::1]:54", ("fd00::1", 54)),
    ],
)
def test_upstream_addresses(text: str, expected: Upstream) -> None:
    assert parse_upstream(text) == expected


def test_upstreams_are_addresses() -> None:
    with pytest.raises(ValueError, match="example"):
        parse_upstream("example.org")


def test_resolv_conf(tmp_path: Path) -> None:
    path = tmp_path / "resolv.conf"
    path.write_text("# x\nsearch a.b\nnameserver 10.0.0.1\nnameserver fe80::1%eth0\nnameserver\n")
    assert forward.from_resolv_conf(path) == [("10.0.0.1", 53), ("fe80::1", 53)]
    assert forward.from_resolv_conf(tmp_path / "none") == []


def test_listen_addresses() -> None:
    assert daemon.split_address(":8080") == ("0.0.0.0", 8080)
    with pytest.raises(ValueError, match="'eighty' is not host:port"):
        daemon.split_address("eighty")


# -- the cache, CNAMEs that leave the cluster, and what is refused ------------------------------------------


def test_a_forwarded_response_is_queried_once() -> None:
    async def test() -> None:
        async with upstream() as server, serving(upstreams=[server]) as (port, forwarder):
            first = await udp(port, question("example.org"))
            forwarder._upstreams[:] = [("127.0.0.1", 1)]
            queried = question("EXAMPLE.org")
            again = await udp(port, queried)
            assert addresses(again) == addresses(first)
            assert again[:2] == queried[:2]

    on_loop(test)


CHAIN = Fixed(
    [
        service("out", type="ExternalName", externalName="example.org"),
        service("in", type="ExternalName", externalName="web.default.svc.cluster.local"),
        service("loop", type="ExternalName", externalName="loop.default.svc.cluster.local"),
        service("lost", type="ExternalName", externalName="nothing.default.svc.cluster.local"),
        service("web", clusterIP="10.32.0.20"),
    ],
    [],
)


@pytest.mark.parametrize(
    ("name", "kind", "expected", "code"),
    [
        ("out", "A", ["example.org.", "192.0.2.1"], "NOERROR"),
        ("out", "CNAME", ["example.org."], "NOERROR"),
        ("in", "A", ["web.default.svc.cluster.local.", "10.32.0.20"], "NOERROR"),
        ("in", "AAAA", ["web.default.svc.cluster.local."], "NOERROR"),
        ("lost", "A", ["nothing.default.svc.cluster.local."], "NXDOMAIN"),
    ],
)
def test_external_names_are_followed(name: str, kind: str, expected: list[str], code: str) -> None:
    async def test() -> None:
        async with upstream() as server, serving(CHAIN, upstreams=[server]) as (port, _):
            queried = question(f"{name}.default.svc.cluster.local", kind)
            for response in (await udp(port, queried), *(await tcp(port, queried))):
                assert (addresses(response), rcode(response)) == (expected, code)

    on_loop(test)


def test_a_loop_of_names_ends() -> None:
    async def test() -> None:
        async with serving(CHAIN) as (port, _):
            response = await udp(port, question("loop.default.svc.cluster.local"))
            assert 1 < len(addresses(response)) < 12

    on_loop(test)


def test_an_external_name_without_upstream_is_its_cname() -> None:
    async def test() -> None:
        async with serving(CHAIN) as (port, _):
            response = await udp(port, question("out.default.svc.cluster.local"))
            assert addresses(response) == ["example.org."]

    on_loop(test)


@pytest.mark.parametrize("kind", ["AXFR", "IXFR"])
def test_the_zone_is_not_given_away(kind: str) -> None:
    async def test() -> None:
        async with upstream() as server, serving(upstreams=[server]) as (port, _):
            (response,) = await tcp(port, question("cluster.local", kind))
            assert rcode(response) == "REFUSED"

    on_loop(test)


def test_another_version_of_edns_is_refused_by_number() -> None:
    queried = DNSRecord.question("web.default.svc.cluster.local")
    queried.add_ar(EDNS0(udp_len=4096, version=1))
    with pytest.raises(wire.BadQuery) as caught:
        wire.parse(bytes(queried.pack()))
    assert caught.value.reply is not None
    (options,) = DNSRecord.parse(caught.value.reply).ar
    assert (options.edns_rcode, options.edns_ver) == (1, 0)


def test_two_edns_records_are_a_malformed_query() -> None:
    queried = DNSRecord.question("web.default.svc.cluster.local")
    queried.add_ar(EDNS0(udp_len=4096), EDNS0(udp_len=1232))
    with pytest.raises(wire.BadQuery) as caught:
        wire.parse(bytes(queried.pack()))
    assert caught.value.reply is not None
    assert rcode(caught.value.reply) == "FORMERR"


def test_kept_responses_are_forgotten_when_anything_changes() -> None:
    view = Fixed([service("web", clusterIP="10.32.0.20")], [])
    version = 1
    resolver = Resolver({".": chain_of(view, Forwarder([]))}, "dns://:53", lambda: version)

    def ask() -> str:
        data = question("web.default.svc.cluster.local")
        reply = resolver.handle(Received(data, False, ("127.0.0.1", 1), 0))
        assert isinstance(reply, bytes)
        assert reply[:2] == data[:2]
        return addresses(reply)[0]

    assert ask() == "10.32.0.20"
    view._services[0]["spec"] = {"clusterIP": "10.32.0.21", "ports": []}
    assert ask() == "10.32.0.20", "kept: no change was reported"
    version += 1
    assert ask() == "10.32.0.21"


def test_an_upstream_is_checked_until_it_is_down_and_the_alerts_can_see_that() -> None:
    dead = "127.0.0.1", free_port()

    def sample(name: str, **labels: str) -> float:
        return REGISTRY.get_sample_value(f"coredns_forward_healthcheck_{name}_total", labels) or 0

    async def test() -> None:
        forwarder, broken = Forwarder([dead], Forward(health_check=0.001)), sample("broken")
        async with asyncio.TaskGroup() as group:
            checking = group.create_task(forwarder.check_health())
            for failures in (3, 4):
                with pytest.raises(forward.NoUpstream, match="connection refused"):
                    await forwarder.exchange(question("example.org"))
                await eventually(
                    lambda least=failures: sample("failures", to=f"127.0.0.1:{dead[1]}") >= least
                )
            checking.cancel()
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Upstreams, local_addr=dead)
        with contextlib.closing(transport):
            for _ in range(2):
                assert addresses(await forwarder.exchange(question("example.org"))) == ["192.0.2.1"]
        assert sample("broken") == broken + 2, "the first and the last query found it healthy"

    on_loop(test)


def test_a_rewrite_keeps_the_question_and_a_hosts_file_is_followed(tmp_path: Path) -> None:
    rules = f"rewrite name suffix .a .b\nrewrite name regex (.*).twice {{1}}{{1}}\nhosts {tmp_path}/hosts"
    chain = Chain(corefile.settings(f". {{\n{rules}\n}}").blocks[0], None, lambda: True)
    resolver = Resolver({".": chain}, "dns://:53", lambda: 0)

    def ask(name: str) -> Any:
        return resolver.handle(Received(question(name), False, ("127.0.0.1", 1), 0))

    assert [rcode(ask(name)) for name in ("DB.a", "x" * 40 + ".twice")] == ["SERVFAIL"] * 2
    for address in ("192.0.2.1", "192.0.2.2"):
        (tmp_path / "hosts").write_text(f"\ufeff{address} db.b\r\n")
        chain.read_hosts()
        assert (addresses(ask("DB.a")), str(DNSRecord.parse(ask("DB.a")).q.qname)) == ([address], "DB.a.")


def test_ten_times_the_limits_of_connections_and_forwarded_queries_in_turn(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for limit in ("server.MAX_TCP_CONNECTIONS", "server.MAX_FORWARDED", "forward.MAX_IN_FLIGHT"):
        monkeypatch.setattr(f"clusterdns.{limit}", 3)

    async def test() -> None:
        async with upstream() as server, serving(upstreams=[server]) as (port, _):
            for number in range(30):
                (over_tcp,) = await tcp(port, question("web.default.svc.cluster.local"))
                assert addresses(over_tcp) == ["10.32.0.20"]
                assert addresses(await udp(port, question(f"{number}.example.org"))) == ["192.0.2.1"]

    on_loop(test)


@pytest.mark.needs("ipv6")
def test_a_wildcard_serves_both_families() -> None:
    async def test() -> None:
        async with serving(host="0.0.0.0") as (port, _):
            query = DNSRecord.question("web.default.svc.cluster.local")
            for host, over_tcp in itertools.product(("127.0.0.1", "::1"), (False, True)):
                response = await asyncio.to_thread(query.send, host, port, over_tcp, 5, ":" in host)
                assert addresses(response) == ["10.32.0.20"]

    on_loop(test)
