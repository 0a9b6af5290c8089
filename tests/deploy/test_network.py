"""The commands for `ip -batch` that build the cluster's network. None may name the machine's namespace."""

from __future__ import annotations

import contextlib
import errno
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.hosts import network
from deploy.topology import TOPOLOGIES, Host, load
from kubelet.linux import neighbours

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")


def test_the_bridge_is_the_gateway() -> None:
    assert network.router_plan(TOPOLOGY.network) == [
        "link set lo up",
        "link add lab0 address 02:68:0a:f0:00:01 type bridge",
        "address add 10.240.0.1/24 dev lab0",
        "link set lab0 up",
    ]


def test_a_cable_has_both_ends_inside_the_cluster() -> None:
    plan = network.cable_plan(TOPOLOGY.host("worker-1"), 4711)
    assert plan[0] == "link add name worker-1 type veth peer name eth0 address 02:68:0a:f0:00:15 netns 4711"
    assert plan[1:] == ["link set dev worker-1 master lab0", "link set dev worker-1 up"]


def test_hosts_with_long_names_get_distinct_interface_names_that_the_kernel_accepts() -> None:
    hosts = [Host(f"myoperator-test-e2e-worker{at}", "worker", f"10.240.0.{at}") for at in (2, 3)]
    assert [network.bridge_port(host) for host in hosts] == ["_0af00002", "_0af00003"]


def test_a_host_has_its_address_and_one_default_route() -> None:
    assert network.host_plan(TOPOLOGY.host("worker-1"), TOPOLOGY.network) == [
        "link set lo up",
        "address add 10.240.0.21/24 dev eth0",
        "link set eth0 up",
        "route add default via 10.240.0.1",
        "route replace local 127.240.1.0/27 dev lo src 10.240.0.21",
    ]


@contextlib.contextmanager
def namespace() -> Iterator[int]:
    """The pid of a process in a new network namespace."""
    argv = [
        "unshare",
        "--net",
        "sh",
        "-c",
        "echo 1 | tee /proc/sys/net/ipv4/conf/all/route_localnet; exec cat",
    ]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"1\n"
        yield process.pid


def mac_address_in(pid: int, device: str) -> str:
    argv = ["nsenter", f"--net=/proc/{pid}/ns/net", "ip", "-json", "link", "show", device]
    return json.loads(subprocess.check_output(argv, timeout=30))[0]["address"]


@pytest.mark.needs("root")
def test_a_host_that_returns_changes_no_mac_address() -> None:
    with namespace() as router:
        path = Path(f"/proc/{router}/ns/net")
        network.run(path, network.router_plan(TOPOLOGY.network))
        seen = []
        for _ in range(2):
            with namespace() as host:
                network.connect_host(path, TOPOLOGY.host("worker-1"), TOPOLOGY.network, host)
                seen.append((mac_address_in(router, "lab0"), mac_address_in(host, "eth0")))
        assert seen[0] == seen[1]


@pytest.mark.needs("root", "ipv6")
@pytest.mark.parametrize(("address", "prefix"), [("10.200.0.2", "24"), ("fd00::2", "64 nodad")])
def test_a_node_learns_that_a_new_pod_has_a_used_address(address: str, prefix: str) -> None:
    with namespace() as node, namespace() as pod:
        of_node, of_pod = f"/proc/{node}/ns/net", f"/proc/{pod}/ns/net"
        network.run(of_node, [f"link add cni0 up type veth peer name eth0 netns {pod}"])
        network.run(of_node, ["address add 10.200.0.1/24 dev cni0"])
        network.run(
            of_pod, ["link set eth0 up", f"address add {address}/{prefix} dev eth0", "link show eth0"]
        )
        of_old_pod = f"neighbour add {address} lladdr 02:00:00:00:00:01 dev cni0 nud reachable"
        network.run(of_node, ["link show cni0", of_old_pod])  # `show` lets the kernel notice the carrier
        neighbours.announce(of_pod, [address])
        argv = ["nsenter", f"--net={of_node}", "ip", "neighbour", "show", address]
        assert mac_address_in(pod, "eth0") in subprocess.check_output(argv, text=True, timeout=30)


def arrives(pod: int, address: str) -> bool:
    """True if a connection is refused, so its first packet has got there."""
    code = f"import socket; s = socket.socket(); s.settimeout(1); print(s.connect_ex(({address!r}, 9)))"
    argv = ["nsenter", f"--net=/proc/{pod}/ns/net", sys.executable, "-Sc", code]
    return int(subprocess.run(argv, capture_output=True, check=True, timeout=30).stdout) == errno.ECONNREFUSED


@pytest.mark.slow
@pytest.mark.needs("root", "nft")
@pytest.mark.parametrize("has_bridge_tables", [True, False])
def test_a_pod_reaches_its_neighbour_but_not_the_neighbours_loopback(
    monkeypatch: pytest.MonkeyPatch, has_bridge_tables: bool
) -> None:
    if not has_bridge_tables:  # only a table for IP can have a chain of the type nat
        refused = "    chain refused { type nat hook input priority 0; }\n    chain forward"
        monkeypatch.setattr(
            network, "LOOPBACK_GUARD", network.LOOPBACK_GUARD.replace("    chain forward", refused)
        )
    with namespace() as node, namespace() as one, namespace() as two:
        network.run(f"/proc/{node}/ns/net", ["link add cni0 up type bridge"])
        for number, pod in enumerate((one, two), 1):
            cable = f"link add pod{number} up master cni0 type veth peer name eth0 netns {pod}"
            network.run(f"/proc/{node}/ns/net", [cable])
            network.run(
                f"/proc/{pod}/ns/net", [f"address add 10.200.0.{number}/24 dev eth0", "link set eth0 up"]
            )
        network.run(f"/proc/{one}/ns/net", ["route add 127.0.0.1/32 via 10.200.0.2"])
        network.run(f"/proc/{two}/ns/net", ["link set lo up"])
        assert arrives(one, "127.0.0.1")
        guarded = has_bridge_tables or Path(network.BRIDGE_NETFILTER).exists()
        assert (network.guard_loopbacks(node) == "") is guarded
        assert (arrives(one, "127.0.0.1"), arrives(one, "10.200.0.2")) == (not guarded, True)


@pytest.mark.needs("root", "nft")
def test_a_guard_that_the_kernel_refuses_gives_the_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(network, "LOOPBACK_GUARD", "delete table %s absent")
    with namespace() as node:
        assert "No such file or directory" in network.guard_loopbacks(node)


@pytest.mark.slow
@pytest.mark.needs("root", "nft", "iptables")
@pytest.mark.parametrize("has_nft", [True, False])
def test_the_kubelet_keeps_a_pod_from_the_loopback_of_its_node(has_nft: bool) -> None:
    code = "import asyncio; from kubelet.node import firewall\n"
    code += "" if has_nft else "firewall.NFT_RULES = 'refused'\n"
    code += "for _ in range(2): assert asyncio.run(firewall.close_loopback()) == ''"
    with namespace() as node, namespace() as pod:
        cable = f"link add cni0 up type veth peer name eth0 netns {pod}"
        network.run(f"/proc/{node}/ns/net", [cable, "address add 10.200.0.1/24 dev cni0", "link set lo up"])
        route = "route add 127.0.0.0/8 via 10.200.0.1"
        network.run(f"/proc/{pod}/ns/net", ["address add 10.200.0.2/24 dev eth0", "link set eth0 up", route])
        assert arrives(pod, "127.0.0.1")
        enter = ["nsenter", f"--net=/proc/{node}/ns/net"]
        subprocess.run([*enter, sys.executable, "-c", code], check=True, timeout=60)
        assert not arrives(pod, "127.0.0.1")
        assert arrives(pod, "10.200.0.1") and arrives(node, "127.0.0.1")
        listing = ["nft", "list", "ruleset"] if has_nft else ["iptables", "-S"]
        assert subprocess.check_output([*enter, *listing]).count(b"block incoming localnet") == 1


@pytest.mark.needs("root", "nft")
def test_a_host_reaches_a_pod_at_the_loopback_address_of_a_load_balancer() -> None:
    translation = """table ip proxy { chain output {
        type nat hook output priority -100; ip daddr 127.240.1.3 dnat to 10.200.0.2; }; }"""
    with namespace() as router, namespace() as node, namespace() as pod:
        of_router, of_node, of_pod = (Path(f"/proc/{pid}/ns/net") for pid in (router, node, pod))
        assert not network.feed(of_node, ["tee", "/proc/sys/net/ipv4/conf/all/route_localnet"], "0")
        network.run(of_router, network.router_plan(TOPOLOGY.network))
        network.connect_host(of_router, TOPOLOGY.host("worker-1"), TOPOLOGY.network, node)
        cable = f"link add cni0 up type veth peer name eth0 netns {pod}"
        network.run(of_node, [cable, "address add 10.200.0.1/24 dev cni0"])
        route = "route add default via 10.200.0.1"
        network.run(of_pod, ["address add 10.200.0.2/24 dev eth0", "link set eth0 up", route])
        assert not network.feed(of_node, ["nft", "-f", "-"], translation)
        assert arrives(node, "127.240.1.3")
