"""`--trace-objects`: a stored object names the span that wrote it (see componentbase/tracing/objects.py).

The annotations belong to the server, like `resourceVersion`. A client's values are dropped before anything
looks at the object, and the new ones are added after everything has. So they have no field manager, raise no
generation, and never turn a write that changes nothing into one that does.
"""

from __future__ import annotations

import time

from apimachinery.objects import Object
from apimachinery.scheme import Kind
from componentbase import tracing
from componentbase.tracing import objects

WITHOUT_CONSEQUENCES = frozenset({"events", "leases"})
MAX_ANNOTATION_BYTES = 256 * 1024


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


def stamp(kind: Kind, obj: Object) -> None:
    """Note the current span in an object that is about to be stored."""
    traceparent = tracing.current()
    if not traceparent or kind.resource in WITHOUT_CONSEQUENCES:
        return
    annotations = (obj["metadata"].get("annotations") or {}) | objects.stamp(traceparent, time.time())
    size = sum(len(key) + len(value.encode()) for key, value in annotations.items())
    if size <= MAX_ANNOTATION_BYTES:  # else no later update would be valid
        obj["metadata"]["annotations"] = annotations
