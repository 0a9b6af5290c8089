"""Compiles service ports to listeners and their routes. Pure.

A `Route` takes the place of the rules of other back ends: it lists which clients may use which endpoints. A
service without endpoints has no route, but its address stays on the node. Nothing listens there, so the
kernel refuses connections, as the rules of other modes do.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from kubeproxy.compiler import Settings
from kubeproxy.family import serves_node_ports, within
from kubeproxy.model import Endpoint, ServicePort

RELAYED = ("tcp", "udp")
NODE = ""
"""The address of a frontend that stands for all of the node's own addresses: that of a node port."""


class Frontend(NamedTuple):
    """An address and port that clients connect to."""

    ip: str
    protocol: str
    port: int


@dataclass(frozen=True, slots=True)
class Route:
    """The destination of connections to a frontend.

    `inside` is for pods and the host itself, `outside` for all others (externalTrafficPolicy). With
    `source_ranges` all other clients are refused. `full_name` is that of the service port; session affinity
    is stored under it.
    """

    full_name: str
    inside: tuple[Endpoint, ...]
    outside: tuple[Endpoint, ...]
    affinity_seconds: int = 0
    source_ranges: tuple[str, ...] = ()
    serving: frozenset[Endpoint] = frozenset()  # those with which a UDP flow may stay


@dataclass(frozen=True, slots=True)
class Plan:
    """Everything that one node serves.

    `addresses` must be added to the node; `unserved` are ports of unsupported protocols.
    """

    routes: Mapping[Frontend, Route] = field(default_factory=dict)
    addresses: frozenset[str] = frozenset()
    unserved: tuple[str, ...] = ()


class Difference(NamedTuple):
    """The changes from one set of listeners to another."""

    opened: dict[Frontend, Route]
    closed: list[Frontend]
    rerouted: dict[Frontend, Route]


def compile_port(port: ServicePort, settings: Settings) -> Plan:
    """The plan for one service port."""
    addresses = frozenset(_addresses(port))
    if port.protocol not in RELAYED:
        return Plan({}, addresses, (port.full_name,))
    routes: dict[Frontend, Route] = {}
    for ip in (*port.external_ips, *port.load_balancer_ips):
        ranges = port.source_ranges if ip in port.load_balancer_ips else ()
        routes[Frontend(ip, port.protocol, port.port)] = _external(port, ranges)
    if port.node_port:
        routes[Frontend(NODE, port.protocol, port.node_port)] = _external(port)
    if port.cluster_ip:
        endpoints = port.internal_endpoints
        routes[Frontend(port.cluster_ip, port.protocol, port.port)] = _route(port, endpoints, endpoints)
    # External clients never get an endpoint that internal clients lack, so a route without internal
    # endpoints is not needed.
    leading = {frontend: route for frontend, route in routes.items() if route.inside}
    return Plan(leading, addresses)


def assemble(plans: Iterable[Plan], settings: Settings) -> Plan:
    """Join the plans. If two services claim one frontend, the first one gets it."""
    routes: dict[Frontend, Route] = {}
    addresses: set[str] = set()
    unserved: list[str] = []
    for plan in plans:
        for frontend, route in plan.routes.items():
            routes.setdefault(frontend, route)
        addresses |= plan.addresses
        unserved += plan.unserved
    return Plan(routes, frozenset(addresses), tuple(unserved))


def _addresses(port: ServicePort) -> list[str]:
    return [each for each in (port.cluster_ip, *port.external_ips, *port.load_balancer_ips) if each]


def _external(port: ServicePort, ranges: tuple[str, ...] = ()) -> Route:
    # Pods and the host itself are inside the cluster: the external policy does not apply to them.
    return _route(port, port.cluster, port.external_endpoints, ranges)


def _route(
    port: ServicePort,
    inside: tuple[Endpoint, ...],
    outside: tuple[Endpoint, ...],
    ranges: tuple[str, ...] = (),
) -> Route:
    return Route(port.full_name, inside, outside, port.affinity_seconds, ranges, port.serving)


def foreign(plan: Plan, own: Iterable[str], networks: Iterable[str], settings: Settings) -> frozenset[str]:
    """Addresses of services that this node must not add, because other machines or pods have them.

    The node would capture traffic to all of their ports, while packet-filter rules would capture only one.
    """
    taken = (*networks, *settings.cluster_cidrs)
    return frozenset(ip for ip in plan.addresses - set(own) if within(ip, taken))


def listeners(plan: Plan, own: Iterable[str], settings: Settings) -> dict[Frontend, Route]:
    """The frontends, with the node's `own` addresses in place of NODE.

    Node ports are served on all own addresses except loopback, within nodePortAddresses. A frontend that
    is also an endpoint of its service is left to that endpoint. No route leads to a frontend: a
    relay could call itself in a loop, while rules translate only once.
    """
    hosts = [ip for ip in own if serves_node_ports(ip, settings.node_port_networks)]
    found = {frontend: route for frontend, route in plan.routes.items() if frontend.ip != NODE}
    for frontend, route in plan.routes.items():
        for ip in hosts if frontend.ip == NODE else ():
            found.setdefault(frontend._replace(ip=ip), route)
    kept = {
        frontend: route
        for frontend, route in found.items()
        if not _served_at(route.inside, {frontend}, frontend)
    }
    return {frontend: _without(route, frontend, kept.keys()) for frontend, route in kept.items()}


def _without(route: Route, frontend: Frontend, frontends: Set[Frontend]) -> Route:
    looping = _served_at(route.inside, frontends, frontend)
    if not looping:
        return route
    inside, outside = (
        tuple(each for each in endpoints if each not in looping)
        for endpoints in (route.inside, route.outside)
    )
    return replace(route, inside=inside, outside=outside)


def _served_at(endpoints: Iterable[Endpoint], frontends: Set[Frontend], frontend: Frontend) -> set[Endpoint]:
    """The endpoints that are among `frontends`, for the protocol of `frontend`."""
    return {each for each in endpoints if Frontend(each.ip, frontend.protocol, each.port) in frontends}


def difference(old: Mapping[Frontend, Route], new: Mapping[Frontend, Route]) -> Difference:
    """The listeners to open, close and reroute. A changed route does not close its listener."""
    return Difference(
        opened={frontend: route for frontend, route in new.items() if frontend not in old},
        closed=[frontend for frontend in old if frontend not in new],
        rerouted={
            frontend: new[frontend] for frontend, route in old.items() if new.get(frontend, route) != route
        },
    )


def eligible(route: Route, client: str, own: Iterable[str], settings: Settings) -> tuple[Endpoint, ...]:
    """The endpoints that `client` may reach through `route`, in no order; () when it must be refused.

    `own` are the addresses of this node.
    """
    if route.source_ranges and not within(client, route.source_ranges):
        return ()
    if client in own or within(client, ("127.0.0.0/8", *settings.cluster_cidrs)):
        return route.inside
    return route.outside
