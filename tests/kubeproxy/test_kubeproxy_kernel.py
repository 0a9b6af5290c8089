"""Real packets through real rules. A node, two pods and an outside client have a network namespace each."""

from __future__ import annotations

import itertools
import subprocess
import sys
from typing import Any

import pytest

from kubeproxy.model import ServicePort, service_ports
from tests.kubeproxy.network import (
    CLIENT_IP,
    NODE_IP,
    ONE,
    POD_ONE,
    SERVICE_IP,
    TWO,
    Network,
    _end,
    compiled,
)
from tests.kubeproxy.objects import service, slice_of

pytestmark = [
    pytest.mark.medium,
    pytest.mark.needs("root"),
    pytest.mark.needs("nft"),
]


ECHO = """
import socket
server = socket.create_server(("0.0.0.0", 9000))
print("ready", flush=True)
peer, _ = server.accept()
while data := peer.recv(100): peer.sendall(data)
"""
TALK = """
import socket, sys
s = socket.create_connection(("10.32.0.10", 80), 2)
for _ in range(20):
    print("said", flush=True); sys.stdin.readline(); s.sendall(b"x"); assert s.recv(1) == b"x"
"""


def test_cluster_ip_from_a_pod_keeps_the_source(net: Network) -> None:
    net.program(compiled(TWO))
    assert net.request("one", SERVICE_IP, 80) == [f"two {POD_ONE}"]
    assert net.request("one", SERVICE_IP, 53, "udp") == [f"two {POD_ONE}"]


def test_cluster_ip_from_the_host_and_from_outside(net: Network) -> None:
    net.program(compiled(ONE))
    assert net.request("node", SERVICE_IP, 80) == ["one 10.200.0.1"]
    assert net.request("client", SERVICE_IP, 80) == ["one 10.200.0.1"]


def test_hairpin_a_pod_reaches_itself_through_its_service(net: Network) -> None:
    net.program(compiled(ONE))
    assert net.request("one", SERVICE_IP, 80) == ["one 10.200.0.1"]
    assert net.request("one", SERVICE_IP, 53, "udp") == ["one 10.200.0.1"]


def test_node_port_on_every_host_address(net: Network) -> None:
    net.program(compiled(TWO))
    for client, address in (
        ("client", NODE_IP),
        ("client", "10.200.0.1"),
        ("one", NODE_IP),
        ("node", NODE_IP),
    ):
        assert net.request(client, address, 30080)[0].startswith("two "), (client, address)
    assert net.request("client", NODE_IP, 30053, "udp") == ["two 10.200.0.1"]


def test_local_policy_keeps_the_clients_address(net: Network) -> None:
    net.program(compiled(TWO, externalTrafficPolicy="Local"))
    assert net.request("client", NODE_IP, 30080) == [f"two {CLIENT_IP}"]


def test_connections_are_spread_and_affinity_holds_them(net: Network) -> None:
    net.program(compiled(ONE, TWO))
    assert {each.split()[0] for each in net.request("client", SERVICE_IP, 80, count=40)} == {"one", "two"}
    net.program(compiled(ONE, TWO, sessionAffinity="ClientIP"))
    assert len({each.split()[0] for each in net.request("client", SERVICE_IP, 80, count=20)}) == 1


def test_a_service_without_endpoints_refuses_at_once(net: Network) -> None:
    net.program(compiled())
    net.inside("node", "sh", "-c", "echo 0 > /proc/sys/net/ipv4/icmp_ratemask")  # or only a few are refused
    before = {client: net.repeated_syns(client) for client in ("one", "node", "client")}
    for client in before:
        assert net.request(client, SERVICE_IP, 80) == ["ConnectionRefusedError"], client
    if net.mode != "iptables":
        # kube-proxy's iptables mode does not know which ports an address has not.
        assert net.request("client", SERVICE_IP, 81) == ["ConnectionRefusedError"]
    assert net.request("one", SERVICE_IP, 53, "udp") == ["ConnectionRefusedError"]
    assert {client: net.repeated_syns(client) for client in before} == before


def test_the_kernel_accepts_every_incremental_change(net: Network) -> None:
    states: list[list[ServicePort]] = [
        [],
        compiled(ONE),
        compiled(ONE, TWO),
        compiled(TWO, sessionAffinity="ClientIP"),
        compiled(ONE, TWO, externalTrafficPolicy="Local", externalIPs=["203.0.113.4"]),
        compiled(),
        compiled(TWO, internalTrafficPolicy="Local"),
        [],
    ]
    net.program(states[0])
    for old, new in itertools.pairwise(states):
        net.change(old, new)
    net.sweep(states)
    after = net.listing()
    net.program(states[-1])
    assert after == net.listing()


def test_programming_again_does_not_break_an_open_connection(net: Network) -> None:
    net.program(compiled(TWO))
    ports = [{"name": "http", "port": 80}]
    svc = service(ip=SERVICE_IP, ports=ports)
    served = service_ports(svc, [slice_of("web", TWO, port=9000)], "node")
    net.program(served)
    enter = net._enter("two")
    server = subprocess.Popen([*enter, sys.executable, "-c", ECHO], stdout=subprocess.PIPE, text=True)
    try:
        assert server.stdout is not None
        assert server.stdout.readline() == "ready\n"
        client = subprocess.Popen(
            [*net._enter("one"), sys.executable, "-c", TALK],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        with client:
            assert client.stdin is not None
            assert client.stdout is not None
            for _ in range(20):
                assert client.stdout.readline() == "said\n"
                net.program(served)
                client.stdin.write("\n")
                client.stdin.flush()
            assert client.wait(5) == 0
    finally:
        _end(server)


def test_clients_are_remembered_over_a_restart_of_the_proxy(net: Network) -> None:
    sticky = compiled(ONE, TWO, sessionAffinity="ClientIP")
    net.program(compiled(ONE, TWO))
    seen: set[str] = set()
    for _ in range(6):
        net.program(sticky)
        seen |= {each.split()[0] for each in net.request("client", SERVICE_IP, 80, count=4)}
    assert len(seen) == 1
    net.program(compiled(TWO))
    assert not {"affinity", "--rcheck", "10800"} & set(net.listing().split())


def balanced(**spec: Any) -> list[ServicePort]:
    svc = service(ip=SERVICE_IP, type="LoadBalancer", ports=[{"name": "http", "port": 80}], **spec)
    svc["status"] = {"loadBalancer": {"ingress": [{"ip": "198.51.100.50"}]}}
    return service_ports(svc, [slice_of("web", TWO)], "node")


def test_a_load_balancer_lets_its_source_ranges_in(net: Network) -> None:
    net.program(balanced(loadBalancerSourceRanges=["10.240.0.0/24"]))
    assert net.request("client", "198.51.100.50", 80) == ["two 10.200.0.1"]
    net.program(balanced(loadBalancerSourceRanges=["10.241.0.0/24"]))
    assert net.request("client", "198.51.100.50", 80) == ["TimeoutError"]
