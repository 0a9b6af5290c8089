"""`--trace-objects`: a stored object names the span that wrote it (see componentbase/tracing/objects.py).

The annotations belong to the server, like `resourceVersion`. A client's values are dropped before anything
looks at the object, and the new ones are added after everything has. So they have no field manager, raise no
generation, and never turn a write that changes nothing into one that does.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any

from apimachinery.objects import Object
from apimachinery.scheme import Kind
from componentbase import tracing
from componentbase.tracing import objects, spans

MAX_ANNOTATION_BYTES = 256 * 1024
_BOOKKEEPING = frozenset({"managedFields", "resourceVersion", "generation", "observedGeneration"})
# Any other value may be a secret, so a span has only the name of its field.
_SHOWN_VALUES = frozenset({"nodeName", "phase", "podIP", "replicas", "readyReplicas", "availableReplicas"})


def keep_stored(new: Object, old: Object | None) -> None:
    """Give `new` the trace annotations of `old`, whatever the client has sent."""
    fields = new["metadata"]
    sent = fields.get("annotations") or {}
    stored = (old["metadata"].get("annotations") or {}) if old else {}
    annotations = {key: value for key, value in sent.items() if key not in objects.ANNOTATIONS}
    annotations |= {key: stored[key] for key in objects.ANNOTATIONS if key in stored}
    if annotations:
        fields["annotations"] = annotations
    else:
        fields.pop("annotations", None)


def stamp(kind: Kind, obj: Object, old: Object | None = None) -> None:
    """Note the current span in an object that is about to be stored, and its changes in the span."""
    traceparent = tracing.current()
    if not traceparent or not kind.has_consequences:
        return
    span = spans.current_span()
    if old is None:
        span.set(key=obj["metadata"]["name"])  # the request does not have a generated name
    changes = changed_fields(old, obj) if old else ()
    span.set(**{objects.CHANGES: " ".join(changes)})
    annotations = (obj["metadata"].get("annotations") or {}) | objects.stamp(traceparent, time.time())
    size = sum(len(key) + len(value.encode()) for key, value in annotations.items())
    if size <= MAX_ANNOTATION_BYTES:  # else no later update would be valid
        obj["metadata"]["annotations"] = annotations


def name_source(operation: Callable[..., Any]) -> None:
    """Let the request's span name the operation that serves it."""
    spans.current_span().runs(operation)


def changed_fields(old: Object, new: Object) -> Iterator[str]:
    """The fields that differ, two levels deep, such as `spec.replicas=3`. A condition is `Ready=True`."""
    for part in _differing_keys(old, new):
        before, after = old.get(part, {}), new.get(part, {})
        has_fields = isinstance(before, dict) and isinstance(after, dict)
        if part not in ("metadata", "spec", "status") or not has_fields:
            yield part
            continue
        for name in _differing_keys(before, after):
            value = after.get(name, "none")
            if (part, name) == ("status", "conditions"):
                earlier = _conditions(before)
                yield from (each for each in _conditions(after) if each not in earlier)
            elif name in _SHOWN_VALUES and isinstance(value, int | str):
                yield f"{part}.{name}={value}"
            else:
                yield f"{part}.{name}"


def _differing_keys(old: Object, new: Object) -> list[str]:
    return [key for key in new | old if key not in _BOOKKEEPING and old.get(key) != new.get(key)]


def _conditions(status: Object) -> list[str]:
    conditions = status.get("conditions")
    if not isinstance(conditions, list):  # a custom object may have anything there
        return []
    return [f"{each.get('type')}={each.get('status')}" for each in conditions if isinstance(each, dict)]
