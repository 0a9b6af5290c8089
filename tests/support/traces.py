"""A receiver of OTLP that has none of our code: grpcio's server with OpenTelemetry's own service."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import componentbase.grpcfork  # noqa: F401

# isort: split
import grpc
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc

from componentbase import tracing


@dataclass(frozen=True)
class Received:
    name: str
    trace: str
    id: str
    parent: str
    seconds: float
    error: str
    attributes: dict[str, Any]  # with those of its resource


class Receiver(trace_service_pb2_grpc.TraceServiceServicer):
    def __init__(self) -> None:
        self.endpoint = ""
        self.spans: list[Received] = []

    def Export(self, request: Any, context: Any) -> Any:
        for group in request.resource_spans:
            for span in (span for scope in group.scope_spans for span in scope.spans):
                pairs = [*group.resource.attributes, *span.attributes]
                attributes = {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in pairs}
                ids = (span.trace_id.hex(), span.span_id.hex(), span.parent_span_id.hex())
                seconds = (span.end_time_unix_nano - span.start_time_unix_nano) / 1e9
                self.spans.append(Received(span.name, *ids, seconds, span.status.message, attributes))
        return trace_service_pb2.ExportTraceServiceResponse()


@contextlib.contextmanager
def receiving(host: str = "127.0.0.1", port: int = 0) -> Iterator[Receiver]:
    receiver = Receiver()
    with ThreadPoolExecutor(1) as pool:
        server = grpc.server(pool)
        trace_service_pb2_grpc.add_TraceServiceServicer_to_server(receiver, server)
        receiver.endpoint = f"{host}:{server.add_insecure_port(f'{host}:{port}')}"
        server.start()
        try:
            yield receiver
        finally:
            server.stop(None).wait()


@contextlib.contextmanager
def traced(rate_per_million: int = 0) -> Iterator[list[Received]]:
    """Turn tracing on in this process. After the block, the list has all spans in the order of their ends."""
    with receiving() as receiver:
        tracing.setup("test", tracing.Config(receiver.endpoint, rate_per_million))
        try:
            yield receiver.spans
        finally:
            tracing.shut_down(timeout=60)
