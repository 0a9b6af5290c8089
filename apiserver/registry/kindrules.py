"""Applies the rules of a kind to an object that is about to be written.

The registry is the same for all kinds. What makes a pod differ from a ConfigMap is in the kind's `Strategy`,
which has its defaults and three sorts of rules. Those run in this order, between the phases of admission:

1. *prepare* silently sets what is not the client's to decide: a new pod is always Pending.
2. *validate* finds what is wrong. It finds all faults, so that the user can repair them in one go.
3. *warnings* finds what is allowed but unwise.

Each subresource has its own set, so that a kubelet may write a pod's status and not its spec.

This module is pure. Upstream: `BeforeCreate` and `BeforeUpdate` in `registry/rest`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable

from apimachinery import field, objects
from apimachinery.errors import Cause, StatusError
from apimachinery.kinds.common import restore
from apimachinery.objects import Object
from apimachinery.schema.decode import decode, definition_of
from apimachinery.schema.encode import complete
from apimachinery.schema.units import in_units_of
from apimachinery.scheme import Kind
from apiserver.registry import gated, metadata
from apiserver.registry.call import Call


def set_defaults(kind: Kind, obj: Object, old: Object | None) -> None:
    kind.strategy.default(obj)
    if old is not None:
        complete(kind, obj)  # the stored object has its empty fields, and their lack would look like a change


def prepare_create(kind: Kind, obj: Object, now: float) -> None:
    kind.strategy.default(obj)  # again, for the generated name and for what built-in plugins have added
    gated.drop_disabled_fields(kind, obj)
    kind.strategy.prepare_create(obj)
    kind.strategy.stamp(obj, None, objects.format_time(now))
    complete(kind, obj)  # adds the empty fields that Go's encoder always writes


def prepare_update(call: Call, new: Object, old: Object, now: float) -> None:
    kind = call.kind
    if call.subresource in ("status", "approval"):
        _keep_all_but_status(kind, new, old)
    elif "status" in kind.subresources:
        restore(new, old, "status")
    gated.drop_disabled_fields(kind, new, old, call.subresource)
    kind.strategy.rules_for(call.subresource).prepare(new, old)
    kind.strategy.stamp(new, old, objects.format_time(now))
    metadata.bump_generation(kind, new, old, call.subresource)


def _keep_all_but_status(kind: Kind, new: Object, old: Object) -> None:
    """Built-in kinds let such a write change metadata too, unless their strategy says otherwise."""
    for name in [*new, *old]:
        if name not in ("metadata", "status"):
            restore(new, old, name)
    if kind.is_custom:
        kept = dict(old["metadata"])
        restore(kept, new["metadata"], "managedFields")
        new["metadata"] = kept
        return
    for name in kind.strategy.status_keeps_metadata:
        restore(new["metadata"], old["metadata"], name)
    if "labels" in old["metadata"] and "labels" not in new["metadata"]:
        kind.strategy.default(new)  # a Job without labels takes those of its template, which is back now


def validate(call: Call, obj: Object, old: Object | None) -> list[Cause]:
    """The faults of a creation or an update. Those of an update may be `field.tolerated`."""
    if old is None:
        return _find_creation_faults(call.kind, obj)
    causes = _find_update_faults(call, obj, old)
    if causes and not call.kind.is_custom:  # those have a finer rule, in extensions/ratcheting.py
        current = _as_if_stored_today(call.kind, old, obj)
        confirmed = {cause.field for cause in _find_update_faults(call, obj, current)}
        return _ratchet(call, [cause for cause in causes if cause.field in confirmed], old)
    return causes


def _as_if_stored_today(kind: Kind, old: Object, new: Object) -> Object:
    """A default that an earlier release did not set must not look like the change of an immutable field.

    Nor must the same quantity in another unit.
    """
    try:
        current, _ = decode(kind, old, strict="Ignore")
    except StatusError:
        return old
    if definition := definition_of(kind.group, kind.version, kind.kind):
        current = in_units_of(new, current, ["ref", definition])
    kind.strategy.default(current)
    return complete(kind, current)


def _find_creation_faults(kind: Kind, obj: Object) -> list[Cause]:
    return [*metadata.causes(obj, kind), *gated.causes_in_force(kind, kind.strategy.validate(obj))]


def _find_update_faults(call: Call, new: Object, old: Object) -> list[Cause]:
    causes = metadata.update_causes(new, old, call.kind)
    causes += call.kind.strategy.rules_for(call.subresource).validate(new, old)
    return gated.causes_in_force(call.kind, causes, old)


def _ratchet(call: Call, causes: list[Cause], old: Object) -> list[Cause]:
    """Tolerate the faults that the stored object has too, each as often as it has them.

    An earlier release may have stored what is invalid today. Such an object must not be frozen: nobody could
    remove its finalizers. Indexes do not count, because an item moves when one before it is removed.
    """
    remaining = Counter(map(_without_indexes, _find_creation_faults(call.kind, old)))
    # Other subresources refuse some objects whatever is sent: a static pod can never be resized.
    if call.subresource in ("", "status", "approval"):
        remaining |= Counter(map(_without_indexes, _find_update_faults(call, old, old)))
    ratcheted = []
    for cause in causes:
        fault = _without_indexes(cause)
        ratcheted.append(field.tolerated(cause) if remaining[fault] > 0 else cause)
        remaining[fault] -= 1
    return ratcheted


def _without_indexes(cause: Cause) -> tuple[str, str]:
    return re.sub(r"\[\d+\]", "[]", cause.field), cause.message


def warn_of_tolerated(call: Call, causes: list[Cause]) -> list[Cause]:
    """Send the faults that the stored object had already as warnings. Returns the others."""
    if not causes:
        return causes
    call.warn([cause.message for cause in causes if cause.reason == field.TOLERATED])
    return [cause for cause in causes if cause.reason != field.TOLERATED]


def find_warnings(call: Call, obj: Object, old: Object | None) -> Iterable[str]:
    if old is None:
        return call.kind.strategy.warnings(obj, None)
    return call.kind.strategy.rules_for(call.subresource).warnings(obj, old)
