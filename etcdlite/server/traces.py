"""Distributed tracing: etcd's flags, and a span for each unary call (upstream: embed/config_tracing.go)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from componentbase import tracing
from componentbase.flags import Flags, Values
from componentbase.grpcwire.server import Caller, Method, Unary
from componentbase.tracing.config import DEFAULT_ENDPOINT

OLD = "experimental-"  # the flags' prefix in etcd 3.5


def add_flags(flags: Flags) -> None:
    for prefix in ("", OLD):
        flags.boolean(f"{prefix}enable-distributed-tracing", False, "Send spans to a collector of OTLP.")
        flags.string(f"{prefix}distributed-tracing-address", DEFAULT_ENDPOINT, "The collector.")
        flags.string(f"{prefix}distributed-tracing-service-name", "etcd", "The same for all members.")
        flags.string(f"{prefix}distributed-tracing-instance-id", "", "Different for each member.")
        flags.integer(f"{prefix}distributed-tracing-sampling-rate", 0, "Traces per million calls.")


def setup(given: Values) -> None:
    """Turn tracing on if the flags ask for it. Raises ValueError."""

    def flag(name: str) -> Any:
        spelling = name if given.changed(name) else OLD + name
        return getattr(given, spelling.replace("-", "_"))

    if not flag("enable-distributed-tracing"):
        return
    fields = {
        "endpoint": flag("distributed-tracing-address"),
        "samplingRatePerMillion": flag("distributed-tracing-sampling-rate"),
    }
    service = flag("distributed-tracing-service-name")
    tracing.setup(service, tracing.Config.parse(fields), flag("distributed-tracing-instance-id"))


def with_spans(methods: Mapping[str, Method]) -> dict[str, Method]:
    """Streams get no span: a watch lasts for hours."""
    traced = dict(methods)
    if tracing.enabled():
        for path, method in methods.items():
            if isinstance(method, Unary):
                traced[path] = _with_span(path, method)
    return traced


def _with_span(path: str, method: Unary) -> Unary:
    name = path.removeprefix("/")
    service, _, method_name = name.partition("/")
    attributes = {"rpc.system": "grpc", "rpc.service": service, "rpc.method": method_name}

    async def handle(message: bytes, caller: Caller) -> bytes:
        traceparent = str(dict(caller.metadata).get("traceparent", ""))
        with tracing.resume(name, traceparent, **attributes) as span:
            span.runs(method.handler)
            return await method.handler(message, caller)

    return Unary(handle)
