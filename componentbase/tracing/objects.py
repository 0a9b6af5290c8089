"""How a trace passes from a write to those who watch the object (the idea of KEP-5915).

A watch event has no headers. So the API server stores the traceparent of a traced write in an annotation,
with the time of the write. The time ends the trace: an object is synced again and again while it lives, and
only what follows a write closely is its consequence.
"""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Mapping
from typing import Any

from componentbase.tracing import spans

TRACEPARENT = "tracing.k8s.io/traceparent"
TRACESTATE = "tracing.k8s.io/tracestate"
ANNOTATIONS = (TRACEPARENT, TRACESTATE)
CHANGES = "k8s.object.changes"  # attribute of a write's span: `FIELD` or `FIELD=VALUE`, separated by spaces
LIFETIME = 30.0  # seconds
_WRITTEN = re.compile(r"written=([0-9]{1,12}\.[0-9]{6})")


def stamp(traceparent: str, now: float) -> dict[str, str]:
    """The annotations of an object that is written now, in this span."""
    return {TRACEPARENT: traceparent, TRACESTATE: f"written={now:.6f}"}


def last_write(obj: Mapping[str, Any]) -> tuple[str, float]:
    """The traceparent and the time of the object's last traced write; ("", 0) if there was none."""
    metadata = obj.get("metadata") or {}
    stored = metadata.get("annotations") or {}
    written = _WRITTEN.fullmatch(stored.get(TRACESTATE, ""))
    if written is None:
        return "", 0.0
    return stored.get(TRACEPARENT, ""), float(written[1])


def of(obj: Mapping[str, Any]) -> str:
    """The traceparent of the write that has just changed this object, or ""."""
    if not spans.enabled():
        return ""
    traceparent, written = last_write(obj)
    if time.time() - written > LIFETIME:
        return ""
    return traceparent


def delivery(resource: str, old: Mapping[str, Any] | None, new: Mapping[str, Any] | None) -> spans.Span:
    """The span of a watch event. It begins when the API server has sent the object to etcd."""
    if new is None or not of(new):
        return spans.UNTRACED
    traceparent, written = last_write(new)
    if old is not None and last_write(old) == (traceparent, written):
        return spans.UNTRACED  # this write was not traced, and has kept the annotations of an earlier one
    name = new["metadata"]["name"]
    return spans.backdated(
        f"watch {resource}", traceparent, time.time() - written, sys._getframe(1), key=name
    )
