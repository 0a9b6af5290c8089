"""Simulated sockets treat a protocol as asyncio and Linux do, and the balancer behaves like haproxy."""

from __future__ import annotations

import asyncio
import errno
import os
import select
import socket
import time
from typing import ClassVar

import pytest

from deploy.topology import API_PORT
from hardway.simulation import balancer
from hardway.simulation.machine.transport import HIGH_WATER
from tests.hardway.simulation.machines import run, spawn

pytestmark = pytest.mark.medium


class Recorder(asyncio.Protocol):
    keeps_open = False

    def __init__(self):
        self.events = []

    def connection_made(self, transport):
        self.transport, self.socket = transport, transport.get_extra_info("socket")

    def data_received(self, data):
        self.events.append(data if len(data) < 99 else len(data))

    def eof_received(self):
        self.events.append("eof")
        return self.keeps_open

    def pause_writing(self):
        self.events.append("pause")

    def resume_writing(self):
        self.events.append("resume")

    def connection_lost(self, error):
        self.events.append(f"lost {errno.errorcode[error.errno]}" if error else "closed")


async def listen(machine, host="a", port=80, factory=Recorder):
    """Start a server. Returns its process, and the list of its connections."""
    accepted = []

    def accept():
        accepted.append(factory())
        return accepted[-1]

    process = spawn(machine, host, lambda: asyncio.get_running_loop().create_server(accept, port=port))
    await asyncio.sleep(0.1)
    return process, accepted


async def connect(host="a", port=80):
    _, client = await asyncio.get_running_loop().create_connection(Recorder, host, port)
    await asyncio.sleep(0.1)
    return client


def connected(test):
    """Run `test` with both ends of a connection. A test that yields gets a second to let packets arrive."""

    async def main(machine):
        _, accepted = await listen(machine)
        client = await connect()
        for seconds in test(machine, client, accepted[0]):
            await asyncio.sleep(seconds or 1)

    return lambda: run(main)


@connected
def test_a_close_delivers_what_was_written_and_frees_both_sockets(machine, client, server):
    assert client.socket.getpeername() == server.socket.getsockname() == ("10.0.0.1", 80)
    assert server.socket.getpeername()[0] == machine.network.addresses["user"]
    server.transport.pause_reading()
    client.transport.write(b"last")
    client.transport.close()
    client.transport.close()
    client.transport.write(b"too late")
    yield
    assert (server.events, server.transport.is_reading(), client.transport.is_reading()) == ([], False, False)
    server.transport.resume_reading()
    assert server.transport.is_reading()
    yield
    assert (client.events, server.events) == (["closed"], [b"last", "eof", "closed"])
    assert len(machine.network.sockets) == len(machine.network.listeners) == 1


@connected
def test_a_half_closed_connection_still_carries_the_response(machine, client, server):
    server.keeps_open = True
    client.transport.write(b"")
    client.transport.write_eof()
    yield
    server.transport.write(b"response")
    server.transport.pause_reading()
    server.transport.resume_reading()
    yield
    assert (client.events, server.events) == ([b"response"], ["eof"])


@connected
def test_a_close_with_unread_data_is_a_reset(machine, client, server):
    server.transport.pause_reading()
    client.transport.write(b"unread")
    yield
    server.transport.abort()
    yield
    assert (client.events, server.events) == (["lost ECONNRESET"], ["closed"])


@connected
def test_data_for_a_closed_socket_gets_a_reset(machine, client, server):
    client.keeps_open = True
    server.transport.close()
    yield
    client.transport.write(b"anybody there?")
    yield
    assert (client.events, server.events) == (["eof", "lost ECONNRESET"], ["closed"])


@connected
def test_a_closed_socket_keeps_sending_until_a_partition_heals(machine, client, server):
    heal = machine.network.block("user", "a")
    client.transport.write(b"late")
    client.transport.close()
    yield
    assert (server.events, client.socket.fileno() in machine.network.sockets) == ([], True)
    heal()
    heal()
    yield 2
    assert (server.events, client.socket.fileno() in machine.network.sockets) == (
        [b"late", "eof", "closed"],
        False,
    )


@connected
def test_a_writer_pauses_above_its_high_water_mark_and_resumes_once(machine, client, server):
    heal = machine.network.block("user", "a")
    client.transport.write(bytes(HIGH_WATER))
    assert (client.events, client.transport.get_write_buffer_size()) == ([], HIGH_WATER)
    for _ in range(2):
        client.transport.write(b"more")
    server.transport.write(b"does not drain it")
    yield
    assert client.events == ["pause", b"does not drain it"]
    heal()
    yield 2
    assert (client.events[2:], client.transport.get_write_buffer_size()) == (["resume"], 0)


@connected
def test_a_paused_writer_learns_that_its_peer_is_gone(machine, client, server):
    machine.network.block("user", "a")
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1500)
    client.transport.pause_reading()
    client.transport.set_write_buffer_limits(high=10)
    client.transport.write(bytes(11))
    yield 2
    assert (client.events, client.transport.get_write_buffer_size()) == (["pause", "lost ETIMEDOUT"], 0)


@connected
def test_a_sender_gives_up_after_a_quarter_of_an_hour(machine, client, server):
    client.transport.write(b"on its way")
    machine.power_off("a")
    yield 923
    assert client.events == []
    yield 2
    assert client.events == ["lost ETIMEDOUT"]


@connected
def test_keepalive_finds_a_host_that_has_restarted_unless_it_is_switched_off(machine, client, server):
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 10)
    assert not client.socket.has_keepalive
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
    machine.power_off("a")
    machine.power_on("a")
    yield 30
    assert (client.events, client.socket.has_keepalive) == ([], False)
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    yield
    assert client.events == ["lost ECONNRESET"]


@connected
def test_a_stall_chooses_connections_by_port_and_keepalive_and_ends(machine, client, server):
    network = machine.network
    for spared in ({"ports": [81]}, {"keepalive": True}, {"unit": "other"}):
        network.stall("a", **spared)
    client.transport.write(b"passes")
    yield
    undo = network.stall("a", ports=[80], keepalive=False)
    server.transport.write(b"held")
    yield
    assert (client.events, server.events) == ([], [b"passes"])
    undo()
    yield 2
    assert client.events == [b"held"]


@connected
def test_only_the_first_write_of_a_response_can_be_lost(machine, client, server):
    client.transport.write(b"request")
    yield
    server.transport.write(b"head")
    machine.network.lose_responses("a", "user")
    machine.network.lose_requests("user", "a", ports=[81])
    server.transport.write(b"body")
    client.transport.write(b"again")
    yield
    server.transport.write(b"lost")
    yield
    assert (b"".join(client.events[:-1]), client.events[-1]) == (b"headbody", "lost ECONNRESET")
    assert server.events == [b"request", b"again", "lost ECONNRESET"]


@connected
def test_a_poll_shows_data_and_the_end_of_a_connection(machine, client, server):
    def is_ready(events):
        poll = select.poll()
        poll.register(client.socket.fileno(), events)
        return bool(poll.poll(0))

    client.transport.pause_reading()
    assert not is_ready(select.POLLIN)
    server.transport.write(b"data")
    yield
    assert (is_ready(select.POLLIN), is_ready(select.POLLHUP)) == (True, False)
    server.transport.close()
    yield
    assert is_ready(select.POLLHUP)


def test_wrong_addresses_fail_as_on_linux():
    async def main(machine):
        loop = asyncio.get_running_loop()
        server = await loop.create_server(Recorder, "localhost", 80)
        assert (await connect("localhost")).socket.getsockname()[0] == "127.0.0.1"
        machine.network.block("a", "user")
        for attempt, number in (
            (lambda: loop.create_server(Recorder, "localhost", 80), errno.EADDRINUSE),
            (lambda: loop.create_server(Recorder, "a", 80), errno.EADDRNOTAVAIL),
            (lambda: connect("user"), errno.ECONNREFUSED),
            (lambda: connect("10.9.9.9"), errno.ENETUNREACH),
            (lambda: connect("a"), errno.ETIMEDOUT),
        ):
            with pytest.raises(OSError, match=os.strerror(number)):
                await attempt()
        assert round(time.monotonic()) == 127
        assert len([each for each in loop.sockets.values() if not each.server_port]) == 3
        server.close()
        with pytest.raises(ConnectionRefusedError):
            await connect("localhost")
        with pytest.raises(socket.gaierror):
            await connect("unknown")
        with pytest.raises(ValueError, match="there is no host 'c'"):
            machine.network.block("a", "c")
        with socket.socket() as sock, pytest.raises(NotImplementedError):
            sock.setblocking(True)
        assert sock.closed

    run(main)


# -- the balancer --------------------------------------------------------------------------------------------


class ApiServer(Recorder):
    """Responds to a health check with the `status` of its host, and to all else with the host's address."""

    status: ClassVar[dict[str, int]] = {}

    def data_received(self, data):
        address = self.socket.getsockname()[0]
        if not data.startswith(b"GET /readyz"):
            self.transport.write(address.encode())
        elif self.status[address]:
            self.transport.write(b"HTTP/1.1 %d\r\n" % self.status[address])
            self.transport.close()
        else:
            self.transport.close()


async def served_by(count):
    clients = [await connect("balancer", API_PORT) for _ in range(count)]
    for client in clients:
        client.transport.write(b"who?")
    await asyncio.sleep(0.1)
    return clients, "".join(sorted(client.events[0].decode()[-1] for client in clients))


def test_the_balancer_spreads_connections_over_the_servers_that_are_ready():
    async def main(machine):
        ApiServer.status.update({"10.0.0.1": 200, "10.0.0.2": 200})
        machine.add_host("balancer", "10.0.0.9")
        process, _ = await listen(machine, "a", API_PORT, ApiServer)
        _, on_b = await listen(machine, "b", API_PORT, ApiServer)
        spawn(machine, "balancer", lambda: balancer.run(["10.0.0.1", "10.0.0.2"], None))
        await asyncio.sleep(0.1)
        first, servers = await served_by(4)
        assert servers == "1122"
        ApiServer.status["10.0.0.2"] = 500
        await asyncio.sleep(balancer.CHECK_INTERVAL)
        assert (await served_by(2))[1] == "11"
        assert not any(client.transport.is_closing() for client in first)
        ApiServer.status["10.0.0.2"] = 0  # it no longer responds, so its connections are closed
        await asyncio.sleep(balancer.CHECK_INTERVAL + 1)
        assert [client.transport.is_closing() for client in first] == [False, True] * 2
        assert all(each.transport.is_closing() for each in on_b[:-1])
        ApiServer.status["10.0.0.2"] = 200
        await asyncio.sleep(1)
        assert (await served_by(5))[1] == "12222"
        process.kill()
        assert (await served_by(2))[1] == "22"

    try:
        run(main)
    finally:
        ApiServer.status.clear()
