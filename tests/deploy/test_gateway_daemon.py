"""The gateway runs with the flags of its plan, on a private machine that is also the router."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import json
import select
import socket
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from dnslib import RR, DNSRecord

from componentbase import linux
from componentbase.flags import Values
from componentbase.http.server import serve
from deploy import topology
from deploy.gateway import app, plan, resolver, router, urls
from deploy.hosts import network
from deploy.plan.state import State
from deploy.plan.units import ROUTER_NETNS
from deploy.topology import ROUTER, Topology
from kubeclient.resources import ENDPOINTSLICES, NODES, SERVICES
from kubeclient.rest import RestClient
from tests.deploy.bringup.stubhosts import DOCUMENT, SMALL
from tests.support.fakeapi.api import FakeApi
from tests.support.polling import poll
from tests.support.privatemachine import PrivateMachine

pytestmark = [
    pytest.mark.medium,
    pytest.mark.needs("root", "ip"),
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
    pytest.mark.filterwarnings("ignore::ResourceWarning"),  # the gateway leaves some sockets to its exit
]
NETWORK = DOCUMENT["network"] | {
    "ipFamily": "dual",
    "loadBalancers": "10.241.0.0/27",
    "outsideAllow": ["loopback"],
}
PORTS = [{"port": 8000, "host": "worker-0", "listenPort": 8001}]
OPEN = topology.parse(DOCUMENT | {"network": NETWORK, "hostPorts": PORTS})
GATEWAY, WORKER, POD = "10.240.0.1", "10.240.0.20", "10.200.0.2"
KUBECONFIG = {
    "clusters": [{"name": "c", "cluster": {"server": "http://127.0.0.1:6443"}}],
    "contexts": [{"name": "c", "context": {"cluster": "c"}}],
    "current-context": "c",
}


class NameServer(asyncio.DatagramProtocol):
    """The machine's name server. Every name has the address 192.0.2.7."""

    def connection_made(self, transport: asyncio.DatagramTransport) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, client: tuple[str, int]) -> None:
        reply = DNSRecord.parse(data).reply()
        reply.add_answer(*RR.fromZone(f"{reply.q.qname} A 192.0.2.7"))
        self.transport.sendto(reply.pack(), client)


async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(b"hello")
    writer.close()


@pytest.fixture
def flags(machine: PrivateMachine) -> Iterator[Values]:
    machine.hide_programs("ip", "nsenter", "env")
    machine.empty("/var/lib")
    linux.bind(machine.write("/run/resolv.conf", "nameserver 127.0.0.1\n"), router.RESOLV_CONF)
    linux.bind("/proc/self/ns/net", machine.write(ROUTER_NETNS))
    network.run(ROUTER_NETNS, [f"address add {each} dev lo" for each in (GATEWAY, WORKER, POD)])
    unit = plan.gateway(OPEN, {"https_proxy": "http://127.0.0.1:3128"})
    machine.write(unit.flags["kubeconfig"], json.dumps(KUBECONFIG))
    yield app.declare_flags().parse(unit.argv)
    gc.collect()


async def until(condition: Callable[[], object]) -> None:
    await asyncio.to_thread(poll, condition, 15, pause=0.01)


@contextlib.asynccontextmanager
async def running(flags: Values) -> AsyncIterator[RestClient]:
    async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        for address in (("127.0.0.1", 3128), (WORKER, 8000)):
            await stack.enter_async_context(await asyncio.start_server(greet, *address))
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
            NameServer, ("127.0.0.1", 53)
        )
        stack.callback(transport.close)
        listener = socket.create_server(("127.0.0.1", 6443))
        api = group.create_task(serve(FakeApi(), sock=listener, shutdown_grace=0))
        gateway = group.create_task(app.run(flags))
        async with RestClient.from_kubeconfig(flags.kubeconfig) as client:
            await client.create(NODES, {"metadata": {"name": "worker-0"}})
            await client.create(SERVICES, {"metadata": {"name": "kubernetes"}, "spec": {}}, "default")
            await client.create(ENDPOINTSLICES, {"metadata": {"name": "kubernetes"}}, "default")
            await until(lambda: Path(plan.REPORT).exists() and "8001" in Path(plan.REPORT).read_text())
            yield client
        gateway.cancel()
        await asyncio.wait([gateway])
        api.cancel()


def exchange(address: str, port: int, request: bytes = b"", source: str = WORKER) -> bytes:
    with socket.create_connection((address, port), 20, (source, 0)) as connection:
        connection.sendall(request)
        return connection.recv(4096)


def lookup(name: str, kind: str = "A", *, tcp: bool = False) -> list[str]:
    query = DNSRecord.question(name, kind).pack()
    if tcp:
        response = exchange(GATEWAY, 53, len(query).to_bytes(2) + query)[2:]
    else:
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.settimeout(20)
            sock.sendto(b"?", (GATEWAY, 53))  # this gets no response
            sock.sendto(query, (GATEWAY, 53))
            response = sock.recv(512)
    return [str(each.rdata) for each in DNSRecord.parse(response).rr]


def status(port: int, method: str = "GET", source: str = WORKER) -> int:
    request = f"{method} /v2/ HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n".encode()
    return int(exchange(GATEWAY, port, request, source).split()[1])


def test_hosts_get_names_proxies_and_images_and_pods_only_names(flags: Values) -> None:
    def look() -> None:
        assert lookup("example.org") == ["192.0.2.7"] and lookup(plan.MACHINE_NAME, "AAAA") == []
        assert lookup(plan.MACHINE_NAME) == lookup(plan.MACHINE_NAME, tcp=True) == [plan.LOOPBACK_ALIAS]
        assert exchange(GATEWAY, 53, b"\0\1?") == b""
        assert [exchange(GATEWAY, 3128, source=source) for source in (WORKER, POD)] == [b"hello", b""]
        assert status(plan.SUBSTITUTES_PORT) == 404
        for port in (plan.SUBSTITUTES_PORT, plan.REGISTRY_PORT):
            assert (status(port, source=POD), status(port, "PUT")) == (403, 405)

    async def scenario() -> None:
        async with running(flags):
            await asyncio.to_thread(look)

    asyncio.run(scenario())


def test_ports_open_on_the_machine_while_their_services_exist(flags: Values) -> None:
    def is_open() -> bool:
        return "30080" in Path(plan.REPORT).read_text()

    async def scenario() -> None:
        spec = {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080, "protocol": "TCP"}]}
        async with running(flags) as client:
            assert await asyncio.to_thread(exchange, "127.0.0.1", 8001, source="127.0.0.1") == b"hello"
            await client.create(SERVICES, {"metadata": {"name": "web"}, "spec": spec}, "default")
            await until(is_open)
            await client.patch(SERVICES, "web", {"spec": {"type": "ClusterIP"}}, "default")
            await until(lambda: not is_open())
            await client.patch(SERVICES, "web", {"spec": spec}, "default")
            await until(is_open)
            await client.delete(SERVICES, "web", "default")
            await until(lambda: not is_open())
            path = "/api/v1/namespaces/kube-public/configmaps/local-registry-hosting"
            request = f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode()
            await until(lambda: exchange("127.0.0.1", 6443, request).startswith(b"HTTP/1.1 200"))

    asyncio.run(scenario())
    assert not Path(plan.REPORT).exists()


def test_only_exposed_services_and_their_slices_run_the_plan(
    flags: Values, monkeypatch: pytest.MonkeyPatch
) -> None:
    plans = Mock(wraps=app.forwards)
    monkeypatch.setattr(app, "forwards", plans)

    async def create(client: RestClient, name: str, spec: dict[str, object], pods: int) -> None:
        ports = [{"port": 80, "nodePort": 30080, "protocol": "TCP"}]
        await client.create(
            SERVICES, {"metadata": {"name": name}, "spec": {**spec, "ports": ports}}, "default"
        )
        await until(lambda: not spec or name in Path(plan.REPORT).read_text())
        content = {"addressType": "IPv4", "ports": [{}], "endpoints": [{"addresses": [POD]}] * pods}
        metadata = {"name": name, "labels": {"kubernetes.io/service-name": name}}
        await client.create(ENDPOINTSLICES, {"metadata": metadata, **content}, "default")

    async def scenario() -> None:
        async with running(flags) as client:
            await until(lambda: plans.called)
            plans.reset_mock()
            for number in range(5):
                await create(client, f"plain-{number}", {}, 1)
            await create(client, "exposed", {"type": "NodePort"}, 7)
            await until(lambda: any(row["pods"] == 7 for row in json.loads(Path(plan.REPORT).read_text())))
            assert plans.call_count == 2

    asyncio.run(scenario())


@pytest.mark.usefixtures("machine")
def test_the_machines_name_has_the_address_of_its_default_route() -> None:
    names = resolver.Resolver(Path("/absent"), "machine", resolver.machine_address)
    assert asyncio.run(names.addresses("machine")) == []
    network.run(
        "/proc/self/ns/net", [f"address add {WORKER} dev lo", f"route add default dev lo src {WORKER}"]
    )
    found = [asyncio.run(names.addresses(name)) for name in ("machine", "localhost", "10.0.0.1")]
    assert found == [[WORKER], ["localhost"], ["10.0.0.1"]]


# -- the router's host -------------------------------------------------------------------------------------


@pytest.fixture
def state(machine: PrivateMachine) -> State:
    (made := State("lab", Path("/run/state"))).make()
    made.run.mkdir(parents=True)
    return made


@pytest.mark.needs("nsenter")
def test_egress_gets_its_rules_once_and_a_closed_cluster_none(machine: PrivateMachine, state: State) -> None:
    def rules() -> int:
        command = ["nsenter", f"--net={state.router_netns}", "ip", "rule"]
        return subprocess.check_output(command, text=True).count("\n") - 3  # the kernel has three

    machine.install("nft", "cat > /run/rules")
    network.open_router(state.router_netns, SMALL.network)
    before = machine.commands()
    router.start_egress(state, SMALL)
    assert rules() == 0 and machine.commands() == before
    for _ in range(2):
        router.start_egress(state, OPEN)
        assert rules() == len(plan.ROUTE_RULES) and plan.TABLE in Path("/run/rules").read_text()
    machine.install("nft", "echo refused >&2; exit 1")
    with pytest.raises(network.NetworkError, match="refused"):
        router.start_egress(state, OPEN)


@pytest.mark.parametrize("cluster", [OPEN, replace(SMALL, local_registry=None)], ids=["open", "closed"])
def test_the_router_sees_the_resolver_and_gets_the_accounts_only_if_it_needs_them(
    machine: PrivateMachine, state: State, cluster: Topology
) -> None:
    made = router.planned(state, cluster, {"SUDO_UID": "1000"})
    for sock in made.sockets.values():
        sock.close()
    assert (state.root / "pki").is_dir() and (state.run / router.STARTED_FOR).read_text()
    assert made.shows == {plan.PKI_FOLDER: state.root / "pki"}
    assert {router.RESOLV_CONF, Path("/var/lib/dpkg")} <= set(made.needs)
    owners = {unit.name: unit.environment.get(plan.OWNERS_VARIABLE) for unit in made.units}
    assert {name: ids for name, ids in owners.items() if ids} == (
        {"gateway": "0,1000"} if cluster is OPEN else {}
    )


# -- `hardway open` ----------------------------------------------------------------------------------------


@pytest.mark.usefixtures("clock")
@pytest.mark.parametrize(
    ("change", "refusal"),
    [
        ({}, ""),
        ({"socket": ["UDP", "127.0.0.1", 81]}, ""),
        ({"socket": ["TCP", "127.0.0.1", 81]}, "no pod behind it is ready"),
        ({"pods": 0}, "no pod behind it is ready"),
        ({"problem": "port in use"}, "url: port in use"),
        ({"service": "default/other"}, "is not reachable from this machine: it is a ClusterIP"),
    ],
)
def test_a_service_is_opened_only_when_it_works(
    machine: PrivateMachine, state: State, change: dict[str, object], refusal: str
) -> None:
    row = {"service": "default/web", "kind": "NodePort", "port": 80, "url": "url", "problem": "", "pods": 1}
    row |= {"socket": ["TCP", "127.0.0.1", 80]} | change
    machine.write(state.host(ROUTER) / "var-lib" / Path(plan.REPORT).name, json.dumps([row]))
    outcome = pytest.raises(urls.NotReachable, match=refusal) if refusal else contextlib.nullcontext()
    with (
        socket.create_server(("127.0.0.1", 80)) as server,
        socket.socket(type=socket.SOCK_DGRAM) as udp,
        outcome,
    ):
        udp.bind(("127.0.0.1", 81))
        assert urls.find(state, "default/web", lambda: "it is a ClusterIP") == row
        assert select.select([server], [], [], 0)[0] == [], "a connection would reach the application"
