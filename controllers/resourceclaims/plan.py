"""Decides which claims a pod needs, and when a claim is released or deleted. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from apimachinery import objects as o
from apimachinery import resourceclaims
from apimachinery.api import (
    Pod,
    PodResourceClaim,
    ResourceClaim,
    ResourceClaimConsumerReference,
    ResourceClaimTemplate,
)
from apimachinery.objects import Object
from controllers import pods

FINALIZER = resourceclaims.FINALIZER
POD_CLAIM = "resource.kubernetes.io/pod-claim-name"
"""Annotation of a claim that was created for a pod: the name of its entry in `spec.resourceClaims`."""
MAX_USERS = 256
MAX_PREFIX = 57  # with its random end, a name then fits into a label


def entries(pod: Pod) -> Sequence[PodResourceClaim]:
    return o.spec(pod).get("resourceClaims") or ()


def recorded(pod: Pod) -> Mapping[str, str | None]:
    """The claim of each entry, from the pod's status; None for an entry that needs no claim."""
    statuses = o.status(pod).get("resourceClaimStatuses") or ()
    return {each["name"]: each.get("resourceClaimName") for each in statuses}


def claims_of(pod: Pod) -> list[str]:
    """The names of all known claims that the pod uses."""
    return [reference.claim_name for reference in resourceclaims.all_references(pod) if reference.claim_name]


def is_done(pod: Pod) -> bool:
    """True if the pod will never run again, so that its reservations can be released."""
    return pods.is_finished(pod) or (o.is_terminating(pod) and not pods.node_name(pod))


@dataclass(frozen=True, slots=True)
class PodPlan:
    """The claims to create for a pod, and those to record in its status.

    `make` are entries that need a new claim; `found` are existing claims missing in the status.
    """

    make: tuple[PodResourceClaim, ...] = ()
    found: Mapping[str, str] | None = None


def compute_pod(pod: Pod, claims: Collection[ResourceClaim]) -> PodPlan:
    """Find the claims that a pod still needs. `claims` are those that it controls.

    A deleted claim is created again. One that was created before a crash is found by its annotation.
    """
    if o.is_terminating(pod) or is_done(pod):
        return PodPlan()
    names, make, found = recorded(pod), [], {}
    mine = {o.annotations_of(claim).get(POD_CLAIM, ""): o.name(claim) for claim in claims}
    held = {o.name(claim) for claim in claims}
    for entry in entries(pod):
        name = entry["name"]
        if not entry.get("resourceClaimTemplateName"):
            continue
        if name in names and (names[name] is None or names[name] in held):
            continue
        if name in mine:
            found[name] = mine[name]
        else:
            make.append(entry)
    return PodPlan(tuple(make), found or None)


def build_claim(pod: Pod, entry: PodResourceClaim, template: ResourceClaimTemplate) -> Object:
    """The claim of one entry, from its template."""
    inside = o.spec(template)
    source = inside.get("metadata") or {}
    owner = o.owner_reference(pod, "v1", "Pod")
    del owner["blockOwnerDeletion"]  # the claim waits for the pod, so the pod must not wait for the claim
    metadata: Object = {
        "generateName": _name_prefix(o.name(pod), entry["name"]),
        "annotations": {**(source.get("annotations") or {}), POD_CLAIM: entry["name"]},
        "ownerReferences": [owner],
    }
    if source.get("labels"):
        metadata["labels"] = source["labels"]
    return {"metadata": metadata, "spec": inside.get("spec") or {}}


def _name_prefix(pod_name: str, entry_name: str) -> str:
    """Long names are both cut by the same share, so that each can still be recognised."""
    prefix = f"{pod_name}-{entry_name}-"
    if len(prefix) <= MAX_PREFIX:
        return prefix
    lengths = {name: max(len(name) * MAX_PREFIX // len(prefix), 1) for name in (pod_name, entry_name)}
    return "-".join(name[: lengths[name]].rstrip(".") for name in (pod_name, entry_name))


def build_statuses(pod: Pod, made: Mapping[str, str]) -> list[Object]:
    """`status.resourceClaimStatuses` with the new claims."""
    names = {**recorded(pod), **made}
    return [{"name": n, **({"resourceClaimName": c} if c else {})} for n, c in names.items()]


# -- claims --------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ClaimPlan:
    """The changes to one claim.

    `status` is the new status, or None. `remove_finalizer` comes after that. `delete`
    means that the claim is deleted, because it was created for a pod that has finished.
    """

    status: Object | None = None
    remove_finalizer: bool = False
    delete: bool = False


def users(claim: ResourceClaim) -> Sequence[ResourceClaimConsumerReference]:
    return o.status(claim).get("reservedFor") or ()


def is_pod(user: ResourceClaimConsumerReference) -> bool:
    return user.get("resource") == "pods" and not user.get("apiGroup")


def compute_claim(claim: ResourceClaim, living: Mapping[str, Pod]) -> ClaimPlan:
    """Remove the reservations of pods that have finished. `living` are the claim's pods by UID.

    Users that are not pods are never removed here. A claim without users loses its allocation; the
    scheduler allocates again for the next user. The finalizer is removed only with an allocation or during a
    deletion, because the scheduler sets it before it allocates.
    """
    stay = [user for user in users(claim) if not is_pod(user) or _lives(living.get(user.get("uid", "")))]
    status = dict(o.status(claim))
    if stay:
        status["reservedFor"] = stay
    else:
        status.pop("reservedFor", None)
    held = FINALIZER in o.finalizers(claim)
    freed = len(stay) < len(users(claim))
    remove_finalizer = held and not stay and (freed or o.is_terminating(claim))
    if remove_finalizer:
        status.pop("allocation", None)
        status.pop("devices", None)  # what drivers have reported about them
    changed = status != o.status(claim)
    return ClaimPlan(status if changed else None, remove_finalizer, not stay and _is_orphan(claim, living))


def compute_reservation(claim: ResourceClaim, pod: Pod) -> Object | None:
    """The status with the pod added as a user; None when nothing has to change, or the claim cannot take it.

    This is for pods that were not placed by the scheduler, which reserves claims itself.
    """
    known = any(user.get("uid") == o.uid(pod) for user in users(claim))
    if known or is_done(pod) or o.status(claim).get("allocation") is None or len(users(claim)) >= MAX_USERS:
        return None
    if o.is_terminating(claim) or _is_foreign(claim, pod):
        return None
    user = {"resource": "pods", "name": o.name(pod), "uid": o.uid(pod)}
    return {**o.status(claim), "reservedFor": [*users(claim), user]}


def _is_foreign(claim: ResourceClaim, pod: Pod) -> bool:
    """True if the claim has only taken the name of one that was made for the pod."""
    owner = o.controller_of(claim) or {}
    return o.name(claim) in recorded(pod).values() and owner.get("uid") != o.uid(pod)


def _lives(pod: Pod | None) -> bool:
    return pod is not None and not is_done(pod)


def _is_orphan(claim: ResourceClaim, living: Mapping[str, Pod]) -> bool:
    """True if the claim was created for a pod that has finished but still exists.

    If the pod has been deleted, the garbage collector deletes the claim.
    """
    owner = o.controller_of(claim)
    if owner is None or owner.get("kind") != "Pod" or o.is_terminating(claim):
        return False
    pod = living.get(owner["uid"])
    return pod is not None and is_done(pod)
