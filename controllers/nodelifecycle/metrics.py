"""The health of each zone, and its evictions (`pkg/controller/nodelifecycle/metrics.go`)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from apimachinery.api import Node
from componentbase import metrics
from controllers.nodelifecycle import zones

_evictions = metrics.counter(
    "node_collector_evictions_total", "Nodes that got a NoExecute taint for being unready.", ["zone"]
)
_size = metrics.gauge("node_collector_zone_size", "Nodes in the zone.", ["zone"])
_unhealthy = metrics.gauge("node_collector_unhealthy_nodes_in_zone", "Nodes that are not ready.", ["zone"])
_health = metrics.gauge("node_collector_zone_health", "Percentage of nodes that are ready.", ["zone"])


def count_eviction(node: Node) -> None:
    _evictions.labels(_label_of(zones.zone_of(node))).inc()


def report_zones(names: Iterable[str], nodes: Sequence[Node]) -> None:
    """Set the gauges of these zones. One that has lost all its nodes is empty and healthy."""
    sizes = zones.count_nodes(nodes)
    unready_sizes = zones.count_unready_nodes(nodes)
    for zone in names:
        label = _label_of(zone)
        size = sizes[zone]
        unready = unready_sizes[zone]
        _size.labels(label).set(size)
        _unhealthy.labels(label).set(unready)
        _health.labels(label).set(100 * (size - unready) / size if size else 100)
        _evictions.labels(label)  # it starts at 0, or `increase()` would miss the first eviction


def _label_of(zone: str) -> str:
    """Kubernetes puts a null byte between region and zone, and has "" for nodes with neither."""
    return "" if zone == ":" else zone.replace(":", ":\0:")
