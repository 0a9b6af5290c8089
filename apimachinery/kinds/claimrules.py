"""Validation of the spec of a PersistentVolumeClaim, in a claim or in the template of an ephemeral volume."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from apimachinery import field, meta, quantity, selectors
from apimachinery.api import (
    PersistentVolumeClaimSpec,
    PersistentVolumeClaimTemplate,
    TypedLocalObjectReference,
)
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common

ACCESS_MODES = ("ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod")
VOLUME_MODES = ("Block", "Filesystem")
# The only metadata that a template may set.
_TEMPLATE_FIELDS = frozenset({"annotations", "labels"})


def validate_claim_spec(spec: PersistentVolumeClaimSpec, path: str) -> Iterator[Cause]:
    """Upstream: `ValidatePersistentVolumeClaimSpec`."""
    modes = spec.get("accessModes") or ()
    yield from validate_access_modes(modes, f"{path}.accessModes", "at least 1 access mode is required")
    if (selector := spec.get("selector")) is not None:
        yield from selectors.validate_label_selector(selector, f"{path}.selector")
    yield from _storage(spec, f"{path}.resources[storage]")
    for name in ("storageClassName", "volumeAttributesClassName"):
        if value := common.dig(spec, name):
            yield from common.subdomain(f"{path}.{name}", value)
    yield from checks.supported(f"{path}.volumeMode", spec.get("volumeMode"), VOLUME_MODES)
    yield from _data_sources(spec, path)


def validate_access_modes(modes: Sequence[str], path: str, if_missing: str = "") -> Iterator[Cause]:
    if not modes:
        yield field.required(path, if_missing)
    for mode in modes:
        yield from checks.supported(path, mode, ACCESS_MODES)
    if "ReadWriteOncePod" in modes and set(modes) != {"ReadWriteOncePod"}:
        yield field.forbidden(path, "may not use ReadWriteOncePod with other access modes")


def _storage(spec: PersistentVolumeClaimSpec, path: str) -> Iterator[Cause]:
    requested = common.dig(spec, "resources", "requests", "storage")
    if requested is None:
        yield field.required(path)
    elif quantity.parse(requested) <= quantity.ZERO:
        yield field.invalid(path, requested, "must be greater than zero")


def _data_sources(spec: PersistentVolumeClaimSpec, path: str) -> Iterator[Cause]:
    """`dataSource` is the old form of `dataSourceRef`. If both are set, they must be equal."""
    old, new = spec.get("dataSource"), spec.get("dataSourceRef")
    if old is not None:
        yield from _data_source(old, f"{path}.dataSource")
    if new is not None:
        yield from _data_source(new, f"{path}.dataSourceRef")
        if namespace := new.get("namespace"):
            yield from common.label(f"{path}.dataSourceRef.namespace", namespace)
    if old is None or new is None:
        return
    if new.get("namespace"):
        detail = "may not be specified when dataSourceRef.namespace is specified"
        yield field.invalid(path, f"{path}.dataSource", detail)
    elif any(old.get(name) != new.get(name) for name in ("apiGroup", "kind", "name")):
        yield field.invalid(path, f"{path}.dataSource", "must match dataSourceRef")


def _data_source(source: TypedLocalObjectReference, path: str) -> Iterator[Cause]:
    """Upstream: `validateDataSource`."""
    for name in ("name", "kind"):
        if not source.get(name):
            yield field.required(f"{path}.{name}")
    if not source.get("apiGroup") and source.get("kind") != "PersistentVolumeClaim":
        yield field.invalid(
            path,
            source.get("kind", ""),
            "must be 'PersistentVolumeClaim' when referencing the default apiGroup",
        )
    if group := source.get("apiGroup"):
        yield from common.subdomain(f"{path}.apiGroup", group)


def validate_claim_template(template: PersistentVolumeClaimTemplate, path: str) -> Iterator[Cause]:
    """Validate the template of a claim that is created for a pod."""
    yield from validate_template_metadata(template.get("metadata") or {}, f"{path}.metadata")
    yield from validate_claim_spec(template.get("spec") or {}, f"{path}.spec")


def validate_template_metadata(metadata: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """It may have only labels and annotations."""
    yield from meta.validate_annotations(metadata.get("annotations") or {}, f"{path}.annotations")
    yield from meta.validate_labels(metadata.get("labels") or {}, f"{path}.labels")
    yield from checks.only(metadata, _TEMPLATE_FIELDS, path, "cannot be set")
