"""Rules for Services: their addresses, their endpoints, and where each node sends their packets."""

from __future__ import annotations

from collections.abc import Iterator, Set
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.api import EndpointSlice, Node, Pod, Service, ServicePort
from hardway.chaos.simulation.judges.history import Change, History, describe
from hardway.chaos.simulation.judges.rules.common import Findings, is_finished, is_ready, node_of, selects
from kubeproxy.rules import PortKey, RuleSet, ServiceKey
from kubeproxy.trace import Packet, Tracer

# Addresses for traced packets, from the range for documentation.
CLIENT_ADDRESS = "192.0.2.1"
NODE_ADDRESS = "192.0.2.2"


class Endpoint(NamedTuple):
    address: str
    node: str
    ready: bool
    serving: bool
    terminating: bool


def _allocations(service: Service) -> set[str]:
    spec = service["spec"]
    ports = [port.get("nodePort") for port in spec.get("ports", [])]
    addresses = {f"the address {address}" for address in spec.get("clusterIPs", []) if address != "None"}
    return addresses | {f"the node port {port}" for port in ports if port}


def addresses_are_unique(change: Change, history: History) -> Iterator[str]:
    if change.new is None:
        return
    if change.is_update and change.old["spec"].get("clusterIP") != change.new["spec"].get("clusterIP"):
        yield "got another clusterIP"
    for other in history.all("Service"):
        if o.key(other) != o.key(change.new):
            for shared in sorted(_allocations(other) & _allocations(change.new)):
                yield f"got {shared}, which {describe(other)} has"


def addresses_stay_allocated(change: Change, history: History) -> Iterator[str]:
    for service in history.all("Service") if change.new is None else ():
        if service["spec"].get("clusterIP") == o.name(change.old):
            yield f"was released while {describe(service)} had it"


def _target(pod: Pod, port: ServicePort) -> str:
    named = {
        each.get("name"): each["containerPort"] for each in pod["spec"]["containers"][0].get("ports", [])
    }
    target = port["targetPort"]
    return f"{pod['status']['podIP']}:{named[target] if isinstance(target, str) else target}"


def _endpoints_of_pods(service: Service, port: ServicePort, history: History) -> set[Endpoint]:
    found = set()
    for pod in history.all("Pod"):
        if selects(service, pod) and o.status(pod).get("podIP") and not is_finished(pod):
            serving, terminating = is_ready(pod), o.is_terminating(pod)
            ready = service["spec"].get("publishNotReadyAddresses") or (serving and not terminating)
            found.add(Endpoint(_target(pod, port), node_of(pod), ready, serving, terminating))
    return found


def _endpoints_in_slices(service: Service, port: ServicePort, history: History) -> set[Endpoint]:
    found = set()
    slices: list[EndpointSlice] = history.all("EndpointSlice", o.namespace(service))
    for each in slices:
        numbers = {listed.get("name", ""): listed["port"] for listed in each.get("ports") or []}
        number = numbers.get(port.get("name", ""))
        if number is None or o.labels(each).get("kubernetes.io/service-name") != o.name(service):
            continue
        for endpoint in each.get("endpoints") or []:
            conditions = endpoint.get("conditions", {})
            ready = conditions.get("ready", True)
            states = ready, conditions.get("serving", ready), conditions.get("terminating", False)
            found.add(Endpoint(f"{endpoint['addresses'][0]}:{number}", endpoint.get("nodeName", ""), *states))
    return found


def _ready_in_endpoints_object(service: Service, port: ServicePort, history: History) -> set[str]:
    endpoints = history.get("Endpoints", o.name(service), o.namespace(service)) or {}
    return {
        f"{address['ip']}:{listed['port']}"
        for subset in endpoints.get("subsets") or []
        for address in subset.get("addresses", [])
        for listed in subset.get("ports", [])
        if listed.get("name", "") == port.get("name", "")
    }


def _differences(found: Set[object], expected: Set[object]) -> list[str]:
    missing = [f"lack {each}" for each in expected - found]
    return sorted(missing + [f"wrongly have {each}" for each in found - expected])


def endpoints_follow_pods(history: History) -> Findings:
    for endpoints in history.living("Endpoints"):
        if history.get("Service", o.name(endpoints), o.namespace(endpoints)) is None:
            yield endpoints, "outlives its Service"
    for service in history.living("Service"):
        if not service["spec"].get("selector"):
            continue
        for port in service["spec"]["ports"]:
            expected = _endpoints_of_pods(service, port, history)
            for difference in _differences(_endpoints_in_slices(service, port, history), expected):
                yield service, f"has EndpointSlices that {difference}"
            ready = {endpoint.address for endpoint in expected if endpoint.ready}
            for difference in _differences(_ready_in_endpoints_object(service, port, history), ready):
                yield service, f"has Endpoints that {difference}"


def _usable_addresses(endpoints: Set[Endpoint], policy: str | None, node: Node) -> set[str]:
    """The ready endpoints. Without any, those that still serve while they terminate."""
    allowed = [endpoint for endpoint in endpoints if policy != "Local" or endpoint.node == o.name(node)]
    ready = {endpoint.address for endpoint in allowed if endpoint.ready}
    return ready or {endpoint.address for endpoint in allowed if endpoint.serving and endpoint.terminating}


def _destinations(rules: RuleSet, packet: Packet) -> set[str]:
    """Where a packet can end up. It is traced once for each outcome of the random choice."""
    found = set()
    choice, choices = 0, 1

    def choose(count: int) -> int:
        nonlocal choices
        choices = max(choices, count)
        return choice % count

    while choice < choices:
        outcome = Tracer(rules, frozenset({NODE_ADDRESS}), choose).send(packet)
        if outcome.verdict == "accept" and outcome.packet.translated:
            found.add(f"{outcome.packet.destination}:{outcome.packet.port}")
        choice += 1
    return found


def _entrances(history: History) -> Iterator[tuple[Packet, str | None, set[Endpoint]]]:
    """A packet for each address and port of each Service, with its traffic policy and endpoints."""
    for service in history.all("Service"):
        spec = service["spec"]
        for port in spec["ports"] if spec["clusterIP"] != "None" else []:
            endpoints, protocol = _endpoints_in_slices(service, port, history), port["protocol"].lower()
            packet = Packet(CLIENT_ADDRESS, spec["clusterIP"], port["port"], protocol)
            yield packet, spec.get("internalTrafficPolicy"), endpoints
            if "nodePort" in port:
                packet = Packet(CLIENT_ADDRESS, NODE_ADDRESS, port["nodePort"], protocol)
                yield packet, spec.get("externalTrafficPolicy"), endpoints


def proxies_follow_endpoints(history: History) -> Findings:
    entrances = list(_entrances(history))
    known = {(packet.destination, packet.protocol, packet.port) for packet, _, _ in entrances}
    for node in history.all("Node"):
        rules = history.proxy_rules.get(o.name(node), RuleSet())
        for packet, policy, endpoints in entrances:
            expected = _usable_addresses(endpoints, policy, node)
            address = "the node port " if packet.destination == NODE_ADDRESS else f"{packet.destination}:"
            for difference in _differences(_destinations(rules, packet), expected):
                yield node, f"has rules for {address}{packet.port} that {difference}"
        for key in (key for verdicts in rules.maps.values() for key in verdicts):
            full_key = ServiceKey(NODE_ADDRESS, *key) if isinstance(key, PortKey) else key
            if full_key not in known:
                yield node, f"has a rule for {key}, which no Service has"
