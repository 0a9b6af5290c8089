"""Decides what a DELETE does: remove the object now, or mark it and wait for grace period and finalizers.

Pure. The decisions are those of Kubernetes' generic registry (`BeforeDelete`,
`deletionFinalizersForGarbageCollection`) and of the grace period in the pod strategy.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.request.options import DeleteOptions

ORPHAN, FOREGROUND = "orphan", "foregroundDeletion"
CLEANUP = "customresourcecleanup.apiextensions.k8s.io"


@dataclass(frozen=True, slots=True)
class DeletePlan:
    """The decision: `remove` deletes the key, `mark` writes `obj` instead, `keep` changes nothing because the
    object is already being deleted. With `mark_first`, `remove` writes `obj` before it deletes the key.
    """

    action: Literal["remove", "mark", "keep"]
    obj: Object
    mark_first: bool = False


def check_preconditions(kind: Kind, obj: Object, uid: str = "", version: str = "") -> None:
    """Raises 409 if the object does not have this uid and resourceVersion; "" accepts any."""
    fields = obj["metadata"]
    pairs = (
        ("UID", uid, fields.get("uid", "")),
        ("ResourceVersion", version, fields["resourceVersion"]),
    )
    for label, wanted, found in pairs:
        if wanted and wanted != found:
            why = f"Precondition failed: {label} in precondition: {wanted}, {label} in object meta: {found}"
            raise errors.conflict(kind.group, kind.resource, fields["name"], why)


def plan(kind: Kind, stored: Object, options: DeleteOptions, now: float) -> DeletePlan:
    """Decide what to do with the stored object; `now` in Unix seconds."""
    fields = dict(stored["metadata"])
    obj = {**stored, "metadata": fields}  # nothing below is changed in place, only replaced
    if not kind.expires:  # the garbage collector ignores them, so its finalizer would stay
        _set_finalizers(kind, fields, options.propagation)
    _keep_until_cleaned(kind, fields)
    grace = _grace_seconds(kind, obj, options)
    deleting = "deletionTimestamp" in fields
    if deleting:
        left = fields.get("deletionGracePeriodSeconds", 0)
        if grace is None or (grace >= left and left > 0):
            grace = left
    grace = grace or 0
    waits = bool(fields.get("finalizers")) or _holds(kind, obj)
    if grace == 0 and not waits:
        if kind.strategy.default_grace_seconds and fields.get("deletionGracePeriodSeconds") != 0:
            # Watchers see every pod terminate before it is gone. Operators rely on that event.
            _mark(fields, now, 0)
            return DeletePlan("remove", obj, mark_first=True)
        return DeletePlan("remove", obj)
    if deleting and fields.get("deletionGracePeriodSeconds", 0) == grace:
        changed = fields.get("finalizers") != stored["metadata"].get("finalizers")
        return DeletePlan("mark" if changed else "keep", obj)
    generation = fields.get("generation")
    _mark(fields, now, grace)
    if kind.group == "apiextensions.k8s.io":
        del fields["deletionGracePeriodSeconds"]
        if generation:
            fields["generation"] = generation
        obj["status"] = _terminating_crd_status(obj.get("status") or {}, now)
    if kind.group == "" and kind.resource == "namespaces":
        del fields["deletionGracePeriodSeconds"]
        obj["status"] = {**(obj.get("status") or {}), "phase": "Terminating"}
    return DeletePlan("mark", obj)


def _terminating_crd_status(status: Object, now: float) -> Object:
    """A CRD has the condition Terminating from the moment of its deletion. Its controller updates it."""
    pending = {
        "type": "Terminating",
        "status": "True",
        "lastTransitionTime": o.format_time(now),
        "reason": "InstanceDeletionPending",
        "message": "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon",
    }
    others = [each for each in status.get("conditions") or () if each.get("type") != "Terminating"]
    return {**status, "conditions": [*others, pending]}


def _mark(fields: Object, now: float, grace: int) -> None:
    """Set deletion time and grace period. A shorter grace period counts from the first deletion request."""
    start = now
    if "deletionTimestamp" in fields:
        start = o.parse_time(fields["deletionTimestamp"]) - fields.get("deletionGracePeriodSeconds", 0)
    elif fields.get("generation"):
        fields["generation"] += 1
    end = start + grace
    if end < now:
        # The shorter period is over already. One second keeps the deletion graceful, so the kubelet ends it.
        end = now
        grace = min(grace, 1)
    fields["deletionTimestamp"] = o.format_time(end)
    fields["deletionGracePeriodSeconds"] = grace


def is_finished(kind: Kind, obj: Object) -> bool:
    """True if a marked object can be removed: it has no finalizer and no grace period left."""
    fields = obj["metadata"]
    if "deletionTimestamp" not in fields or fields.get("finalizers") or _holds(kind, obj):
        return False
    return not fields.get("deletionGracePeriodSeconds")


def _holds(kind: Kind, obj: Object) -> bool:
    """True for a namespace that still has `spec.finalizers`. The namespace controller removes them."""
    if kind.group or kind.resource != "namespaces":
        return False
    return bool((obj.get("spec") or {}).get("finalizers"))


def _set_finalizers(kind: Kind, fields: Object, propagation: str) -> None:
    """Set the finalizers for the propagation policy. They tell the garbage collector what to do."""
    finalizers = [
        name for name in fields.get("finalizers") or [] if not propagation or name not in (ORPHAN, FOREGROUND)
    ]
    if not propagation and not any(name in (ORPHAN, FOREGROUND) for name in finalizers):
        propagation = kind.strategy.default_propagation
    if propagation == "Orphan" and ORPHAN not in finalizers:
        finalizers.append(ORPHAN)
    elif propagation == "Foreground" and FOREGROUND not in finalizers:
        finalizers.append(FOREGROUND)
    if finalizers:
        fields["finalizers"] = finalizers
    else:
        fields.pop("finalizers", None)


def _keep_until_cleaned(kind: Kind, fields: Object) -> None:
    """Keep a CustomResourceDefinition until extensions/controller.py has deleted its instances."""
    if kind.group != "apiextensions.k8s.io" or "deletionTimestamp" in fields:
        return
    finalizers = fields.get("finalizers") or []
    if CLEANUP not in finalizers:
        fields["finalizers"] = [*finalizers, CLEANUP]


def _grace_seconds(kind: Kind, obj: Object, options: DeleteOptions) -> int | None:
    """The grace period in seconds. None: the request names none, and the object is already being deleted."""
    if not kind.strategy.default_grace_seconds:
        return 0
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    if not spec.get("nodeName") or status.get("phase") in ("Succeeded", "Failed"):
        return 0
    if options.grace_seconds is not None:
        return options.grace_seconds
    if "deletionTimestamp" in obj["metadata"]:
        return None
    default = kind.strategy.default_grace_seconds
    return max(int(spec.get("terminationGracePeriodSeconds", default)), 0)
