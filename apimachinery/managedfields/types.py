"""The types of values, as far as ownership depends on them (`structured-merge-diff`, package schema).

Built-in types come from the schema table, those of custom resources from their OpenAPI schema. Without a
schema, the type is *deduced* from the value: maps are granular, lists are atomic.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from typing import Any

from apimachinery.schema.table import Definition, Field, load
from apimachinery.schema.table import Type as TableType

META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
ABSENT: Any = object()


@dataclass(frozen=True, slots=True)
class Leaf:
    """A value with one owner: a scalar, or an atomic list, map or struct.
    `shape` is the type that validation requires. `content` is checked too, if it is known: the type of
    the list's items, or the Map.
    """

    shape: str = "any"  # any, any scalar, string, numeric, boolean, list, map
    content: Any = None


@dataclass(frozen=True, slots=True, eq=False)
class Map:
    """A struct (`fields`), a map (`element`), or a struct with additional keys (both).

    `zero` has the values that Go writes for unset fields: structs and lists without `omitempty`. Such a field
    is never added or removed, only its content.
    """

    fields: Mapping[str, Any] = field(default_factory=dict)
    element: Any = None
    zero: Mapping[str, Any] = field(default_factory=dict)
    keeps_null: bool = False  # in a custom resource, null and empty are two values


@dataclass(frozen=True, slots=True)
class Keyed:
    """A list whose items are identified by key fields (`x-kubernetes-list-type: map`)."""

    keys: tuple[str, ...]
    element: Any
    defaults: Mapping[str, Any] = field(default_factory=dict)
    keeps_null: bool = False


@dataclass(frozen=True, slots=True)
class Values:
    """A list of distinct scalars (`x-kubernetes-list-type: set`)."""

    element: Any = Leaf()
    keeps_null: bool = False


@dataclass(frozen=True, slots=True)
class Deduced:
    """A value without a schema. Its type is deduced."""


@dataclass(frozen=True, slots=True)
class Lazy:
    """A type that is built on first use, because types can refer to themselves."""

    make: Callable[[], Any]


Type = Leaf | Map | Keyed | Values | Deduced | Lazy

ANY, LIST, MAP, DEDUCED = Leaf(), Leaf("list"), Leaf("map"), Deduced()
FREE = Map(element=DEDUCED, keeps_null=True)
_SCALARS = {
    "string": Leaf("string"),
    "bytes": Leaf("string"),
    "date-time": Leaf("string"),
    "micro-time": Leaf("string"),
    "int32": Leaf("numeric"),
    "int64": Leaf("numeric"),
    "number": Leaf("numeric"),
    "boolean": Leaf("boolean"),
}
_ZEROS: Mapping[str, Any] = {"string": "", "int32": 0, "int64": 0, "boolean": False}


def resolve(kind: Type) -> Type:
    while isinstance(kind, Lazy):
        kind = kind.make()
    return kind


def of_value(value: Any) -> Leaf | Map:
    """The type of a value without a schema."""
    return FREE if isinstance(value, dict) else LIST if isinstance(value, list) else ANY


@cache
def of_kind(group: str, version: str, kind: str) -> Type:
    """The type of a built-in kind. For other kinds, only the metadata have a type."""
    name = load().definition_of(group, version, kind)
    return _definition(name) if name else custom(None)


def custom(schema: Mapping[str, Any] | None) -> Map:
    """The type of a custom resource, from the structural schema of its version. None: it has no schema."""
    root = from_openapi(schema) if schema else FREE
    return _as_resource(root if isinstance(root, Map) else FREE)


def _as_resource(kind: Map) -> Map:
    envelope = {"apiVersion": _SCALARS["string"], "kind": _SCALARS["string"], "metadata": _definition(META)}
    return replace(kind, fields={**kind.fields, **envelope})


# -- from the schema table ----------------------------------------------------------------------------------


@cache
def _definition(name: str) -> Map:
    definition = load()[name]
    fields = {entry.name: _field(entry) for entry in definition.fields.values()}
    return Map(fields, None, _zeros(definition))


def _field(entry: Field) -> Type:
    kind = entry.type
    if isinstance(kind, str):
        return _SCALARS.get(kind, ANY)
    if kind[0] == "array":
        return _list(entry)
    if kind[0] == "map":
        return MAP if entry.map_type == "atomic" else Map(element=_element(kind[1]))
    return _ref(str(kind[1]), entry.map_type == "granular")


def _list(entry: Field) -> Type:
    if entry.list_type == "set":
        return Values()
    if entry.list_type != "map":
        return LIST
    element = entry.type[1]
    keys = [load()[element[1]].fields[name] for name in entry.list_keys]
    defaults = {key.name: key.default or _ZEROS[str(key.type)] for key in keys if key.default or key.written}
    if element[1].endswith(".LocalObjectReference"):  # the only optional key whose default is empty
        defaults["name"] = ""
    return Keyed(entry.list_keys, _element(element), defaults)


def _element(kind: TableType) -> Type:
    if isinstance(kind, str):
        return _SCALARS.get(kind, ANY)
    if kind[0] == "array":
        return LIST
    return Map(element=_element(kind[1])) if kind[0] == "map" else _ref(str(kind[1]))


def _ref(name: str, granular: bool = False) -> Type:
    definition = load().get(name)
    if definition is None or not definition.fields:
        return ANY
    if definition.atomic and not granular:
        return MAP
    return Lazy(lambda: _definition(name))


def _zeros(definition: Definition) -> dict[str, Any]:
    out: dict[str, Any] = {}
    for entry in definition.fields.values():
        if not entry.written:
            continue
        if not isinstance(entry.type, str):
            out[entry.name] = [] if entry.type[0] == "array" else {}
        elif entry.type in _ZEROS:
            out[entry.name] = _ZEROS[entry.type]
    return out


# -- from OpenAPI -------------------------------------------------------------------------------------------


def from_openapi(schema: Mapping[str, Any], preserves: bool = False) -> Type:
    """The type for a structural schema (kube-openapi's `schemaconv`).

    `preserves` is true anywhere below `x-kubernetes-preserve-unknown-fields`, even where pruning resumes.
    """
    preserves = preserves or bool(schema.get("x-kubernetes-preserve-unknown-fields"))
    if schema.get("x-kubernetes-int-or-string"):
        return DEDUCED
    sort = schema.get("type")
    if sort == "array":
        return _openapi_list(schema, preserves)
    if sort == "object" or "properties" in schema:
        return _openapi_map(schema, preserves)
    if sort == "string" and schema.get("format") not in (None, "", "byte"):
        return Leaf("any scalar")
    return _OPENAPI_LEAVES.get(sort or "", DEDUCED)


_OPENAPI_LEAVES = {
    "string": Leaf("string"),
    "integer": Leaf("numeric"),
    "number": Leaf("numeric"),
    "boolean": Leaf("boolean"),
}


def _openapi_list(schema: Mapping[str, Any], preserves: bool) -> Type:
    sort = schema.get("x-kubernetes-list-type")
    items = schema.get("items") or {}
    element = from_openapi(items, preserves)
    if sort == "set":
        return Values(element, keeps_null=True)
    if sort != "map":
        return Leaf("list", element)
    keys = tuple(schema.get("x-kubernetes-list-map-keys") or ())
    properties = items.get("properties") or {}
    defaults = {name: properties[name]["default"] for name in keys if "default" in properties.get(name, {})}
    return Keyed(keys, element, defaults, keeps_null=True)


def _openapi_map(schema: Mapping[str, Any], preserves: bool) -> Type:
    properties = schema.get("properties") or {}
    extra = schema.get("additionalProperties")
    element: Type | None = None
    if isinstance(extra, dict):
        element = from_openapi(extra, preserves)
    elif preserves or extra or not properties:
        element = DEDUCED
    fields = {name: from_openapi(part, preserves) for name, part in properties.items()}
    kind = Map(fields, element, keeps_null=True)
    if schema.get("x-kubernetes-embedded-resource"):
        kind = _as_resource(kind)
    return Leaf("map", kind) if schema.get("x-kubernetes-map-type") == "atomic" else kind
