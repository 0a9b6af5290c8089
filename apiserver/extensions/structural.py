"""Structural schemas (KEP-1152): pruning and defaulting. Pure.

A schema is the plain dict under `openAPIV3Schema`. The functions here never change it.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping
from typing import Any

import orjson

from apimachinery.errors import StatusError
from apimachinery.memo import remembered
from apimachinery.objects import Object
from apimachinery.schema.decode import META, decode

Schema = Mapping[str, Any]

PRESERVE = "x-kubernetes-preserve-unknown-fields"
EMBEDDED = "x-kubernetes-embedded-resource"
INT_OR_STRING = "x-kubernetes-int-or-string"
RULES = "x-kubernetes-validations"
ENVELOPE = ("apiVersion", "kind", "metadata")
TYPES = ("array", "boolean", "integer", "number", "object", "string")
LIST_TYPES, MAP_TYPES = ("atomic", "set", "map"), ("atomic", "granular")
_PLAIN, _SCALARS = frozenset(("type", "format", "description")), ("boolean", "integer", "number", "string")
JUNCTORS = ("allOf", "anyOf", "oneOf")
MISSING: Any = object()
"""Stands for the old value where there is none. None cannot, since a stored value may be null."""


def schema_of_field(schema: Schema, name: str) -> Schema | None:
    """The schema of an object's field or of a map's value; None if there is none."""
    member = (schema.get("properties") or {}).get(name, schema.get("additionalProperties"))
    return member if isinstance(member, dict) else None


def is_plain(schema: Schema) -> bool:
    """True for the schema of a scalar without restrictions. Most are like that, and none can have a fault."""
    return schema.keys() <= _PLAIN and schema.get("type") in _SCALARS


def compact(schema: Schema) -> Schema:
    """A copy that needs a fraction of the memory: it has no descriptions, and equal leaves are one object."""
    copied = {name: value for name, value in schema.items() if name != "description"}
    if properties := schema.get("properties"):
        copied["properties"] = {name: compact(member) for name, member in properties.items()}
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), dict):
            copied[name] = compact(schema[name])
    has_fields = properties or "properties" in (copied.get("items") or ())
    return copied if has_fields else _shared(orjson.dumps(copied))


@remembered(1024)
def _shared(text: bytes) -> Schema:
    schema: Schema = orjson.loads(text)
    return schema


# -- pruning ------------------------------------------------------------------------------------------------


def prune(obj: Any, schema: Schema, *, envelope: bool = True, is_default: bool = False) -> list[str]:
    """Remove unknown fields in place, and return their paths.

    Null fields go too, silently, unless they are nullable or a default will replace them. With `envelope`,
    the object is a resource, whose apiVersion, kind and metadata need no schema. A default value in a
    CRD keeps its nulls and its embedded metadata: they are pruned with the object that gets it.
    """
    pruning = _Pruning(is_default)
    pruning.visit(obj, {**schema, EMBEDDED: True} if envelope else schema, "")
    return sorted(pruning.unknown)


def without_pruning(schema: Schema) -> Schema:
    """A copy of a schema that keeps unknown fields at every level."""
    copied = {**schema, PRESERVE: True}
    if properties := schema.get("properties"):
        copied["properties"] = {name: without_pruning(member) for name, member in properties.items()}
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), Mapping):
            copied[name] = without_pruning(schema[name])
    return copied


class _Pruning:
    def __init__(self, is_default: bool) -> None:
        self.unknown: list[str] = []
        self._is_default = is_default

    def visit(self, value: Any, schema: Schema, path: str, preserves: bool = False) -> None:
        """A list that preserves unknown fields hands that on to its items, by `preserves`."""
        preserves = preserves or bool(schema.get(PRESERVE))
        if isinstance(value, list):
            for at, item in enumerate(value):
                self.visit(item, schema.get("items") or {}, f"{path}[{at}]", preserves)
        elif isinstance(value, dict):
            self._visit_fields(value, schema, path, preserves)

    def _visit_fields(self, value: Object, schema: Schema, path: str, preserves: bool) -> None:
        for name, item in list(value.items()):
            where = f"{path}.{name}" if path else name
            member = schema_of_field(schema, name)
            if name in ENVELOPE and schema.get(EMBEDDED):
                if name == "metadata" and path and not self._is_default:
                    _prune_metadata(value, where, self.unknown)
            elif member is None and schema.get("additionalProperties") is None:
                if not preserves:
                    del value[name]
                    self.unknown.append(where)
            elif isinstance(item, (dict, list)):
                self.visit(item, member or {}, where)
            elif item is None and member is not None and self._drops_null(member):
                del value[name]

    def _drops_null(self, schema: Schema) -> bool:
        return not self._is_default and not schema.get("nullable") and schema.get("default") is None


def _prune_metadata(value: Object, path: str, dropped: list[str]) -> None:
    """Prune the metadata of an embedded resource. Errors in field types are reported by the validation."""
    try:
        known, unknown = decode(META, value["metadata"])
    except StatusError:
        return
    dropped += [f"{path}.{text[len(_UNKNOWN) : -1]}" for text in unknown]
    value["metadata"] = known


_UNKNOWN = 'unknown field "'


# -- defaulting ---------------------------------------------------------------------------------------------


def default(value: Any, schema: Schema) -> None:
    """Set missing fields to their defaults, in place. A null counts as missing if it is not allowed."""
    if isinstance(value, list) and schema.get("items"):
        for at in range(len(value)):
            _default_entry(value, at, schema["items"])
    elif isinstance(value, dict):
        properties: Mapping[str, Schema] = schema.get("properties") or {}
        for name, member in properties.items():
            if name not in value and member.get("default") is not None:
                value[name] = copy.deepcopy(member["default"])
            if name in value:
                _default_entry(value, name, member)
        rest = schema.get("additionalProperties")
        if isinstance(rest, dict):
            for name in value.keys() - properties.keys():
                _default_entry(value, name, rest)


def _default_entry(container: Any, key: str | int, schema: Schema) -> None:
    if container[key] is None and not schema.get("nullable"):
        container[key] = copy.deepcopy(schema.get("default"))
    if isinstance(container[key], (dict, list)):
        default(container[key], schema)


def subschemas(schema: Schema) -> Iterator[Schema]:
    """The schema and all schemas below it, except those in allOf, anyOf, oneOf and not."""
    yield schema
    for member in (schema.get("properties") or {}).values():
        yield from subschemas(member)
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), Mapping):
            yield from subschemas(schema[name])
