"""Services that are reachable from the machine: their listening sockets, and forwarded traffic."""

from __future__ import annotations

import asyncio
import json
import socket
from contextlib import ExitStack
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path
from typing import Any

import pytest

from componentbase import virtualtime
from deploy.gateway import relay, urls
from deploy.gateway.services import Front, PortForward, Row, Settings, Target, forwards, url
from deploy.topology import HostPort
from tests.deploy.forwarding import follow, opened
from tests.support.ports import free_port

NODE = "127.0.0.1"
SETTINGS = Settings(NODE, [IPv4Network("10.240.0.0/24"), IPv4Network("10.240.1.0/27")])
ADDRESSES = {
    "a": "10.240.0.20",
    "b": "10.240.0.21",
    "c": "10.240.0.22",
    "down": "10.240.0.23",
    "fake": "192.0.2.1",
}
NODES: list[Any] = [
    {
        "metadata": {"name": name},
        "status": {
            "addresses": [{"type": "InternalIP", "address": address}],
            "conditions": [{"type": "Ready", "status": str(name != "down")}],
        },
    }
    for name, address in ADDRESSES.items()
]
ENDING = {"ready": False, "serving": True, "terminating": True}
BROKEN = {"ready": False, "serving": False, "terminating": False}


def planned(made: Any, *slices: Any, settings: Settings = SETTINGS) -> dict[Front, PortForward]:
    return forwards([made], slices, NODES, settings)


def service(kind: str, *ports: dict[str, Any], ip: str = "", **spec: Any) -> dict[str, Any]:
    status = {"loadBalancer": {"ingress": [{"ip": ip}]}} if ip else {}
    ports = ports or ({"port": 80, "nodePort": 30080},)
    metadata = {"namespace": "default", "name": "web"}
    return {"metadata": metadata, "spec": {"type": kind, "ports": list(ports), **spec}, "status": status}


def slice_of(*ends: tuple[str, dict[str, bool]], port: int = 8080, name: str = "") -> dict[str, Any]:
    return {
        "metadata": {"namespace": "default", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "ports": [{"name": name, "port": port, "protocol": "TCP"}],
        "endpoints": [{"nodeName": node, "conditions": conditions} for node, conditions in ends],
    }


@pytest.mark.parametrize(
    ("made", "fronts"),
    [
        (service("ClusterIP"), []),
        (service("NodePort"), [("127.0.0.1", 30080)]),
        (service("LoadBalancer"), [("127.0.0.1", 30080)]),
        (service("LoadBalancer", ip="127.240.1.2"), [("127.0.0.1", 30080), ("127.240.1.2", 80)]),
        (service("LoadBalancer", ip="10.240.1.2"), [("127.0.0.1", 30080), ("127.240.1.2", 80)]),
        (service("LoadBalancer", ip="fd00::1"), [("127.0.0.1", 30080)]),
        (service("LoadBalancer", {"port": 9, "protocol": "SCTP"}, ip="127.240.1.2"), []),
    ],
)
def test_where_a_service_opens(made: dict[str, Any], fronts: list[tuple[str, int]]) -> None:
    assert sorted((front.address, front.port) for front in planned(made)) == fronts


@pytest.mark.parametrize(
    ("spec", "pods", "orders"),
    [
        ({}, {"b": {}, "c": {}}, ["bca", "cba"]),
        ({}, {"a": ENDING, "c": {}}, ["cab", "cab"]),
        ({}, {}, ["abc", "abc"]),
        ({}, {"down": {}, "fake": {}}, ["abc", "abc"]),
        ({"sessionAffinity": "ClientIP"}, {"b": {}, "c": {}}, ["abc", "abc"]),
        ({"externalTrafficPolicy": "Local"}, {"a": ENDING, "b": BROKEN, "c": {}}, ["ca", "ca"]),
        ({"externalTrafficPolicy": "Local"}, {}, ["", ""]),
    ],
)
def test_the_nodes_that_two_connections_try(spec: Any, pods: Any, orders: list[str]) -> None:
    (forward,) = planned(service("NodePort", **spec), slice_of(*pods.items())).values()
    for turn, nodes in enumerate(orders):
        assert list(forward.order(turn)) == [Target(ADDRESSES[node], 30080) for node in nodes]


@pytest.mark.parametrize(("families", "address"), [(["IPv6"], "fd00::20"), (["IPv6", "IPv4"], "10.240.0.20")])
def test_a_node_port_is_called_in_a_family_of_its_service(families: list[str], address: str) -> None:
    addresses = [
        {"type": "InternalIP", "address": each} for each in ("10.240.0.20", "fd00::20", "2001:db8::1")
    ]
    node: Any = {"metadata": {"name": "a"}, "status": {"addresses": addresses}}
    made: Any = service("NodePort", ipFamilies=families)
    slices: Any = [slice_of(("a", {})) | {"addressType": family} for family in families]
    settings = Settings(NODE, [*SETTINGS.networks, IPv6Network("fd00::/64")])
    (forward,) = forwards([made], slices, [node], settings).values()
    assert (forward.targets, forward.pods) == ((Target(address, 30080),), 1)


def test_ports_are_matched_by_name() -> None:
    ports = ({"name": "x", "port": 80, "nodePort": 30080}, {"name": "y", "port": 81, "nodePort": 30081})
    found = planned(service("NodePort", *ports), slice_of(("a", {}), name="y"))
    assert [forward.pods for forward in found.values()] == [0, 1]


@pytest.mark.parametrize(
    ("address", "port", "target", "checks_sources"),
    [
        ("127.240.1.2", {"nodePort": 30080}, Target("10.240.0.20", 30080), True),
        ("127.240.1.2", {}, Target("10.32.0.9", 80, via="10.240.0.20"), True),
        ("10.240.1.2", {"nodePort": 30080}, Target("10.240.1.2", 80), False),
        ("10.240.0.200", {}, Target("10.240.0.200", 80), False),
        ("192.0.2.7", {"nodePort": 30080}, Target("10.240.0.20", 30080), True),
    ],
)
def test_where_a_load_balancer_leads(address: str, port: Any, target: Target, checks_sources: bool) -> None:
    spec = {"clusterIP": "10.32.0.9", "loadBalancerSourceRanges": [" 192.0.2.0/24", "fd00::/8"]}
    balancer, *node_ports = planned(
        service("LoadBalancer", {"port": 80, **port}, ip=address, **spec)
    ).values()
    assert balancer.order(0)[0] == target
    assert balancer.admits("192.0.2.5") and balancer.admits(NODE) is not checks_sources
    assert all(each.admits(NODE) for each in node_ports)


def test_host_ports_lead_to_their_host_or_any_node_and_come_before_services() -> None:
    ports = [HostPort("TCP", NODE, 30080, "", 80), HostPort("UDP", NODE, 5353, "10.240.0.10", 53)]
    assert [HostPort.parse(str(each)) for each in ports] == ports
    found = planned(service("NodePort"), settings=SETTINGS._replace(host_ports=ports))
    assert {front: list(forward.order(1)) for front, forward in found.items()} == {
        Front("TCP", NODE, 30080): [Target(ADDRESSES[node], 80) for node in "abc"],
        Front("UDP", NODE, 5353): [Target("10.240.0.10", 53)],
    }


@pytest.mark.parametrize(
    ("front", "port", "name", "text"),
    [
        (Front("TCP", "127.240.1.2", 80), 80, "", "http://127.240.1.2"),
        (Front("TCP", "127.240.1.2", 80), 8080, "", "http://127.240.1.2:8080"),
        (Front("TCP", "127.240.1.2", 443), 443, "", "https://127.240.1.2"),
        (Front("TCP", NODE, 30443), 30443, "https", "https://127.0.0.1:30443"),
        (Front("UDP", NODE, 30053), 30053, "dns", "udp://127.0.0.1:30053"),
    ],
)
def test_urls(front: Front, port: int, name: str, text: str) -> None:
    assert url(front, port, name) == text


async def _echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Respond when the client has sent everything."""
    writer.write(b"<" + await reader.read() + b">")
    writer.close()


async def _ask(port: int, text: bytes) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(text)
    writer.write_eof()
    try:
        return await reader.read()
    finally:
        writer.close()


def test_connections_go_to_a_node_that_responds(tmp_path: Path) -> None:
    asyncio.run(connections_go_to_a_node_that_responds(tmp_path))


async def connections_go_to_a_node_that_responds(tmp_path: Path) -> None:
    server = await asyncio.start_server(_echo, "127.0.0.1", 0)
    pod, dead = server.sockets[0].getsockname()[1], free_port()
    front = Front("TCP", NODE, free_port())
    targets = (Target(NODE, dead), Target(NODE, pod))
    plan = {front: PortForward("default/web", "", "NodePort", targets)}
    async with server, opened(plan, tmp_path / "forwards.json") as made:
        long = b"x" * 300_000
        assert [await _ask(front.port, long) for _ in range(3)] == [b"<" + long + b">"] * 3
        plan[front] = PortForward("default/web", "", "NodePort")
        await follow(made)
        with pytest.raises(ConnectionResetError):
            await _ask(front.port, b"")
        del plan[front]
        await follow(made)
        with pytest.raises(ConnectionRefusedError):
            await _ask(front.port, b"")


@pytest.mark.parametrize(("pods", "delay", "response"), [(1, 1.0, b"<>"), (1, 10.0, None), (0, 1.0, None)])
def test_a_connection_waits_briefly_for_the_rules_of_ready_pods(
    tmp_path: Path, pods: int, delay: float, response: bytes | None
) -> None:
    async def scenario() -> None:
        front, target = Front("TCP", NODE, free_port()), Target(NODE, free_port())
        plan = {front: PortForward("default/web", "", "NodePort", (target,), pods=pods)}
        async with opened(plan, tmp_path / "forwards.json"):
            asking = asyncio.gather(_ask(front.port, b""), return_exceptions=True)
            await asyncio.sleep(delay)
            async with await asyncio.start_server(_echo, NODE, target.port):
                (result,) = await asking
        assert result == response if response else isinstance(result, OSError)

    virtualtime.run(scenario())


class _Echo(asyncio.DatagramProtocol):
    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.transport.sendto(b"<" + data + b">", addr)


def test_datagrams_come_back_to_who_asked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also to ten times as many clients as the gateway keeps."""
    monkeypatch.setattr("deploy.gateway.datagrams.MAX_CLIENTS", 2)
    asyncio.run(datagrams_come_back_to_who_asked(tmp_path))


async def datagrams_come_back_to_who_asked(tmp_path: Path) -> None:
    loop = asyncio.get_running_loop()
    pod, _ = await loop.create_datagram_endpoint(_Echo, local_addr=("127.0.0.1", 0))
    front = Front("UDP", NODE, free_port())
    target = Target(NODE, pod.get_extra_info("sockname")[1])
    async with opened(
        {front: PortForward("default/dns", "", "NodePort", (target,))}, tmp_path / "forwards.json"
    ):
        for text in (b"one", b"two") * 10:
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
                client.setblocking(False)
                await loop.sock_connect(client, (NODE, front.port))
                for _ in range(2):
                    await loop.sock_sendall(client, text)
                    async with asyncio.timeout(10):
                        assert await loop.sock_recv(client, 100) == b"<" + text + b">"
    pod.close()


def test_a_udp_flow_stays_while_its_node_serves_and_then_moves(tmp_path: Path) -> None:
    async def scenario(client: socket.socket, old: socket.socket, new: socket.socket) -> None:
        for sock in (client, old, new):
            sock.setblocking(False)
            sock.bind((NODE, 0))
        first, second = Target(*old.getsockname()), Target(*new.getsockname())
        front = Front("UDP", NODE, free_port())
        plan: dict[Front, PortForward] = {}
        async with opened(plan, tmp_path / "forwards.json") as made, asyncio.timeout(20):
            for ready, serving, receiver in [(first, (), old), (second, (first,), old), (second, (), new)]:
                plan[front] = PortForward("default/dns", "", "NodePort", (ready,), fallbacks=serving)
                await follow(made)
                client.sendto(b"question", (NODE, front.port))
                assert await asyncio.get_running_loop().sock_recv(receiver, 100) == b"question"

    with ExitStack() as stack:
        asyncio.run(scenario(*(stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(3))))


def test_a_port_in_use_is_reported(tmp_path: Path) -> None:
    report = tmp_path / "forwards.json"
    with socket.create_server((NODE, 0)) as taken:
        plan = {Front("TCP", NODE, taken.getsockname()[1]): PortForward("default/web", "", "NodePort")}

        async def rows() -> Any:
            async with opened(plan, report):
                return json.loads(await asyncio.to_thread(report.read_text))

        (row,) = asyncio.run(rows())
    assert row["problem"] == f"{NODE}:{row['port']} is in use by another program"
    assert not report.exists(), "a report outlives no gateway"


def test_which_port_forward_a_browser_opens() -> None:
    def row(kind: str, port: int, problem: str = "") -> Row:
        return {"service": "default/web", "kind": kind, "port": port, "problem": problem}

    rows = [row("NodePort", 30080), row("LoadBalancer", 9090), row("LoadBalancer", 80)]
    assert urls.choose(rows, "default/web") == rows[2]
    rows[2]["problem"] = rows[1]["problem"] = "in use"
    assert urls.choose(rows, "default/web") == rows[0]
    assert urls.choose(rows, "default/other") is None


@pytest.mark.parametrize(
    ("text", "name"),
    [("web", "default/web"), ("svc/web", "default/web"), ("service/a/b", "a/b"), ("a/b", "a/b")],
)
def test_how_services_are_named(text: str, name: str) -> None:
    assert urls.parse_service(text) == name


@pytest.mark.parametrize("text", ["", "svc/", "svc/a/b/c", "/web"])
def test_what_names_no_service(text: str) -> None:
    with pytest.raises(ValueError, match="is not"):
        urls.parse_service(text)


def test_ten_times_the_limit_of_connections_in_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(relay, "MAX_CONNECTIONS", 1)

    async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")

    async def test() -> None:
        sock = socket.create_server(("127.0.0.1", 0))
        async with relay.serving(sock, greet), asyncio.timeout(20):
            for _ in range(10):
                reader, writer = await asyncio.open_connection(*sock.getsockname())
                assert await reader.read() == b"hello"
                writer.close()

    asyncio.run(test())


def test_a_connection_beyond_the_limit_is_closed_and_logged(monkeypatch, caplog) -> None:
    monkeypatch.setattr(relay, "MAX_CONNECTIONS", 1)

    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        await reader.read()

    async def test() -> None:
        sock = socket.create_server(("127.0.0.1", 0))
        async with relay.serving(sock, greet), asyncio.timeout(20):
            first = await asyncio.open_connection(*sock.getsockname())
            assert await first[0].readexactly(5) == b"hello"
            second = await asyncio.open_connection(*sock.getsockname())
            assert await second[0].read() == b""
            for _, writer in (first, second):
                writer.close()

    asyncio.run(test())
    assert "already has 1" in caplog.text


def test_without_an_address_for_node_ports_only_load_balancers_are_published() -> None:
    settings = SETTINGS._replace(node_address="")
    assert not planned(service("NodePort"), settings=settings)
    assert list(planned(service("LoadBalancer", ip="127.240.1.1"), settings=settings)) == [
        Front("TCP", "127.240.1.1", 80)
    ]
