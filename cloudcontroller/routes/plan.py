"""Computes missing and stale routes. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from apimachinery import nodenetwork
from apimachinery import objects as o
from apimachinery.api import Node
from apimachinery.objects import Object
from cloudcontroller.cloud import Route
from componentbase import dualstack

CONDITION = "NetworkUnavailable"


@dataclass(frozen=True, slots=True)
class Plan:
    """Routes to create and to delete; `wanted` has all routes of each node, by node name."""

    create: tuple[Route, ...]
    delete: tuple[Route, ...]
    wanted: dict[str, tuple[Route, ...]]


def compute_plan(nodes: Sequence[Node], routes: Sequence[Route], cluster_cidr: str) -> Plan:
    """Plan which routes to create and delete so that each pod CIDR has exactly one route.

    Only routes inside the cluster CIDR are ever deleted.
    """
    clusters = dualstack.parse_ranges(cluster_cidr, "--cluster-cidr")
    wanted: dict[str, tuple[Route, ...]] = {}
    for node in nodes:
        mine = []
        for network in nodenetwork.pod_networks(node):
            target = nodenetwork.internal_ip(node, network.version)
            if target:
                mine.append(Route(str(network), target))
        wanted[o.name(node)] = tuple(mine)
    needed = {route for mine in wanted.values() for route in mine}
    claimed = {str(network) for node in nodes for network in nodenetwork.pod_networks(node)}
    existing = set(routes)
    stale = {
        route
        for route in existing - needed
        if any(_inside(route.cidr, cluster) for cluster in clusters)
        # If a node merely has no address at the moment, the route to its CIDR stays. If the address has
        # changed, creating the new route replaces the old one.
        and (route.cidr not in claimed)
    }
    return Plan(tuple(sorted(needed - existing)), tuple(sorted(stale)), wanted)


def _inside(cidr: str, cluster: ipaddress.IPv4Network | ipaddress.IPv6Network) -> bool:
    network = ipaddress.ip_network(cidr)
    if isinstance(network, ipaddress.IPv4Network) and isinstance(cluster, ipaddress.IPv4Network):
        return network.subnet_of(cluster)
    if isinstance(network, ipaddress.IPv6Network) and isinstance(cluster, ipaddress.IPv6Network):
        return network.subnet_of(cluster)
    return False


def network_condition(node: Node, routed: bool, now: float) -> list[Object] | None:
    """Return the node's conditions with NetworkUnavailable updated, or None if nothing changes."""
    status = "False" if routed else "True"
    if o.condition_status(node, CONDITION) == status:
        return None
    stamp = o.format_time(now)
    fresh = {
        "type": CONDITION,
        "status": status,
        "reason": "RouteCreated" if routed else "NoRouteCreated",
        "message": "RouteController created a route"
        if routed
        else "RouteController failed to create a route",
        "lastHeartbeatTime": stamp,
        "lastTransitionTime": stamp,
    }
    conditions: list[Any] = o.status(node).get("conditions") or []
    return o.set_condition(conditions, fresh)
