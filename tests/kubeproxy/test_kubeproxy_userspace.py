"""Mode userspace: the relays, over loopback."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any

import pytest

from componentbase import virtualtime
from kubeproxy.addresses import AddressError, Assigned
from kubeproxy.compiler import Settings
from kubeproxy.model import Endpoint
from kubeproxy.userspace import tcp, udp
from kubeproxy.userspace.backend import Userspace
from kubeproxy.userspace.compiler import (
    Frontend,
    Plan,
    Route,
)
from tests.kubeclient.loops import eventually, on_loop
from tests.support.ports import free_port

SETTINGS = Settings(cluster_cidrs=("10.200.0.0/16",))


class FakeAddresses:
    """Adds no address. The machine has all of 127.0.0.0/8 anyway."""

    def __init__(self, own: Iterable[str] = ("10.240.0.20",)) -> None:
        self.ours: set[str] = set()
        self.own = frozenset(own)
        self.networks: tuple[str, ...] = ()
        self.refuse = False

    async def held(self) -> Assigned:
        return Assigned(frozenset(self.ours), self.own, self.networks)

    async def change(self, add: Iterable[str], remove: Iterable[str]) -> None:
        if self.refuse:
            raise AddressError("Operation not permitted")
        self.ours = (self.ours | set(add)) - set(remove)


class Time:
    """A clock that only tests move. Sleeping on it never returns."""

    def __init__(self) -> None:
        self.seconds = 0.0

    def now(self) -> float:
        return self.seconds

    def monotonic(self) -> float:
        return self.seconds

    async def sleep(self, seconds: float) -> None:
        await asyncio.Event().wait()


SERVED = "127.77.0.1"


class World:
    """A back end with one service at `frontend`, and servers as possible endpoints."""

    def __init__(self, backend: Userspace, addresses: FakeAddresses, clock: Time, protocol: str) -> None:
        self.backend, self.addresses, self.clock = backend, addresses, clock
        self.frontend = Frontend(SERVED, protocol, free_port())

    async def set_service(self, *ends: Endpoint, **more: Any) -> bool:
        route = Route("default/web/x", ends, ends, **more)
        plan = Plan({self.frontend: route} if ends else {}, frozenset({SERVED}))
        return await self.backend.program(self.backend._plan, plan)

    async def dial(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection(self.frontend.ip, self.frontend.port)

    async def request(self) -> str:
        """The reply of the endpoint to a new connection."""
        reader, writer = await self.dial()
        try:
            return (await reader.read(100)).decode()
        finally:
            writer.close()


@contextlib.asynccontextmanager
async def world(protocol: str = "tcp") -> AsyncIterator[World]:
    addresses, clock = FakeAddresses(), Time()
    async with Userspace(SETTINGS, addresses=addresses, clock=clock) as backend:
        yield World(backend, addresses, clock, protocol)


@contextlib.asynccontextmanager
async def serving(handler: Callable[..., Any], host: str = "127.77.0.2") -> AsyncIterator[Endpoint]:
    server = await asyncio.start_server(handler, host, 0)
    try:
        yield Endpoint(host, server.sockets[0].getsockname()[1])
    finally:
        server.close()


def named(name: str) -> Callable[..., Any]:
    async def handler(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(name.encode())
        writer.close()

    return handler


async def at_the_end(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Reply only when the client has sent everything."""
    logged = await reader.read()
    writer.write(str(len(logged)).encode())
    writer.close()


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(100):
        writer.write(data)
    writer.close()


def test_a_half_closed_connection_still_gets_its_reply() -> None:
    async def test() -> None:
        async with world() as net, serving(at_the_end) as end:
            assert await net.set_service(end)
            reader, writer = await net.dial()
            # More than all buffers on the way: it only gets through if both pumps go on.
            writer.write(b"x" * 5_000_000)
            writer.write_eof()
            assert await reader.read() == b"5000000"
            writer.close()
            await eventually(lambda: not net.backend._relays.addresses)

    on_loop(test)


def test_an_endpoint_that_refuses_is_passed_over_and_one_that_stays_silent_too(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(tcp, "CONNECT_TIMEOUT", 0.2)

    async def test() -> None:
        async with world() as net, serving(named("good")) as end:
            # Bound but not listening refuses; a backlog that is full does not respond at all.
            with socket.create_server(("127.77.0.3", 0), backlog=0) as full:
                address = full.getsockname()
                with socket.create_connection(address):
                    silent = Endpoint(address[0], address[1])
                    await net.set_service(end, silent, Endpoint("127.77.0.4", 9))
                    assert [await net.request() for _ in range(6)] == ["good"] * 6

    virtualtime.run(test())


def test_nobody_left_to_try_is_a_reset_not_an_orderly_end() -> None:
    async def test() -> None:
        async with world() as net:
            await net.set_service(Endpoint("127.77.0.4", 9))
            with pytest.raises(ConnectionResetError):
                await net.request()

    on_loop(test)


def test_whom_source_ranges_keep_out_is_reset() -> None:
    async def test() -> None:
        async with world() as net, serving(named("good")) as end:
            await net.set_service(end, source_ranges=("198.51.100.0/24",))
            with pytest.raises(ConnectionResetError):
                await net.request()
            await net.set_service(end, source_ranges=("127.0.0.0/8",))
            assert await net.request() == "good"

    on_loop(test)


def test_without_endpoints_the_kernel_refuses_and_the_address_stays() -> None:
    async def test() -> None:
        async with world() as net, serving(named("good")) as end:
            await net.set_service(end)
            assert await net.request() == "good"
            await net.set_service()
            with pytest.raises(ConnectionRefusedError):
                await net.request()
            assert net.addresses.ours == {SERVED}

    on_loop(test)


def test_an_open_connection_survives_its_endpoints_and_its_service() -> None:
    async def test() -> None:
        async with world() as net, serving(echo) as old, serving(named("new"), "127.77.0.3") as new:
            await net.set_service(old)
            reader, writer = await net.dial()

            async def alive() -> None:
                writer.write(b"still")
                assert await reader.readexactly(5) == b"still"

            await alive()
            await net.set_service(new)
            assert await net.request() == "new"
            await alive()
            await net.backend.program(net.backend._plan, Plan())
            await alive()
            assert net.addresses.ours == {SERVED}, "an address in use"
            writer.close()
            await eventually(lambda: not net.backend._relays.addresses)
            assert not await net.backend.differences(net.backend._plan)
            assert not net.addresses.ours

    on_loop(test)


def test_a_reset_by_the_endpoint_reaches_the_client() -> None:
    async def resets(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tcp.reset(writer)

    async def test() -> None:
        async with world() as net, serving(resets) as end:
            await net.set_service(end)
            with pytest.raises(ConnectionResetError):
                await net.request()

    on_loop(test)


def test_more_connections_than_allowed_are_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        async with world() as net, serving(echo) as end:
            monkeypatch.setattr("kubeproxy.userspace.tcp.MAX_CONNECTIONS", 1)
            await net.set_service(end)
            reader, writer = await net.dial()
            writer.write(b"x")
            assert await reader.read(1) == b"x"
            with pytest.raises(ConnectionResetError):
                await net.request()
            writer.close()
            await eventually(lambda: not net.backend._relays.addresses)

    on_loop(test)


def test_ten_times_the_allowed_connections_in_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        async with world() as net, serving(named("a")) as end:
            monkeypatch.setattr("kubeproxy.userspace.tcp.MAX_CONNECTIONS", 1)
            await net.set_service(end)
            for _ in range(10):
                assert await net.request() == "a"
                await eventually(lambda: not net.backend._relays.addresses)

    on_loop(test)


def test_affinity_holds_a_client_over_many_connections() -> None:
    async def test() -> None:
        async with world() as net, serving(named("a")) as one, serving(named("b"), "127.77.0.3") as two:
            await net.set_service(one, two, affinity_seconds=60)
            assert len({await net.request() for _ in range(12)}) == 1
            net.clock.seconds = 61
            await net.set_service(one, two)
            assert {await net.request() for _ in range(40)} == {"a", "b"}

    on_loop(test)


def test_a_port_that_cannot_be_had_keeps_no_other_and_is_tried_again(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def test() -> None:
        async with world() as net, serving(named("good")) as end:
            with socket.create_server((SERVED, 0)) as taken:
                frontend = Frontend(SERVED, "tcp", taken.getsockname()[1])
                route = Route("default/web/x", (end,), (end,))
                await net.backend.program(
                    None, Plan({frontend: route, net.frontend: route}, frozenset({SERVED}))
                )
                assert await net.request() == "good"
                assert not await net.backend.differences(net.backend._plan)
                assert caplog.text.count(f"cannot listen on {SERVED}:{frontend.port}/tcp") == 1
            assert not await net.backend.differences(net.backend._plan)
            net.frontend = frontend
            assert await net.request() == "good"

    on_loop(test)


def test_addresses_that_somebody_took_away_are_missed_and_a_refusal_is_raised() -> None:
    async def test() -> None:
        async with world() as net, serving(named("good")) as end:
            net.addresses.ours = {"10.32.9.9"}
            assert await net.set_service(end)
            assert net.addresses.ours == {SERVED}, "what an earlier life left is gone"
            assert not await net.set_service(end)
            net.addresses.ours = set()
            assert await net.backend.differences(net.backend._plan)
            net.addresses.refuse = True
            with pytest.raises(AddressError):
                await net.set_service(end)

    on_loop(test)


def test_an_address_that_others_have_is_named_and_left_alone(caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with world() as net, serving(named("good")) as end:
            net.addresses.networks = ("127.77.0.0/24",)
            await net.set_service(end)
            assert not net.addresses.ours
            assert not await net.backend.differences(net.backend._plan)
            with pytest.raises(ConnectionRefusedError):
                await net.request()
            assert caplog.text.count("not served: other machines or pods") == 1

    on_loop(test)


def test_an_address_of_the_nodes_own_is_neither_added_nor_taken_away() -> None:
    async def test() -> None:
        async with world() as net, serving(named("good")) as end:
            net.addresses.own = frozenset({SERVED})
            await net.set_service(end)
            assert not net.addresses.ours
            assert await net.request() == "good"

    on_loop(test)


# -- datagrams
# -----------------------------------------------------------------------------------------------


class Client:
    """One client socket."""

    def __init__(self, frontend: Frontend) -> None:
        self.sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.sock.connect((frontend.ip, frontend.port))

    async def request(self) -> str:
        self.sock.send(b"?")
        return (await asyncio.get_running_loop().sock_recv(self.sock, 100)).decode()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.sock.close()


class Named(asyncio.DatagramProtocol):
    def __init__(self, name: str) -> None:
        self.name = name
        self.transport: Any = None

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.transport.sendto(self.name.encode(), addr)


@contextlib.asynccontextmanager
async def responding(name: str, host: str = "127.77.0.2") -> AsyncIterator[Endpoint]:
    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_datagram_endpoint(lambda: Named(name), local_addr=(host, 0))
    try:
        yield Endpoint(host, transport.get_extra_info("sockname")[1])
    finally:
        transport.close()


def test_a_flow_keeps_its_endpoint_until_that_is_gone() -> None:
    async def test() -> None:
        async with world("udp") as net, responding("a") as one, responding("b", "127.77.0.3") as two:
            await net.set_service(one)
            with Client(net.frontend) as flow:
                assert await flow.request() == "a"
                await net.set_service(one, two)
                assert {await flow.request() for _ in range(10)} == {"a"}
                await net.set_service(two)
                assert await flow.request() == "b"

    on_loop(test)


def test_a_flow_stays_with_a_terminating_endpoint_while_that_serves() -> None:
    async def test() -> None:
        async with world("udp") as net, responding("old") as old, responding("new", "127.77.0.3") as new:
            await net.set_service(old)
            with Client(net.frontend) as flow, Client(net.frontend) as later_flow:
                assert await flow.request() == "old"
                await net.set_service(new, serving=frozenset({old, new}))
                assert (await flow.request(), await later_flow.request()) == ("old", "new")
                await net.set_service(new, serving=frozenset({new}))
                assert await flow.request() == "new"

    on_loop(test)


def test_an_endpoint_that_refuses_datagrams_loses_its_flow() -> None:
    async def test() -> None:
        async with world("udp") as net, responding("good") as end:
            dead = Endpoint("127.77.0.4", 9)
            await net.set_service(dead, end, affinity_seconds=60)
            route = net.backend._plan.routes[net.frontend]
            net.backend._director.connected(route, "127.0.0.1", dead)
            with Client(net.frontend) as flow:
                logged: list[str] = []
                while not logged:
                    # The first is lost; had the client not been forgotten, so would be all others.
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(0.1):
                            logged.append(await flow.request())
                assert logged == ["good"]

    on_loop(test)


def test_idle_flows_expire_and_too_many_push_the_oldest_out(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        async with world("udp") as net, responding("a") as end:
            flows = net.backend._flows
            monkeypatch.setattr("kubeproxy.userspace.udp.MAX_FLOWS", 2)
            await net.set_service(end)
            with Client(net.frontend) as one, Client(net.frontend) as two, Client(net.frontend) as three:
                for each in (one, two, three):
                    assert await each.request() == "a"
                assert {each.port for each in flows._flows} == {
                    each.sock.getsockname()[1] for each in (two, three)
                }
                net.clock.seconds = udp.IDLE - 1
                assert await two.request() == "a"
                net.clock.seconds = udp.IDLE
                flows.expire()
                assert [each.port for each in flows._flows] == [two.sock.getsockname()[1]]

    on_loop(test)


def test_without_endpoints_datagrams_are_refused() -> None:
    async def test() -> None:
        async with world("udp") as net, responding("a") as end:
            await net.set_service(end)
            with Client(net.frontend) as flow:
                assert await flow.request() == "a"
                await net.set_service()
                assert len(net.backend._flows) == 0
                with pytest.raises(ConnectionRefusedError):
                    await flow.request()

    on_loop(test)
