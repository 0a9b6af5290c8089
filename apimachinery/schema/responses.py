"""Decodes the response of another program by its schema, with the rules of Go's JSON decoder.

A webhook, an extension server or a plugin can send anything. After `decode`, each value has the type that
the schema names. Any field may still be absent, so callers read fields with `get`.

A schema looks like the document that it describes:

    {"allowed": "boolean", "warnings": ["string"], "usage": MapOf("quantity"), "status": META + "Status"}

A string names a scalar of the schema table (`extend.SCALARS`), "raw" for any value, or a built-in type.

Go's rules:

- A value of the wrong type fails the whole response. Nothing is converted: `"false"` is no boolean.
- Unknown fields are dropped. Their values are not converted, so they may hold a number such as 1e999.
- A field that is null is absent. In a list or a map, null is the zero value.
- A repeated field is decoded each time: objects are merged, and other values are replaced.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

from apimachinery import codec
from apimachinery.errors import StatusError
from apimachinery.schema import table
from apimachinery.schema.decode import Mismatch, Path, decode_value, render

type Schema = str | Sequence[Schema] | Mapping[str, Schema] | MapOf | Pointer | BooleanOr

META = "io.k8s.apimachinery.pkg.apis.meta.v1."
TYPE_META: Mapping[str, Schema] = {"apiVersion": "string", "kind": "string"}
EXTENSIONS = "x-*"  # as the name of a field, it stands for all extensions of OpenAPI
MAX_MESSAGE = 300  # characters; a message can quote a value
_ZEROS = {"boolean": False, "int32": 0, "int64": 0, "number": 0, "quantity": "0", "raw": None}


@dataclass(frozen=True, slots=True)
class MapOf:
    """An object with any keys."""

    value: Schema


@dataclass(frozen=True, slots=True)
class Pointer:
    """A field that is a pointer in Go. This matters only if it is repeated: then null removes its value."""

    target: Schema


@dataclass(frozen=True, slots=True)
class BooleanOr:
    """A boolean, or a value of the other schema."""

    other: Schema


class Malformed(ValueError):
    """A response is not JSON, or does not fit its schema. The message names the field."""


def decode(body: bytes, schema: Schema, *, ignore_case: bool = False) -> Any:
    """The known fields of a JSON document. Raises Malformed.

    Kubernetes' own decoder compares the names of fields exactly. Set `ignore_case` where the real program
    uses Go's `encoding/json`.
    """
    try:
        document = _parse(body)
    except StatusError as error:
        raise Malformed(str(error)) from None
    return decode_parsed(document, schema, ignore_case=ignore_case)


def _parse(body: bytes) -> Any:
    """Raises StatusError."""
    try:
        document, duplicates = codec.parse_json(body, find_duplicates=True)
    except StatusError:
        codec.parse_json(codec.without_overflows(body))  # raises unless such numbers are the only fault
        return codec.parse_pairs(body)
    return codec.parse_pairs(body) if duplicates else document


def decode_parsed(document: Any, schema: Schema, *, ignore_case: bool = False) -> Any:
    """Like `decode`, for a document that is parsed already. It is not changed."""
    return _Decoder(ignore_case).value(schema, document, None)


@dataclass(frozen=True, slots=True)
class _Decoder:
    ignore_case: bool

    def value(self, schema: Schema, sent: Any, path: Path, earlier: Any = None) -> Any:
        """`earlier` is the value that a repeated field has so far."""
        if isinstance(schema, Pointer):
            return self.value(schema.target, sent, path, earlier)
        if isinstance(schema, BooleanOr):
            return sent if isinstance(sent, bool) else self.value(schema.other, sent, path)
        if isinstance(schema, str):
            if "." not in schema:
                return _scalar(schema, sent, path)
            schema = fields_of(schema)
        if isinstance(schema, MapOf):
            entries = {key: self.value(schema.value, item, (path, key)) for key, item in _members(sent, path)}
            return (earlier or {}) | entries
        if isinstance(schema, Mapping):
            return self.struct(schema, sent, path, earlier or {})
        if sent is not None and type(sent) is not list:
            raise _malformed(path, "must be a list")
        return [self.value(schema[0], item, (path, index)) for index, item in enumerate(sent or ())]

    def struct(self, fields: Mapping[str, Schema], sent: Any, path: Path, result: dict[str, Any]) -> Any:
        for key, item in _members(sent, path):
            name = self.field_name(fields, key)
            if name is None:
                continue
            if name == EXTENSIONS:
                result[key] = self.value(fields[name], item, (path, key))
            elif item is not None:
                result[name] = self.value(fields[name], item, (path, name), result.get(name))
                if result[name] is None:  # Go's zero time
                    del result[name]
            elif _can_be_nil(fields[name]):
                result.pop(name, None)
        return result

    def field_name(self, fields: Mapping[str, Schema], key: str) -> str | None:
        if key in fields:
            return key
        if EXTENSIONS in fields and key.startswith("x-"):
            return EXTENSIONS
        if not self.ignore_case:
            return None
        return next((name for name in fields if name.lower() == key.lower()), None)


def _can_be_nil(schema: Schema) -> bool:
    return isinstance(schema, Pointer | MapOf | list) or schema == "bytes"


def _members(sent: Any, path: Path) -> Iterable[tuple[str, Any]]:
    if sent is None:
        return ()
    if isinstance(sent, dict):
        return sent.items()
    if isinstance(sent, codec.Pairs):
        return sent
    raise _malformed(path, "must be an object")


def _scalar(kind: str, sent: Any, path: Path) -> Any:
    if sent is None:
        return _ZEROS.get(kind, "")
    try:
        return decode_value(kind, _without_pairs(sent))
    except Mismatch as error:
        raise _malformed(path, str(error)) from None


def _without_pairs(sent: Any) -> Any:
    """Where no schema applies, the last value of a repeated key wins."""
    if isinstance(sent, codec.Pairs):
        return {key: _without_pairs(item) for key, item in sent}
    if isinstance(sent, list):
        return [_without_pairs(item) for item in sent]
    if isinstance(sent, float) and math.isinf(sent):
        raise Mismatch("the number is out of range")
    return sent


def _malformed(path: Path, problem: str) -> Malformed:
    return Malformed(f"json: {render(path) or 'the document'}: {problem}"[:MAX_MESSAGE])


@cache
def fields_of(definition: str) -> Mapping[str, Schema]:
    """The schema of a built-in type, such as `io.k8s.api.autoscaling.v1.Scale`."""
    fields = {}
    for field in table.load()[definition].fields.values():
        schema = _from_table(field.type)
        fields[field.name] = Pointer(schema) if field.keeps_zero else schema
    return fields


def _from_table(kind: table.Type) -> Schema:
    if isinstance(kind, str):
        return kind
    container, inner = kind
    if container == "array":
        return [_from_table(inner)]
    if container == "map":
        return MapOf(_from_table(inner))
    return str(inner)
