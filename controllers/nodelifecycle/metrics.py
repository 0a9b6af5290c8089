"""The health of each zone, and its evictions (`pkg/controller/nodelifecycle/metrics.go`)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from apimachinery.objects import Object
from componentbase import metrics
from controllers.nodelifecycle import health

_evictions = metrics.counter(
    "node_collector_evictions_total", "Nodes that got a NoExecute taint for being unready.", ["zone"]
)
_size = metrics.gauge("node_collector_zone_size", "Nodes in the zone.", ["zone"])
_unhealthy = metrics.gauge("node_collector_unhealthy_nodes_in_zone", "Nodes that are not ready.", ["zone"])
_health = metrics.gauge("node_collector_zone_health", "Percentage of nodes that are ready.", ["zone"])


def count_eviction(node: Object) -> None:
    _evictions.labels(_label_of(health.zone_of(node))).inc()


def report_zones(zones: Iterable[str], nodes: Sequence[Object]) -> None:
    """Set the gauges of these zones. One that has lost all its nodes is empty and healthy."""
    sizes = health.zone_sizes(nodes)
    unready_sizes = health.zone_sizes([node for node in nodes if health.ready_status(node) != "True"])
    for zone in zones:
        label = _label_of(zone)
        size = sizes.get(zone, 0)
        unready = unready_sizes.get(zone, 0)
        _size.labels(label).set(size)
        _unhealthy.labels(label).set(unready)
        _health.labels(label).set(100 * (size - unready) / size if size else 100)
        _evictions.labels(label)  # it starts at 0, or `increase()` would miss the first eviction


def _label_of(zone: str) -> str:
    """Kubernetes puts a null byte between region and zone, and has "" for nodes with neither."""
    return "" if zone == ":" else zone.replace(":", ":\0:")
