"""Selects the volume for a claim (kube's `FindMatchingVolume` and `checkVolumeSatisfyClaim`). Pure."""

from __future__ import annotations

from collections.abc import Iterable

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery import selectors
from apimachinery.api import PersistentVolume, PersistentVolumeClaim
from apimachinery.quantity import Quantity


def find(
    claim: PersistentVolumeClaim, volumes: Iterable[PersistentVolume], *, only_promised: bool = False
) -> PersistentVolume | None:
    """The volume reserved for the claim, or else the best suitable one; None when there is none.

    The best has the fewest access modes, which leaves shared volumes to others, and then the smallest size.
    Among equal volumes the name decides. With `only_promised` only a reserved volume is returned,
    because the scheduler selects the volume (WaitForFirstConsumer).
    """
    wanted, best = pv.requested(claim), None
    for volume in sorted(volumes, key=o.name):
        if (
            o.is_terminating(volume)
            or pv.capacity(volume) < wanted
            or pv.mode_of(volume) != pv.mode_of(claim)
        ):
            continue
        if pv.attributes_of(volume) != pv.attributes_of(claim):
            continue
        if not pv.access_modes(claim) <= pv.access_modes(volume):
            continue
        if pv.refers_to(volume, claim):
            return volume
        if only_promised or not _is_free(volume) or not _suits(volume, claim):
            continue
        if best is None or _cost(volume) < _cost(best):
            best = volume
    return best


def _cost(volume: PersistentVolume) -> tuple[int, Quantity]:
    return len(pv.access_modes(volume)), pv.capacity(volume)


def _is_free(volume: PersistentVolume) -> bool:
    return pv.claim_ref(volume) is None and o.status(volume).get("phase") == "Available"


def _suits(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    selector = o.spec(claim).get("selector")
    if selector and not selectors.label_selector_from(selector).matches(o.labels(volume)):
        return False
    return pv.class_of(volume) == pv.class_of(claim)


def mismatch(volume: PersistentVolume, claim: PersistentVolumeClaim) -> str:
    """The reason why the volume that a claim names is unsuitable; "" when it is suitable."""
    if o.is_terminating(volume):
        return f'the volume is marked for deletion "{o.name(volume)}"'
    if pv.capacity(volume) < pv.requested(claim):
        return "requested PV is too small"
    if pv.class_of(volume) != pv.class_of(claim):
        return "storageClassName does not match"
    if pv.attributes_of(volume) != pv.attributes_of(claim):
        return "volumeAttributesClassName does not match"
    if pv.mode_of(volume) != pv.mode_of(claim):
        return "incompatible volumeMode"
    if not pv.access_modes(claim) <= pv.access_modes(volume):
        return "incompatible accessMode"
    return ""
