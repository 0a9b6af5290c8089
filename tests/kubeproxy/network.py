"""A node, a client and pods in network namespaces."""

from __future__ import annotations

import asyncio
import contextlib
import json
import subprocess
import sys
from collections.abc import Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from componentbase import linux
from kubeproxy import compiler, iptables, iptables_compiler, nftables
from kubeproxy.compiler import Settings
from kubeproxy.config import IpvsOptions
from kubeproxy.ipvs import compiler as ipvs_compiler
from kubeproxy.ipvs.backend import Ipvs
from kubeproxy.model import ServicePort, service_ports
from kubeproxy.rules import RuleSet
from tests.kubeproxy.objects import endpoint, service, slice_of
from tests.support.needs import require
from tests.support.netns import namespace

NODE_IP, CLIENT_IP, POD_ONE, POD_TWO = "10.240.0.20", "10.240.0.99", "10.200.0.5", "10.200.0.6"
SERVICE_IP = "10.32.0.10"
MODES = ("nftables", "iptables", pytest.param("ipvs", marks=pytest.mark.needs("ipvs")))
SETTINGS = Settings(cluster_cidrs=("10.200.0.0/16",))
# Replies to every TCP connection and UDP packet with the address of the client.
SERVER = """
import socket, sys, threading
name = sys.argv[1]
both = socket.has_dualstack_ipv6()
family = socket.AF_INET6 if both else socket.AF_INET
tcp = socket.create_server(("", 8080), family=family, dualstack_ipv6=both)
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); udp.bind(("0.0.0.0", 8080))
def datagrams():
    while True:
        _, peer = udp.recvfrom(100)
        udp.sendto(f"{name} {peer[0]}".encode(), peer)
threading.Thread(target=datagrams, daemon=True).start()
print("ready", flush=True)
while True:
    peer, address = tcp.accept()
    with peer: peer.sendall(f"{name} {address[0].removeprefix('::ffff:')}".encode())
"""
REQUEST = """
import json, socket, sys
host, port, kind, count = sys.argv[1], int(sys.argv[2]), sys.argv[3], int(sys.argv[4])
replies = []
for _ in range(count):
    try:
        if kind == "tcp":
            with socket.create_connection((host, port), 2) as s: replies.append(s.recv(100).decode())
        else:
            s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.settimeout(2)
            s.connect((host, port)); s.send(b"?"); replies.append(s.recv(100).decode()); s.close()
    except OSError as error:
        replies.append(type(error).__name__)
print(json.dumps(replies))
"""


def run(*argv: str, stdin: str | None = None) -> str:
    done = subprocess.run(argv, input=stdin, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 0, f"{' '.join(argv)}: {done.stderr}"
    return done.stdout


class Network:
    """Network namespaces that are removed after the test."""

    def __init__(self, stack: contextlib.ExitStack, mode: str) -> None:
        self.mode = mode
        self._holders: dict[str, int] = {}
        self._stack = stack

    def add(self, name: str) -> None:
        self._holders[name] = self._stack.enter_context(namespace())
        self.inside(name, "ip", "link", "set", "lo", "up")

    def _enter(self, name: str) -> tuple[str, ...]:
        return ("nsenter", f"--net=/proc/{self._holders[name]}/ns/net")

    def inside(self, name: str, *argv: str, stdin: str | None = None) -> str:
        return run(*self._enter(name), *argv, stdin=stdin)

    def on_node(self, work: Coroutine[Any, Any, Any]) -> Any:
        node = f"/proc/{self._holders['node']}/ns/net"
        with ThreadPoolExecutor(1, initializer=linux.join, initargs=(node,)) as thread:
            return thread.submit(asyncio.run, work).result()

    def wire(self, name: str, address: str, gateway: str, bridge: str) -> None:
        """Connect a namespace to a bridge of the node."""
        port = f"to-{name}"
        peer = str(self._holders[name])
        self.inside("node", "ip", "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", peer)
        self.inside("node", "ip", "link", "set", port, "master", bridge, "up")
        self.inside("node", "bridge", "link", "set", "dev", port, "hairpin", "on")
        self.inside(name, "ip", "address", "add", address, "dev", "eth0")
        self.inside(name, "ip", "link", "set", "eth0", "up")
        self.inside(name, "ip", "route", "add", "default", "via", gateway)

    def serve(self, name: str) -> None:
        server = subprocess.Popen(
            [*self._enter(name), sys.executable, "-c", SERVER, name], stdout=subprocess.PIPE, text=True
        )
        self._stack.callback(_end, server)
        assert server.stdout is not None
        assert server.stdout.readline() == "ready\n"

    def request(self, name: str, host: str, port: int, kind: str = "tcp", count: int = 1) -> list[str]:
        text = self.inside(name, sys.executable, "-c", REQUEST, host, str(port), kind, str(count))
        replies: list[str] = json.loads(text)
        return replies

    def repeated_syns(self, name: str) -> int:
        """The number of SYNs that a namespace has sent again, because no reply came."""
        names, counts = self.inside(name, "cat", "/proc/self/net/netstat").splitlines()[:2]
        return int(counts.split()[names.split().index("TCPSynRetrans")])

    def rules(self, ports: list[ServicePort]) -> RuleSet:
        chosen = compiler if self.mode == "nftables" else iptables_compiler
        rules: RuleSet = chosen.assemble([chosen.compile_port(port, SETTINGS) for port in ports], SETTINGS)
        return rules

    def program(self, ports: list[ServicePort]) -> None:
        """Write all rules, as a proxy does after its start."""
        rules = self.rules(ports)
        if self.mode == "nftables":
            enter = (*self._enter("node"), "nft", "--json", "--terse", "list", "table", "ip", "kube-proxy")
            listing = subprocess.run(enter, capture_output=True, timeout=30, check=False)
            present = None if listing.returncode else nftables.inventory(listing.stdout)
            self.apply(nftables.full(rules, present))
            return
        self.apply(iptables.restore(iptables.ours(self.inside("node", "iptables-save")), rules.chains))
        for table, chain, rule in iptables.jumps():
            check = (*self._enter("node"), "iptables", "-t", table, "-C", chain, *rule)
            if subprocess.run(check, capture_output=True, timeout=30, check=False).returncode:
                self.inside("node", "iptables", "-t", table, "-I", chain, *rule)

    def change(self, old: list[ServicePort], new: list[ServicePort]) -> None:
        before, after = self.rules(old), self.rules(new)
        if self.mode == "nftables":
            self.apply(nftables.update(before, after))
        else:
            self.apply(iptables.restore(before.chains, after.chains))

    def sweep(self, states: list[list[ServicePort]]) -> None:
        """Delete the chains of `states` that the last state does not have."""
        if self.mode == "nftables":
            *before, last = (set(self.rules(each).chains) for each in states)
            self.apply(nftables.sweep(set().union(*before) - last))

    def apply(self, text: str) -> None:
        program = ("nft", "-f", "-") if self.mode == "nftables" else ("iptables-restore", "--noflush")
        if text:
            self.inside("node", *program, stdin=text)

    def listing(self) -> str:
        if self.mode == "nftables":
            return self.inside("node", "nft", "-n", "list", "table", "ip", "kube-proxy")
        saved = self.inside("node", "iptables-save").splitlines()
        return "\n".join(sorted(line for line in saved if "KUBE-" in line))


class IpvsNetwork(Network):
    """A network whose node runs the back end itself, in a thread."""

    options = IpvsOptions()

    def plan(self, ports: list[ServicePort]) -> ipvs_compiler.Plan:
        return ipvs_compiler.assemble(
            [ipvs_compiler.compile_port(each, SETTINGS) for each in ports], SETTINGS
        )

    def program(self, ports: list[ServicePort]) -> None:
        self.backend = Ipvs(SETTINGS, self.options)
        self.on_node(self.backend.program(None, self.plan(ports)))

    def change(self, old: list[ServicePort], new: list[ServicePort]) -> None:
        self.on_node(self.backend.program(self.plan(old), self.plan(new)))

    def listing(self) -> str:
        commands = ("nft -n list table ip kube-ipvs", "ipvsadm --save -n", "ip -br address show kube-ipvs0")
        return "".join(self.inside("node", *command.split()) for command in commands)


def _end(process: subprocess.Popen[str]) -> None:
    process.kill()
    process.wait()
    if process.stdout is not None:
        process.stdout.close()


def build_network(net: Network) -> None:
    """Create the node, its pods `one` and `two` with their servers, and `client` outside."""
    require("br_netfilter")  # without it, a reply between two pods of the bridge is not translated back
    for name in ("node", "one", "two", "client"):
        net.add(name)
    bridges = (("pods", "10.200.0.1/24"), ("lan", f"{NODE_IP}/24"), ("wan", "198.51.100.1/24"))
    for bridge, address in bridges:
        net.inside("node", "ip", "link", "add", bridge, "type", "bridge")
        net.inside("node", "ip", "address", "add", address, "dev", bridge)
        net.inside("node", "ip", "link", "set", bridge, "up")
    net.wire("one", f"{POD_ONE}/24", "10.200.0.1", "pods")
    net.wire("two", f"{POD_TWO}/24", "10.200.0.1", "pods")
    net.wire("client", f"{CLIENT_IP}/24", NODE_IP, "lan")
    net.inside("node", "sysctl", "-qw", "net.ipv4.ip_forward=1")
    # Service addresses need a route of their own: one back to the client would make the kernel send
    # redirects, which share their rate limit with the refusals tested here.
    net.inside("node", "ip", "route", "add", "default", "dev", "wan")
    for pod in ("one", "two"):
        net.serve(pod)


@pytest.fixture(scope="module", params=MODES)
def net(request: pytest.FixtureRequest) -> Iterator[Network]:
    with contextlib.ExitStack() as stack:
        net = (IpvsNetwork if request.param == "ipvs" else Network)(stack, request.param)
        build_network(net)
        yield net


ONE, TWO = endpoint(POD_ONE, "node"), endpoint(POD_TWO, "node")


def compiled(*endpoints: Any, **spec: Any) -> list[ServicePort]:
    ports = [
        {"name": "http", "port": 80, "nodePort": 30080, "protocol": "TCP"},
        {"name": "udp", "port": 53, "nodePort": 30053, "protocol": "UDP"},
    ]
    svc = service(ip=SERVICE_IP, type="NodePort", ports=ports, **spec)
    tcp = slice_of("web", *endpoints)
    udp = slice_of("web", *endpoints, port_name="udp", protocol="UDP")
    udp["metadata"]["name"] = "web-udp"
    return service_ports(svc, [tcp, udp], "node")
