"""The PersistentVolumeClaims of a StatefulSet, and their retention policy (KEP-1847). Pure.

The controller creates claims, but never deletes one. It only gives a claim an owner. The garbage collector
then deletes the claim when that owner is gone:

    whenDeleted   whenScaled   owner for a wanted ordinal   owner after a scale-down
    Retain        Retain       none                         none
    Delete        Retain       the set                      the set
    Retain        Delete       none                         the pod
    Delete        Delete       the set                      the pod

Invariants:

- A pod of a wanted ordinal is never made the owner. So a restart or an update keeps the data.
- The policy does not apply to a claim that has another controller.

Upstream: `stateful_set_utils.go` and `stateful_pod_control.go` in `pkg/controller/statefulset`.
"""

from __future__ import annotations

from collections.abc import Mapping

from apimachinery import objects
from apimachinery.api import ObjectMeta, OwnerReference, PersistentVolumeClaim, Pod, StatefulSet
from controllers.statefulset import identity
from kubeclient.resources import PODS, STATEFULSETS

ClaimsByName = Mapping[str, PersistentVolumeClaim]
"""All claims of the set's namespace."""


def find_missing(
    stateful_set: StatefulSet, ordinal: int, claims: ClaimsByName
) -> list[PersistentVolumeClaim]:
    """The claims that must be created for this ordinal."""
    wanted = [
        _build_claim(stateful_set, template, ordinal) for template in identity.claim_templates(stateful_set)
    ]
    return [claim for claim in wanted if objects.name(claim) not in claims]


def _build_claim(
    stateful_set: StatefulSet, template: PersistentVolumeClaim, ordinal: int
) -> PersistentVolumeClaim:
    selector = objects.spec(stateful_set).get("selector") or {}
    selected_labels = selector.get("matchLabels") or {}
    metadata: ObjectMeta = {
        "name": identity.claim_name(stateful_set, template, ordinal),
        "namespace": objects.namespace(stateful_set),
        "labels": {**objects.labels(template), **selected_labels},
    }
    if annotations := objects.meta(template).get("annotations"):
        metadata["annotations"] = annotations
    if finalizers := objects.meta(template).get("finalizers"):
        metadata["finalizers"] = finalizers
    if owners := compute_owners(stateful_set, None, ordinal):
        metadata["ownerReferences"] = owners
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": template["spec"],
    }


def _find_existing(stateful_set: StatefulSet, ordinal: int, claims: ClaimsByName) -> ClaimsByName:
    return {name: claims[name] for name in identity.claim_names(stateful_set, ordinal) if name in claims}


def find_terminating(stateful_set: StatefulSet, ordinal: int, claims: ClaimsByName) -> str:
    """The name of a claim of the ordinal that is being deleted; "" when there is none."""
    for name, claim in _find_existing(stateful_set, ordinal, claims).items():
        if objects.is_terminating(claim):
            return name
    return ""


# -- the retention policy ------------------------------------------------------------------------------------


def _deletes_when_deleted(stateful_set: StatefulSet) -> bool:
    policy = objects.spec(stateful_set).get("persistentVolumeClaimRetentionPolicy") or {}
    return policy.get("whenDeleted") == "Delete"


def _deletes_when_scaled(stateful_set: StatefulSet) -> bool:
    policy = objects.spec(stateful_set).get("persistentVolumeClaimRetentionPolicy") or {}
    return policy.get("whenScaled") == "Delete"


def compute_owners(stateful_set: StatefulSet, pod: Pod | None, ordinal: int) -> list[OwnerReference]:
    """The owners that the claims of one ordinal should have, by the table at the top."""
    is_condemned = ordinal not in identity.wanted_ordinals(stateful_set)
    if is_condemned and _deletes_when_scaled(stateful_set):
        return [] if pod is None else [objects.owner_reference(pod, PODS.api_version, PODS.kind)]
    if _deletes_when_deleted(stateful_set):
        return [objects.owner_reference(stateful_set, STATEFULSETS.api_version, STATEFULSETS.kind)]
    return []


def compute_owner_updates(
    stateful_set: StatefulSet, pod: Pod, claims: ClaimsByName
) -> list[PersistentVolumeClaim]:
    """Corrected copies of the pod's claims that have wrong owners (`UpdatePodClaimForRetentionPolicy`)."""
    ordinal = identity.ordinal_of(pod)
    our_uids = {objects.uid(stateful_set), objects.uid(pod)}
    updates: list[PersistentVolumeClaim] = []
    for name in identity.claim_names(stateful_set, ordinal):
        claim = claims.get(name)
        if claim is None or _belongs_to_predecessor(claim, stateful_set, pod):
            continue
        wanted = compute_owners(stateful_set, pod, ordinal)
        controller = objects.controller_of(claim)
        if controller is not None and controller["uid"] not in our_uids:
            wanted = []

        owners = objects.owner_references(claim)
        ours = {(owner["uid"], owner.get("controller")) for owner in owners if owner["uid"] in our_uids}
        if ours == {(owner["uid"], True) for owner in wanted}:
            continue
        others = [owner for owner in owners if owner["uid"] not in our_uids]
        updates.append({**claim, "metadata": {**objects.meta(claim), "ownerReferences": others + wanted}})
    return updates


def has_stale_claim(stateful_set: StatefulSet, ordinal: int, pod: Pod | None, claims: ClaimsByName) -> bool:
    """True if a claim still belongs to an earlier pod of this name (`PodClaimIsStale`).

    That happens if a set is scaled down and quickly up again. The garbage collector is about to delete the
    claim, so the new pod has to wait.
    """
    if not _deletes_when_scaled(stateful_set):
        return False
    name = identity.pod_name(stateful_set, ordinal)
    uid = "" if pod is None else objects.uid(pod)
    existing = _find_existing(stateful_set, ordinal, claims)
    return any(_has_stale_owner(claim, PODS.kind, name, uid) for claim in existing.values())


def find_conflicting(stateful_set: StatefulSet, ordinal: int, claims: ClaimsByName) -> list[str]:
    """The names of claims that the policy would delete, but that have another controller."""
    if not _deletes_when_deleted(stateful_set) and not _deletes_when_scaled(stateful_set):
        return []
    ours = {
        (STATEFULSETS.kind, objects.name(stateful_set)),
        (PODS.kind, identity.pod_name(stateful_set, ordinal)),
    }
    conflicting = []
    for name, claim in _find_existing(stateful_set, ordinal, claims).items():
        controller = objects.controller_of(claim)
        if controller is not None and (controller["kind"], controller["name"]) not in ours:
            conflicting.append(name)
    return conflicting


def _belongs_to_predecessor(claim: PersistentVolumeClaim, stateful_set: StatefulSet, pod: Pod) -> bool:
    """True if an earlier set or pod of the same name owns the claim. The garbage collector will delete it."""
    if _has_stale_owner(claim, STATEFULSETS.kind, objects.name(stateful_set), objects.uid(stateful_set)):
        return True
    return _has_stale_owner(claim, PODS.kind, objects.name(pod), objects.uid(pod))


def _has_stale_owner(claim: PersistentVolumeClaim, kind: str, name: str, current_uid: str) -> bool:
    return any(
        owner["kind"] == kind and owner["name"] == name and owner["uid"] != current_uid
        for owner in objects.owner_references(claim)
    )
