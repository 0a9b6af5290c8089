"""Which real requests count as served."""

from __future__ import annotations

import asyncio
import socket
import subprocess

import pytest

from componentbase import tasks
from deploy.system import namespaces
from hardway.application.real import RealSender
from hardway.application.run.traffic import Request
from hardway.chaos.objects.services import address_for
from tests.hardway.application.records import record
from tests.hardway.application.samples import Sample
from tests.support import netns


async def open_socket(worker: str, family: socket.AddressFamily) -> socket.socket:
    return socket.socket(family)


@pytest.mark.parametrize(
    "exchanges",
    [
        [(b"HTTP/1.1 404 Not Found\r\n\r\n", True), (b"HTTP/1.1 503 Busy\r\n\r\n", False), (b"", False)],
        [(b"-ERR unknown command\r\n", True), (b"", True)],
        [(b"HTTP/1.1 503 No database\r\nContent-Length: 0\r\n\r\n", False)] * 2,
        [
            (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf", False),
            (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n", False),
            (b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", True),
        ],
    ],
    ids=["HTTP", "another protocol", "always an error", "cut off"],
)
@pytest.mark.parametrize("host", ["127.0.0.1", pytest.param("::1", marks=pytest.mark.needs("ipv6"))])
def test_a_port_must_go_on_as_it_began(host: str, exchanges: list[tuple[bytes, bool]]) -> None:
    responses = (response for response, _ in exchanges)

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(next(responses))
        writer.close()

    async def scenario() -> None:
        sender = RealSender(open_socket, tasks.Background("requests"))
        async with await asyncio.start_server(respond, host, 0) as server:
            address = server.sockets[0].getsockname()[:2]
            for _, is_served in exchanges:
                assert await sender.is_served("worker-0", address) == is_served
        assert not await sender.is_served("worker-0", address)

    asyncio.run(scenario())


@pytest.mark.parametrize(("response", "only_connects"), [(b"HTTP/1.1 200 OK\r\n\r\n", False), (b"+OK", True)])
def test_the_record_says_whether_a_port_only_had_to_accept(response: bytes, only_connects: bool) -> None:
    (port,) = record(Sample(), "rollout", []).application.requests

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response)
        writer.close()

    async def scenario() -> None:
        served = asyncio.get_running_loop().create_future()
        async with (
            tasks.Background("requests") as background,
            await asyncio.start_server(respond, "127.0.0.1", 0) as server,
        ):
            request = Request("worker-0", *server.sockets[0].getsockname())
            RealSender(open_socket, background).send(request, port, served.set_result)
            assert await served

    asyncio.run(scenario())
    assert port.only_connects == only_connects


# With only four source ports of the kind that `connect` prefers, a later request soon gets a used one.
WORKER = """
ip link set lo up
ip link add name eth0 type veth peer name eth1
ip address add 10.9.0.1/24 dev eth0
ip link set eth0 up
ip link set eth1 up
ip route add default dev eth0
echo 40000 40007 > /proc/sys/net/ipv4/ip_local_port_range
echo 0 > /proc/sys/net/ipv4/tcp_max_tw_buckets
nft 'add table proxy; add chain proxy output { type nat hook output priority -100; }'
"""
SERVICE = ("10.32.0.5", 80)
LIVING_POD, GONE_POD = "10.9.0.1", "10.9.0.2"


@pytest.mark.medium
@pytest.mark.needs("root", "nft")
def test_a_request_does_not_follow_an_earlier_one_to_a_pod_that_is_gone() -> None:
    def on_worker(script: str) -> None:
        subprocess.run(["nsenter", f"--net={network}", "sh", "-ec", script], check=True)

    def set_endpoint(pod: str) -> None:
        on_worker(f"nft 'flush table proxy; add rule proxy output ip daddr {SERVICE[0]} dnat to {pod}'")

    async def socket_of_worker(worker: str, family: socket.AddressFamily) -> socket.socket:
        return await asyncio.to_thread(namespaces.socket_in, network, family, socket.SOCK_STREAM)

    async def scenario() -> None:
        sender = RealSender(socket_of_worker, tasks.Background("requests"))
        listener = await socket_of_worker("worker-0", socket.AF_INET)
        listener.bind((LIVING_POD, SERVICE[1]))
        async with await asyncio.start_server(lambda _, writer: writer.close(), sock=listener):
            await asyncio.to_thread(set_endpoint, GONE_POD)
            assert not await sender.is_served("worker-0", SERVICE)
            await asyncio.to_thread(set_endpoint, LIVING_POD)
            for _ in range(40):
                assert await sender.is_served("worker-0", SERVICE)

    with netns.namespace() as holder:
        network = f"/proc/{holder}/ns/net"
        on_worker(WORKER)
        asyncio.run(scenario())


@pytest.mark.parametrize(
    ("families", "address"), [(["IPv4", "IPv6"], "10.0.0.1"), (["IPv6", "IPv4"], "fd00::1")]
)
def test_a_pod_is_called_in_the_first_family_of_its_service(families: list[str], address: str) -> None:
    pod = {"status": {"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}]}}
    assert address_for({"spec": {"ipFamilies": families}}, pod, "podIP") == address
