"""Receives OTLP spans on the host's loopback interface, and writes each span to the collector's log.

Each host has a collector at the address that Kubernetes and etcd use by default. No span crosses the network,
which a user may be breaking on purpose, and a real daemon that replaces ours is traced too. Log rotation
limits the size, and `hardway story` and the console read the log like any other.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable, Iterator, Sequence

from google.protobuf.message import DecodeError
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.common.v1.common_pb2 import KeyValue
from opentelemetry.proto.trace.v1 import trace_pb2

from componentbase import daemon, wellknown
from componentbase.flags import Flags, Values
from componentbase.grpcwire.server import Caller, Server, Unary
from componentbase.grpcwire.status import Code, RpcError
from deploy.tracecollector.spans import Span

EXPORT = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
SCALARS = ("string_value", "int_value", "double_value", "bool_value")
MAX_TEXT = 512


def spans_in(request: ExportTraceServiceRequest, host: str) -> Iterator[Span]:
    for group in request.resource_spans:
        service = _attributes(group.resource.attributes).get("service.name", "unknown")
        for scope in group.scope_spans:
            for span in scope.spans:
                failed = span.status.code == trace_pb2.Status.STATUS_CODE_ERROR
                yield Span(
                    trace=span.trace_id.hex(),
                    id=span.span_id.hex(),
                    parent=span.parent_span_id.hex(),
                    name=span.name,
                    daemon=service,
                    host=host,
                    start=span.start_time_unix_nano / 1e9,
                    seconds=max(span.end_time_unix_nano - span.start_time_unix_nano, 0) / 1e9,
                    is_request=span.kind == trace_pb2.Span.SPAN_KIND_SERVER,
                    error=(span.status.message or "failed") if failed else "",
                    attributes=_attributes(span.attributes),
                )


def _attributes(pairs: Iterable[KeyValue]) -> dict[str, str]:
    """Convert a span's scalar attributes to truncated strings for display, dropping all others."""
    attributes = {}
    for pair in pairs:
        field = pair.value.WhichOneof("value") or ""
        if field in SCALARS:
            attributes[pair.key] = str(getattr(pair.value, field))[:MAX_TEXT]
    return attributes


async def export(message: bytes, caller: Caller) -> bytes:
    try:
        request = ExportTraceServiceRequest.FromString(message)
    except DecodeError as error:
        raise RpcError(Code.INVALID_ARGUMENT, str(error)) from None
    lines = [span.to_line() + "\n" for span in spans_in(request, socket.gethostname())]
    print("".join(lines), end="", flush=True)
    return b""  # an empty response means that all spans were accepted


async def run(values: Values) -> None:
    async with Server({EXPORT: Unary(export)}) as server:
        await server.listen("127.0.0.1", values.port)
        await asyncio.Event().wait()


def main(argv: Sequence[str]) -> int:
    flags = Flags("tracecollector", "Writes the spans of this host's daemons to stdout.")
    flags.port("port", wellknown.OTLP_PORT, "Port on 127.0.0.1 for OTLP over gRPC.")
    return daemon.main("tracecollector", flags, run, argv)
