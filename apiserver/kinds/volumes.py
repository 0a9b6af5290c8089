"""PersistentVolumes, and the columns that their claims share. `volumespecs.py` has the rules of the spec."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Sequence

from apimachinery import field
from apimachinery import objects as o
from apimachinery.api import (
    NodeSelectorRequirement,
    PersistentVolume,
    PersistentVolumeSpec,
    VolumeNodeAffinity,
)
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import column, spec_of, status_of
from apimachinery.kinds.pod.defaults import default_sources
from apimachinery.kinds.pod.volumes import iscsi_name
from apimachinery.kinds.pod.volumewarnings import source_warnings
from apimachinery.kinds.pod.warnings import node_term_warnings
from apimachinery.objects import AnyObject, Object
from apimachinery.persistentvolumes import CLASS_ANNOTATION, class_of
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import volumespecs
from componentbase import features

UNSET = "<unset>"
_SHORT_MODES = {
    "ReadWriteOnce": "RWO",
    "ReadOnlyMany": "ROX",
    "ReadWriteMany": "RWX",
    "ReadWriteOncePod": "RWOP",
}
_MOUNT_ANNOTATION = "volume.beta.kubernetes.io/mount-options"
_WITH_MOUNT_ANNOTATION = {
    *("awsElasticBlockStore", "azureDisk", "azureFile", "cephfs", "cinder", "gcePersistentDisk", "glusterfs"),
    *("iscsi", "nfs", "photonPersistentDisk", "quobyte", "rbd", "vsphereVolume"),
}
_EXPANSION = "controllerExpandSecretRef"
_STABLE_LABELS = {
    "beta.kubernetes.io/arch": "kubernetes.io/arch",
    "beta.kubernetes.io/instance-type": "node.kubernetes.io/instance-type",
    "beta.kubernetes.io/os": "kubernetes.io/os",
    "failure-domain.beta.kubernetes.io/region": "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone": "topology.kubernetes.io/zone",
}


def modes_text(modes: Sequence[str] | None) -> str:
    return ",".join(_SHORT_MODES[mode] for mode in _SHORT_MODES if mode in (modes or ()))


def class_annotation_warnings(obj: AnyObject) -> Iterator[str]:
    if CLASS_ANNOTATION in o.annotations_of(obj):
        yield (
            f"metadata.annotations[{CLASS_ANNOTATION}]: deprecated since v1.8; "
            'use "storageClassName" attribute instead'
        )


def _default_volume(volume: PersistentVolume) -> None:
    spec = volume.setdefault("spec", {})
    spec["persistentVolumeReclaimPolicy"] = spec.get("persistentVolumeReclaimPolicy") or "Retain"
    spec.setdefault("volumeMode", "Filesystem")
    default_sources(spec)
    volume.setdefault("status", {}).setdefault("phase", "Pending")


def _create_pending(volume: PersistentVolume) -> None:
    volume["status"] = {"phase": "Pending"}


def _stamp_phase(new: PersistentVolume, old: PersistentVolume | None, now: str) -> None:
    """Set the time of a change of phase, unless the client has set it."""
    status, before = status_of(new), status_of(old) if old else {}
    if status.get("phase") == before.get("phase"):
        if "lastPhaseTransitionTime" in before:
            status.setdefault("lastPhaseTransitionTime", before["lastPhaseTransitionTime"])
    elif status.get("lastPhaseTransitionTime") in (None, before.get("lastPhaseTransitionTime")):
        status["lastPhaseTransitionTime"] = now


def _validate_volume(volume: PersistentVolume) -> Iterator[Cause]:
    """Upstream: `ValidatePersistentVolume`, and `checkMountOption` for the annotation."""
    spec = spec_of(volume)
    yield from volumespecs.validate(spec)
    yield from iscsi_name(spec.get("iscsi", {}), o.name(volume), "spec.iscsi.targetportal")
    if _MOUNT_ANNOTATION in o.annotations_of(volume) and _WITH_MOUNT_ANNOTATION.isdisjoint(spec):
        detail = "may not specify mount options for this volume type"
        yield field.forbidden(f"metadata.annotations.{_MOUNT_ANNOTATION}", detail)


def _validate_volume_update(new: PersistentVolume, old: PersistentVolume) -> Iterator[Cause]:
    """Upstream: `ValidatePersistentVolumeUpdate`."""
    fresh, stored = spec_of(new), spec_of(old)
    if _source(fresh, stored) != _source(stored, stored):
        detail = "spec.persistentvolumesource is immutable after creation"
        yield field.forbidden("spec.persistentvolumesource", detail)
    yield from common.immutable("volumeMode", fresh.get("volumeMode"), stored.get("volumeMode"))
    if stored.get("nodeAffinity") is not None and not features.enabled("MutablePVNodeAffinity"):
        yield from _affinity_change(fresh.get("nodeAffinity", {}), stored["nodeAffinity"])
    name = "volumeAttributesClassName"
    if stored.get(name) is not None and fresh.get(name) is None:
        yield field.forbidden(f"spec.{name}", "update from non-nil value to nil is forbidden")


def _affinity_change(new: VolumeNodeAffinity, old: VolumeNodeAffinity) -> Iterator[Cause]:
    """A beta label may become its stable successor. Upstream: `validatePvNodeAffinity`."""
    allowed = copy.deepcopy(old)
    for before, after in zip(_expressions(allowed), _expressions(new), strict=False):
        if _STABLE_LABELS.get(before["key"]) == after.get("key", ""):
            before["key"] = after["key"]
    if new != allowed:
        yield field.invalid(
            "nodeAffinity", new, f"{field.IMMUTABLE}, except for updating from beta label to GA"
        )


def _expressions(affinity: VolumeNodeAffinity) -> Iterator[NodeSelectorRequirement]:
    for term in affinity.get("required", {}).get("nodeSelectorTerms", ()):
        yield from term.get("matchExpressions", ())


def _source(spec: AnyObject, stored: PersistentVolumeSpec) -> Object:
    """The source of the volume, which an update cannot change.

    Only a Secret for expansion can be added. It is left out if the stored volume has none.
    """
    found = {name: spec[name] for name in volumespecs.SOURCES if spec.get(name) is not None}
    if found.get("csi") and not (stored.get("csi") or {}).get(_EXPANSION):
        found["csi"] = {name: value for name, value in found["csi"].items() if name != _EXPANSION}
    return found


def _volume_warnings(volume: PersistentVolume, _old: PersistentVolume | None) -> Iterator[str]:
    """Upstream: `GetWarningsForPersistentVolume`."""
    spec = spec_of(volume)
    yield from class_annotation_warnings(volume)
    if _MOUNT_ANNOTATION in o.annotations_of(volume):
        yield (
            f"metadata.annotations[{_MOUNT_ANNOTATION}]: deprecated since v1.31; "
            'use "mountOptions" attribute instead'
        )
    if spec.get("persistentVolumeReclaimPolicy") == "Recycle":
        yield (
            "spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead, the "
            "recommended approach is to use dynamic provisioning."
        )
    for at, term in enumerate(common.dig(spec, "nodeAffinity", "required", "nodeSelectorTerms") or ()):
        yield from node_term_warnings(
            term, f"spec.nodeAffinity.required.nodeSelectorTerms[{at}]", values=False
        )
    if "flocker" not in spec and "quobyte" not in spec:  # Kubernetes warns of these two only in pods
        yield from source_warnings(spec, "spec")


def _claim_cell(volume: PersistentVolume) -> str:
    ref = spec_of(volume).get("claimRef")
    return f"{ref.get('namespace', '')}/{ref.get('name', '')}" if ref is not None else ""


def _phase(obj: AnyObject) -> str:
    return "Terminating" if o.is_terminating(obj) else str(status_of(obj).get("phase", ""))


PHASE_COLUMN = column("Status", _phase)
CLASS_COLUMNS = (
    column("StorageClass", class_of),
    column("VolumeAttributesClass", lambda obj: spec_of(obj).get("volumeAttributesClassName", UNSET)),
)
MODE_COLUMN = column("VolumeMode", common.text("spec", "volumeMode", absent=UNSET), wide=True)

PERSISTENT_VOLUME = Kind(
    group="",
    version="v1",
    kind="PersistentVolume",
    resource="persistentvolumes",
    namespaced=False,
    returns_deleted=True,
    short_names=("pv",),
    subresources=("status",),
    columns=(
        common.NAME,
        column("Capacity", common.text("spec", "capacity", "storage")),
        column("Access Modes", lambda volume: modes_text(spec_of(volume).get("accessModes"))),
        column("Reclaim Policy", common.text("spec", "persistentVolumeReclaimPolicy")),
        PHASE_COLUMN,
        column("Claim", _claim_cell),
        *CLASS_COLUMNS,
        column("Reason", common.text("status", "reason")),
        common.AGE,
        MODE_COLUMN,
    ),
    strategy=Strategy(
        default=_default_volume,
        prepare_create=_create_pending,
        validate=_validate_volume,
        validate_update=_validate_volume_update,
        warnings=_volume_warnings,
        stamp=_stamp_phase,
        has_generation=False,
    ),
)


KINDS = (PERSISTENT_VOLUME,)
