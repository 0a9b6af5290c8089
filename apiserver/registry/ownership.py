"""Field ownership for each kind: managedFields of every write, and server-side apply.

The rules are in `apimachinery.managedfields`. This module adds what depends on the
kind and on the subresource.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery.kinds.common import restore
from apimachinery.managedfields import fieldset, manager, owners, types
from apimachinery.managedfields.fieldset import FieldSet
from apimachinery.objects import Object
from apimachinery.schema import table
from apimachinery.scheme import Kind
from apiserver.registry.call import Call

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
        """The new object with updated managedFields. An apply has set them already."""
        if call.writer is None or call.verb == "apply":
            return new
        return manager.update(self._write(call, old or {}, now), old, new)

    def apply(self, call: Call, live: Object, config: Object, now: float) -> Object:
        """The live object with the configuration applied.
        Raises 409 for conflicts, 400 or 500 if it is invalid.
        """
        return manager.apply(self._write(call, live, now), live, config, force=call.options.force)

    def _write(self, call: Call, live: Object, now: float) -> manager.Write:
        kind, writer = call.object_kind, call.writer
        assert writer is not None
        return manager.Write(
            self.type_of(kind),
            kind.api_version,
            writer.name,
            o.format_time(now),
            writer.subresource,
            _ignored(kind, call.subresource, live),
            lambda version: self._type_in(kind, version),
            may_misfit=kind.is_custom,
            converts_exactly=kind.is_custom and kind.converter is None,
            ignores_in_all_versions=kind.is_custom and call.subresource == "status",
            refuses_unknown_versions=kind.is_custom,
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


def _ignored(kind: Kind, subresource: str, live: Object) -> FieldSet | None:
    """The fields that this kind of write ignores (GetResetFields of Kubernetes' strategies)."""
    if not kind.has_owned_spec and not subresource:
        return {**SPEC, **STATUS}  # clients do not own the request or its status
    if subresource in ("status", "approval"):
        if kept := kind.strategy.status_keeps_metadata:
            return {**SPEC, "f:metadata": {fieldset.field(name): {} for name in kept}}
        return {**SPEC, **METADATA} if kind.is_custom else SPEC
    if subresource == "ephemeralcontainers":
        return {**METADATA, **STATUS, "f:spec": _all_fields_but("PodSpec", "ephemeralContainers")}
    if subresource == "resize":
        return {**METADATA, **STATUS, "f:spec": _all_but_resources(live)}
    return STATUS if "status" in kind.subresources else None


def _all_but_resources(pod: Object) -> FieldSet:
    in_spec = _all_fields_but("PodSpec", "resources")
    in_container = _all_fields_but("Container", "resources", "resizePolicy")
    for name in ("containers", "initContainers"):
        keys = [fieldset.key({"name": container["name"]}) for container in pod["spec"].get(name, ())]
        in_spec[fieldset.field(name)] = dict.fromkeys(keys, in_container)
    return in_spec


def _all_fields_but(core_type: str, *names: str) -> FieldSet:
    fields = table.load()[f"io.k8s.api.core.v1.{core_type}"].fields
    return {fieldset.field(name): {} for name in fields if name not in names}


def restore_if_invalid(mutated: Object, original: Object) -> list[str]:
    """Undo the damage of a webhook that does not know the format of managedFields. Returns a warning."""
    entries = o.meta(mutated).get("managedFields")
    if not entries or entries == o.meta(original).get("managedFields") or owners.are_valid(entries):
        return []
    restore(mutated["metadata"], original["metadata"], "managedFields")
    return [
        ".metadata.managedFields was in an invalid state after admission; this could be caused by an "
        "outdated mutating admission controller; please fix your requests: an entry cannot be decoded"
    ]
