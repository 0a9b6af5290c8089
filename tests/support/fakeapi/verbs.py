"""The verbs of the fake API, with the rules that our daemons rely on."""

from __future__ import annotations

import itertools
from collections.abc import AsyncGenerator

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.patch import merge, strategic
from apimachinery.schema.table import load
from kubeclient.resources import GVR, NAMESPACES, PODS
from tests.support.fakeapi.store import Selection, Store, Watch, path_of

START = "2026-01-01T00:00:00Z"
PROTECTED = ("deletionTimestamp", "deletionGracePeriodSeconds", "creationTimestamp")
FINALIZER_OF_POLICY = {"Foreground": "foregroundDeletion", "Orphan": "orphan"}


class Verbs(Store):
    """Each verb raises StatusError as the real server does."""

    def __init__(self) -> None:
        super().__init__()
        self._numbers = itertools.count(1)

    def _get(self, gvr: GVR, namespace: str, name: str) -> Object:
        found = self.objects.get(path_of(gvr, namespace, name))
        if found is None:
            raise errors.not_found(gvr.group, gvr.resource, name)
        return found

    def _list(self, selection: Selection, query: dict[str, str]) -> Object:
        found = self.select(selection)
        revision, _, last_path = query.get("continue", str(self.revision)).partition(":")
        self._require_history(int(revision))
        paths = [path for path in found if path > last_path]
        page = paths[: int(query.get("limit", 0)) or None]
        metadata = {"resourceVersion": revision}
        if page != paths:
            metadata["continue"] = f"{revision}:{page[-1]}"
        return {"kind": f"{selection.gvr.kind}List", "metadata": metadata, "items": [found[p] for p in page]}

    def _watch(self, selection: Selection, query: dict[str, str]) -> AsyncGenerator[bytes]:
        since = int(query.get("resourceVersion", 0))
        self._require_history(since)
        return self._stream(Watch(selection, since, self.history))

    def _create(self, gvr: GVR, namespace: str, body: Object) -> Object:
        metadata = body["metadata"]
        if gvr.namespaced:
            metadata["namespace"] = namespace
            if o.is_terminating(self.objects.get(path_of(NAMESPACES, "", namespace), {})):
                raise errors.forbidden(gvr.group, gvr.resource, o.name(body), "it is being terminated")
        if not metadata.get("name"):
            metadata["name"] = f"{metadata['generateName']}{next(self._numbers):05d}"
        if path_of(gvr, namespace, metadata["name"]) in self.objects:
            raise errors.already_exists(gvr.group, gvr.resource, metadata["name"])
        metadata.pop("uid", None)
        if gvr == PODS:
            body.setdefault("status", {"phase": "Pending"})
        return self._save(gvr, body)

    def _update(self, gvr: GVR, body: Object, subresource: str) -> Object:
        old = self._get(gvr, o.namespace(body), o.name(body))
        _check_preconditions(gvr, old, body["metadata"])
        new = _updated(old, body, subresource)
        if _content(new) == _content(old):
            return old
        if o.is_terminating(new) and not _has_finalizers(gvr, new) and not _is_on_a_node(gvr, new):
            self.remove(path_of(gvr, o.namespace(old), o.name(old)))
            return new
        return self._save(gvr, new)

    def _patch(self, gvr: GVR, old: Object, patch: Object, content_type: str, subresource: str) -> Object:
        if "strategic" in content_type:
            new = strategic.apply(old, patch, load().definition_of(gvr.group, gvr.version, gvr.kind))
        else:
            new = merge.apply(old, patch)
        return self._update(gvr, new, subresource)

    def _delete(self, gvr: GVR, namespace: str, name: str, options: Object) -> Object:
        obj = self._get(gvr, namespace, name)
        _check_preconditions(gvr, obj, options.get("preconditions") or {})
        if added := FINALIZER_OF_POLICY.get(options.get("propagationPolicy", "")):
            others = [finalizer for finalizer in o.finalizers(obj) if finalizer != added]
            obj = {**obj, "metadata": {**obj["metadata"], "finalizers": [*others, added]}}
        waits_for_kubelet = _is_on_a_node(gvr, obj) and options.get("gracePeriodSeconds") != 0
        if waits_for_kubelet or _has_finalizers(gvr, obj):
            return self._save(gvr, {**obj, "metadata": {"deletionTimestamp": START, **obj["metadata"]}})
        self.remove(path_of(gvr, namespace, name))
        return obj

    def _save(self, gvr: GVR, obj: Object) -> Object:
        """Create or replace an object, with the fields that the server sets."""
        path = path_of(gvr, o.namespace(obj), o.name(obj))
        old = self.objects.get(path)
        if old is None:
            uid = o.uid(obj) or f"uid-{next(self._numbers)}"
            metadata = {"creationTimestamp": START, **obj["metadata"], "uid": uid, "generation": 1}
        else:
            metadata = {**_fields_of(old, "creationTimestamp"), **obj["metadata"], "uid": o.uid(old)}
            if "generation" in old["metadata"]:  # a test may have recorded the object without one
                metadata["generation"] = o.generation(old) + (old.get("spec") != obj.get("spec"))
        new = {"apiVersion": gvr.api_version, "kind": gvr.kind, **obj, "metadata": metadata}
        return self.record(path, new)


def _fields_of(obj: Object, *fields: str) -> Object:
    """Those of these metadata fields that the object has."""
    return {field: obj["metadata"][field] for field in fields if field in obj["metadata"]}


def _check_preconditions(gvr: GVR, held: Object, wanted: Object) -> None:
    reasons = {
        "uid": "the UID in the precondition differs",
        "resourceVersion": "the object has been modified",
    }
    for field, reason in reasons.items():
        if field in wanted and wanted[field] != held["metadata"][field]:
            raise errors.conflict(gvr.group, gvr.resource, o.name(held), reason)


def _updated(old: Object, body: Object, subresource: str) -> Object:
    """The old object with those parts of the body that a write to this subresource may change."""
    if subresource == "status":
        annotations = {"annotations": o.annotations_of(body)} if o.annotations_of(body) else {}
        new = {**old, "metadata": old["metadata"] | annotations, "status": body.get("status")}
    elif subresource == "finalize":
        new = {**old, "spec": {**o.spec(old), "finalizers": body["spec"]["finalizers"]}}
    else:
        protected = _fields_of(old, *PROTECTED)
        new = {**body, "metadata": body["metadata"] | protected, "status": old.get("status")}
    return {part: value for part, value in new.items() if part != "status" or value}


def _content(obj: Object) -> Object:
    """An object without its counters and empty parts. An update that leaves this alone writes nothing."""
    counters = ("resourceVersion", "generation")
    metadata = {field: value for field, value in obj["metadata"].items() if value and field not in counters}
    return {part: value for part, value in obj.items() if value} | {"metadata": metadata}


def _has_finalizers(gvr: GVR, obj: Object) -> bool:
    return bool(o.finalizers(obj) or (gvr == NAMESPACES and o.spec(obj).get("finalizers")))


def _is_on_a_node(gvr: GVR, obj: Object) -> bool:
    return gvr == PODS and bool(o.spec(obj).get("nodeName"))
