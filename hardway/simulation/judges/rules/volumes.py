"""Rules for PersistentVolumes and PersistentVolumeClaims.

The rules for the CSI driver's volumes are in `disks.py`.
"""

from __future__ import annotations

import itertools

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import (
    Node,
    PersistentVolume,
    PersistentVolumeClaim,
    Pod,
)
from hardway.chaos.checks.cases import JUDGED
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
    claim_names,
    is_by_user,
    matches,
    matches_node,
    node_of,
)
from hardway.simulation.storage.objects import DRIVER

VOLUME = "PersistentVolume"
CLAIM = "PersistentVolumeClaim"
SELECTED_NODE = "volume.kubernetes.io/selected-node"


def _claim_uid(volume: PersistentVolume) -> str:
    return o.dig(volume, "spec", "claimRef", "uid") or ""


def _satisfies(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    size = quantity.parse(volume["spec"]["capacity"]["storage"])
    is_large_enough = size >= quantity.parse(claim["spec"]["resources"]["requests"]["storage"])
    offered, wanted = volume["spec"], claim["spec"]
    return (
        is_large_enough
        and offered.get("storageClassName", "") == wanted.get("storageClassName", "")
        and offered.get("volumeMode") == wanted.get("volumeMode")
        and set(offered.get("accessModes", [])) >= set(wanted.get("accessModes", []))
        and matches(wanted.get("selector", {}), volume)
    )


def _free_volumes(claim: PersistentVolumeClaim, history: History) -> list[PersistentVolume]:
    """Return the volumes that a claim can be bound to.

    If a volume is reserved for the claim, no others qualify.
    """
    reserved = [volume for volume in history.living(VOLUME) if _claim_uid(volume) == o.uid(claim)]
    free = [volume for volume in history.living(VOLUME) if "claimRef" not in volume["spec"]]
    free = [volume for volume in free if claim["spec"].get("volumeName") in (None, o.name(volume))]
    return reserved or [volume for volume in free if _satisfies(volume, claim)]


def _is_reachable(volume: PersistentVolume, node: Node) -> bool:
    return matches_node(o.dig(volume, "spec", "nodeAffinity", "required"), node)


def waits_for_pod(claim: PersistentVolumeClaim, history: History) -> bool:
    storage_class = history.get("StorageClass", claim["spec"].get("storageClassName", ""))
    return bool(storage_class and storage_class["volumeBindingMode"] == "WaitForFirstConsumer")


def is_dynamic(claim: PersistentVolumeClaim, history: History) -> bool:
    storage_class = history.get("StorageClass", claim["spec"].get("storageClassName", ""))
    return bool(storage_class and storage_class.get("provisioner") == DRIVER)


def binding_objection(pod: Pod, node: Node, history: History) -> str:
    """Return why a pod's claims prevent binding it to a node right now, or an empty string if they do not."""
    if any(change.new is None for change in history.recent_changes(CLAIM)):
        return ""
    for name in claim_names(pod):
        claim = history.get(CLAIM, name, o.namespace(pod))
        if claim is None or not claim["spec"].get("volumeName"):
            return f"its claim {name} is not bound"
        volume = history.get(VOLUME, claim["spec"]["volumeName"])
        if volume is not None and not _is_reachable(volume, node):
            return f"its volume {o.name(volume)} is on another node"
    return ""


def _users(claim: PersistentVolumeClaim, history: History) -> list[Pod]:
    pods = history.all("Pod", o.namespace(claim))
    return [pod for pod in pods if node_of(pod) and o.name(claim) in claim_names(pod)]


def _is_taken(claim: PersistentVolumeClaim, history: History) -> bool:
    return "ReadWriteOncePod" in claim["spec"].get("accessModes", []) and bool(_users(claim, history))


def can_serve(pod: Pod, node: Node, history: History) -> bool:
    """Return True if each claim of a pod has a volume usable on this node, or can get its own there."""
    choices = []
    for name in claim_names(pod):
        claim = history.get(CLAIM, name, o.namespace(pod))
        if claim is None or o.is_terminating(claim) or _is_taken(claim, history):
            return False
        phase = o.status(claim).get("phase")
        if phase == "Bound":
            candidates = [history.get(VOLUME, claim["spec"]["volumeName"])]
        elif phase == "Pending" and waits_for_pod(claim, history):
            candidates = _free_volumes(claim, history)
            is_open = o.annotations_of(claim).get(SELECTED_NODE) in (None, o.name(node))
            if not candidates and is_open and is_dynamic(claim, history):
                continue
        else:
            return False
        choices.append([o.name(volume) for volume in candidates if volume and _is_reachable(volume, node)])
    return any(len(set(choice)) == len(choice) for choice in itertools.product(*choices))


def volume_is_bound_once(change: Change, history: History) -> Objections:
    if not change.is_update:
        return
    if any(
        change.old["spec"].get(field) != change.new["spec"].get(field) for field in ("volumeName", "claimRef")
    ):
        yield JUDGED
    if change.kind == CLAIM:
        before, after = (claim["spec"].get("volumeName") for claim in (change.old, change.new))
        if before and before != after:
            yield f"was moved from the volume {before} to {after}"
    elif _claim_uid(change.old) != _claim_uid(change.new):
        former, claim = history.by_uid(_claim_uid(change.old)), history.by_uid(_claim_uid(change.new))
        if former is not None and former["spec"].get("volumeName") == o.name(change.old):
            yield f"was taken away from {describe(former)}"
        if claim is not None and _claim_uid(change.old):
            yield f"was given to {describe(claim)} with the data of another claim"
        was_chosen = claim and not claim["spec"].get("volumeName") and "claimRef" not in change.old["spec"]
        if was_chosen and not _satisfies(change.new, claim):
            yield f"was bound to {describe(claim)}, which it does not satisfy"


def storage_in_use_stays(change: Change, history: History) -> Objections:
    is_forced = is_by_user(change) and b"finalizers" in change.writer.body
    if change.new is not None or is_forced:
        return
    yield JUDGED
    if change.kind == VOLUME:
        if all(o.status(version).get("phase") == "Bound" for version in history.recent_versions(change.old)):
            yield "was removed while it was bound"
        return
    for pod in _users(change.old, history):
        if o.status(pod).get("phase") == "Running" and history.unchanged_for(pod) > history.lag:
            yield f"was removed while {describe(pod)} was using it"


def volumes_converge(history: History) -> Findings:
    for claim in history.living(CLAIM):
        phase = o.status(claim).get("phase")
        volume = history.get(VOLUME, claim["spec"].get("volumeName", ""))
        if phase == "Bound" and (volume is None or _claim_uid(volume) != o.uid(claim)):
            yield claim, f"is Bound to the volume {claim['spec']['volumeName']}, which is not bound to it"
        if phase == "Pending" and not waits_for_pod(claim, history) and _free_volumes(claim, history):
            yield claim, "is Pending, although a matching volume is available"
    for volume in history.all(VOLUME):
        claim = history.by_uid(_claim_uid(volume))
        expected = "Bound" if claim else "Released" if _claim_uid(volume) else "Available"
        if (
            expected == "Released"
            and volume["spec"].get("persistentVolumeReclaimPolicy", "Retain") != "Retain"
        ):
            continue  # only the CSI driver's volumes can be deleted; `released_disks_go` checks them
        if o.status(volume).get("phase") != expected:
            yield volume, f"is {o.status(volume).get('phase')} instead of {expected}"
        if claim and not o.is_terminating(volume) and claim["spec"].get("volumeName") != o.name(volume):
            yield volume, f"is reserved for {describe(claim)}, which does not use it"
