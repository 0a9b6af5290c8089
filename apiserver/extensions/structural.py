"""Structural schemas (KEP-1152): pruning and defaulting. Pure.

A schema is the plain dict under `openAPIV3Schema`. The functions here never change it.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import orjson

from apimachinery.errors import StatusError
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
JUNCTORS = ("allOf", "anyOf", "oneOf")
MISSING: Any = object()
"""Stands for the old value where there is none. None cannot, since a stored value may be null."""


# -- pruning ------------------------------------------------------------------------------------------------


def prune(obj: Any, schema: Schema, *, envelope: bool = True) -> list[str]:
    """Remove unknown fields in place. Returns their paths.

    With `envelope`, the object is a resource, whose apiVersion, kind and metadata need no schema.
    """
    dropped: list[str] = []
    _prune(obj, schema, "", dropped, envelope=envelope)
    return dropped


def _prune(value: Any, schema: Schema, path: str, dropped: list[str], *, envelope: bool = False) -> None:
    if isinstance(value, list):
        items = schema.get("items")
        for at, item in enumerate(value):
            _prune(item, items or {}, f"{path}[{at}]", dropped)
    elif isinstance(value, dict):
        embedded = bool(schema.get(EMBEDDED))
        properties: Mapping[str, Schema] = schema.get("properties") or {}
        rest = schema.get("additionalProperties")
        for name in list(value):
            where = f"{path}.{name}" if path else name
            if (envelope or embedded) and name in ENVELOPE:
                if embedded and name == "metadata" and path:
                    _prune_metadata(value, where, dropped)
            elif name in properties:
                _prune(value[name], properties[name], where, dropped)
            elif rest is not None:
                _prune(value[name], rest if isinstance(rest, Mapping) else {}, where, dropped)
            elif not schema.get(PRESERVE):
                del value[name]
                dropped.append(where)


def _prune_metadata(value: Object, path: str, dropped: list[str]) -> None:
    """Prune the metadata of an embedded resource. Errors in field types are reported by the validation."""
    try:
        known, unknown = decode(META, value["metadata"])
    except StatusError:
        return
    dropped += [f"{path}.{text[len(_UNKNOWN) : -1]}" for text in unknown]
    value["metadata"] = known


_UNKNOWN = 'unknown field "'


# -- old and new items --------------------------------------------------------------------------------------


def correlated(old: list[Any], schema: Schema) -> Callable[[Any], Any] | None:
    """A function that finds the old item for a new one; None if the items have no keys."""
    keys = schema.get("x-kubernetes-list-map-keys") or ()
    if schema.get("x-kubernetes-list-type") != "map" or not keys:
        return None

    def key(item: Any) -> bytes:
        named = {name: item.get(name) for name in keys} if isinstance(item, dict) else None
        return orjson.dumps(named, option=orjson.OPT_SORT_KEYS)

    known = {key(item): item for item in old}
    return lambda item: known.get(key(item))


# -- defaulting ---------------------------------------------------------------------------------------------


def default(value: Any, schema: Schema) -> None:
    """Set missing fields to their defaults, in place. A null counts as missing if it is not allowed."""
    if isinstance(value, list):
        for item in value:
            default(item, schema.get("items") or {})
    elif isinstance(value, dict):
        properties: Mapping[str, Schema] = schema.get("properties") or {}
        for name, member in properties.items():
            if name in value and value[name] is None and not member.get("nullable"):
                del value[name]
            if name not in value and "default" in member:
                value[name] = copy.deepcopy(member["default"])
            if name in value:
                default(value[name], member)
        rest = schema.get("additionalProperties")
        if isinstance(rest, Mapping):
            for name, item in value.items():
                if name not in properties:
                    default(item, rest)


def subschemas(schema: Schema) -> Iterator[Schema]:
    """The schema and all schemas below it, except those in allOf, anyOf, oneOf and not."""
    yield schema
    for member in (schema.get("properties") or {}).values():
        yield from subschemas(member)
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), Mapping):
            yield from subschemas(schema[name])
