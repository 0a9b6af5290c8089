"""When the change happened that an EndpointSlice reports. The proxy and DNS measure their delay from it."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.api import EndpointSlice

ANNOTATION = "endpoints.kubernetes.io/last-change-trigger-time"


def trigger_time(old: EndpointSlice | None, new: EndpointSlice, started: float) -> float | None:
    """The Unix time. None if it is not new, or if it is from before the caller has `started`."""
    moment = _time_of(new)
    # After a pod is deleted, the time may be the earlier one of another pod.
    if old is not None and moment <= _time_of(old):
        return None
    return moment if moment >= int(started) else None  # the annotation has whole seconds


def _time_of(endpoint_slice: EndpointSlice) -> float:
    try:
        return o.parse_time(o.annotations_of(endpoint_slice).get(ANNOTATION))
    except ValueError:
        return 0.0
