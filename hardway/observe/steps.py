"""Summarizes a trace as steps: its first span, API writes, container runtime calls and errors. No I/O.

All other spans (watch events, syncs, admission, Raft) show how a step came about, and each of them is
assigned to one step.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from componentbase.tracing.objects import CHANGES
from deploy.tracecollector.spans import Span

RUNTIME_CALLS = ("RunPodSandbox", "PullImage", "StartContainer", "StopContainer", "StopPodSandbox")
_VERBS = {"POST": "create", "PUT": "update", "PATCH": "update", "DELETE": "delete"}


@dataclass
class Step:
    """One step of a trace: an API write, a container runtime call or an error.

    `offset` is in seconds since the start of the trace. `changes` maps each changed field to its new value,
    or to "" if the value was not recorded.
    """

    daemon: str
    label: str
    source: str
    offset: float
    seconds: float
    error: str
    changes: dict[str, str] = field(default_factory=dict)


def is_retry(span: Span) -> bool:
    """Return True if the span is a write that lost a race (Conflict or AlreadyExists) and will be retried."""
    return bool(span.parent) and span.error in ("Conflict", "AlreadyExists")


def source_of(span: Span) -> str:
    function = span.attributes.get("code.function.name", "").rpartition(".<locals>.")[2]
    return f"{span.attributes.get('code.file.path', '')} {function}".strip()


def error_of(span: Span) -> str:
    if not span.error or is_retry(span):
        return ""
    return span.attributes.get("http.response.status_code", span.error)


def summarize(by_id: Mapping[str, Span]) -> tuple[list[Step], dict[str, int]]:
    """Return the steps of a trace, and a map from span ID to step index. The spans must be sorted by time."""
    first = next(iter(by_id.values()))
    with_failed_child = {span.parent for span in by_id.values() if span.error}
    steps: list[Step] = []
    index_of: dict[str, int] = {}
    open_updates: dict[tuple[str, str], int] = {}
    for span in by_id.values():
        caller = by_id.get(span.parent)
        if span is not first and not _is_step(span, caller, span.id in with_failed_child):
            continue
        step = _step_of(span, caller, first.start)
        if span.name in RUNTIME_CALLS:
            open_updates.clear()  # later writes report this call's effect, so they are new steps
        index = len(steps)
        if step.label.startswith("update ") and not step.error:
            # Merge a controller's consecutive updates of the same object into one step.
            index = open_updates.setdefault((step.daemon, step.label), index)
        if index == len(steps):
            steps.append(step)
        else:
            steps[index].changes |= step.changes
            steps[index].seconds = step.offset + step.seconds - steps[index].offset
        index_of[span.id] = index
    _assign_other_spans(by_id, index_of)
    return steps, index_of


def _is_step(span: Span, caller: Span | None, has_failed_child: bool) -> bool:
    if is_retry(span):
        return False
    if method := span.attributes.get("http.request.method"):
        is_refused_write = method in _VERBS and bool(span.error)
        return CHANGES in span.attributes or method == "DELETE" or is_refused_write
    is_part_of_request = caller is not None and caller.is_request and bool(caller.error)
    is_origin_of_error = bool(span.error) and not has_failed_child and not is_part_of_request
    return span.name in RUNTIME_CALLS or is_origin_of_error


def _step_of(span: Span, caller: Span | None, begin: float) -> Step:
    attributes = span.attributes
    step = Step(span.daemon, span.name, source_of(span), span.start - begin, span.seconds, error_of(span))
    if "url.path" in attributes:
        step.label = _describe_request(attributes)
        # Attribute the step to the client, because the API server only executed the request.
        step.daemon = attributes.get("user_agent.original", "").partition("/")[0] or "a client"
        if caller is not None:
            step.daemon, step.source = caller.daemon, source_of(caller)
    else:
        known = {**(caller.attributes if caller else {}), **attributes}
        step.label = f"{span.name} {known.get('pod') or known.get('key', '')}".rstrip()
    if not span.error:
        for change in attributes.get(CHANGES, "").split():
            name, _, value = change.partition("=")
            step.changes[name] = value
    return step


def _describe_request(attributes: Mapping[str, str]) -> str:
    """Return a short label for an API request, such as `create pods/web-1`."""
    method = attributes.get("http.request.method", "")
    parts = attributes["url.path"].strip("/").split("/")
    parts = parts[2:] if parts[0] == "api" else parts[3:]  # without group and version
    if len(parts) > 2 and parts[0] == "namespaces" and parts[2] not in ("status", "finalize"):
        parts = parts[2:]
    if "key" in attributes and len(parts) == 1:
        parts.append(attributes["key"])
    if parts[2:] == ["status"]:
        parts.pop()  # the changed fields already show that it is a status update
    return f"{_VERBS.get(method, method)} {'/'.join(parts) or attributes['url.path']}"


def _assign_other_spans(by_id: Mapping[str, Span], index_of: dict[str, int]) -> None:
    """Assign each remaining span to the first step that it caused, or otherwise to its parent's step."""
    for span_id, index in list(index_of.items()):
        parent = by_id[span_id].parent
        while parent in by_id and parent not in index_of:
            index_of[parent] = index
            parent = by_id[parent].parent
    for span in by_id.values():
        index_of.setdefault(span.id, index_of.get(span.parent, 0))
