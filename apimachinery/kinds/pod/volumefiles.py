"""Validation of the files in a volume: keys of a Secret or ConfigMap, and fields of the pod."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod.context import Spec
from apimachinery.kinds.pod.environment import VOLUME_FIELDS, field_reference, resource_reference

_MODE_TEXT = "must be a number between 0 and 0777 (octal), both inclusive"


def validate_mode(source: Spec, path: str, name: str = "defaultMode") -> Iterator[Cause]:
    mode = source.get(name)
    if mode is not None and not 0 <= mode <= 0o777:
        yield field.invalid(f"{path}.{name}", mode, _MODE_TEXT)


def validate_keys(source: Spec, path: str) -> Iterator[Cause]:
    """Validate the `items` of a Secret or ConfigMap."""
    for at, item in enumerate(source.get("items") or ()):
        here = f"{path}.items[{at}]"
        if not item.get("key"):
            yield field.required(f"{here}.key")
        yield from common.required(f"{here}.path", item.get("path"), checks.own_file)
        yield from validate_mode(item, here, "mode")


def validate_fields(source: Spec, path: str) -> Iterator[Cause]:
    """Validate the `items` of a downwardAPI volume. Kubernetes reports faults with the path of the volume."""
    for item in source.get("items") or ():
        yield from common.required(f"{path}.path", item.get("path"), checks.own_file)
        reference, resource = item.get("fieldRef"), item.get("resourceFieldRef")
        if reference is not None:
            yield from field_reference(reference, VOLUME_FIELDS, f"{path}.fieldRef")
            if resource is not None:
                detail = "fieldRef and resourceFieldRef can not be specified simultaneously"
                yield field.invalid(path, "resource", detail)
        elif resource is not None:
            yield from resource_reference(resource, f"{path}.resourceFieldRef", volume=True)
        else:
            yield field.required(path, "one of fieldRef and resourceFieldRef is required")
        yield from validate_mode(item, path, "mode")
