"""Field ownership for each kind: managedFields of every write, and server-side apply.

The rules are in `apimachinery.managedfields`. This module adds what depends on the
kind and on the subresource.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery.managedfields import manager, types
from apimachinery.managedfields.fieldset import FieldSet
from apimachinery.objects import Object
from apimachinery.schema import table
from apimachinery.scheme import Kind
from apiserver.registry.call import Call, Writer

Schema = Mapping[str, Any]

STATUS: FieldSet = {"f:status": {}}
SPEC: FieldSet = {"f:spec": {}}
METADATA: FieldSet = {"f:metadata": {}}


class Ownership:
    """The field ownership of all kinds.
    The type of a custom resource comes from its `schema`, that of other kinds from the schema table.
    """

    def __init__(self) -> None:
        self._custom: dict[tuple[str, str, str], tuple[Schema, types.Type]] = {}

    def type_of(self, kind: Kind) -> types.Type:
        return self._type((kind.group, kind.version, kind.kind), getattr(kind, "schema", None))

    def forget(self, kind: Kind) -> None:
        """Drop the types of all versions of a custom kind, when its CRD changes or leaves."""
        for group, version, name in list(self._custom):
            if (group, name) == (kind.group, kind.kind):
                del self._custom[group, version, name]

    def _type(self, key: tuple[str, str, str], schema: Schema | None) -> types.Type:
        if schema is None:
            return types.of_kind(*key)
        known = self._custom.get(key)
        if known is None or known[0] is not schema:
            known = self._custom[key] = (schema, types.custom(schema))
        return known[1]

    def track(self, call: Call, new: Object, old: Object | None, now: float) -> Object:
        """The new object with updated managedFields. A call without a writer leaves it unchanged."""
        if call.writer is None:
            return new
        return manager.update(self._write(call.kind, call.writer, now), old, new)

    def apply(
        self, kind: Kind, writer: Writer, live: Object, config: Object, now: float, *, force: bool
    ) -> Object:
        """The live object with the configuration applied.
        Raises 409 for conflicts, 400 or 500 if it is invalid.
        """
        return manager.apply(self._write(kind, writer, now), live, config, force=force)

    def _write(self, kind: Kind, writer: Writer, now: float) -> manager.Write:
        return manager.Write(
            self.type_of(kind),
            kind.api_version,
            writer.name,
            o.format_time(now),
            writer.subresource,
            _ignored(kind, writer.subresource),
            lambda version: self._type_in(kind, version),
            may_misfit=kind.is_custom,
            converts_exactly=kind.is_custom and kind.converter is None,
            # Upstream's `scale` passes on only the entries of versions that it knows.
            refuses_unknown_versions=kind.is_custom and writer.subresource != "scale",
        )

    def _type_in(self, kind: Kind, api_version: str) -> types.Type | None:
        """The type of a kind in another version of its group. None if it lacks that version."""
        group, _, version = api_version.rpartition("/")
        if group != kind.group:
            return None  # also for events, which two groups serve
        key = (group, version, kind.kind)
        schema = getattr(kind, "schemas", {}).get(api_version)
        is_known = schema is not None if kind.is_custom else table.load().definition_of(*key) is not None
        return self._type(key, schema) if is_known else None


def _ignored(kind: Kind, subresource: str) -> FieldSet | None:
    """The fields that this kind of write ignores (GetResetFields of Kubernetes' strategies)."""
    if kind.resource == "certificatesigningrequests" and not subresource:
        return {**SPEC, **STATUS}  # clients do not own the request or its status
    if subresource in ("status", "approval"):
        return {**SPEC, **METADATA} if kind.is_custom else SPEC
    return STATUS if "status" in kind.subresources and not subresource else None
