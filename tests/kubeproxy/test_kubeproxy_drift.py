"""The comparison with a real kernel finds each change of another program, and none of our own."""

from __future__ import annotations

import contextlib
import dataclasses
import random
from collections.abc import Iterator
from typing import Any
from unittest.mock import AsyncMock

import pytest

from kubeproxy import compiler, iptables_compiler, nft, policy
from kubeproxy.compiler import Settings
from kubeproxy.iptables import Iptables
from kubeproxy.ipvs import compiler as ipvs_compiler
from kubeproxy.ipvs import servers
from kubeproxy.model import Endpoint, ServicePort
from kubeproxy.nft import Nft
from kubeproxy.rules import RuleSet
from tests.kubeproxy import policies
from tests.kubeproxy.network import NODE_IP, ONE, SETTINGS, TWO, Network, compiled

pytestmark = [pytest.mark.medium, pytest.mark.needs("root", "nft")]

# Neighbours and ranges inside others, which nft joins.
RANGES = ["0.0.0.0/0", "192.0.2.0/25", "192.0.2.128/25", "192.0.2.128/26", "192.0.2.7/32", "198.51.100.1/32"]
TABLES = {"nftables": "ip kube-proxy", "ipvs": ipvs_compiler.TABLE, "policies": policy.TABLE}
PODS = [
    policy.Pod("shop", name, f"10.200.0.{number}", {"app": name}, "node", (("http", "tcp", 8080),))
    for number, name in enumerate(["web", "drop", "tcp"], start=2)
]


@pytest.fixture
def node() -> Iterator[Network]:
    with contextlib.ExitStack() as stack:
        network = Network(stack, "")
        network.add("node")
        yield network


def backend_of(mode: str) -> Nft | Iptables:
    return Iptables() if mode == "iptables" else Nft(TABLES[mode])


def service_rules(mode: str, ports: list[ServicePort], settings: Settings) -> RuleSet:
    chosen: Any = {"nftables": compiler, "iptables": iptables_compiler, "ipvs": ipvs_compiler}[mode]
    program = chosen.assemble([chosen.compile_port(port, settings) for port in ports], settings)
    if mode == "ipvs":
        return ipvs_compiler.tables(program, frozenset([NODE_IP]), settings).rules
    return program


def random_port(rng: random.Random, number: int) -> ServicePort:
    count = rng.choice([0, 1, 2, 7])
    endpoints = tuple(Endpoint(f"10.200.{number}.{last}", 8080, rng.random() < 0.5) for last in range(count))
    return ServicePort(
        namespace="default",
        name=f"accept-{number}",
        port_name=rng.choice(["", "tcp"]),
        protocol=rng.choice(["tcp", "udp"]),
        port=80,
        cluster_ip=f"10.32.0.{number}",
        node_port=rng.choice([0, 30000 + number]),
        load_balancer_ips=rng.choice([(), (f"203.0.113.{number}",), (f"127.240.1.{number}",)]),
        source_ranges=tuple(rng.sample(RANGES, rng.randrange(4))),
        affinity_seconds=rng.choice([0, 0, 600]),
        external_local=rng.random() < 0.5,
        internal_local=rng.random() < 0.2,
        cluster=endpoints,
        node=tuple(each for each in endpoints if each.local),
        health_port=rng.choice([0, 31000 + number]),
    )


def random_policy(rng: random.Random, number: int) -> Any:
    blocks = [{"ipBlock": {"cidr": cidr}} for cidr in RANGES]
    with_holes = {"ipBlock": {"cidr": "0.0.0.0/0", "except": rng.sample(RANGES[1:], 2)}}
    peers = rng.sample([*blocks, with_holes, policies.app("drop"), policies.app("tcp")], rng.randrange(4))
    all_ports = [
        {"port": "http"},
        {"port": 80, "endPort": 90},
        {"protocol": "UDP"},
        {"protocol": "SCTP", "port": 9},
    ]
    ports = rng.sample(all_ports, rng.randrange(3))
    ingress, egress = [{"from": peers, "ports": ports}], [{"to": peers, "ports": ports}]
    return policies.policy(rng.choice(PODS).name, name=f"p{number}", ingress=ingress, egress=egress)


def random_rules(mode: str, rng: random.Random) -> RuleSet:
    numbers = rng.sample(range(1, 30), 20)
    if mode == "policies":
        chosen = [random_policy(rng, number) for number in numbers]
        return policy.compile_policies(
            chosen,
            PODS,
            {"shop": {}},
            "node",
            ipvs=True,
            pod_ranges=["10.200.0.0/24"],
            is_awaited=rng.random() < 0.5,
        )
    networks = tuple(rng.sample(RANGES, rng.randrange(3)))
    settings = dataclasses.replace(SETTINGS, node_port_networks=networks, service_cidrs=("10.32.0.0/24",))
    return service_rules(mode, [random_port(rng, number) for number in numbers], settings)


@pytest.mark.parametrize("mode", ["nftables", "iptables", "ipvs", "policies"])
def test_our_own_changes_are_no_drift(node: Network, mode: str) -> None:
    backend = backend_of(mode)
    old = None
    for seed in range(4):
        new = random_rules(mode, random.Random(seed))
        node.on_node(backend.program(old, new))
        assert node.on_node(backend.differences(new)) == [], seed
        old = new


@pytest.mark.parametrize(
    "command",
    [
        "nft flush ruleset",
        "nft flush table ip kube-proxy",
        "nft add table ip kube-proxy { flags dormant; }",
        "nft insert rule ip kube-proxy services accept",
        "nft add chain ip kube-proxy filter-input { policy drop; }",
        "nft flush map ip kube-proxy service-endpoints-udp",
        "nft add element ip kube-proxy cluster-ips { 10.32.0.99 }",
        "nft flush chain ip kube-proxy reject-chain; add rule ip kube-proxy reject-chain accept",
        "nft flush chain ip kube-proxy mark-for-masquerade;"
        " add rule ip kube-proxy mark-for-masquerade meta mark set meta mark | 0x8000",
        "iptables -t nat -R KUBE-MARK-MASQ 1 -j MARK --or-mark 0x8000",
        "iptables -t nat -R KUBE-MARK-MASQ 1 -j MARK --xor-mark 0x4000",
        "iptables -t nat -F KUBE-SERVICES",
        "iptables -t nat -F PREROUTING",
        "iptables -D FORWARD 1",
        "iptables -I KUBE-SERVICES -j DROP",
        "iptables -R KUBE-FORWARD 1 -m conntrack --ctstate NEW -j DROP",
    ],
)
def test_a_change_is_found_and_repaired(node: Network, command: str) -> None:
    mode = "nftables" if command.startswith("nft") else "iptables"
    backend = backend_of(mode)
    rules = service_rules(mode, compiled(ONE, TWO), SETTINGS)
    node.on_node(backend.program(None, rules))
    assert node.on_node(backend.differences(rules)) == []
    node.inside("node", *command.split())
    assert node.on_node(backend.differences(rules))
    assert node.on_node(backend.differences(rules))
    node.on_node(backend.program(None, rules))
    assert node.on_node(backend.differences(rules)) == []


def test_a_table_is_listed_only_after_a_transaction(node: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    backend, rules = Nft(), service_rules("nftables", compiled(ONE), SETTINGS)
    node.on_node(backend.program(None, rules))
    monkeypatch.setattr(nft, "capture", capture := AsyncMock(wraps=nft.capture))
    assert [node.on_node(backend.differences(rules)) for _ in range(3)] == [[], [], []]
    assert capture.await_count == 1
    assert node.on_node(backend.differences(service_rules("nftables", compiled(TWO), SETTINGS)))

    monkeypatch.setattr(nft, "read_generation", lambda: None)
    assert [node.on_node(backend.differences(rules)) for _ in range(2)] == [[], []]
    assert capture.await_count == 4


def test_a_new_proxy_wakes_a_dormant_table(node: Network) -> None:
    rules = service_rules("nftables", compiled(ONE), SETTINGS)
    node.on_node(Nft().program(None, rules))
    node.inside("node", "nft", "add table ip kube-proxy { flags dormant; }")
    node.on_node(Nft().program(None, rules))
    assert node.on_node(Nft().differences(rules)) == []


def test_the_rules_of_other_programs_are_no_drift(node: Network) -> None:
    rules = service_rules("iptables", compiled(ONE), SETTINGS)
    node.on_node(Iptables().program(None, rules))
    node.inside("node", "iptables", "-N", "KUBE-FIREWALL")
    node.inside("node", "iptables", "-A", "KUBE-FIREWALL")
    node.inside("node", "iptables", "-I", "INPUT", "-m", "comment", "--comment", 'a " --probability x')
    assert node.on_node(Iptables().differences(rules)) == []


def test_remembered_clients_are_no_drift(node: Network) -> None:
    rules = service_rules("nftables", compiled(ONE, sessionAffinity="ClientIP"), SETTINGS)
    node.on_node(Nft().program(None, rules))
    clients = next(name for name, each in rules.sets.items() if each.timeout)
    node.inside("node", "nft", f"add element ip kube-proxy {clients} {{ 192.0.2.1 }}")
    assert node.on_node(Nft().differences(rules)) == []


@pytest.mark.parametrize(
    ("weights", "has_drifted"), [((1, 0), False), ((1,), False), ((1, 1), True), ((0,), True), ((), True)]
)
def test_only_an_endpoint_that_drains_may_be_surplus_in_ipvs(
    weights: tuple[int, ...], has_drifted: bool
) -> None:
    port = ServicePort("default", "web", "", "tcp", 80, "10.32.0.1", cluster=(Endpoint("10.200.0.0", 80),))
    plan = ipvs_compiler.assemble([ipvs_compiler.compile_port(port, SETTINGS)], SETTINGS)
    reals = [f"  -> 10.200.0.{number}:80  Masq  {weight}  1  0" for number, weight in enumerate(weights)]
    present = servers.parse("\n".join(["TCP  10.32.0.1:80 rr", *reals]))
    assert bool(servers.differences(present, plan, "rr")) == has_drifted
