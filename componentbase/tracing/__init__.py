"""Traces: where the time of one request went, across all daemons (upstream: component-base/tracing).

A *span* is one timed step. It has a parent, and all spans with a common root are a *trace*.

    with tracing.resume("syncPod", tracing.of(pod), pod=kobj(pod)):  # where work enters the daemon
        with tracing.span("PullImage", image=image):  # a step inside it, in any function that it calls
            ...

Inside a task the parent is implicit. Across a queue, a thread or a wire it travels as a *traceparent*, the
text of W3C's Trace Context: `current()` gives it, and `resume` or `record` takes it. "" means no trace.

Until `setup` is called, each function returns at once, and OpenTelemetry's SDK is not imported.
"""

from componentbase.tracing.config import Config
from componentbase.tracing.objects import delivery, of
from componentbase.tracing.spans import Span, begin, current, enabled, record, resume, setup, shut_down, span

__all__ = [
    "Config",
    "Span",
    "begin",
    "current",
    "delivery",
    "enabled",
    "of",
    "record",
    "resume",
    "setup",
    "shut_down",
    "span",
]
