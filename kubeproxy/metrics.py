"""The proxy's metrics, with upstream's names, labels and buckets (pkg/proxy/metrics)."""

from __future__ import annotations

from collections.abc import Sequence

from prometheus_client import Counter, Gauge, Histogram

from componentbase import metrics
from kubeproxy.model import ServicePort

_RULES = "kubeproxy_sync_proxy_rules"
_SYNC_BUCKETS = [0.001 * 2**step for step in range(15)]
_PROGRAMMING_BUCKETS = [0.25, 0.5, *range(1, 60), *range(60, 120, 5), *range(120, 301, 30)]


service_ports = metrics.gauge("kubeproxy_service_ports", "Service ports that are programmed.")
policy_enforced = metrics.gauge(
    "hardway_policy_enforced", "1 if NetworkPolicies are enforced on this node, otherwise 0."
)
probes = {
    f"/{name}": metrics.counter(f"kubeproxy_proxy_{name}_total", f"Responses of /{name}.", ["code"])
    for name in ("healthz", "livez")
}
_no_local_endpoints = metrics.gauge(
    f"{_RULES}_no_local_endpoints_total",
    "Service ports with a Local policy whose endpoints are all elsewhere.",
    ["traffic_policy", "ip_family"],
)


class SyncMetrics:
    """The series of the proxy for one IP family."""

    def __init__(self, mode: str, family: str) -> None:
        self._family = family
        self.sync_seconds = self._seconds("sync_proxy_rules", "Seconds of each sync.")
        self.full_sync_seconds = self._seconds(
            "sync_full_proxy_rules", "Seconds of each sync that wrote all rules."
        )
        self.partial_sync_seconds = self._seconds(
            "sync_partial_proxy_rules", "Seconds of each sync that wrote the difference."
        )
        self.programming_seconds = self._seconds(
            "network_programming",
            "Seconds from the change of a pod or Service to its rules.",
            _PROGRAMMING_BUCKETS,
        )
        self.conntrack_seconds = self._seconds(
            "conntrack_reconciler_sync", "Seconds of each search for stale UDP flows."
        )
        self.conntrack_deleted = self._counter(
            "kubeproxy_conntrack_reconciler_deleted_entries_total", "Deleted entries of stale UDP flows."
        )
        self.last_synced = self._timestamp("last", "The time of the last successful sync.")
        self.last_queued = self._timestamp("last_queued", "The last time that a change asked for a sync.")
        sync = "iptables_restore" if mode == "iptables" else f"{mode}_sync"
        self.failures = self._counter(f"{_RULES}_{sync}_failures_total", "Syncs that failed.")

    def _seconds(self, name: str, help: str, buckets: Sequence[float] = _SYNC_BUCKETS) -> Histogram:
        histogram = metrics.histogram(f"kubeproxy_{name}_duration_seconds", help, ["ip_family"], buckets)
        return histogram.labels(self._family)

    def _timestamp(self, name: str, help: str) -> Gauge:
        return metrics.gauge(f"{_RULES}_{name}_timestamp_seconds", help, ["ip_family"]).labels(self._family)

    def _counter(self, name: str, help: str) -> Counter:
        return metrics.counter(name, help, ["ip_family"]).labels(self._family)

    def count_ports(self, ports: Sequence[ServicePort]) -> None:
        service_ports.set(len(ports))  # the proxy of each family has all ports
        only_remote = [port for port in ports if port.cluster and not port.node]
        _no_local_endpoints.labels("internal", self._family).set(
            sum(each.internal_local for each in only_remote)
        )
        _no_local_endpoints.labels("external", self._family).set(
            sum(each.external_local for each in only_remote)
        )


def drifted(rules: str) -> Gauge:
    help = "Chains and sets that another program has changed, and that are not repaired yet."
    return metrics.gauge("hardway_proxy_rules_drifted", help, ["rules"]).labels(rules)


def drifts(rules: str) -> Counter:
    help = "Comparisons that found the kernel's rules changed by another program."
    return metrics.counter("hardway_proxy_rules_drifts_total", help, ["rules"]).labels(rules)


class Changes:
    """Counts the changes of one kind, `service` or `endpoint`, and the objects that wait for a sync."""

    def __init__(self, kind: str) -> None:
        self._total = metrics.counter(f"{_RULES}_{kind}_changes_total", f"Changes of {kind}s.")
        self._pending = metrics.gauge(
            f"{_RULES}_{kind}_changes_pending", "Changed objects that wait for a sync."
        )
        self._keys: set[str] = set()

    def add(self, key: str) -> None:
        self._keys.add(key)
        self._total.inc()
        self._pending.set(len(self._keys))

    def taken_up(self) -> None:
        self._keys.clear()
        self._pending.set(0)
