"""What a program sees of the simulated TCP. The client is the user; the server on `a` echoes."""

import asyncio
import contextlib
import socket
import ssl
import time

import pytest

from componentbase import tlsutil
from hardway.simulation.daemons import make_topology
from hardway.simulation.machine.tcp import WINDOW
from pki import layout
from tests.hardway.simulation.machines import run, spawn

pytestmark = pytest.mark.medium


class Echo:
    def __init__(self, machine, context=None):
        self.received = []
        self.process = spawn(machine, "a", lambda: asyncio.start_server(self._serve, port=80, ssl=context))

    async def _serve(self, reader, writer):
        self.tls = writer.get_extra_info("ssl_object")
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(WINDOW):
                self.received.append(data)
                writer.write(data)


def connected(test):
    """Run `test` with the server, and a connection to it."""

    async def main(machine):
        server = Echo(machine)
        await asyncio.sleep(0.05)
        reader, writer = await asyncio.open_connection("a", 80)
        with contextlib.closing(writer):
            await test(machine, server, reader, writer)

    return lambda: run(main)


@connected
async def test_bytes_arrive_once_and_in_order_over_a_bad_link(machine, server, reader, writer):
    for link in (("user", "a"), ("a", "user")):
        machine.network.block(*link, share=0.1)
        machine.network.delay(*link, 0.01, jitter=0.5)
    for number in range(200):
        writer.write(bytes([number]))
        await asyncio.sleep(0.05)
    writer.write_eof()
    assert await reader.read() == bytes(range(200))


@connected
async def test_a_one_way_partition_lets_one_request_through_and_heals_late(machine, server, reader, writer):
    heal = machine.network.block("a", "user")
    for data in (b"first", b"second"):
        writer.write(data)
        await asyncio.sleep(15)
    assert server.received == [b"first"]
    heal()
    assert await reader.readexactly(11) == b"firstsecond"
    assert round(time.monotonic()) == 51  # the eighth retransmission


@connected
async def test_a_sender_gives_up_at_its_user_timeout(machine, server, reader, writer):
    writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 30_000)
    machine.network.block("user", "a")
    writer.write(b"request")
    with pytest.raises(TimeoutError):
        await reader.read()
    assert (round(time.monotonic()), server.received) == (30, [])


@connected
async def test_a_kill_closes_connections_and_the_port(machine, server, reader, writer):
    server.process.kill()
    assert await reader.read() == b""
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("a", 80)


@connected
async def test_a_power_loss_is_silent_until_the_host_is_back_and_gets_data(machine, server, reader, writer):
    machine.power_off("a")
    with pytest.raises(TimeoutError):
        await asyncio.open_connection("a", 80)
    machine.power_on("a")
    await asyncio.sleep(1000)
    assert not writer.is_closing() and not reader.at_eof()
    writer.write(b"request")
    with pytest.raises(ConnectionResetError):
        await reader.read()


@connected
async def test_keepalive_finds_a_lost_peer(machine, server, reader, writer):
    sock = writer.get_extra_info("socket")
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in ((socket.TCP_KEEPIDLE, 15), (socket.TCP_KEEPINTVL, 5), (socket.TCP_KEEPCNT, 3)):
        sock.setsockopt(socket.IPPROTO_TCP, option, value)
    await asyncio.sleep(151)
    machine.power_off("a")
    with pytest.raises(TimeoutError):
        await reader.read()
    assert round(time.monotonic()) == 180


@connected
async def test_a_paused_server_pushes_back(machine, server, reader, writer):
    server.process.pause()
    asyncio.get_running_loop().call_later(60, server.process.resume)
    for _ in range(3):
        writer.write(bytes(WINDOW))
        await asyncio.sleep(0.05)
        await writer.drain()
    assert round(time.monotonic()) == 60
    assert await reader.readexactly(3 * WINDOW) == bytes(3 * WINDOW)


@connected
async def test_a_lost_request_never_arrives(machine, server, reader, writer):
    machine.network.lose_requests("user", "a")
    writer.write(b"request")
    with pytest.raises(ConnectionResetError):
        await reader.read(1)
    await asyncio.sleep(60)
    assert server.received == []


@connected
async def test_the_request_of_a_lost_response_was_carried_out(machine, server, reader, writer):
    machine.network.lose_responses("a", "user")
    writer.write(b"request")
    with pytest.raises(ConnectionResetError):
        await reader.read(1)
    assert server.received == [b"request"]


@connected
async def test_faults_spare_new_connections_and_other_ports(machine, server, reader, writer):
    machine.network.stall("a", "daemon")
    machine.network.block("user", "a", ports=[81])
    _, second = await asyncio.open_connection("a", 80)
    writer.write(b"old")
    second.write(b"new")
    second.close()
    await asyncio.sleep(60)
    assert server.received == [b"new"]


def test_tls_checks_both_certificates():
    async def main(machine):
        path = layout.generate(machine.folder, make_topology(1, 1, {}).cluster_names()).path
        serving = tlsutil.server_context(
            path("apiserver.pem"), path("apiserver-key.pem"), path("ca.pem"), True
        )
        server = Echo(machine, serving)
        await asyncio.sleep(1)

        async def connect(user, name):
            context = tlsutil.client_context(path("ca.pem"), path(f"{user}.pem"), path(f"{user}-key.pem"))
            _, writer = await asyncio.open_connection("a", 80, ssl=context, server_hostname=name)
            writer.close()

        await connect("admin", "kubernetes")
        assert tlsutil.identity(server.tls.getpeercert(binary_form=True)).common_name == "admin"
        for user, name in (("admin", "another-name"), ("etcd-client", "kubernetes")):
            with pytest.raises(ssl.SSLCertVerificationError):
                await connect(user, name)

    run(main)
