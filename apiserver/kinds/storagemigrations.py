"""StorageVersionMigrations (`pkg/apis/storagemigration/validation`)."""

import re
from collections.abc import Iterator

from apimachinery import field, meta
from apimachinery import objects as o
from apimachinery.api import StorageVersionMigration
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import column
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import statusconditions

_RESULTS = {"Succeeded": "Success", "Failed": "Failed"}  # the condition, and its name in messages


def _validate(migration: StorageVersionMigration) -> Iterator[Cause]:
    target = o.spec(migration).get("resource") or {}
    resource, group = target.get("resource"), target.get("group")
    if not resource:
        yield field.required("spec.resource.resource", "resource is required to be set")
    elif problems := meta.dns1035_label(resource):
        yield field.invalid("spec.resource.resource", resource, ",".join(problems))
    if group and (problems := meta.dns1123_subdomain(group)):
        yield field.invalid("spec.resource.group", group, ",".join(problems))


def _validate_update(new: StorageVersionMigration, old: StorageVersionMigration) -> Iterator[Cause]:
    yield from common.immutable("spec", o.spec(new), o.spec(old))


def _validate_status(new: StorageVersionMigration, old: StorageVersionMigration) -> Iterator[Cause]:
    """The checkpoint and the result are written once."""
    version, path = o.status(new).get("resourceVersion", ""), "status.resourceVersion"
    if version and not re.fullmatch("[1-9][0-9]*", version):
        yield field.invalid(path, version, f"resource version is not well formed: {version}")
    if stored := o.status(old).get("resourceVersion"):
        yield from common.immutable(path, version, stored)
    conditions, path = o.status(new).get("conditions") or [], "status.conditions"
    yield from statusconditions.validate(conditions, path)
    if all(o.condition_status(new, result) == "True" for result in _RESULTS):
        detail = "Both success and failed conditions cannot be true at the same time"
        yield field.invalid(path, conditions, detail)
    for result, name in _RESULTS.items():
        if o.condition_status(old, result) == "True" != o.condition_status(new, result):
            yield field.invalid(path, conditions, f"{name} condition cannot be set to false once it is true")


def _resource(migration: StorageVersionMigration) -> str:
    target = o.spec(migration).get("resource") or {}
    return ".".join(filter(None, (target.get("resource"), target.get("group"))))


def _state(migration: StorageVersionMigration) -> str:
    true = [each["type"] for each in o.status(migration).get("conditions") or () if each["status"] == "True"]
    return next((name for name in reversed(true) if name in ("Running", *_RESULTS)), "Unknown")


KINDS = (
    Kind(
        group="storagemigration.k8s.io",
        version="v1",
        kind="StorageVersionMigration",
        resource="storageversionmigrations",
        namespaced=False,
        subresources=("status",),
        columns=(column("Name", o.name), column("Resource", _resource), column("Status", _state)),
        strategy=Strategy(
            prepare_create=common.drop_status,
            validate=_validate,
            validate_update=_validate_update,
            status_validate_update=_validate_status,
            status_keeps_metadata=common.USER_METADATA,
            has_generation=False,
            allow_unconditional_update=False,
        ),
    ),
)
