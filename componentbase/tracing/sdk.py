"""The one file that uses OpenTelemetry's SDK. It is imported only when tracing is on.

Finished spans wait in a bounded queue, and a thread of the SDK sends them. If the collector is absent or
slow, the oldest spans are dropped. The daemon never waits for it.
"""

from __future__ import annotations

import logging
import socket
import threading
import time
from collections.abc import Mapping
from types import CodeType, FrameType
from typing import Any

import componentbase.grpcfork  # noqa: F401

# isort: split
from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import SpanLimits, TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.sampling import ALWAYS_ON

from componentbase.tracing.config import Config

log = logging.getLogger(__name__)

MAX_QUEUED_SPANS = 4096
MAX_ATTRIBUTE_LENGTH = 512
SEND_EVERY_MS = 1000
COMPLAIN_EVERY = 60.0
# A proxy that is meant for image pulls must not get the spans for localhost.
CHANNEL_OPTIONS: Any = (("grpc.enable_http_proxy", 0),)

Attributes = Mapping[str, str | int | float | bool]


class Recording:
    """One span of the SDK."""

    def __init__(self, span: trace.Span) -> None:
        self._span = span
        ids = span.get_span_context()
        self.traceparent = f"00-{ids.trace_id:032x}-{ids.span_id:016x}-01"

    def set(self, attributes: Attributes) -> None:
        self._span.set_attributes(attributes)

    def set_source(self, module: str, code: CodeType, line: int) -> None:
        self._span.set_attributes(_source(module, code, line))

    def fail(self, reason: str) -> None:
        self._span.set_status(trace.StatusCode.ERROR, reason[:MAX_ATTRIBUTE_LENGTH])

    def end(self) -> None:
        self._span.end()


class Recorder:
    """Makes the spans of one daemon, and exports them."""

    def __init__(self, service: str, config: Config, instance: str) -> None:
        self.config = config
        host = socket.gethostname()
        identity = {"service.name": service, "service.instance.id": instance or host, "host.name": host}
        self._provider = TracerProvider(
            sampler=ALWAYS_ON,  # `spans.resume` has decided, so that other work costs nothing
            resource=Resource.create(identity),
            shutdown_on_exit=False,
            span_limits=SpanLimits(max_attribute_length=MAX_ATTRIBUTE_LENGTH),
        )
        exporter = OTLPSpanExporter(config.endpoint, insecure=True, channel_options=CHANNEL_OPTIONS)
        self._provider.add_span_processor(BatchSpanProcessor(exporter, MAX_QUEUED_SPANS, SEND_EVERY_MS))
        self._tracer = self._provider.get_tracer("hardway")
        library_log = logging.getLogger("opentelemetry")
        library_log.handlers = [_Complaints(logging.WARNING)]
        library_log.propagate = False

    def start(
        self, name: str, traceparent: str, attributes: Attributes, caller: FrameType, age: float = 0.0
    ) -> Recording:
        """A span that began `age` seconds ago. `traceparent` is valid, or "" for a root."""
        source = _source(caller.f_globals["__name__"], caller.f_code, caller.f_lineno)
        # A request is what the conventions call a server span. Tools draw their maps of services from these.
        is_request = "http.request.method" in attributes or "rpc.system" in attributes
        span = self._tracer.start_span(
            name,
            _context_of(traceparent),
            trace.SpanKind.SERVER if is_request else trace.SpanKind.INTERNAL,
            attributes={**attributes, **source},
            start_time=time.time_ns() - int(age * 1e9),
        )
        return Recording(span)

    def close(self, timeout: float) -> None:
        # The SDK would wait 30 s for an absent collector, and its limit cannot be set.
        closing = threading.Thread(target=self._provider.shutdown, name="tracing", daemon=True)
        closing.start()
        closing.join(timeout)


class _Complaints(logging.Handler):
    """The SDK logs each attempt that fails and each span that it drops. We pass on one line a minute."""

    _quiet_until = float("-inf")

    def emit(self, record: logging.LogRecord) -> None:
        now = time.monotonic()
        if now >= self._quiet_until:
            self._quiet_until = now + COMPLAIN_EVERY
            log.warning("Failed to export traces", extra={"err": record.getMessage()})


def _context_of(traceparent: str) -> Context:
    if not traceparent:
        return Context()
    _, trace_id, span_id, flags = traceparent.split("-")
    parent = trace.SpanContext(int(trace_id, 16), int(span_id, 16), False, trace.TraceFlags(int(flags, 16)))
    return trace.set_span_in_context(trace.NonRecordingSpan(parent), Context())


def _source(module: str, code: CodeType, line: int) -> Attributes:
    """The place in the source. The path is that in the repository, wherever the program is installed."""
    ending = "/__init__.py" if code.co_filename.endswith("/__init__.py") else ".py"
    return {
        "code.file.path": module.replace(".", "/") + ending,
        "code.function.name": code.co_qualname,
        "code.line.number": line,
    }
