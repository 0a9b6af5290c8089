"""The span of a request (upstream: apiserver/pkg/endpoints/filters/traces.go).

As upstream, only privileged clients may put a request into a trace of theirs. Else anybody could make the
server trace all that they send. `--trace-objects` gives that up for authenticated clients, so that the
controllers can continue a trace. It also begins a trace at each write of a person.
"""

from __future__ import annotations

from dataclasses import dataclass

from apimachinery.errors import StatusError
from apiserver.flowcontrol.flow import is_long_running
from apiserver.request.info import RequestInfo
from apiserver.request.message import STATE, App, Receive, Request, Scope, Send
from componentbase import tracing

PRIVILEGED = frozenset({"system:masters", "system:monitoring"})
WRITES = frozenset({"POST", "PUT", "PATCH", "DELETE"})


@dataclass(slots=True)
class Trace:
    """A step of the chain, right after authentication. It is in the chain only while tracing is on."""

    app: App
    trace_objects: bool

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request: Request = scope[STATE]
        if is_long_running(request.info):
            await self.app(scope, receive, send)
            return
        with self._open_span(request) as span:
            span.runs(type(self.app).__call__)  # until a handler of resources names itself
            try:
                await self.app(scope, receive, send)
            except StatusError as refusal:
                span.set(**{"http.response.status_code": refusal.code})
                raise
            if endpoint := scope.get("endpoint"):  # the router's choice for any other path
                span.runs(endpoint)
            span.set(**{"http.response.status_code": request.status})
            if request.named and not request.info.name:  # the path of a POST lacks it
                span.set(key=request.named)

    def _open_span(self, request: Request) -> tracing.Span:
        name = _span_name(request.method, request.info)
        attributes = {
            "http.request.method": request.method,
            "url.path": request.info.path,
            "user_agent.original": request.headers.get("user-agent", ""),
            "audit-id": request.audit_id,
        }
        traceparent = request.headers.get("traceparent", "") if self._is_trusted(request) else ""
        if self.trace_objects and not traceparent and _is_write_of_a_person(request):
            return tracing.begin(name, **attributes)
        return tracing.resume(name, traceparent, **attributes)

    def _is_trusted(self, request: Request) -> bool:
        if self.trace_objects and "system:authenticated" in request.user.groups:
            return True
        return not PRIVILEGED.isdisjoint(request.user.groups)


def _is_write_of_a_person(request: Request) -> bool:
    """Daemons, nodes and service accounts write all the time, and would bury the traces that matter."""
    is_write = request.method in WRITES and request.info.is_resource
    return is_write and not request.user.name.startswith("system:")


def _span_name(method: str, info: RequestInfo) -> str:
    """The path without names, so that requests of one kind have one span name."""
    if not info.is_resource:
        return method
    parts = ["apis", info.group] if info.group else ["api"]
    parts.append(info.version)
    if info.namespace:
        parts.append("namespaces/{:namespace}")
    parts.append(info.resource)
    if info.name:
        parts.append("{:name}")
    if info.subresource:
        parts.append(info.subresource)
    return f"{method} /{'/'.join(parts)}"
