"""Rules for objects of every kind: metadata, owners, finalizers, namespaces and quotas."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.objects import AnyObject
from hardway.chaos.simulation.judges.history import LAG, Change, History, describe
from hardway.chaos.simulation.judges.rules.common import (
    Findings,
    claim_names,
    is_deleted_by_user,
    node_of,
)
from hardway.chaos.simulation.user.actions import FINALIZER, WIDGETS

DEFINITION = "CustomResourceDefinition"
FOREGROUND = "foregroundDeletion"
REQUEST_TIMEOUT = 60.0  # seconds for which an API server works on a write
DISCOVERY_LAG = 60.0  # seconds until the garbage collector knows of a change to a CRD


def metadata_is_kept(change: Change, history: History) -> Iterator[str]:
    old, new = change.old, change.new
    if sum(bool(owner.get("controller")) for owner in o.owner_references(change.object)) > 1:
        yield "has two controllers"
    if not change.is_update:
        return
    if o.uid(old) != o.uid(new) or o.created_at(old) != o.created_at(new):
        yield "was overwritten by another object of its name"
    if o.is_terminating(old) and not o.is_terminating(new):
        yield "lost its deletionTimestamp"
    if o.generation(new) < o.generation(old):
        yield f"went back from generation {o.generation(old)} to {o.generation(new)}"
    is_workload = "template" in o.spec(new)
    if is_workload and old["spec"] != new["spec"] and o.generation(old) == o.generation(new):
        yield "has a new spec, but the same generation"
    if is_workload and old["spec"] != new["spec"] and o.status(old) != o.status(new):
        yield "got a new spec and a new status in one write"


def deletion_is_final(change: Change, history: History) -> Iterator[str]:
    if change.old is not None:
        return
    for earlier in history.recent_changes(change.kind, REQUEST_TIMEOUT):
        if earlier.new is None and o.uid(earlier.old) == o.uid(change.new):
            yield f"is back with the UID that it had until revision {earlier.revision}"


def finalizers_hold(change: Change, history: History) -> Iterator[str]:
    if change.old is None or FINALIZER not in o.finalizers(change.old):
        return
    is_held = change.new is not None and FINALIZER in o.finalizers(change.new)
    if not is_held and not history.was_asked(
        "patch", change.kind, o.namespace(change.old), o.name(change.old)
    ):
        yield f"is no longer held by the finalizer {FINALIZER}, which the user has not removed"


def _definition_changed_lately(history: History) -> bool:
    verbs = ("create", "patch", "delete")
    return any(
        history.was_asked(verb, DEFINITION, name=WIDGETS.qualified, lag=DISCOVERY_LAG) for verb in verbs
    )


def served_versions(history: History) -> list[str]:
    """The API versions in which widgets are served."""
    definition = history.get(DEFINITION, WIDGETS.qualified)
    versions = definition["spec"]["versions"] if definition else []
    return [f"{WIDGETS.group}/{version['name']}" for version in versions if version["served"]]


def _has_unserved_owner(obj: AnyObject, history: History) -> bool:
    """The garbage collector cannot look up such an owner, so it leaves the object alone."""
    widgets = [owner for owner in o.owner_references(obj) if owner["kind"] == WIDGETS.kind]
    return any(owner["apiVersion"] not in served_versions(history) for owner in widgets)


def deletion_has_a_cause(change: Change, history: History) -> Iterator[str]:
    """For the kinds that only the user and the garbage collector delete."""
    if not change.begins_deletion or is_deleted_by_user(change.old, history):
        return
    if change.kind == WIDGETS.kind:
        definition = history.get(DEFINITION, WIDGETS.qualified)
        if definition is None or o.is_terminating(definition) or _definition_changed_lately(history):
            return
    references = o.owner_references(change.old)
    if not references:
        yield "was deleted, although it has no owner and nobody asked for that"
    for reference in references:
        # A version that is not served any more gives a 404, just as a missing owner does.
        if reference["kind"] == WIDGETS.kind and _definition_changed_lately(history):
            continue
        owner = history.by_uid(reference["uid"])
        if owner is not None and not o.is_terminating(owner):
            yield f"was deleted, although its owner {describe(owner)} lives"


def _dependents(owner: AnyObject, history: History) -> Iterator[tuple[AnyObject, AnyObject]]:
    """Each dependent, with its reference to the owner."""
    for obj in history.everything():
        for reference in o.owner_references(obj):
            if reference["uid"] == o.uid(owner):
                yield obj, reference


def propagation_is_obeyed(change: Change, history: History) -> Iterator[str]:
    """An owner stays until its dependents are orphaned or, in the foreground, gone."""
    if change.new is not None or not {FOREGROUND, "orphan"} & set(o.finalizers(change.old)):
        return
    # A second deletion may change the policy, and a patch may remove the finalizer.
    namespace = history.get("Namespace", o.namespace(change.old))
    target = (change.kind, o.namespace(change.old), o.name(change.old))
    is_overruled = history.was_asked("Background", *target) or history.was_asked("patch", *target)
    if namespace is None or o.is_terminating(namespace) or is_overruled:
        return
    for dependent, reference in _dependents(change.old, history):
        is_custom = WIDGETS.kind in (change.kind, dependent["kind"])
        if is_custom and (_definition_changed_lately(history) or _has_unserved_owner(dependent, history)):
            continue
        # The garbage collector may not know of a new dependent yet.
        is_new = any(
            o.uid(earlier.object) == o.uid(dependent)
            and reference not in o.owner_references(earlier.old or {})
            for earlier in history.recent_changes(dependent["kind"])
        )
        if not is_new and (reference.get("blockOwnerDeletion") or "orphan" in o.finalizers(change.old)):
            yield f"was removed while it still owned {describe(dependent)}"


def namespace_is_emptied(change: Change, history: History) -> Iterator[str]:
    """Admission reads namespaces from a cache, so an object may slip in for a moment."""
    if change.kind == "Namespace" and change.new is None:
        for obj in history.everything():
            if o.namespace(obj) == o.name(change.old):
                yield f"was removed while it contained {describe(obj)}"
    if change.old is None and o.namespace(change.new):
        versions = [
            each for each in history.recent_objects("Namespace") if o.name(each) == o.namespace(change.new)
        ]
        if all(o.is_terminating(version) for version in versions):
            yield "was created in a namespace that is deleted"


def garbage_is_collected(history: History) -> Findings:
    for obj in history.everything():
        if o.is_terminating(obj) or _has_unserved_owner(obj, history):
            continue
        for reference in o.owner_references(obj):
            owner = history.by_uid(reference["uid"])
            if owner is None or (o.is_terminating(owner) and FOREGROUND in o.finalizers(owner)):
                yield obj, f"still belongs to the deleted {reference['kind']} {reference['name']}"


def deletions_finish(history: History) -> Findings:
    for obj in history.everything():
        if o.is_terminating(obj) and not _is_held(obj, history):
            yield obj, f"is still terminating, with the finalizers {list(o.finalizers(obj))}"


def _is_held(obj: AnyObject, history: History) -> bool:
    """True if a terminating object rightly waits. If it waits for another object, that one is judged."""
    if FINALIZER in o.finalizers(obj):
        return True
    if obj["kind"] in ("Namespace", DEFINITION):
        in_namespace = [other for other in history.everything() if o.namespace(other) == o.name(obj)]
        content = in_namespace if obj["kind"] == "Namespace" else history.all(WIDGETS.kind)
        return bool(content) and all(o.is_terminating(other) for other in content)
    if obj["kind"] == "PersistentVolume":
        return o.status(obj).get("phase") == "Bound"
    if obj["kind"] == "PersistentVolumeClaim":
        return any(
            node_of(pod) and o.name(obj) in claim_names(pod) for pod in history.all("Pod", o.namespace(obj))
        )
    if FOREGROUND in o.finalizers(obj):
        return any(reference.get("blockOwnerDeletion") for _, reference in _dependents(obj, history))
    return False


def namespaces_are_equipped(history: History) -> Findings:
    for namespace in history.living("Namespace"):
        if history.get("ServiceAccount", "default", o.name(namespace)) is None:
            yield namespace, "has no default ServiceAccount"
    for quota in history.living("ResourceQuota"):
        if "used" not in o.status(quota):
            yield quota, "reports no usage"


def quota_is_enforced(change: Change, history: History) -> Iterator[str]:
    """Admission charges a creation before it is stored. So a quota that has long been full admits nothing."""
    resource = f"{change.kind.lower()}s"
    for quota in history.all("ResourceQuota", o.namespace(change.object)):
        hard, used = (o.dig(quota, "status", part, resource) for part in ("hard", "used"))
        is_full = hard and used and int(used) >= int(hard)
        if change.old is None and is_full and history.unchanged_for(quota) > LAG:
            yield f"was created, although the quota has {used} of {hard} {resource} in use"


def lease_is_respected(change: Change, history: History) -> Iterator[str]:
    if not change.is_update:
        return
    holder, successor = (lease["spec"].get("holderIdentity") for lease in (change.old, change.new))
    is_election = o.name(change.new) in ("kube-scheduler", "kube-controller-manager")
    age = history.unchanged_for(change.old)
    if is_election and holder and successor and holder != successor:
        duration = change.old["spec"]["leaseDurationSeconds"]
        if age < duration - LAG:
            yield f"was taken from its holder {age:.0f} s after a renewal for {duration} s"
