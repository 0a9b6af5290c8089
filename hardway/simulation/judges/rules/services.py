"""Rules for Services: their IP addresses, their endpoints, and how each node routes their traffic."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Set
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.api import (
    EndpointSlice,
    Node,
    Pod,
    Service,
    ServicePort,
)
from hardway.chaos.checks.cases import JUDGED
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules import excuses
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
    all_containers,
    is_finished,
    is_healthy,
    is_ready,
    node_of,
    selects,
)
from kubeproxy.rules import PortKey, RuleSet, ServiceKey
from kubeproxy.trace import Packet, Tracer

HEADLESS = "service.kubernetes.io/headless"
# Addresses for traced packets, from the range that is reserved for documentation.
CLIENT_ADDRESS = "192.0.2.1"
NODE_ADDRESS = "192.0.2.2"


class Endpoint(NamedTuple):
    address: str
    node: str
    ready: bool
    serving: bool
    terminating: bool

    def __str__(self) -> str:
        """Format the endpoint for a message, for example `10.0.0.1:80 on worker-0 as ready`."""
        states = ["ready" if self.ready else "not ready"]
        if self.serving != self.ready:
            states.append("serving" if self.serving else "not serving")
        if self.terminating:
            states.append("terminating")
        return f"{self.address} on {self.node} as {' and '.join(reversed(states))}"


class ServiceProbe(NamedTuple):
    """A test packet for one address and port of a Service, with the endpoints that it may reach."""

    packet: Packet
    policy: str | None
    endpoints: set[Endpoint]
    prefers_near: bool  # topology hints let a node use only some of the endpoints


def _allocations(service: Service) -> set[str]:
    spec = service["spec"]
    ports = [port.get("nodePort") for port in spec.get("ports", [])]
    addresses = {f"the address {address}" for address in spec.get("clusterIPs", []) if address != "None"}
    return addresses | {f"the node port {port}" for port in ports if port}


def addresses_are_unique(change: Change, history: History) -> Objections:
    if change.new is None:
        return
    yield JUDGED
    before, after = (o.dig(service, "spec", "clusterIP") for service in (change.old, change.new))
    if before and after and before != after:
        yield "changed its clusterIP"
    for other in history.all("Service"):
        if o.key(other) != o.key(change.new):
            for shared in sorted(_allocations(other) & _allocations(change.new)):
                yield f"got {shared}, which {describe(other)} already uses"


def addresses_stay_allocated(change: Change, history: History) -> Objections:
    if change.new is not None:
        return
    yield excuses.unless_late(change)
    for service in history.all("Service"):
        if service["spec"].get("clusterIP") == o.name(change.old):
            yield f"was released while {describe(service)} was using it"


def address_is_allocated(service: Service, history: History) -> Iterator[str]:
    for address in service["spec"].get("clusterIPs", []):
        owner = o.dig(history.get("IPAddress", address), "spec", "parentRef") or {}
        if address != "None" and f"{owner.get('namespace')}/{owner.get('name')}" != o.key(service):
            yield f"has the address {address}, which is not allocated to it"


def _ready_pods(endpoint_slice: EndpointSlice | None) -> set[str]:
    endpoints = o.dig(endpoint_slice, "endpoints") or []
    ready = [each for each in endpoints if o.dig(each, "conditions", "ready") is not False]
    return {each["targetRef"]["uid"] for each in ready if "targetRef" in each}


def healthy_endpoints_stay(change: Change, history: History) -> Objections:
    """Check that a healthy pod never drops out of its Service's EndpointSlices, even during a fault."""
    if change.old is None or change.writer.name != "endpointslice-controller":
        return
    service = history.controller_of(change.old, "Service")
    if service is None or history.unchanged_for(service) <= history.lag_of("controllers"):
        return
    yield excuses.unless_siblings_are_unknown(change, history)
    dropped = _ready_pods(change.old) - _ready_pods(change.new)
    for other in history.controlled_by(service, "EndpointSlice"):
        if o.uid(other) != o.uid(change.old):
            dropped -= _ready_pods(other)
    for pod in filter(None, map(history.by_uid, sorted(dropped))):
        is_wanted = all(is_healthy(each) and selects(service, each) for each in history.recent_versions(pod))
        if is_wanted and all(history.recent_namesakes("Node", node_of(pod))):
            yield f"has dropped the healthy {describe(pod)}"


def _target(pod: Pod, port: ServicePort) -> str | None:
    """Return the pod's `ip:port` for a Service port, or None if the pod lacks the named target port."""
    number = port["targetPort"]
    if isinstance(number, str):
        ports = [each for container in all_containers(pod) for each in container.get("ports", [])]
        named = {(each.get("name"), each.get("protocol", "TCP")): each["containerPort"] for each in ports}
        number = named.get((number, port["protocol"]), 0)
    return f"{pod['status']['podIP']}:{number}" if number else None


def _endpoints_of_pods(service: Service, port: ServicePort, history: History) -> dict[Endpoint, Pod]:
    found = {}
    for pod in history.all("Pod"):
        is_selected = selects(service, pod) and o.status(pod).get("podIP") and not is_finished(pod)
        if is_selected and (target := _target(pod, port)):
            serving, terminating = is_ready(pod), o.is_terminating(pod)
            ready = service["spec"].get("publishNotReadyAddresses") or (serving and not terminating)
            found[Endpoint(target, node_of(pod), ready, serving, terminating)] = pod
    return found


def _endpoints_in_slices(service: Service, port: ServicePort, history: History) -> set[Endpoint]:
    found = set()
    slices: list[EndpointSlice] = history.all("EndpointSlice", o.namespace(service))
    for each in slices:
        numbers = {listed.get("name", ""): listed.get("port") for listed in each.get("ports") or []}
        number = numbers.get(port.get("name", ""))
        if number is None or o.labels(each).get("kubernetes.io/service-name") != o.name(service):
            continue
        if HEADLESS in o.labels(each) and service["spec"].get("clusterIP") != "None":
            continue  # left over from an earlier Service with this name; kube-proxy does not watch it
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


def _compare_slices(listed: Set[Endpoint], pods: Mapping[Endpoint, Pod], history: History) -> Iterator[str]:
    """Yield the differences between the endpoints in a Service's EndpointSlices and the pods that it selects.

    The message for a surplus endpoint omits the pod's state, because a changed message would restart the
    timeout.
    """
    for endpoint in (*sorted(listed - pods.keys()), *sorted(pods.keys() - listed)):
        if history.get("Node", endpoint.node) is None:
            continue  # the controller drops the pods of a deleted Node, but only at its next sync
        if endpoint in listed:
            yield f"lists {endpoint} in an EndpointSlice, but selects no pod with that address and state"
        else:
            yield f"selects {describe(pods[endpoint])}, but no EndpointSlice lists {endpoint}"


def _compare_endpoints_object(listed: Set[str], pods: Mapping[Endpoint, Pod]) -> Iterator[str]:
    ready = {endpoint.address: pod for endpoint, pod in pods.items() if endpoint.ready}
    for address in sorted(listed - ready.keys()):
        yield f"lists {address} as ready in its Endpoints, but selects no ready pod with that address"
    for address in sorted(ready.keys() - listed):
        yield f"selects {describe(ready[address])}, but its Endpoints do not list {address} as ready"


def endpoints_follow_pods(history: History) -> Findings:
    for endpoints in history.living("Endpoints"):
        is_managed = "endpoints.kubernetes.io/managed-by" in o.labels(endpoints)
        if is_managed and history.get("Service", o.key(endpoints)) is None:
            yield endpoints, "outlives its Service"
    for service in history.living("Service"):
        if not service["spec"].get("selector") or service["spec"].get("type") == "ExternalName":
            continue
        for port in service["spec"].get("ports", []):
            pods = _endpoints_of_pods(service, port, history)
            for problem in _compare_slices(_endpoints_in_slices(service, port, history), pods, history):
                yield service, problem
            ready = _ready_in_endpoints_object(service, port, history)
            for problem in _compare_endpoints_object(ready, pods):
                yield service, problem


def _usable_addresses(endpoints: Set[Endpoint], policy: str | None, node: Node) -> set[str]:
    """Return the addresses that a node should route a Service's traffic to.

    These are the ready endpoints or, if there are none, the terminating endpoints that are still serving.
    """
    allowed = [endpoint for endpoint in endpoints if policy != "Local" or endpoint.node == o.name(node)]
    ready = {endpoint.address for endpoint in allowed if endpoint.ready}
    return ready or {endpoint.address for endpoint in allowed if endpoint.serving and endpoint.terminating}


def _destinations(rules: RuleSet, packet: Packet) -> set[str]:
    """Return every destination that the proxy rules can send a packet to.

    The packet is traced once for each outcome of the random endpoint choice.
    """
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


def _service_probes(history: History) -> Iterator[ServiceProbe]:
    for service in history.all("Service"):
        spec = service["spec"]
        near = "trafficDistribution" in spec or "service.kubernetes.io/topology-mode" in o.annotations_of(
            service
        )
        for port in spec["ports"] if spec.get("clusterIP", "None") != "None" else []:
            endpoints, protocol = _endpoints_in_slices(service, port, history), port["protocol"].lower()
            packet = Packet(CLIENT_ADDRESS, spec["clusterIP"], port["port"], protocol)
            yield ServiceProbe(packet, spec.get("internalTrafficPolicy"), endpoints, near)
            if "nodePort" in port:
                packet = Packet(CLIENT_ADDRESS, NODE_ADDRESS, port["nodePort"], protocol)
                yield ServiceProbe(packet, spec.get("externalTrafficPolicy"), endpoints, near)


def proxies_follow_endpoints(history: History) -> Findings:
    probes = list(_service_probes(history))
    known = {(packet.destination, packet.protocol, packet.port) for packet, *_ in probes}
    for service in history.all("Service"):
        addresses = itertools.product(
            service["spec"].get("externalIPs", []), service["spec"].get("ports", [])
        )
        known |= {(address, port["protocol"].lower(), port["port"]) for address, port in addresses}
    for node in history.all("Node"):
        rules = history.proxy_rules.get(o.name(node), RuleSet())
        for packet, policy, endpoints, prefers_near in probes:
            expected = _usable_addresses(endpoints, policy, node)
            found = _destinations(rules, packet)
            if prefers_near and found and found <= expected:
                continue
            address = "the node port " if packet.destination == NODE_ADDRESS else f"{packet.destination}:"
            for target in sorted(expected - found):
                yield node, f"does not route packets for {address}{packet.port} to the endpoint {target}"
            for target in sorted(found - expected):
                yield (
                    node,
                    f"sends packets for {address}{packet.port} to {target}, which is not a usable endpoint",
                )
        for key in (key for verdicts in rules.maps.values() for key in verdicts):
            full_key = ServiceKey(NODE_ADDRESS, *key) if isinstance(key, PortKey) else key
            if full_key not in known:
                yield node, f"has a rule for {' '.join(map(str, key))}, which no Service has"
