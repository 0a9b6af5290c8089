"""The server's metrics, with CoreDNS' names, labels and buckets, so that its dashboards and alerts work."""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

from prometheus_client import Counter, Histogram

from apimachinery.ipfamilies import host_port
from componentbase import metrics

_SIZES = (0, 100, 200, 300, 400, 511, 1023, 2047, 4095, 8291, 16e3, 32e3, 48e3, 64e3)
_SECONDS = [0.00025 * 2**step for step in range(16)]
_TYPES = frozenset({
    "A", "AAAA", "MX", "SOA", "CNAME", "PTR", "TXT", "NS", "SRV", "DS", "DNSKEY", "RRSIG", "NSEC", "NSEC3",
    "HTTPS", "SVCB", "AXFR", "IXFR", "ANY",
})  # fmt: skip
_ZONE = ("server", "zone", "view")
_CACHE = ("server", "zones", "view")

build_info = metrics.gauge("coredns_build_info", "1, with the version.", ["version", "revision", "goversion"])
plugin_enabled = metrics.gauge("coredns_plugin_enabled", "1 for each plugin of a zone.", [*_ZONE, "name"])
panics = metrics.counter("coredns_panics_total", "Queries that ended in an unexpected exception.")
failed_reloads = metrics.counter("coredns_reload_failed_total", "Reads of a Corefile that was wrong.")
programming_seconds = metrics.histogram(
    "coredns_kubernetes_dns_programming_duration_seconds",
    "Seconds from the change of a pod to that of its records.",
    ["service_kind"],
    [0.001 * 2**step for step in range(20)],
)

_requests = metrics.counter(
    "coredns_dns_requests_total", "DNS requests.", [*_ZONE, "proto", "family", "type"]
)
_dnssec_requests = metrics.counter("coredns_dns_do_requests_total", "Requests with the DO bit.", _ZONE)
_responses = metrics.counter("coredns_dns_responses_total", "Response codes.", [*_ZONE, "rcode", "plugin"])
_duration = metrics.histogram(
    "coredns_dns_request_duration_seconds", "Seconds each request took.", _ZONE, _SECONDS
)
_request_size = metrics.histogram(
    "coredns_dns_request_size_bytes", "Size of the request.", [*_ZONE, "proto"], _SIZES
)
_response_size = metrics.histogram(
    "coredns_dns_response_size_bytes", "Size of the response.", [*_ZONE, "proto"], _SIZES
)

cache_requests = metrics.counter("coredns_cache_requests_total", "Lookups in the cache.", _CACHE)
cache_hits = metrics.counter("coredns_cache_hits_total", "Cache hits.", [*_CACHE, "type"])
cache_misses = metrics.counter("coredns_cache_misses_total", "Cache misses.", _CACHE)
cache_entries = metrics.gauge("coredns_cache_entries", "Elements in the cache.", [*_CACHE, "type"])

rejected = metrics.counter(
    "coredns_forward_max_concurrent_rejects_total", "Queries refused because too many were being forwarded."
)
all_upstreams_down = metrics.counter(
    "coredns_forward_healthcheck_broken_total", "Queries for which no upstream server was healthy."
)
_proxy_seconds = metrics.histogram(
    "coredns_proxy_request_duration_seconds",
    "Seconds each forwarded request took.",
    ["proxy_name", "to", "rcode"],
    _SECONDS,
)
_proxy_failures = metrics.counter(
    "coredns_proxy_healthcheck_failures_total", "Failed health checks.", ["proxy_name", "to"]
)
# CoreDNS 1.11 has replaced these by the two above. Its mixin still queries them.
_forward_requests = metrics.counter("coredns_forward_requests_total", "Forwarded requests.", ["to"])
_forward_responses = metrics.counter("coredns_forward_responses_total", "Their responses.", ["to", "rcode"])
_forward_seconds = metrics.histogram(
    "coredns_forward_request_duration_seconds",
    "Seconds each forwarded request took.",
    ["to", "rcode"],
    _SECONDS,
)
_forward_failures = metrics.counter(
    "coredns_forward_healthcheck_failures_total", "Failed health checks.", ["to"]
)


def server_label(host: str, port: int) -> str:
    return "dns://" + host_port("" if host == "0.0.0.0" else host, port)


def count_forwarded(to: str, rcode: str, seconds: float) -> None:
    _proxy_seconds.labels("forward", to, rcode).observe(seconds)
    _forward_seconds.labels(to, rcode).observe(seconds)
    _forward_requests.labels(to).inc()
    _forward_responses.labels(to, rcode).inc()


def count_failed_check(to: str) -> None:
    _proxy_failures.labels("forward", to).inc()
    _forward_failures.labels(to).inc()


class Request(NamedTuple):
    """What the labels say about a request."""

    server: str
    zone: str
    tcp: bool
    ipv6: bool
    type: str
    wants_dnssec: bool


class Series(NamedTuple):
    """The metrics for one kind of request and response."""

    counters: list[Counter]
    request_size: Histogram
    response_size: Histogram
    seconds: Histogram

    def observe(self, request_size: int, response_size: int, seconds: float) -> None:
        for counter in self.counters:
            counter.inc()
        self.request_size.observe(request_size)
        self.response_size.observe(response_size)
        self.seconds.observe(seconds)


# The cache is needed because looking up labels costs more than resolving a query.
@lru_cache(maxsize=1024)
def series(request: Request, rcode: str, plugin: str) -> Series:
    """Rare types are counted together."""
    zone = request.server, request.zone, ""
    proto = "tcp" if request.tcp else "udp"
    kind = request.type if request.type in _TYPES else "other"
    counters = [
        _requests.labels(*zone, proto, "2" if request.ipv6 else "1", kind),
        _responses.labels(*zone, rcode, plugin),
    ]
    if request.wants_dnssec:
        counters.append(_dnssec_requests.labels(*zone))
    return Series(
        counters,
        _request_size.labels(*zone, proto),
        _response_size.labels(*zone, proto),
        _duration.labels(*zone),
    )
