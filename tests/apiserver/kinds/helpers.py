"""Run one object through the steps of the registry before a write."""

from __future__ import annotations

import copy
from collections.abc import Iterable
from typing import Any

from apimachinery.errors import Cause
from apimachinery.kinds.common import restore
from apimachinery.meta import validate_object_meta
from apimachinery.schema.decode import decode
from apimachinery.scheme import Kind
from apimachinery.table import table
from apiserver.kinds import SCHEME

NOW = 1_767_225_600.0  # 2026-01-01T00:00:00Z


def kind_of(group: str, resource: str, version: str = "v1") -> Kind:
    kind = SCHEME.resource(group, version, resource)
    assert kind is not None, (group, resource)
    return kind


def made(kind: Kind, **members: Any) -> dict[str, Any]:
    """A minimal object of a kind, named `x`."""
    metadata = {"name": "x", **({"namespace": "default"} if kind.namespaced else {})}
    return {"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata, **members}


def accepted(kind: Kind, obj: dict[str, Any]) -> dict[str, Any]:
    """The object after decoding, defaulting and preparation for its creation."""
    decoded, warnings = decode(kind, copy.deepcopy(obj))
    assert warnings == []
    kind.strategy.default(decoded)
    kind.strategy.prepare_create(decoded)
    return decoded


def causes(kind: Kind, obj: dict[str, Any]) -> list[str]:
    """The validation errors of a new object."""
    ready = accepted(kind, obj)
    found = [*validate_object_meta(ready, kind), *kind.strategy.validate(ready)]
    return [f"{cause.field}: {cause.message}" for cause in found]


def update_causes(kind: Kind, new: dict[str, Any], old: dict[str, Any]) -> list[str]:
    stored, fresh = accepted(kind, old), decode(kind, copy.deepcopy(new))[0]
    kind.strategy.default(fresh)
    prepare_update(kind, fresh, stored)
    return [f"{cause.field}: {cause.message}" for cause in kind.strategy.update_causes(fresh, stored)]


def prepare_update(kind: Kind, new: dict[str, Any], old: dict[str, Any], *, status: bool = False) -> None:
    """The kind's own step, after the registry has kept the part that the request cannot write."""
    if "status" in kind.subresources:
        restore(new, old, "spec" if status else "status")
    kind.strategy.rules_for("status" if status else "").prepare(new, old)


_REASON = "FieldValue"


def wrong(kind: Kind, obj: dict[str, Any]) -> list[str]:
    """The invalid fields of a new object, each with the reason: `spec.type Required`."""
    ready = accepted(kind, obj)
    return _named([*validate_object_meta(ready, kind), *kind.strategy.validate(ready)])


def wrong_update(kind: Kind, new: dict[str, Any], old: dict[str, Any], *, status: bool = False) -> list[str]:
    """The invalid fields of an update, or of an update of the status."""
    stored, fresh = accepted(kind, old), decode(kind, copy.deepcopy(new))[0]
    kind.strategy.default(fresh)
    prepare_update(kind, fresh, stored, status=status)
    if status:
        return _named(kind.strategy.status_validate_update(fresh, stored))
    return _named(kind.strategy.update_causes(fresh, stored))


def _named(causes: Iterable[Cause]) -> list[str]:
    return sorted({f"{cause.field} {cause.reason.removeprefix(_REASON)}" for cause in causes})


def warned(kind: Kind, new: dict[str, Any], old: dict[str, Any] | None = None) -> list[str]:
    return [*kind.strategy.warnings(accepted(kind, new), accepted(kind, old) if old else None)]


def cells(kind: Kind, obj: dict[str, Any]) -> dict[str, Any]:
    """The table row of an object, by column name."""
    made_table = table(kind, [obj], "None", now=NOW)
    names = [column["name"] for column in made_table["columnDefinitions"]]
    return dict(zip(names, made_table["rows"][0]["cells"], strict=True))
