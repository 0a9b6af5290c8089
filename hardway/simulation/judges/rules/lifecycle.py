"""Rules for objects of every kind: metadata, owners, finalizers and deletions."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from apimachinery import objects as o
from apimachinery.objects import AnyObject
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules import disks, excuses
from hardway.simulation.judges.rules.common import (
    POD_CONTROLLERS,
    Findings,
    Objections,
    claim_names,
    is_by_user,
    node_of,
)
from hardway.simulation.storage.objects import DRIVER, SIDECARS
from hardway.simulation.user.actions import CUSTOM_RESOURCES, RESOURCES, WIDGETS

DEFINITION = "CustomResourceDefinition"
FOREGROUND = "foregroundDeletion"
COLLECTOR = "generic-garbage-collector"
REQUEST_TIMEOUT = 60.0  # seconds for which an API server works on a write
DISCOVERY_LAG = 60.0  # seconds until the garbage collector knows of a change to a CRD
PROBE = "judges"
"""The name of the ConfigMap that the judges write to. Their requests to delete it must have no effect."""
USER_KINDS = (
    *("ConfigMap", "Secret", "Service", "Namespace", "Node", "PodDisruptionBudget", "ResourceQuota"),
    *("Deployment", "StatefulSet", "DaemonSet", "CronJob", "ReplicationController"),
    *("PersistentVolume", "PersistentVolumeClaim", "HorizontalPodAutoscaler"),
)
"""The kinds that only the user deletes, either directly or by deleting their owner or namespace."""
CHANGED_DEFINITION = Case("the garbage collector may not know yet that a CRD has changed")


def metadata_is_kept(change: Change, history: History) -> Objections:
    yield JUDGED
    old, new = change.old, change.new
    if sum(bool(owner.get("controller")) for owner in o.owner_references(change.object)) > 1:
        yield "has two controllers"
    if not change.is_update:
        return
    if o.uid(old) != o.uid(new) or o.created_at(old) != o.created_at(new):
        yield "was overwritten by another object with the same name"
    if o.is_terminating(old) and not o.is_terminating(new):
        yield "lost its deletionTimestamp"
    if o.generation(new) < o.generation(old):
        yield f"went back from generation {o.generation(old)} to {o.generation(new)}"
    is_workload = change.kind in (*POD_CONTROLLERS, "Deployment")
    if is_workload and old["spec"] != new["spec"] and o.generation(old) == o.generation(new):
        yield "has a new spec, but the same generation"
    if is_workload and old["spec"] != new["spec"] and o.status(old) != o.status(new):
        yield "got a new spec and a new status in one write"


def deletion_is_final(change: Change, history: History) -> Objections:
    if change.old is not None:
        return
    seconds = history.lag + REQUEST_TIMEOUT
    if not any(history.recent_namesakes(change.kind, o.key(change.new), seconds)):
        return
    earlier = history.recent_changes_of(change.new, seconds)
    # If etcd's response is lost, the API server retries the create, and the deletion may happen in between.
    is_repeated = any(each.old is None and each.writer is change.writer for each in earlier)
    yield excuses.LATE_REQUEST if is_repeated else JUDGED
    if earlier:
        yield f"is back with the UID that it had until revision {earlier[0].revision}"


def _finalizers_of_user(obj: AnyObject) -> set[str]:
    domains = {name: name.partition("/")[0] for name in o.finalizers(obj)}
    ours = ("kubernetes.io", "k8s.io", FOREGROUND, "orphan", "external-attacher")
    return {name for name, domain in domains.items() if not domain.endswith(ours)}


def _may_edit_finalizers(change: Change) -> bool:
    writer = change.writer
    return is_by_user(change) and (writer.method == "PUT" or b"finalizers" in writer.body)


def finalizers_hold(change: Change, history: History) -> Objections:
    if change.old is None or not _finalizers_of_user(change.old):
        return
    yield JUDGED
    if not _may_edit_finalizers(change):
        for name in sorted(_finalizers_of_user(change.old) - _finalizers_of_user(change.new or {})):
            yield f"is no longer held by the finalizer {name}, which the user has not removed"


def _is_set_by_kubelet(label: str) -> bool:
    return "kubernetes.io/" in label or label.startswith(DRIVER)


def _settings_of_user(obj: AnyObject) -> dict[str, object]:
    spec = o.spec(obj)
    if obj["kind"] != "Node":
        return {f"spec.{name}": value for name, value in spec.items()}
    taints = [taint for taint in spec.get("taints", []) if "kubernetes.io/" not in taint["key"]]
    labels = {key: value for key, value in o.labels(obj).items() if not _is_set_by_kubelet(key)}
    return {"taints": taints, "labels": labels, "spec.unschedulable": bool(spec.get("unschedulable"))}


def settings_of_user_stay(change: Change, history: History) -> Objections:
    """Check that no daemon overwrites the user's settings, for example by writing from a stale copy."""
    if not change.is_update or is_by_user(change) or change.writer.path.endswith("/scale"):
        return
    yield JUDGED
    before, after = _settings_of_user(change.old), _settings_of_user(change.new)
    for name in sorted(before.keys() | after.keys()):
        if before.get(name) != after.get(name):
            yield f"had its {name} changed by {change.writer.name}"


# -- custom resources ----------------------------------------------------------------------------------------


def _defines(definition: AnyObject, kind: str) -> bool:
    return bool(definition["spec"]["names"]["kind"] == kind)


def served_versions(history: History, kind: str = WIDGETS.kind) -> list[str]:
    """Return the API versions in which a custom resource is currently served."""
    return [
        f"{definition['spec']['group']}/{version['name']}"
        for definition in history.all(DEFINITION)
        if _defines(definition, kind)
        for version in definition["spec"]["versions"]
        if version["served"]
    ]


def is_custom(api_version: str) -> bool:
    """Return True if an API version belongs to a custom resource.

    Built-in groups either have no dot or are known to our clients.
    """
    group = api_version.rpartition("/")[0]
    return "." in group and group not in _BUILT_IN_GROUPS


_BUILT_IN_GROUPS = {resource.group for resource in RESOURCES.values() if resource not in CUSTOM_RESOURCES}


def _has_unserved_owner(obj: AnyObject, history: History) -> bool:
    """Return True if an object's owner has an API version that is not served.

    The garbage collector cannot look up such an owner, so it leaves the object alone.
    """
    custom = [owner for owner in o.owner_references(obj) if is_custom(owner["apiVersion"])]
    return any(owner["apiVersion"] not in served_versions(history, owner["kind"]) for owner in custom)


def _unless_definition_changed(kinds: Sequence[str], history: History) -> Case:
    """Return an excuse if the CRD of one of `kinds` changed recently, and JUDGED otherwise.

    An API version that is no longer served returns 404, just like a missing object.
    """
    seconds = history.lag_of("controllers") + DISCOVERY_LAG
    changed = [change.object for change in history.recent_changes(DEFINITION, seconds)]
    if history.now - seconds < history.restored_at:
        changed += history.all(DEFINITION)
    return CHANGED_DEFINITION if any(_defines(each, kind) for each in changed for kind in kinds) else JUDGED


# -- deletions -----------------------------------------------------------------------------------------------


def deletion_has_a_cause(change: Change, history: History) -> Objections:
    """Check that whoever deleted an object had a valid reason to do so.

    Pod deletions by workload controllers, the node controller and the scheduler have their own rules.
    """
    obj, deleter = change.old, change.writer.name
    if not change.begins_deletion or deleter == COLLECTOR:
        return
    if deleter == SIDECARS:
        yield JUDGED
        if not disks.is_disposable(obj):
            yield "was deleted by its provisioner, although it is bound or retained"
    elif deleter == "namespace-controller":
        yield JUDGED
        if all(
            map(_exists_undeleted, history.recent_namesakes("Namespace", o.namespace(obj) or o.name(obj)))
        ):
            yield "was deleted by the namespace controller, although its namespace is not terminating"
    elif is_by_user(change):
        yield JUDGED
        if describe(obj) == f"ConfigMap default/{PROBE}":
            yield "was deleted by a dry run, or despite a precondition"
    elif change.kind in USER_KINDS or (change.kind == "Pod" and deleter == "kubelet"):
        yield JUDGED
        yield f"was deleted by {deleter}, although nobody requested that"
    elif is_custom(obj["apiVersion"]):
        yield JUDGED
        if all(
            _exists_undeleted(each)
            for each in history.recent_objects(DEFINITION)
            if _defines(each, change.kind)
        ):
            yield f"was deleted by {deleter}, although its CRD still exists"


def _exists_undeleted(obj: AnyObject | None) -> bool:
    return obj is not None and not o.is_terminating(obj)


def only_garbage_is_collected(change: Change, history: History) -> Objections:
    if not change.begins_deletion or change.writer.name != COLLECTOR:
        return
    obj = change.old
    references = o.owner_references(obj)
    yield _unless_definition_changed([reference["kind"] for reference in references], history)
    if not references:
        yield "was collected as garbage, although it has no owner"
    for reference in references:
        owner = history.by_uid(reference["uid"])
        if _exists_undeleted(owner):
            yield f"was deleted, although its owner {describe(owner)} still exists"


def ownerless_pods_stay(change: Change, history: History) -> Objections:
    if not change.begins_deletion or change.writer.name not in POD_CONTROLLERS.values():
        return
    yield JUDGED
    # A StatefulSet deletes by name, so it may delete a newer pod with the same name.
    namesakes = history.recent_namesakes("Pod", o.key(change.old))
    if not any(pod and o.owner_references(pod) for pod in namesakes):
        yield f"was deleted by {change.writer.name}, although it has no owner"


def _dependents(owner: AnyObject, history: History) -> Iterator[tuple[AnyObject, AnyObject]]:
    """Yield each dependent of an owner, together with the owner reference that points to the owner."""
    for obj in history.everything():
        for reference in o.owner_references(obj):
            if reference["uid"] == o.uid(owner):
                yield obj, reference


def propagation_is_obeyed(change: Change, history: History) -> Objections:
    """Check that an owner stays until its dependents are orphaned or, in a foreground deletion, deleted."""
    if change.new is not None or not {FOREGROUND, "orphan"} & set(o.finalizers(change.old)):
        return
    # A second deletion may change the policy, and the user may remove the finalizer.
    if change.writer.method in ("DELETE", "") or _may_edit_finalizers(change):
        return
    dependents = list(_dependents(change.old, history))
    yield _unless_definition_changed([change.kind, *(obj["kind"] for obj, _ in dependents)], history)
    for dependent, reference in dependents:
        # The garbage collector may not know of a new dependent yet.
        earlier = [each.old or {} for each in history.recent_changes_of(dependent)]
        is_known = all(reference in o.owner_references(version) for version in earlier)
        must_wait = reference.get("blockOwnerDeletion") or "orphan" in o.finalizers(change.old)
        if is_known and must_wait and not _has_unserved_owner(dependent, history):
            yield f"was removed while it still owned {describe(dependent)}"


def garbage_is_collected(history: History) -> Findings:
    for obj in history.everything():
        if not o.owner_references(obj) or o.is_terminating(obj) or _has_unserved_owner(obj, history):
            continue
        for reference in o.owner_references(obj):
            owner = history.by_uid(reference["uid"])
            if owner is None or (o.is_terminating(owner) and FOREGROUND in o.finalizers(owner)):
                yield obj, f"still belongs to the deleted {reference['kind']} {reference['name']}"


def deletions_finish(history: History) -> Findings:
    for obj in history.everything():
        if o.is_terminating(obj) and not _is_held(obj, history):
            yield obj, f"is still terminating, with the finalizers {list(o.finalizers(obj))}"


def grace_period(obj: AnyObject, history: History) -> float:
    return float(o.meta(obj).get("deletionGracePeriodSeconds") or 0)


def _is_held(obj: AnyObject, history: History) -> bool:
    """Return True if a terminating object has a valid reason to still exist.

    If it is waiting for another object, the rules check that object instead.
    """
    if _finalizers_of_user(obj):
        return True
    if obj["kind"] in ("Namespace", DEFINITION):
        in_namespace = [other for other in history.everything() if o.namespace(other) == o.name(obj)]
        # A namespace's pods are deleted first, and all other objects wait for them.
        in_namespace = history.all("Pod", o.name(obj)) or in_namespace
        content = in_namespace if obj["kind"] == "Namespace" else history.all(obj["spec"]["names"]["kind"])
        return bool(content) and all(o.is_terminating(other) for other in content)
    if obj["kind"] == disks.ATTACHMENT or o.dig(obj, "spec", "csi", "driver") == DRIVER:
        return True  # `disks.py` checks the work of the sidecars
    if obj["kind"] == "PersistentVolume":
        return o.status(obj).get("phase") == "Bound"
    if obj["kind"] == "PersistentVolumeClaim":
        return any(
            node_of(pod) and o.name(obj) in claim_names(pod) for pod in history.all("Pod", o.namespace(obj))
        )
    if FOREGROUND in o.finalizers(obj):
        return any(reference.get("blockOwnerDeletion") for _, reference in _dependents(obj, history))
    return False
