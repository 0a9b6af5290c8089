"""Converts structural schemas to types for expressions. Pure.

This follows k8s.io/apiserver/pkg/cel/common. Each declaration also has the maximum size of its values, from
the limits in the schema or the maximum size of a request.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from apiserver.extensions.structural import EMBEDDED, INT_OR_STRING, Schema
from componentbase.cel import types
from componentbase.cel.parser import KEYWORDS
from componentbase.cel.types import Type

REQUEST = 3 * 1024 * 1024  # the maximum size of a request in bytes
_TEXT, _TIMES = 2, 32  # the length of the shortest string in JSON, and of the longest timestamp or duration
_NAME_LENGTHS = {"name": 253, "generateName": 252}
_ESCAPES = (("__", "__underscores__"), (".", "__dot__"), ("-", "__dash__"), ("/", "__slash__"))
_ESCAPABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_./-]*", re.ASCII)


@dataclass(frozen=True, slots=True)
class Declared:
    """The type of a schema, with its sizes.

    `shortest` is the minimum length of a value in JSON. `most` is the maximum number of items, entries or
    characters. `item` is the type of a list's items or a map's values.
    """

    type: Type
    shortest: int
    most: int = 0
    fields: Mapping[str, Declared] = field(default_factory=dict)
    item: Declared | None = None

    def size(self, path: tuple[str, ...]) -> int | None:
        """The maximum size of the value at a path below this one; None if it is unknown."""
        at: Declared | None = self
        for name in path:
            if at is None:
                return None
            if name == "@keys" and at.type.kind == "map":
                at = Declared(types.STRING, _TEXT)
            elif name in ("@items", "@values"):
                at = at.item
            else:
                at = at.fields.get(name) or at.fields.get(f"__{name}__")
        return None if at is None else at.most


def escape(name: str) -> str | None:
    """The identifier for a field name in expressions (KEP-2876); None if the name cannot be escaped."""
    if name in KEYWORDS:
        return f"__{name}__"
    if not _ESCAPABLE.fullmatch(name):
        return None
    for plain, spelled in _ESCAPES:
        name = name.replace(plain, spelled)
    return name


def declared(schema: Schema, *, is_root: bool = False, name: str = "object") -> Declared | None:
    """The declaration for a schema; None if it has no type, because expressions cannot use it then."""
    if schema.get(INT_OR_STRING):
        characters = schema.get("maxLength")
        return Declared(types.DYN, 1, REQUEST - 2 if characters is None else max(characters, 0) * 4)
    kind = schema.get("type")
    if kind == "array":
        return _array(schema, name)
    if kind == "object":
        if isinstance(schema.get("additionalProperties"), Mapping) and not is_root:
            return _map(schema, name)
        return _object(schema, name, is_root=is_root)
    if kind == "string":
        return _string(schema)
    return _SIMPLE.get(kind or "")


def has_type(schema: Schema) -> bool:
    """True if the schema has a declaration. An object's fields do not affect that, so they are skipped."""
    return declared(_without_fields(schema)) is not None


def _without_fields(schema: Schema) -> Schema:
    below = (key for key in ("items", "additionalProperties") if isinstance(schema.get(key), Mapping))
    return {**schema, "properties": {}, **{key: _without_fields(schema[key]) for key in below}}


_SIMPLE = {
    "boolean": Declared(types.BOOL, 4),
    "integer": Declared(types.INT, 1),
    "number": Declared(types.DOUBLE, 1),
}


def _below(schema: Schema, name: str) -> Declared | None:
    return declared(schema, is_root=bool(schema.get(EMBEDDED)), name=name)


def _limit(schema: Schema, name: str, otherwise: int) -> int:
    found = schema.get(name)
    return otherwise if found is None else max(found, 0)


def _array(schema: Schema, name: str) -> Declared | None:
    items = schema.get("items")
    item = _below(items, f"{name}.@idx") if isinstance(items, Mapping) else None
    if item is None:
        return None
    most = _limit(schema, "maxItems", (REQUEST - 2) // (item.shortest + 1))
    return Declared(types.list_of(item.type), 2, most, item=item)


def _map(schema: Schema, name: str) -> Declared | None:
    item = _below(schema["additionalProperties"], f"{name}.@elem")
    if item is None:
        return None
    most = _limit(schema, "maxProperties", (REQUEST - 2) // (item.shortest + 6))
    return Declared(types.map_of(types.STRING, item.type), 2, most, item=item)


def _object(schema: Schema, name: str, *, is_root: bool) -> Declared:
    properties = with_envelope(schema.get("properties") or {}) if is_root else schema.get("properties") or {}
    required, shortest = set(schema.get("required") or ()), 2
    fields: dict[str, Declared] = {}
    for key, member in properties.items():
        found = _below(member, f"{name}.{key}")
        if found is None:
            continue
        if (spelled := escape(key)) is not None:
            fields[spelled] = found
        if key in required and member.get("default") is None:
            shortest += len(key.encode()) + found.shortest + 4
    of_fields = {key: member.type for key, member in fields.items()}
    return Declared(Type("object", name, fields=of_fields), shortest, fields=fields)


def with_envelope(properties: Mapping[str, Schema]) -> Mapping[str, Schema]:
    """The properties of a resource, with apiVersion, kind and metadata.

    Only the metadata's names are visible, unless the schema declares all of these itself.
    """
    text: Schema = {"type": "string"}
    metadata = properties.get("metadata") or {}
    given = metadata.get("properties") or {}
    has_type_fields = all(
        (properties.get(name) or {}).get("type") == "string" for name in ("kind", "apiVersion")
    )
    if not (has_type_fields and given.keys() >= _NAME_LENGTHS.keys()):
        names = {
            name: {**text, "maxLength": min(_limit(given.get(name) or {}, "maxLength", most), most)}
            for name, most in _NAME_LENGTHS.items()
        }
        metadata = {"type": "object", "properties": names}
    return {**properties, "apiVersion": text, "kind": text, "metadata": metadata}


def _string(schema: Schema) -> Declared:
    most = _limit(schema, "maxLength", REQUEST - 2)
    found = _FORMATS.get(schema.get("format", ""))
    if found is not None:
        return replace(found, most=most) if found.type is types.BYTES else found
    if schema.get("maxLength") is not None:
        return Declared(types.STRING, _TEXT, most * 4)  # up to 4 bytes for each character
    if schema.get("enum"):
        texts = (item for item in schema["enum"] if isinstance(item, str))
        return Declared(types.STRING, _TEXT, max((len(text.encode()) for text in texts), default=0))
    return Declared(types.STRING, _TEXT, most)


_FORMATS = {
    "byte": Declared(types.BYTES, _TEXT),
    "date": Declared(types.TIMESTAMP, 12, 12),
    "date-time": Declared(types.TIMESTAMP, 21, _TIMES),
    "duration": Declared(types.DURATION, 3, _TIMES),
}
