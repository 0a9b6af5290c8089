"""Topology aware routing (KEP-2433): gives each zone endpoints in proportion to its CPUs. Pure.

A Service turns it on with `service.kubernetes.io/topology-mode: Auto`. There are no hints at all if a zone
would get too few endpoints, so that clients use all endpoints and overload none.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import Endpoint, EndpointHints, Node, Service

MODE, OLD_MODE = "service.kubernetes.io/topology-mode", "service.kubernetes.io/topology-aware-hints"
ZONE_LABEL = "topology.kubernetes.io/zone"
OVERLOAD = 1.2  # the most that an endpoint may carry, compared with an even load
_CONTROL_PLANE = {"node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"}


def is_enabled(service: Service) -> bool:
    annotations = o.annotations_of(service)
    return annotations.get(OLD_MODE, annotations.get(MODE)) in ("Auto", "auto")


def cpus(node: Node) -> int | None:
    """A node's allocatable millicores; None if it does not count, because it runs no clients."""
    if o.condition_status(node, "Ready") != "True" or _CONTROL_PLANE & o.labels(node).keys():
        return None
    return quantity.parse(o.dig(node, "status", "allocatable", "cpu") or 0).milli()


def cpu_shares(nodes: Iterable[Node]) -> dict[str, float]:
    """Each zone's share of the CPUs. It is empty with only one zone, or if a node lacks its zone or CPUs."""
    totals: Counter[str] = Counter()
    for node in nodes:
        amount, zone = cpus(node), o.labels(node).get(ZONE_LABEL, "")
        if amount is None:
            continue
        if not amount or not zone:
            return {}
        totals[zone] += amount
    return {zone: amount / totals.total() for zone, amount in totals.items()} if len(totals) > 1 else {}


def assign(
    endpoints: Mapping[str, Endpoint], shares: Mapping[str, float], before: Mapping[str, EndpointHints]
) -> None:
    """Write the hints into the ready endpoints, which are given by UID. `before` are their present hints.

    Example: of 4 endpoints in zone a, 2 serve zone b, if both zones have the same CPUs.
    """
    ready = {uid: each for uid, each in endpoints.items() if each["conditions"]["ready"]}
    wanted = {zone: share * len(ready) for zone, share in sorted(shares.items())}
    least = {zone: math.ceil(number * (1 / OVERLOAD)) for zone, number in wanted.items()}
    needed = sum(least.values())
    if not shares or needed > len(ready) or not all(each.get("zone") for each in ready.values()):
        return
    for each in ready.values():
        each["hints"] = _for_zone(each["zone"])
    have = Counter(each["zone"] for each in ready.values())
    # A small zone, whose share is less than one endpoint, still wants a whole one.
    surplus = {zone: have[zone] - max(number, least[zone]) for zone, number in wanted.items()}
    while True:
        giver, taker = max(surplus, key=surplus.__getitem__), min(surplus, key=surplus.__getitem__)
        amounts = surplus[giver], -surplus[taker]
        if max(amounts) < 1 or min(amounts) < 0.5:
            return
        own = [uid for uid, each in ready.items() if each["hints"] == _for_zone(giver)]
        chosen = min(own, key=lambda uid: (before.get(uid) != _for_zone(taker), uid))  # change few hints
        ready[chosen]["hints"] = _for_zone(taker)
        surplus[giver] -= 1
        surplus[taker] += 1


def _for_zone(zone: str) -> EndpointHints:
    return {"forZones": [{"name": zone}]}
