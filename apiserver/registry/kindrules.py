"""Applies the rules of a kind to an object that is about to be written.

The registry is the same for all kinds. What makes a pod differ from a ConfigMap is in the kind's `Strategy`,
which has three sorts of rules. They run in this order, between mutating and validating admission:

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

from apimachinery import errors, field, objects
from apimachinery.api import ObjectMeta
from apimachinery.errors import Cause
from apimachinery.objects import Object
from apimachinery.schema.encode import complete
from apimachinery.scheme import Kind
from apiserver.registry import gated, metadata
from apiserver.registry.call import Call

CHECKED_BY_HANDLER = ("binding", "finalize", "ephemeralcontainers", "resize")
"""Subresources that change what a plain update may not. Their handlers have applied their own rules."""


def prepare_create(kind: Kind, obj: Object, now: float) -> None:
    gated.drop_disabled_fields(kind, obj)
    kind.strategy.prepare_create(obj)
    kind.strategy.stamp(obj, None, objects.format_time(now))
    complete(kind, obj)  # adds the empty fields that Go's encoder always writes


def validate_create(kind: Kind, obj: Object) -> list[Cause]:
    return [*metadata.causes(obj, kind), *gated.causes_in_force(kind, kind.strategy.validate(obj))]


def check_update_target(call: Call, new: Object) -> None:
    """Check that an update is for the object in its URL, and names a version if it must. Raises 400, 422."""
    kind = call.kind
    metadata.check_namespace(kind, new, call.namespace)
    metadata.check_name(new, call.name)
    # An update without a version overwrites whatever is stored. Not every kind permits that.
    new_metadata: ObjectMeta = new["metadata"]
    is_unconditional = new_metadata.get("resourceVersion") in (None, "", "0")
    if is_unconditional and not kind.strategy.allow_unconditional_update:
        why = "Invalid value: 0: must be specified for an update"
        cause = Cause("FieldValueInvalid", why, "metadata.resourceVersion")
        raise errors.invalid(kind.group, kind.resource, call.name, [cause])


def prepare_update(call: Call, new: Object, old: Object, now: float) -> None:
    strategy = call.kind.strategy
    complete(call.kind, new)  # first, or a missing empty field would look like a change
    gated.drop_disabled_fields(call.kind, new, old, call.subresource)
    if call.subresource == "approval":
        strategy.approval_prepare_update(new, old)
    elif call.subresource == "status":
        strategy.status_prepare_update(new, old)
    elif call.subresource not in CHECKED_BY_HANDLER:
        strategy.prepare_update(new, old)
    strategy.stamp(new, old, objects.format_time(now))
    # The generation counts changes of what the user wants, and the user did not choose the pod's node.
    if call.subresource != "binding":
        metadata.bump_generation(call.kind, new, old, call.subresource)


def validate_update(call: Call, new: Object, old: Object) -> list[Cause]:
    causes = _find_update_faults(call, new, old)
    if causes and not call.kind.is_custom:  # those have a finer rule, in extensions/ratcheting.py
        causes = _ratchet(call, causes, old)
    return causes


def _ratchet(call: Call, causes: list[Cause], old: Object) -> list[Cause]:
    """Tolerate the faults that the stored object has too, each as often as it has them.

    An earlier release may have stored what is invalid today. Such an object must not be frozen: nobody could
    remove its finalizers. Indexes do not count, because an item moves when one before it is removed.
    """
    remaining = Counter(map(_without_indexes, validate_create(call.kind, old)))
    remaining |= Counter(map(_without_indexes, _find_update_faults(call, old, old)))
    ratcheted = []
    for cause in causes:
        fault = _without_indexes(cause)
        ratcheted.append(field.tolerated(cause) if remaining[fault] > 0 else cause)
        remaining[fault] -= 1
    return ratcheted


def _without_indexes(cause: Cause) -> tuple[str, str]:
    return re.sub(r"\[\d+\]", "[]", cause.field), cause.message


def _find_update_faults(call: Call, new: Object, old: Object) -> list[Cause]:
    strategy = call.kind.strategy
    causes = metadata.update_causes(new, old, call.kind)
    if call.subresource == "approval":
        causes += strategy.approval_validate_update(new, old)
    elif call.subresource == "status":
        causes += strategy.status_validate_update(new, old)
    elif call.subresource not in CHECKED_BY_HANDLER:
        causes += strategy.update_causes(new, old)
    return gated.causes_in_force(call.kind, causes, old)


def warn_of_tolerated(call: Call, causes: list[Cause]) -> list[Cause]:
    """Send the faults that the stored object had already as warnings. Returns the others."""
    if not causes:
        return causes
    call.warn([cause.message for cause in causes if cause.reason == field.TOLERATED])
    return [cause for cause in causes if cause.reason != field.TOLERATED]


def find_update_warnings(call: Call, new: Object, old: Object) -> Iterable[str]:
    if call.subresource in ("status", "approval"):
        return call.kind.strategy.status_warnings(new, old)
    if call.subresource in CHECKED_BY_HANDLER:
        return ()
    return call.kind.strategy.warnings(new, old)
