"""Events of core/v1 and events.k8s.io/v1. Both are stored as core/v1."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from apimachinery import field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import Since, column
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy

# Names in core/v1 -> names in events.k8s.io/v1, where they differ.
_RENAMED = {
    "involvedObject": "regarding",
    "message": "note",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
    "reportingComponent": "reportingController",
}
_BACK = {new: old for old, new in _RENAMED.items()}


def _as_new(event: Object) -> Object:
    """The event in events.k8s.io/v1, which has no empty texts. core/v1 always writes the reporting ones."""
    out = {_RENAMED.get(key, key): value for key, value in event.items() if value != ""}
    return {**out, "apiVersion": "events.k8s.io/v1"}


def _as_core(event: Object) -> Object:
    """The event in core/v1. Unset times are null, as in Kubernetes: `kubectl --sort-by` needs the fields."""
    out: Object = {"firstTimestamp": None, "lastTimestamp": None}
    out |= {_BACK.get(key, key): value for key, value in event.items()}
    out.setdefault("involvedObject", {})
    out.setdefault("reportingComponent", "")
    out.setdefault("reportingInstance", "")
    return {**out, "apiVersion": "v1"}


MAX_TEXT, MAX_NOTE = 128, 1024


def _validate_core(event: Object) -> Iterator[Cause]:
    yield from _validate(event, "reportingComponent")


def _validate(event: Object, controller: str) -> Iterator[Cause]:
    """The rules for events of both groups, as core/v1. Events with an eventTime have the new style."""
    regarding, own = (event.get("involvedObject") or {}).get("namespace") or "", o.namespace(event)
    if event.get("eventTime"):
        if not regarding and own not in ("default", "kube-system"):
            yield _elsewhere(regarding)
        yield from _reporter(event, controller)
    elif (regarding or "default") != own:
        yield _elsewhere(regarding)


def _elsewhere(namespace: str) -> Cause:
    return field.invalid("involvedObject.namespace", namespace, "does not match event.namespace")


def _reporter(event: Object, controller: str) -> Iterator[Cause]:
    name = event.get("reportingComponent") or ""
    if not name:
        yield field.required(controller)
    yield from common.qualified(controller, name)
    for key in ("reportingInstance", "action", "reason"):
        value = event.get(key) or ""
        if not value:
            yield field.required(key)
        elif len(value.encode()) > MAX_TEXT:
            yield field.invalid(key, "", f"can have at most {MAX_TEXT} characters")
    if len((event.get("message") or "").encode()) > MAX_NOTE:
        yield field.invalid("message", "", f"can have at most {MAX_NOTE} characters")


def _validate_new(event: Object) -> Iterator[Cause]:
    """Validate a new-style event. The causes name the fields of core/v1, in which events are stored."""
    core = _as_core(event)
    yield from _validate(core, "reportingController")
    yield from _series(core)
    if not core.get("eventTime"):
        yield field.required("eventTime")
    if core.get("type") not in ("Normal", "Warning"):
        yield field.invalid("type", "", f"has invalid value: {core.get('type') or ''}")
    for name in ("firstTimestamp", "lastTimestamp", "count"):
        if core.get(name):
            yield field.invalid(name, "", "needs to be unset")
    if any((core.get("source") or {}).values()):
        yield field.invalid("source", "", "needs to be unset")


def _series(core: Object) -> Iterator[Cause]:
    series = core.get("series")
    if series is None:
        return
    if (series.get("count") or 0) < 2:
        yield field.invalid("series.count", "", "should be at least 2")
    if not series.get("lastObservedTime"):
        yield field.required("series.lastObservedTime")


_KEPT = (
    "involvedObject",
    "reason",
    "message",
    "source",
    "firstTimestamp",
    "lastTimestamp",
    "count",
    "type",
    "eventTime",
    "action",
    "related",
    "reportingComponent",
    "reportingInstance",
)


def _revalidate_new(new: Object, old: Object) -> Iterator[Cause]:
    core, before = _as_core(new), _as_core(old)
    yield from _validate(core, "reportingController")
    if core.get("series") != before.get("series"):
        yield from _series(core)


def _validate_new_update(new: Object, old: Object) -> Iterator[Cause]:
    """Only the series and the metadata of a new-style event can change."""
    core, before = _as_core(new), _as_core(old)
    for name in _KEPT:
        adds_or_removes = name == "related" and (name in core) != (name in before)  # the only pointer
        if adds_or_removes or (core.get(name) or None) != (before.get(name) or None):
            yield field.immutable(_RENAMED[name] if name == "reportingComponent" else name, core.get(name))


_OBJECT_FIELDS = ("kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath")


def _fields(event: Object) -> Mapping[str, str]:
    regarding = event.get("involvedObject") or event.get("regarding") or {}
    source = event.get("source") or event.get("deprecatedSource") or {}
    component = event.get("reportingComponent") or event.get("reportingController") or ""
    found = {f"involvedObject.{name}": str(regarding.get(name, "")) for name in _OBJECT_FIELDS}
    found["reason"] = event.get("reason", "")
    found["reportingComponent"] = component
    found["source"] = source.get("component") or component
    found["type"] = event.get("type", "")
    return found


def _fields_new(event: Object) -> Mapping[str, str]:
    renamed = {"involvedObject": "regarding", "reportingComponent": "reportingController"}
    out = {}
    for name, value in _fields(event).items():
        head, dot, rest = name.partition(".")
        out[renamed.get(head, head) + dot + rest] = value
    return out


def _last(event: Object) -> Since:
    if (series := event.get("series")) is not None:
        return Since(series.get("lastObservedTime"))
    last = event.get("lastTimestamp") or event.get("deprecatedLastTimestamp")
    return Since(last) if last else _first(event)


def _first(event: Object) -> Since:
    first = event.get("firstTimestamp") or event.get("deprecatedFirstTimestamp") or event.get("eventTime")
    return Since(first)


def _object(event: Object) -> str:
    regarding = event.get("involvedObject") or event.get("regarding") or {}
    name = regarding.get("name", "")
    kind = regarding.get("kind", "").lower()
    return f"{kind}/{name}" if name else kind


def _source(event: Object) -> str:
    source = event.get("source") or event.get("deprecatedSource") or {}
    component = (
        source.get("component") or event.get("reportingComponent") or event.get("reportingController") or ""
    )
    host = source.get("host") or event.get("reportingInstance") or ""
    return f"{component}, {host}" if host else component


def _subobject(event: Object) -> str:
    return str((event.get("involvedObject") or event.get("regarding") or {}).get("fieldPath", ""))


def _count(event: Object) -> int:
    if event.get("series") is not None:
        return int(event["series"].get("count", 0))
    return int(event.get("count") or event.get("deprecatedCount") or 1)


_COLUMNS = (
    column("Last Seen", _last),
    column("Type", common.text("type")),
    column("Reason", common.text("reason")),
    column("Object", _object),
    column("Subobject", _subobject, wide=True),
    column("Source", _source, wide=True),
    column("Message", lambda event: (event.get("message") or event.get("note") or "").strip()),
    column("First Seen", _first, wide=True),
    column("Count", _count, wide=True),
    replace(common.NAME, priority=1),
)

KINDS = (
    Kind(
        group="",
        version="v1",
        kind="Event",
        resource="events",
        namespaced=True,
        expires=True,
        has_consequences=False,
        short_names=("ev",),
        columns=_COLUMNS,
        strategy=Strategy(
            validate=_validate_core,
            fields=_fields,
            has_generation=False,
            allow_create_on_update=True,
        ),
        name_rule="path-segment",
    ),
    Kind(
        group="events.k8s.io",
        version="v1",
        kind="Event",
        resource="events",
        namespaced=True,
        expires=True,
        has_consequences=False,
        short_names=("ev",),
        columns=_COLUMNS,
        stored_version="v1",
        to_storage=_as_core,
        from_storage=_as_new,
        strategy=Strategy(
            validate=_validate_new,
            revalidate=_revalidate_new,
            validate_update=_validate_new_update,
            fields=_fields_new,
            has_generation=False,
            allow_create_on_update=True,
        ),
    ),
)
