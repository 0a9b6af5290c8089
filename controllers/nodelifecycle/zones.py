"""How fast the nodes of each zone may be tainted for eviction. Pure.

One silent node has probably failed. If many fall silent together, it is probably the network, and their pods
still serve. To evict them all would turn a small fault into an outage. So the rate depends on the zone:

    state               unready nodes       rate
    Normal              few                 normal
    PartialDisruption   many                low in a large zone, 0 in a small one
    FullDisruption      all                 normal: the zone is lost, and the others take its pods
    FullDisruption      all, in all zones   0: probably the control plane itself is cut off

Upstream: `ComputeZoneState` and `handleDisruption` in `pkg/controller/nodelifecycle`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from apimachinery import objects
from apimachinery.api import Node
from controllers.nodelifecycle import health

EXCLUDED = "node.kubernetes.io/exclude-disruption"  # the label of nodes that do not count for their zone
_FEW_NODES = 2  # so many may fail together by chance, however small the zone is


class ZoneState(Enum):
    NORMAL = "Normal"
    PARTIAL = "PartialDisruption"
    FULL = "FullDisruption"


@dataclass(frozen=True, slots=True)
class Rates:
    """The limits for evictions, from the manager's flags."""

    normal: float  # nodes per second
    secondary: float  # the same, for a large zone in partial disruption
    large_cluster: int  # a zone with more nodes is large
    unhealthy_threshold: float  # the share of unready nodes at which a disruption begins


def zone_of(node: Node) -> str:
    """`region:zone`. All nodes without such labels share the zone ":"."""
    return f"{_topology_label(node, 'region')}:{_topology_label(node, 'zone')}"


def _topology_label(node: Node, name: str) -> str:
    labels = objects.labels(node)
    stable = labels.get(f"topology.kubernetes.io/{name}", "")
    return labels.get(f"failure-domain.beta.kubernetes.io/{name}", stable)


def count_nodes(nodes: Iterable[Node]) -> Counter[str]:
    return Counter(zone_of(node) for node in nodes)


def count_unready_nodes(nodes: Iterable[Node]) -> Counter[str]:
    return count_nodes(node for node in nodes if not health.is_ready(node))


def compute_states(nodes: Sequence[Node], threshold: float) -> dict[str, ZoneState]:
    """The state of each zone. With the threshold 0.55, a zone of 10 is disrupted from 6 unready nodes on."""
    unready = count_unready_nodes(nodes)
    states = {}
    for zone, size in count_nodes(nodes).items():
        if unready[zone] == size:
            states[zone] = ZoneState.FULL
        elif unready[zone] > _FEW_NODES and unready[zone] / size >= threshold:
            states[zone] = ZoneState.PARTIAL
        else:
            states[zone] = ZoneState.NORMAL
    return states


def are_all_down(states: Mapping[str, ZoneState]) -> bool:
    return set(states.values()) == {ZoneState.FULL}


def compute_rates(
    states: Mapping[str, ZoneState], sizes: Mapping[str, int], rates: Rates
) -> dict[str, float]:
    """Each zone's rate in nodes per second, by the table at the top."""
    if are_all_down(states):
        return dict.fromkeys(states, 0.0)
    rate_by_zone = {}
    for zone, state in states.items():
        if state is not ZoneState.PARTIAL:
            rate_by_zone[zone] = rates.normal
        elif sizes.get(zone, 0) > rates.large_cluster:
            rate_by_zone[zone] = rates.secondary
        else:
            rate_by_zone[zone] = 0.0
    return rate_by_zone
