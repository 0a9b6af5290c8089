"""The metrics of requests, with the names, labels and buckets of kube-apiserver.

As there, a request counts if it reaches the handler of a resource or a health check, or if flow control
drops it. One that is not authenticated, not authorized or for an unknown resource does not. So no client can
fill the memory with series for names of its choice. Upstream: `endpoints/metrics`.
"""

from __future__ import annotations

import time
from functools import lru_cache
from typing import Any, NamedTuple

from cryptography import x509
from prometheus_client import Gauge

from apiserver.flowcontrol.flow import LONG_RUNNING, is_long_running
from apiserver.registry import patching
from apiserver.request.info import RequestInfo
from apiserver.request.message import Request
from componentbase import metrics, series

HEALTH_CHECKS = ("/healthz", "/livez", "/readyz")
_METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE")
_HOUR = 3600
_DAY = 24 * _HOUR
_SLI_BOUNDS = (0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60)


class _Labels(NamedTuple):
    verb: str
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    scope: str = ""
    component: str = "apiserver"


REQUESTS = series.Counter("apiserver_request", "Finished requests.", (*_Labels._fields, "dry_run", "code"))
DURATION = series.Histogram(
    "apiserver_request_duration_seconds",
    "Time from a request to the end of its response.",
    (*_Labels._fields, "dry_run"),
    (0.005, 0.025, *_SLI_BOUNDS),
)
SLI_DURATION = series.Histogram(
    "apiserver_request_sli_duration_seconds",
    "Time of a request, without admission webhooks and the queues of flow control.",
    _Labels._fields,
    _SLI_BOUNDS,
)
SIZES = series.Histogram(
    "apiserver_response_sizes",
    "Bytes in the response to a get or a list.",
    _Labels._fields,
    [10**exponent for exponent in range(3, 10)],
)
CERTIFICATE_LIFETIMES = series.Histogram(
    "apiserver_client_certificate_expiration_seconds",
    "Remaining lifetime of the client's certificate, for each request.",
    (),
    [
        *(hours * _HOUR for hours in (0, 0.5, 1, 2, 6, 12)),
        *(days * _DAY for days in (1, 2, 4, 7, 30, 90, 180, 360)),
    ],
)
TERMINATIONS = metrics.counter(
    "apiserver_request_terminations",
    "Requests that the server dropped or cut off to protect itself.",
    (*_Labels._fields, "code"),
)
OPEN = metrics.gauge("apiserver_longrunning_requests", "Open watches and other streams.", _Labels._fields)
DEPRECATED_APIS = metrics.gauge(
    "apiserver_requested_deprecated_apis",
    "1 for each deprecated API that was requested.",
    ("group", "version", "resource", "subresource", "removed_release"),
)


class HighWaterMark:
    """The most requests that ran at once in this second or the last. A scrape alone would miss each burst."""

    def __init__(self) -> None:
        self.running = 0
        self._second = 0
        self._peak = 0
        self._previous_peak = 0

    def finish_one(self, now: float) -> None:
        """Every peak ends when a request finishes, so only that moment needs the clock."""
        if now >= self._second + 1:
            self._move_to(int(now))
        self._peak = max(self._peak, self.running)
        self.running -= 1

    def read(self, now: float) -> int:
        if now >= self._second + 1:
            self._move_to(int(now))
        return max(self.running, self._peak, self._previous_peak)

    def _move_to(self, second: int) -> None:
        self._previous_peak = self._peak if second == self._second + 1 else 0
        self._peak = 0
        self._second = second


READS_IN_FLIGHT = HighWaterMark()
WRITES_IN_FLIGHT = HighWaterMark()


class _RequestSeries(NamedTuple):
    """The series that one sort of request changes."""

    finished: series.Count
    duration: series.Distribution
    sli_duration: series.Distribution | None
    size: series.Distribution | None


class RequestMetrics:
    """Records finished requests. It works out the labels only once for each sort of request."""

    def __init__(self) -> None:
        self._series: dict[tuple[Any, ...], _RequestSeries] = {}
        self._served: set[tuple[str, ...]] = set()  # group, version, resource and subresource

    def record(self, request: Request, seconds: float, excused_seconds: float) -> None:
        info = request.info
        if request.open_gauge is not None:
            request.open_gauge.dec()
        if request.terminated:
            self._record_termination(request)
        if not request.status or not (request.routed or info.path in HEALTH_CHECKS):
            return
        resource = (info.group, info.version, info.resource or info.path, info.subresource)
        dry_run = _dry_run_label(info) if info.query else ""
        key = (
            resource,
            verb_label(request),
            info.verb == "deletecollection",
            not info.namespace,
            dry_run,
            request.status,
        )
        own = self._series.get(key)
        if own is None:
            own = _make_series(request, dry_run)
            self._series[key] = own
            self._served.add(resource)
        own.finished.value += 1
        own.duration.observe(seconds)
        if own.sli_duration is not None:
            own.sli_duration.observe(seconds - excused_seconds)
        if own.size is not None:
            own.size.observe(request.response_size)

    def _record_termination(self, request: Request) -> None:
        info = request.info
        labels = _make_labels(request)
        if (
            not request.routed
            and (info.group, info.version, info.resource, info.subresource) not in self._served
        ):
            labels = _Labels(labels.verb, scope=labels.scope)
        TERMINATIONS.labels(*labels, request.status).inc()
        if request.status == 429 and info.is_resource:
            REQUESTS.series[*labels, _dry_run_label(info), "429"].value += 1


def note_routed(request: Request, *, deprecated: bool) -> None:
    """Note that a request has reached the handler of a resource, and so is to be measured."""
    if request.routed:  # a handler starts again after it has waited for an authorization webhook
        return
    request.routed = True
    info = request.info
    if is_long_running(info):
        request.open_gauge = _open_requests(_make_labels(request))
        request.open_gauge.inc()
    if deprecated:
        DEPRECATED_APIS.labels(info.group, info.version, info.resource, info.subresource, "").set(1)
        request.annotations["k8s.io/deprecated"] = "true"


@lru_cache(1024)  # the library checks and converts the labels at each call
def _open_requests(labels: _Labels) -> Gauge:
    return OPEN.labels(*labels)


def note_client_certificate(der: bytes) -> None:
    CERTIFICATE_LIFETIMES.series[()].observe(_expiry_of(der) - time.time())


@lru_cache(4096)
def _expiry_of(der: bytes) -> float:
    return x509.load_der_x509_certificate(der).not_valid_after_utc.timestamp()


def verb_label(request: Request) -> str:
    """The verb in metrics and logs: the HTTP method, unless Kubernetes has a more exact word."""
    info = request.info
    if info.subresource in LONG_RUNNING:
        return "CONNECT"
    if info.verb in ("list", "watch"):
        return info.verb.upper()
    if info.verb == "patch" and patching.is_apply(request.headers.get("content-type", "")):
        return "APPLY"
    method: str = request.scope["method"]
    return method if method in _METHODS else "other"


def _make_labels(request: Request) -> _Labels:
    info = request.info
    if not info.is_resource:
        return _Labels(verb_label(request), subresource=info.path, component="")
    # A selector for one name gives a list a name too, but its path is still that of a collection.
    if info.verb not in ("list", "watch", "deletecollection"):
        scope = "resource"
    elif info.namespace:
        scope = "namespace"
    else:
        scope = "cluster"
    return _Labels(verb_label(request), info.group, info.version, info.resource, info.subresource, scope)


def _dry_run_label(info: RequestInfo) -> str:
    values = info.query.get("dryRun")
    if not values:
        return ""
    return "All" if set(values) == {"All"} else "invalid"


def _make_series(request: Request, dry_run: str) -> _RequestSeries:
    labels = _make_labels(request)
    has_size = request.info.is_resource and labels.verb in ("GET", "LIST")
    return _RequestSeries(
        REQUESTS.series[*labels, dry_run, str(request.status)],
        DURATION.series[*labels, dry_run],
        None if dry_run or labels.verb == "WATCH" else SLI_DURATION.series[labels],
        SIZES.series[labels] if has_size else None,
    )
