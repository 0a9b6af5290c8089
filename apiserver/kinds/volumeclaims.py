"""PersistentVolumeClaims.

A claim is a promise to the volume that it gets, so its spec is nearly immutable. The exceptions are what is
decided later (its volume, a default class), and what a driver can change in place (size and attributes).
`apimachinery/kinds/claimrules.py` has the rules of the spec, which templates of claims share.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import cast

from apimachinery import field, meta, objects, quantity
from apimachinery.api import PersistentVolumeClaim, PersistentVolumeClaimSpec, TypedObjectReference
from apimachinery.errors import Cause
from apimachinery.kinds import common, resourcenames
from apimachinery.kinds.claimrules import validate_claim_spec
from apimachinery.kinds.common import column, spec_of, status_of
from apimachinery.kinds.pod.volumewarnings import claim_warnings
from apimachinery.persistentvolumes import CLASS_ANNOTATION
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import volumes
from componentbase import features

_OLD_DATA_SOURCES = (("", "PersistentVolumeClaim"), ("snapshot.storage.k8s.io", "VolumeSnapshot"))
_RESIZE_STATES = (
    *("ControllerResizeInProgress", "ControllerResizeInfeasible", "NodeResizeInProgress"),
    *("NodeResizeInfeasible", "NodeResizePending"),
)
_IMMUTABLE = (
    "spec is immutable after creation except resources.requests and volumeAttributesClassName for "
    "bound claims"
)


def _default(claim: PersistentVolumeClaim) -> None:
    claim.setdefault("spec", {}).setdefault("volumeMode", "Filesystem")
    claim.setdefault("status", {}).setdefault("phase", "Pending")


def _prepare_create(claim: PersistentVolumeClaim) -> None:
    claim["status"] = {"phase": "Pending"}
    _drop_unsupported_sources(spec_of(claim), {})
    _copy_source(spec_of(claim))


def _prepare_update(new: PersistentVolumeClaim, old: PersistentVolumeClaim) -> None:
    _drop_unsupported_sources(spec_of(new), spec_of(old))
    _copy_source(spec_of(new))


def _drop_unsupported_sources(spec: PersistentVolumeClaimSpec, old: PersistentVolumeClaimSpec) -> None:
    """`dataSource` alone supports only two kinds. Upstream: `EnforceDataSourceBackwardsCompatibility`."""
    may_cross = features.enabled("CrossNamespaceVolumeDataSource") or "dataSourceRef" in old
    if spec.get("dataSourceRef", {}).get("namespace") and not may_cross:
        del spec["dataSourceRef"]
    if "dataSourceRef" in spec or "dataSource" in old or "dataSourceRef" in old:
        return
    source = spec.get("dataSource", {})
    if (source.get("apiGroup", ""), source.get("kind")) not in _OLD_DATA_SOURCES:
        spec.pop("dataSource", None)


def _copy_source(spec: PersistentVolumeClaimSpec) -> None:
    """Copy `dataSource` to the newer `dataSourceRef`, or back. Upstream: `NormalizeDataSources`."""
    if "dataSource" in spec:
        spec.setdefault("dataSourceRef", cast("TypedObjectReference", spec["dataSource"].copy()))
    elif "dataSourceRef" in spec and not spec["dataSourceRef"].get("namespace"):
        source = spec["dataSourceRef"].copy()
        source.pop("namespace", None)
        spec["dataSource"] = source


def _validate(claim: PersistentVolumeClaim) -> Iterator[Cause]:
    yield from validate_claim_spec(spec_of(claim), "spec")


def _validate_update(new: PersistentVolumeClaim, old: PersistentVolumeClaim) -> Iterator[Cause]:
    """Upstream: `ValidatePersistentVolumeClaimUpdate`."""
    spec, stored = spec_of(new), spec_of(old)
    annotated = objects.annotations_of(new).get(CLASS_ANNOTATION)
    moves_to_field = annotated is None and _gets_class_name(new, old)
    if not moves_to_field:
        before = objects.annotations_of(old).get(CLASS_ANNOTATION, "")
        yield from common.immutable(f"metadata.annotations.{CLASS_ANNOTATION}", annotated or "", before)
    if _changes_immutable_fields(new, old):
        yield field.forbidden("spec", _IMMUTABLE)
    # After a failed expansion, a claim may request less, but more than its present capacity (KEP-1790).
    capacity = quantity.parse(status_of(old).get("capacity", {}).get("storage", "0"))
    if _size(new) < _size(old) and _size(new) <= capacity:
        yield field.forbidden("spec.resources.requests.storage", "field can not be less than status.capacity")
    yield from common.immutable("volumeMode", spec.get("volumeMode"), stored.get("volumeMode"))
    attributes = spec.get("volumeAttributesClassName")
    clears_attributes = not attributes and attributes != stored.get("volumeAttributesClassName")
    if clears_attributes and "currentVolumeAttributesClassName" in status_of(old):
        what = "nil" if attributes is None else "empty string"
        detail = f"update to {what} is forbidden when status.currentVolumeAttributesClassName is not nil"
        yield field.forbidden("spec.volumeAttributesClassName", detail)


def _gets_class_name(new: PersistentVolumeClaim, old: PersistentVolumeClaim) -> bool:
    """True if a claim gets its first `storageClassName`, and no beta annotation named another class."""
    name = spec_of(new).get("storageClassName")
    if name is None or "storageClassName" in spec_of(old):
        return False
    return objects.annotations_of(old).get(CLASS_ANNOTATION, name) == name


def _changes_immutable_fields(new: PersistentVolumeClaim, old: PersistentVolumeClaim) -> bool:
    is_bound = status_of(old).get("phase") == "Bound"
    after, before = copy.deepcopy(spec_of(new)), copy.deepcopy(spec_of(old))
    _copy_source(before)  # it may be older than `dataSourceRef`
    for spec in (after, before):
        if _gets_class_name(new, old):
            spec.pop("storageClassName", None)
        if not spec_of(old).get("volumeName"):
            spec.pop("volumeName", None)
        if is_bound:
            spec.pop("volumeAttributesClassName", None)
        if is_bound or _size(new) == _size(old):  # the same size may be written in other units
            spec.get("resources", {}).get("requests", {}).pop("storage", None)
    return after != before


def _size(claim: PersistentVolumeClaim) -> quantity.Quantity:
    return quantity.parse(objects.dig(claim, "spec", "resources", "requests", "storage") or "0")


def _validate_status(new: PersistentVolumeClaim, _old: PersistentVolumeClaim) -> Iterator[Cause]:
    """Upstream: `ValidatePersistentVolumeClaimStatusUpdate`."""
    status = status_of(new)
    for name, amount in status.get("capacity", {}).items():
        yield from common.amount(f"status.capacity[{name}]", amount)
    for name, state in status.get("allocatedResourceStatuses", {}).items():
        yield from _resource_name("status.allocatedResourceStatuses", name)
        if state not in _RESIZE_STATES:
            yield field.not_supported("status.allocatedResourceStatuses", name, _RESIZE_STATES)
    for name, amount in status.get("allocatedResources", {}).items():
        of_name = list(_resource_name("status.allocatedResources", name))
        yield from of_name or common.amount(f"status.allocatedResources[{name}]", amount)


def _resource_name(path: str, name: str) -> Iterator[Cause]:
    if meta.qualified_name(name):
        yield from common.qualified(path, name)
    elif resourcenames.is_native(name) and name != "storage":
        yield field.not_supported(path, name, ("storage",))


def _warnings(claim: PersistentVolumeClaim, _old: PersistentVolumeClaim | None) -> Iterator[str]:
    yield from volumes.class_annotation_warnings(claim)
    yield from claim_warnings(spec_of(claim), "spec")


def _capacity_cell(claim: PersistentVolumeClaim) -> str:
    if not spec_of(claim).get("volumeName"):
        return ""
    return status_of(claim).get("capacity", {}).get("storage", "0")


def _modes_cell(claim: PersistentVolumeClaim) -> str:
    if not spec_of(claim).get("volumeName"):
        return ""
    return volumes.modes_text(status_of(claim).get("accessModes", ()))


KINDS = (
    Kind(
        group="",
        version="v1",
        kind="PersistentVolumeClaim",
        resource="persistentvolumeclaims",
        namespaced=True,
        returns_deleted=True,
        short_names=("pvc",),
        subresources=("status",),
        columns=(
            common.NAME,
            volumes.PHASE_COLUMN,
            column("Volume", common.text("spec", "volumeName")),
            column("Capacity", _capacity_cell),
            column("Access Modes", _modes_cell),
            *volumes.CLASS_COLUMNS,
            common.AGE,
            volumes.MODE_COLUMN,
        ),
        strategy=Strategy(
            default=_default,
            prepare_create=_prepare_create,
            prepare_update=_prepare_update,
            validate=_validate,
            validate_update=_validate_update,
            status_validate_update=_validate_status,
            warnings=_warnings,
            has_generation=False,
        ),
    ),
)
