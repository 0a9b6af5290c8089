"""Decides the next state of a claim and of a volume (kube's syncClaim and syncVolume). Pure.

A binding has two sides. `spec.claimRef` of the volume is written first. `spec.volumeName` of the claim
follows, together with the annotation `bind-completed`. After a crash in between the volume refers to its
claim, and the next sync continues from there.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from apimachinery import defaultclasses
from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.api import PersistentVolume, PersistentVolumeClaim, StorageClass
from apimachinery.objects import Object
from controllers.volumes import matching

Volumes = Mapping[str, PersistentVolume]  # by name
Classes = Mapping[str, StorageClass]
_CURRENT = "currentVolumeAttributesClassName"
_DELETED = "Data on the volume is lost!"


class Note(NamedTuple):
    """An event to record."""

    type: str
    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class ClaimPlan:
    """The next change of a claim.

    `bind` is the volume to bind it to. Otherwise there is its new `phase` ("" if a later sync decides it), a
    default class to write into it, or a provisioner to request by annotation.
    """

    bind: PersistentVolume | None = None
    phase: str = ""
    assign_class: str = ""
    provisioner: str = ""
    note: Note | None = None


@dataclass(frozen=True, slots=True)
class VolumePlan:
    """The next change of a volume.

    `unbind`: remove this controller's reservation. `sync_claim`: sync the claim next.
    """

    phase: str = ""
    message: str = ""
    unbind: bool = False
    sync_claim: bool = False
    note: Note | None = None


# -- claims --------------------------------------------------------------------------------------------------


def plan_claim(
    claim: PersistentVolumeClaim, volumes: Volumes, classes: Classes, waiting: tuple[str, ...] = ()
) -> ClaimPlan:
    """Decide the next change of a claim. `waiting` are names of pods that use it and have no node yet."""
    name = str(o.spec(claim).get("volumeName") or "")
    if pv.BIND_COMPLETED in o.annotations_of(claim):
        return _completed(claim, volumes.get(name), name)
    if not name:
        return _unnamed(claim, volumes, classes, waiting)
    volume = volumes.get(name)
    if volume is None:
        return ClaimPlan(phase="Pending")
    if pv.refers_to(volume, claim):
        return ClaimPlan(bind=volume)
    if pv.claim_ref(volume) is not None:
        text = f'volume "{name}" already bound to a different claim.'
        return ClaimPlan(phase="Pending", note=Note("Warning", "FailedBinding", text))
    if why := matching.mismatch(volume, claim):
        text = f'Cannot bind to requested volume "{name}": {why}'
        return ClaimPlan(phase="Pending", note=Note("Warning", "VolumeMismatch", text))
    return ClaimPlan(bind=volume)


def _completed(claim: PersistentVolumeClaim, volume: PersistentVolume | None, name: str) -> ClaimPlan:
    """A claim that was bound never gets another volume: its data would be missing there."""
    if not name:
        text = f"Bound claim has lost reference to PersistentVolume. {_DELETED}"
    elif volume is None:
        text = f"Bound claim has lost its PersistentVolume. {_DELETED}"
    elif pv.claim_ref(volume) is None or pv.refers_to(volume, claim):
        return ClaimPlan(bind=volume)
    else:
        text = "Two claims are bound to the same volume, this one is bound incorrectly"
        return ClaimPlan(phase="Lost", note=Note("Warning", "ClaimMisbound", text))
    return ClaimPlan(phase="Lost", note=Note("Warning", "ClaimLost", text))


def _unnamed(
    claim: PersistentVolumeClaim, volumes: Volumes, classes: Classes, waiting: tuple[str, ...]
) -> ClaimPlan:
    class_name = pv.class_of(claim)
    storage_class = classes.get(class_name, {})
    delayed = storage_class.get("volumeBindingMode") == "WaitForFirstConsumer"
    found = matching.find(claim, volumes.values(), only_promised=delayed)
    if found is not None:
        return ClaimPlan(bind=found)
    if pv.wants_default_class(claim) and (default := defaultclasses.default_class(classes.values())):
        return ClaimPlan(assign_class=default)
    if delayed and pv.SELECTED_NODE not in o.annotations_of(claim):
        return ClaimPlan(phase="Pending", note=_delayed(waiting))
    if class_name:
        return _provision(class_name, storage_class)
    text = "no persistent volumes available for this claim and no storage class is set"
    return ClaimPlan(phase="Pending", note=Note("Normal", "FailedBinding", text))


def _delayed(waiting: tuple[str, ...]) -> Note:
    if not waiting:
        text = "waiting for first consumer to be created before binding"
        return Note("Normal", "WaitForFirstConsumer", text)
    several = "s" if len(waiting) > 1 else ""
    return Note(
        "Normal", "WaitForPodScheduled", f"waiting for pod{several} {','.join(waiting)} to be scheduled"
    )


def _provision(name: str, storage_class: StorageClass) -> ClaimPlan:
    provisioner = str(storage_class.get("provisioner", ""))
    if not provisioner:
        text = f'storageclass.storage.k8s.io "{name}" not found'
        return ClaimPlan(phase="Pending", note=Note("Warning", "ProvisioningFailed", text))
    if provisioner.startswith("kubernetes.io/"):
        text = f"no volume plugin matched name: {provisioner}"
        return ClaimPlan(phase="Pending", note=Note("Warning", "ProvisioningFailed", text))
    text = (
        f"Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually "
        "by the system administrator. If volume creation is delayed, please verify that the provisioner is "
        "running and correctly registered."
    )
    note = Note("Normal", "ExternalProvisioning", text)
    return ClaimPlan(phase="Pending", provisioner=provisioner, note=note)


# -- the four writes of a binding; each is None when there is nothing to write -------------------------------


def promised(volume: PersistentVolume, claim: PersistentVolumeClaim) -> PersistentVolume | None:
    """The volume with a complete reference to the claim."""
    mine, ref = pv.refers_to(volume, claim), pv.claim_ref(volume) or {}
    if mine and ref.get("uid"):
        return None
    new = volume if mine else pv.annotated(volume, **{pv.BOUND_BY_CONTROLLER: "yes"})
    return {**new, "spec": {**o.spec(volume), "claimRef": pv.reference_to(claim)}}


def named(claim: PersistentVolumeClaim, volume: PersistentVolume) -> PersistentVolumeClaim | None:
    """The claim with the name of its volume and the annotation `bind-completed`."""
    notes = dict(o.annotations_of(claim))
    if not o.spec(claim).get("volumeName"):
        notes[pv.BOUND_BY_CONTROLLER] = "yes"
    notes[pv.BIND_COMPLETED] = "yes"
    if notes == o.annotations_of(claim) and o.spec(claim).get("volumeName") == o.name(volume):
        return None
    return {**pv.annotated(claim, **notes), "spec": {**o.spec(claim), "volumeName": o.name(volume)}}


def claim_status(
    claim: PersistentVolumeClaim, phase: str, volume: PersistentVolume | None = None
) -> Object | None:
    """The claim's new status.

    The capacity and the VolumeAttributesClass are copied from the volume when the claim is bound. After that
    only a resizer changes them.
    """
    old = o.status(claim)
    new = {**old, "phase": phase}
    if volume is None:
        new = {
            name: value for name, value in new.items() if name not in ("accessModes", "capacity", _CURRENT)
        }
    else:
        size = (old.get("capacity") or {}).get("storage") or o.spec(volume)["capacity"]["storage"]
        modes = o.spec(volume).get("accessModes") or []
        new |= {"accessModes": modes, "capacity": {**(old.get("capacity") or {}), "storage": size}}
        if old.get("phase", "Pending") == "Pending" and pv.attributes_of(volume):
            new[_CURRENT] = pv.attributes_of(volume)
    return None if new == old else new


def volume_status(volume: PersistentVolume, phase: str, message: str, now: str) -> Object | None:
    """The volume's new status; `now` is the time of the phase change (KEP-3762)."""
    old = o.status(volume)
    if old.get("phase") == phase and old.get("message", "") == message:
        return None
    new = {name: value for name, value in old.items() if name not in ("message", "reason")}
    stamp = old.get("lastPhaseTransitionTime") if old.get("phase") == phase else now
    return {
        **new,
        "phase": phase,
        "lastPhaseTransitionTime": stamp or now,
        **({"message": message} if message else {}),
    }


# -- volumes -------------------------------------------------------------------------------------------------


def plan_volume(volume: PersistentVolume, claim: PersistentVolumeClaim | None) -> VolumePlan:
    """Decide the next change of a volume.

    `claim` is the one that the volume refers to by name and UID; None if it certainly does not exist.
    """
    ref = pv.claim_ref(volume)
    if ref is None or not ref.get("uid"):
        return VolumePlan(phase="Available", sync_claim=ref is not None)
    if claim is None:
        return _released(volume)
    bound_to = o.spec(claim).get("volumeName") or ""
    if bound_to == o.name(volume):
        return VolumePlan(phase="Bound")
    if not bound_to:
        if pv.mode_of(volume) != pv.mode_of(claim):
            text = (
                "Cannot bind PersistentVolume to requested PersistentVolumeClaim "
                f'"{o.name(claim)}" due to incompatible volumeMode.'
            )
            return VolumePlan(note=Note("Warning", "VolumeMismatch", text))
        return VolumePlan(sync_claim=True)
    if pv.PROVISIONED_BY in o.annotations_of(volume) and _policy(volume) == "Delete":
        return _released(volume)  # provisioned for this claim, which uses another one: no longer needed
    return VolumePlan(unbind=True)


def _policy(volume: PersistentVolume) -> str:
    return str(o.spec(volume).get("persistentVolumeReclaimPolicy") or "Retain")


def _released(volume: PersistentVolume) -> VolumePlan:
    """The claim was deleted. The provisioner of the volume deletes it when it sees this phase."""
    if o.status(volume).get("phase") == "Failed":
        return VolumePlan()
    policy = _policy(volume)
    if policy == "Recycle":
        text = "No recycler plugin found for the volume!"
        return VolumePlan("Failed", text, note=Note("Warning", "VolumeFailedRecycle", text))
    if (
        policy == "Delete"
        and pv.PROVISIONED_BY not in o.annotations_of(volume)
        and "csi" not in o.spec(volume)
    ):
        name = o.name(volume)
        text = f'error getting deleter volume plugin for volume "{name}": no deletable volume plugin matched'
        return VolumePlan("Failed", text, note=Note("Warning", "VolumeFailedDelete", text))
    return VolumePlan(phase="Released")


def unbound(volume: PersistentVolume) -> PersistentVolume:
    """The volume without its reservation.

    If this controller made the whole reservation, it is removed, otherwise only the UID
    that the controller added.
    """
    notes = dict(o.annotations_of(volume))
    spec = o.spec(volume).copy()
    spec.pop("claimRef", None)
    if notes.pop(pv.BOUND_BY_CONTROLLER, None) is None:
        spec["claimRef"] = (pv.claim_ref(volume) or {}).copy()
        spec["claimRef"].pop("uid", None)
        spec["claimRef"].pop("resourceVersion", None)
    return {**volume, "metadata": {**o.meta(volume), "annotations": notes}, "spec": spec}
