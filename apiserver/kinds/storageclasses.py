"""StorageClasses and VolumeAttributesClasses (storage.k8s.io/v1): the settings for
creating and changing volumes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from apimachinery import field
from apimachinery import objects as o
from apimachinery.defaultclasses import default_class
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import column
from apimachinery.kinds.pod.warnings import OLD_NODE_LABELS
from apimachinery.objects import Object
from apimachinery.scheme import Column, Kind, Strategy

MAX_PARAMETERS, MAX_PARAMETERS_SIZE = 512, 256 * 1024
RECLAIM_POLICIES = ("Delete", "Retain")
BINDING_MODES = ("Immediate", "WaitForFirstConsumer")


def _default_class(item: Object) -> None:
    item.setdefault("reclaimPolicy", "Delete")
    item.setdefault("volumeBindingMode", "Immediate")


def _validate_class(item: Object) -> Iterator[Cause]:
    yield from _driver("provisioner", item.get("provisioner") or "")
    yield from _parameters(item.get("parameters") or {})
    yield from checks.supported("reclaimPolicy", item.get("reclaimPolicy") or None, RECLAIM_POLICIES)
    yield from checks.supported("volumeBindingMode", item.get("volumeBindingMode"), BINDING_MODES)
    yield from _topologies(item.get("allowedTopologies") or ())


def _driver(path: str, name: str) -> Iterator[Cause]:
    if name:
        yield from common.qualified(path, name.lower())
    else:
        yield field.required(path)


def _parameters(parameters: Mapping[str, str]) -> Iterator[Cause]:
    if len(parameters) > MAX_PARAMETERS:
        yield field.too_long("parameters", MAX_PARAMETERS)
        return
    if "" in parameters:
        yield field.invalid("parameters", "", "field can not be empty.")
    if (
        sum(len(key.encode()) + len(value.encode()) for key, value in parameters.items())
        > MAX_PARAMETERS_SIZE
    ):
        yield field.too_long("parameters", MAX_PARAMETERS_SIZE)


def _topologies(terms: Sequence[Mapping[str, Any]]) -> Iterator[Cause]:
    """Two terms cannot be equal. An empty term always counts as a duplicate."""
    seen: list[Mapping[str, set[str]]] = [{}]
    for at, term in enumerate(terms):
        path, found = f"allowedTopologies[{at}]", dict[str, set[str]]()
        for index, expression in enumerate(term.get("matchLabelExpressions") or ()):
            here = f"{path}.matchLabelExpressions[{index}]"
            key, values = expression.get("key") or "", expression.get("values") or []
            if not values:
                yield field.required(f"{here}.values")
            yield from field.duplicates(f"{here}.values", values)
            yield from common.qualified(f"{here}.key", key)
            if key in found:
                yield field.duplicate(f"{here}.key", key)
            found[key] = set(values)
        if found in seen:
            yield field.duplicate(f"{path}.matchLabelExpressions", "")
        seen.append(found)


def _validate_class_update(new: Object, old: Object) -> Iterator[Cause]:
    for name in ("parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"):
        yield from common.immutable(name, new.get(name), old.get(name))


def _class_warnings(storage_class: Object, _old: Object | None) -> Iterator[str]:
    for at, term in enumerate(storage_class.get("allowedTopologies") or ()):
        for index, expression in enumerate(term.get("matchLabelExpressions") or ()):
            if advice := OLD_NODE_LABELS.get(expression.get("key")):
                yield f"allowedTopologies[{at}].matchLabelExpressions[{index}].key: {advice}"


def _class_name(item: Object, default_name: str) -> str:
    name = o.name(item)
    return f"{name} (default)" if name == default_name else name


def _columns_of_list(classes: Iterable[Object]) -> tuple[Column, ...]:
    """The columns of a list. Several classes may have the annotation, but only one is the default."""
    name = replace(common.NAME, cell=partial(_class_name, default_name=default_class(classes)))
    return (name, *_CLASS_COLUMNS)


_CLASS_COLUMNS = (
    column("Provisioner", common.text("provisioner")),
    column("ReclaimPolicy", common.text("reclaimPolicy")),
    column("VolumeBindingMode", common.text("volumeBindingMode")),
    column("AllowVolumeExpansion", lambda item: bool(item.get("allowVolumeExpansion"))),
    common.AGE,
)

STORAGE_CLASS = Kind(
    group="storage.k8s.io",
    version="v1",
    kind="StorageClass",
    resource="storageclasses",
    namespaced=False,
    returns_deleted=True,
    short_names=("sc",),
    columns=(
        replace(common.NAME, cell=lambda item: _class_name(item, default_class([item]))),
        *_CLASS_COLUMNS,
    ),
    columns_of_list=_columns_of_list,
    strategy=Strategy(
        default=_default_class,
        validate=_validate_class,
        validate_update=_validate_class_update,
        warnings=_class_warnings,
        has_generation=False,
    ),
)


# -- VolumeAttributesClass ----------------------------------------------------------------------------------


def _validate_attributes(attributes: Object) -> Iterator[Cause]:
    parameters = attributes.get("parameters") or {}
    yield from _driver("driverName", attributes.get("driverName") or "")
    yield from _parameters(parameters)
    if not parameters:
        yield field.required("parameters", "must contain at least one key/value pair")


def _update_attributes(new: Object, old: Object) -> Iterator[Cause]:
    for name in ("driverName", "parameters"):
        if new.get(name) != old.get(name):
            yield field.forbidden(name, f"updates to {name} are forbidden.")


ATTRIBUTES_CLASS = Kind(
    group="storage.k8s.io",
    version="v1",
    kind="VolumeAttributesClass",
    resource="volumeattributesclasses",
    namespaced=False,
    returns_deleted=True,
    short_names=("vac",),
    columns=(common.NAME, column("DriverName", common.text("driverName")), common.AGE),
    strategy=Strategy(
        validate=_validate_attributes, validate_update=_update_attributes, has_generation=False
    ),
)

KINDS = (STORAGE_CLASS, ATTRIBUTES_CLASS)
