"""PersistentVolumes and PersistentVolumeClaims."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from apimachinery import field, quantity
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.claimrules import validate_claim_spec
from apimachinery.kinds.common import column, spec_of, status_of
from apimachinery.kinds.pod.defaults import default_sources
from apimachinery.kinds.pod.volumewarnings import claim_warnings, source_warnings
from apimachinery.objects import Object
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
_CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
_MOUNT_ANNOTATION = "volume.beta.kubernetes.io/mount-options"
_EXPANSION = "controllerExpandSecretRef"


def _modes_cell(modes: Any) -> str:
    return ",".join(_SHORT_MODES[mode] for mode in _SHORT_MODES if mode in (modes or ()))


def _class_of(obj: Object) -> str:
    annotated = o.annotations_of(obj).get(_CLASS_ANNOTATION)
    return str(annotated if annotated is not None else spec_of(obj).get("storageClassName") or "")


def _old_class(obj: Object) -> Iterator[str]:
    if _CLASS_ANNOTATION in o.annotations_of(obj):
        yield (
            f"metadata.annotations[{_CLASS_ANNOTATION}]: deprecated since v1.8; "
            'use "storageClassName" attribute instead'
        )


# -- PersistentVolume ---------------------------------------------------------------------------------------


def _default_volume(volume: Object) -> None:
    spec = common.spec_for(volume)
    spec["persistentVolumeReclaimPolicy"] = spec.get("persistentVolumeReclaimPolicy") or "Retain"
    spec.setdefault("volumeMode", "Filesystem")
    default_sources(spec)
    volume.setdefault("status", {}).setdefault("phase", "Pending")


def _create_pending(obj: Object) -> None:
    obj["status"] = {"phase": "Pending"}


def _stamp_phase(new: Object, old: Object | None, now: str) -> None:
    """Set the time of a change of phase, unless the client has set it."""
    status, before = status_of(new), status_of(old or {})
    if status.get("phase") == before.get("phase"):
        return
    if status.get("lastPhaseTransitionTime") in (None, before.get("lastPhaseTransitionTime")):
        status["lastPhaseTransitionTime"] = now


def _validate_volume(volume: Object) -> Iterator[Cause]:
    yield from volumespecs.validate(spec_of(volume))


def _validate_volume_update(new: Object, old: Object) -> Iterator[Cause]:
    fresh, stored = spec_of(new), spec_of(old)
    if _source(fresh, stored) != _source(stored, stored):
        detail = "spec.persistentvolumesource is immutable after creation"
        yield field.forbidden("spec.persistentvolumesource", detail)
    yield from common.immutable("volumeMode", fresh.get("volumeMode"), stored.get("volumeMode"))
    if stored.get("nodeAffinity") is not None and not features.enabled("MutablePVNodeAffinity"):
        yield from common.immutable("nodeAffinity", fresh.get("nodeAffinity"), stored["nodeAffinity"])
    name = "volumeAttributesClassName"
    if stored.get(name) is not None and fresh.get(name) is None:
        yield field.forbidden(f"spec.{name}", "update from non-nil value to nil is forbidden")


def _source(spec: Object, stored: Object) -> Object:
    """The source of the volume, which an update cannot change.

    Only a Secret for expansion can be added. It is left out if the stored volume has none.
    """
    found = {name: spec[name] for name in volumespecs.SOURCES if spec.get(name) is not None}
    if found.get("csi") and not (stored.get("csi") or {}).get(_EXPANSION):
        found["csi"] = {name: value for name, value in found["csi"].items() if name != _EXPANSION}
    return found


def _volume_warnings(volume: Object, _old: Object | None) -> Iterator[str]:
    spec = spec_of(volume)
    yield from _old_class(volume)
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
    yield from source_warnings(spec, "spec")
    amount = common.dig(spec, "capacity", "storage")
    if amount is not None and quantity.parse(amount).milli() % 1000:
        detail = f"fractional byte value {field.quote(amount)} is invalid, must be an integer"
        yield f"spec.capacity[storage]: {detail}"


def _claim_cell(volume: Object) -> str:
    ref = spec_of(volume).get("claimRef")
    return f"{ref.get('namespace', '')}/{ref.get('name', '')}" if ref else ""


def _phase(obj: Object) -> str:
    return "Terminating" if o.is_terminating(obj) else str(status_of(obj).get("phase", ""))


PERSISTENT_VOLUME = Kind(
    group="",
    version="v1",
    kind="PersistentVolume",
    resource="persistentvolumes",
    namespaced=False,
    short_names=("pv",),
    subresources=("status",),
    columns=(
        common.NAME,
        column("Capacity", common.text("spec", "capacity", "storage")),
        column("Access Modes", lambda volume: _modes_cell(spec_of(volume).get("accessModes"))),
        column("Reclaim Policy", common.text("spec", "persistentVolumeReclaimPolicy")),
        column("Status", _phase),
        column("Claim", _claim_cell),
        column("StorageClass", _class_of),
        column("VolumeAttributesClass", common.text("spec", "volumeAttributesClassName", absent=UNSET)),
        column("Reason", common.text("status", "reason")),
        common.AGE,
        column("VolumeMode", common.text("spec", "volumeMode", absent=UNSET), wide=True),
    ),
    strategy=Strategy(
        default=_default_volume,
        prepare_create=_create_pending,
        prepare_update=common.keep_status,
        validate=_validate_volume,
        validate_update=_validate_volume_update,
        warnings=_volume_warnings,
        stamp=_stamp_phase,
        status_prepare_update=common.keep_spec,
        has_generation=False,
    ),
)


# -- PersistentVolumeClaim ----------------------------------------------------------------------------------


def _default_claim(claim: Object) -> None:
    common.spec_for(claim).setdefault("volumeMode", "Filesystem")
    claim.setdefault("status", {}).setdefault("phase", "Pending")


def _prepare_claim(claim: Object) -> None:
    _create_pending(claim)
    _join_sources(spec_of(claim), {})


def _prepare_claim_update(new: Object, old: Object) -> None:
    common.keep_status(new, old)
    _join_sources(spec_of(new), spec_of(old))


_OLD_DATA_SOURCES = (("", "PersistentVolumeClaim"), ("snapshot.storage.k8s.io", "VolumeSnapshot"))


def _join_sources(spec: Object, old: Object) -> None:
    """Copy `dataSource` to the newer `dataSourceRef`, or back (KEP-1495).
    `dataSource` supports only two kinds. Fields of a stored claim are kept.
    """
    given = spec.get("dataSource") or {}
    kind = given.get("apiGroup") or "", given.get("kind")
    if kind not in _OLD_DATA_SOURCES and old.get("dataSource") is None:
        spec.pop("dataSource", None)
    may_cross = features.enabled("CrossNamespaceVolumeDataSource") or old.get("dataSourceRef") is not None
    if common.dig(spec, "dataSourceRef", "namespace") and not may_cross:
        del spec["dataSourceRef"]
    given, newer = spec.get("dataSource"), spec.get("dataSourceRef")
    if given is not None and newer is None:
        spec["dataSourceRef"] = dict(given)
    elif newer is not None and given is None and not newer.get("namespace"):
        spec["dataSource"] = {name: value for name, value in newer.items() if name != "namespace"}


def _validate_claim(claim: Object) -> Iterator[Cause]:
    yield from validate_claim_spec(spec_of(claim), "spec")


_CLAIM_RULE = (
    "spec is immutable after creation except resources.requests and volumeAttributesClassName for "
    "bound claims"
)


def _validate_claim_update(new: Object, old: Object) -> Iterator[Cause]:
    fresh, stored = dict(spec_of(new)), dict(spec_of(old))
    if stored.get("storageClassName") is None and _CLASS_ANNOTATION not in o.annotations_of(old):
        stored["storageClassName"] = fresh.get("storageClassName")  # a default class set later (KEP-3333)
    if not stored.get("volumeName"):
        stored["volumeName"] = fresh.get("volumeName")
    before = quantity.parse(common.dig(stored, "resources", "requests", "storage") or "0")
    after = quantity.parse(common.dig(fresh, "resources", "requests", "storage") or "0")
    if status_of(old).get("phase") == "Bound":
        for spec in (fresh, stored):
            spec.pop("resources", None)
            spec.pop("volumeAttributesClassName", None)
    if any(fresh.get(name) != stored.get(name) for name in {*fresh, *stored}):
        yield field.forbidden("spec", _CLAIM_RULE)
    # After a failed expansion, a claim may request less, but more than its present capacity (KEP-1790).
    has = quantity.parse(common.dig(status_of(old), "capacity", "storage") or "0")
    if after < before and after <= has:
        yield field.forbidden("spec.resources.requests.storage", "field can not be less than status.capacity")
    yield from common.immutable("volumeMode", fresh.get("volumeMode"), stored.get("volumeMode"))
    name = "volumeAttributesClassName"
    current, wanted = "currentVolumeAttributesClassName", spec_of(new).get(name)
    if not wanted and wanted != spec_of(old).get(name) and status_of(old).get(current) is not None:
        what = "nil" if wanted is None else "empty string"
        yield field.forbidden(
            f"spec.{name}", f"update to {what} is forbidden when status.{current} is not nil"
        )


_RESIZING = (
    *("ControllerResizeInProgress", "ControllerResizeInfeasible", "NodeResizeInProgress"),
    *("NodeResizeInfeasible", "NodeResizePending"),
)


def _validate_claim_status(new: Object, _old: Object) -> Iterator[Cause]:
    status = status_of(new)
    for part in ("capacity", "allocatedResources"):
        for name, value in (status.get(part) or {}).items():
            yield from common.amount(f"status.{part}[{name}]", value)
    for part in ("allocatedResourceStatuses", "allocatedResources"):
        for name in status.get(part) or {}:
            yield from common.qualified(f"status.{part}", name)
            if "/" not in name and name != "storage":
                yield field.not_supported(f"status.{part}", name, ("storage",))
    for name, state in (status.get("allocatedResourceStatuses") or {}).items():
        if state not in _RESIZING:
            yield field.not_supported("status.allocatedResourceStatuses", name, _RESIZING)


def _claim_warnings(claim: Object, _old: Object | None) -> Iterator[str]:
    yield from _old_class(claim)
    yield from claim_warnings(spec_of(claim), "spec")


def _bound(claim: Object, cell: Callable[[Mapping[str, Any]], str]) -> str:
    """A cell with a value of the bound volume; empty for a claim without a volume."""
    return cell(status_of(claim)) if spec_of(claim).get("volumeName") else ""


PERSISTENT_VOLUME_CLAIM = Kind(
    group="",
    version="v1",
    kind="PersistentVolumeClaim",
    resource="persistentvolumeclaims",
    namespaced=True,
    short_names=("pvc",),
    subresources=("status",),
    columns=(
        common.NAME,
        column("Status", _phase),
        column("Volume", common.text("spec", "volumeName")),
        column(
            "Capacity",
            lambda claim: _bound(claim, lambda status: str(common.dig(status, "capacity", "storage") or "")),
        ),
        column(
            "Access Modes", lambda claim: _bound(claim, lambda status: _modes_cell(status.get("accessModes")))
        ),
        column("StorageClass", _class_of),
        column("VolumeAttributesClass", common.text("spec", "volumeAttributesClassName", absent=UNSET)),
        common.AGE,
        column("VolumeMode", common.text("spec", "volumeMode", absent=UNSET), wide=True),
    ),
    strategy=Strategy(
        default=_default_claim,
        prepare_create=_prepare_claim,
        prepare_update=_prepare_claim_update,
        validate=_validate_claim,
        validate_update=_validate_claim_update,
        status_prepare_update=common.keep_spec,
        status_validate_update=_validate_claim_status,
        warnings=_claim_warnings,
        has_generation=False,
    ),
)

KINDS = (PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM)
