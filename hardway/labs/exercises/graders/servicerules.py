"""Grades the exercise on Service rules by tracing packets through them, so any rule layout is accepted."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import replace
from random import Random

from hardway.labs.exercises.cases import Case, combinations, expect, require
from kubeproxy import compiler, rules
from kubeproxy.model import Endpoint, ServicePort
from kubeproxy.trace import Packet, Tracer

HOST = "10.240.0.20"
CLIENTS = {"pod": "10.200.0.99", "host": HOST, "outside": "192.0.2.7"}
ADDRESSES = {
    "cluster IP": ("10.32.0.9", 80),
    "node port": (HOST, 30080),
    "external IP": ("198.51.100.1", 80),
    "load balancer": ("203.0.113.1", 80),
}
ENDPOINTS = {"local": Endpoint("10.200.0.5", 8080, local=True), "remote": Endpoint("10.200.1.7", 9090)}
POD_NETWORK = ("10.200.0.0/16",)
SEVERAL_POD_NETWORKS = ("10.100.0.0/16", *POD_NETWORK, "10.210.0.0/16")
CONNECTIONS = 8


def _make_port(address: str, endpoints: list[str], local_policy: str) -> ServicePort:
    ip, number = ADDRESSES[address]
    cluster = tuple(ENDPOINTS[name] for name in endpoints)
    return ServicePort(
        "default",
        "web",
        "",
        "tcp",
        80,
        cluster_ip=ADDRESSES["cluster IP"][0],
        node_port=number if address == "node port" else 0,
        external_ips=("198.51.100.2", ip) if address == "external IP" else (),
        load_balancer_ips=(ip, "203.0.113.2") if address == "load balancer" else (),
        internal_local=local_policy in ("internal", "both"),
        external_local=local_policy in ("external", "both"),
        cluster=cluster,
        node=tuple(endpoint for endpoint in cluster if endpoint.local),
    )


def _compile(ports: list[ServicePort], pod_network: tuple[str, ...]) -> Tracer:
    """Compile the learner's rules, validate all of them, and return a packet tracer for the table.

    The kernel rejects a whole table because of one invalid rule, even if no packet ever reaches that rule.
    """
    table = compiler.compile_rules(ports, compiler.Settings(pod_network))
    every_rule = [rule for chain in table.chains.values() for rule in chain.rules]
    verdicts = [verdict for verdicts in table.maps.values() for verdict in verdicts.values()]
    for verdict in verdicts:
        require("loadable", isinstance(verdict, rules.Verdict), f"a map has the verdict {verdict}")
    for action in [*verdicts, *(rule.action for rule in every_rule)]:
        if isinstance(action, rules.Goto | rules.Jump):
            require("loadable", action.chain in table.chains, f"the chain of {action} does not exist")
    for rule in every_rule:
        require("loadable", rules.SourceIn(()) not in rule.matches, f"{rule} has no network")
    keys = itertools.chain.from_iterable(table.maps.values())
    require(
        "own-ports", rules.PortKey(ports[0].protocol, 0) not in keys, "there is a verdict for node port 0"
    )
    return Tracer(table, frozenset({HOST}), Random(1).randrange)


def _applicable_rule(
    port: ServicePort, client: str, address: str, knows_pods: bool
) -> tuple[str, bool, bool]:
    """Return how the lab specifies that a connection must be handled.

    The result is the name of the lab's rule, whether the endpoint must be local, and whether the connection
    is masqueraded.
    """
    if address == "cluster IP":
        return "cluster-ip", port.internal_local, knows_pods and client != "pod"
    if not port.external_local:
        return "external-cluster", False, True
    if client == "host" or (client == "pod" and knows_pods):
        return "from-inside", False, client == "host"
    return "external-local", True, False


def check_connections(
    client: str,
    address: str,
    endpoints: list[str],
    local_policy: str = "",
    affinity_seconds: int = 0,
    protocol: str = "tcp",
    cluster_cidrs: tuple[str, ...] = POD_NETWORK,
) -> None:
    """A client connects several times to an address of a Service. Endpoints are on this node, or remote.
    `local_policy` names the traffic policy that is Local, if any.
    """
    port = _make_port(address, endpoints, local_policy)
    tracer = _compile([replace(port, protocol=protocol, affinity_seconds=affinity_seconds)], cluster_cidrs)
    packet = Packet(CLIENTS[client], *ADDRESSES[address], protocol, from_host=client == "host")
    other = tracer.send(replace(packet, port=81))
    wanted = ("reject" if address == "cluster IP" else "accept", False)
    expect("own-ports", "verdict and DNAT for port 81", (other.verdict, other.packet.translated), wanted)

    rule, only_local, masqueraded = _applicable_rule(port, client, address, bool(cluster_cidrs))
    allowed = sorted(name for name in endpoints if name == "local" or not only_local)
    outcomes = [tracer.send(packet) for _ in range(CONNECTIONS if len(endpoints) > 1 else 1)]
    names = {(endpoint.ip, endpoint.port): name for name, endpoint in ENDPOINTS.items()}
    reached = sorted({names[each.destination] for each in outcomes if each.destination in names})
    way = f"after the chains {' > '.join(outcomes[0].path)},\n   "
    if affinity_seconds and len(allowed) > 1:
        expect("affinity", f"{way} the number of endpoints reached", len(reached), 1)
    else:
        expect(rule, f"{way} the endpoints reached", reached, allowed)
    for outcome in outcomes:
        if allowed:
            expect(rule, f"{way} the verdict", outcome.verdict, "accept")
            expect(rule, f"{way} masqueraded", outcome.masqueraded, masqueraded)
        else:
            expect("no-endpoint", f"{way} the verdict", outcome.verdict, "drop" if endpoints else "reject")


def check_two_ports(differ_in: str, external_local: bool) -> None:
    """Two Service ports each have their own endpoint and every kind of address. A client tries them all."""
    ports = []
    for number in (1, 2):
        endpoints = (Endpoint(f"10.200.0.{number}", 8080, local=True),)
        names = {"namespace": "default", "name": "web", "port_name": "http", differ_in: f"number-{number}"}
        port = ServicePort(
            names["namespace"],
            names["name"],
            names["port_name"],
            "tcp",
            80,
            cluster_ip=f"10.32.0.{number}",
            node_port=30080 + number,
            external_ips=(f"198.51.100.{number}",),
            load_balancer_ips=(f"203.0.113.{number}",),
            external_local=external_local,
            cluster=endpoints,
            node=endpoints,
        )
        ports.append(port)
    tracer = _compile(ports, POD_NETWORK)
    external_rule = "external-local" if external_local else "external-cluster"
    for port in ports:
        addresses = [(ip, port.port) for ip in (port.cluster_ip, *port.external_ips, *port.load_balancer_ips)]
        for ip, number in [*addresses, (HOST, port.node_port)]:
            outcome = tracer.send(Packet(CLIENTS["outside"], ip, number))
            what = f"after the chains {' > '.join(outcome.path)},\n    the destination of {ip}:{number}"
            rule = "cluster-ip" if ip == port.cluster_ip else external_rule
            expect(rule, what, outcome.destination, (port.cluster[0].ip, 8080))


def plain_cases() -> Iterator[Case]:
    endpoints = [["remote"], ["local", "remote"]]
    yield from combinations(check_connections, client=["pod"], address=["cluster IP"], endpoints=endpoints)
    yield from combinations(check_connections, client=["outside"], address=["node port"], endpoints=endpoints)


def edge_cases() -> Iterator[Case]:
    common = {
        "client": list(CLIENTS),
        "address": list(ADDRESSES),
    }
    endpoints = [[], ["local"], ["remote"], ["local", "remote"]]
    policies = ["", "internal", "external", "both"]
    yield from combinations(
        check_connections, **common, endpoints=endpoints, local_policy=policies, affinity_seconds=[0, 60]
    )
    yield from combinations(
        check_connections, **common, endpoints=endpoints, local_policy=["", "external"], protocol=["udp"]
    )
    yield from combinations(
        check_connections,
        **common,
        endpoints=endpoints,
        local_policy=["external"],
        cluster_cidrs=[(), SEVERAL_POD_NETWORKS],
    )
    names = ["namespace", "name", "port_name"]
    yield from combinations(check_two_ports, differ_in=names, external_local=[False, True])
