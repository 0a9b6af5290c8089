"""Decodes a request body by its schema, like Go's decoder, but on plain dictionaries.

Each definition becomes one function. It copies known fields, checks their types, and drops the values that
`omitempty` drops: an empty list or map, null, and a zero that is not behind a pointer. Errors have the text
of the apiserver. Paths are linked lists, and only become text in an error.
"""

from __future__ import annotations

import binascii
import datetime
import re
from collections.abc import Callable, Sequence
from functools import cache
from typing import Any, Literal, cast

from apimachinery import quantity
from apimachinery.codec import in_order
from apimachinery.errors import StatusError, bad_request
from apimachinery.schema.table import (
    EMPTY_STRUCTS,
    OR_ARRAY,
    OR_BOOLEAN,
    OR_STRINGS,
    SCHEMA,
    UNIONS,
    Definition,
    Field,
    Type,
    load,
)
from apimachinery.scheme import Kind

Strictness = Literal["Ignore", "Warn", "Strict"]
Path = tuple[Any, str | int] | None
Decoder = Callable[[Any, Path, list[Path]], Any]

_INT_BOUNDS = {"int32": (-(2**31), 2**31 - 1), "int64": (-(2**63), 2**63 - 1)}


class Mismatch(ValueError):
    """A value does not fit the schema. The message is Go's."""


class _WrongType(Exception):
    """A JSON value has another type than Go expects. It becomes a Mismatch where the struct is known."""

    def __init__(self, found: str, expected: str) -> None:
        super().__init__(found, expected)
        self.found = found
        self.expected = expected


def definition_of(group: str, version: str, kind: str) -> str | None:
    """The definition name of a built-in kind; None for a custom resource."""
    return load().definition_of(group, version, kind)


def decode(
    ref: str | Kind, obj: Any, *, strict: Strictness = "Warn", duplicates: tuple[str, ...] = ()
) -> tuple[dict[str, Any], list[str]]:
    """Return a normalised copy of `obj`, and the warnings about it.

    `ref` is a definition name or a served kind. For a kind that is not built in, only the metadata are
    checked. Unknown fields are dropped. `Warn` reports them and `duplicates` (the parser's texts about
    duplicate keys), `Strict` refuses them. Raises BadRequest for a wrong type.
    """
    table = load()
    name = ref if isinstance(ref, str) else table.definition_of(ref.group, ref.version, ref.kind)
    kind, version = _kind_and_version(ref, name)
    unknown: list[Path] = []
    try:
        out = _decoder(name)(obj, None, unknown) if name else _custom(obj, unknown)
    except Mismatch as error:
        raise _cannot_handle(kind, version, str(error)) from None
    except _WrongType as error:
        text = f"json: cannot unmarshal {error.found} into Go value of type {_go_type(['ref', name])}"
        raise _cannot_handle(kind, version, text) from None
    if strict == "Ignore" or not (unknown or duplicates):
        return out, []
    found = in_order(duplicates, {path: f'unknown field "{path}"' for path in map(render, unknown)})
    if strict == "Strict":
        raise strict_error(kind, version, found)
    return out, found


def decode_value(kind: Type, value: Any) -> Any:
    """A normalised copy of one value, which is not null. Raises Mismatch."""
    try:
        return _of(kind)(value, None, [])
    except _WrongType as error:
        raise Mismatch(f"cannot unmarshal {error.found} into Go value of type {error.expected}") from None


def strict_error(kind: str, version: str, found: Sequence[str]) -> StatusError:
    """One 400 with all strict decoding errors. The lines of the YAML parser are grouped."""
    lines = [text for text in found if text.startswith("line ")]
    heading = ["\n  ".join(["yaml: unmarshal errors:", *lines])] if lines else []
    others = [text for text in found if not text.startswith("line ")]
    return _cannot_handle(kind, version, "strict decoding error: " + ", ".join([*heading, *others]))


def _kind_and_version(ref: str | Kind, name: str | None) -> tuple[str, str]:
    if not isinstance(ref, str):
        return ref.kind, ref.version
    gvk = load()[ref].gvk if name else None
    return (gvk[2], gvk[1]) if gvk else (ref.rpartition(".")[2], ref.split(".")[-2])


def _cannot_handle(kind: str, version: str, why: str) -> StatusError:
    return bad_request(f'{kind} in version "{version}" cannot be handled as a {kind}: {why}')


def _custom(obj: Any, unknown: list[Path]) -> dict[str, Any]:
    """Decode a document without a schema. Only its metadata are known."""
    if not isinstance(obj, dict):
        raise Mismatch(f"json: cannot unmarshal {_sort(obj)} into Go value of type map[string]interface {{}}")
    out = dict(obj)
    if isinstance(metadata := out.get("metadata"), dict):
        out["metadata"] = _decoder(META)(metadata, (None, "metadata"), unknown)
    elif metadata is not None:
        raise Mismatch(_into(_sort(metadata), "ObjectMeta", (None, "metadata"), "v1.ObjectMeta"))
    return out


META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"


def render(path: Path) -> str:
    """The path as text, such as `spec.containers[0].name`."""
    parts: list[str] = []
    while path is not None:
        head, part = path
        parts.append(f"[{part}]" if isinstance(part, int) else part if head is None else f".{part}")
        path = head
    return "".join(reversed(parts))


def _json_path(path: Path) -> str:
    """The path in the format of Go's decoder, which has only field names."""
    parts: list[str] = []
    while path is not None:
        path, part = path
        if isinstance(part, str):
            parts.append(part)
    return ".".join(reversed(parts))


def _into(found: str, struct: str, path: Path, expected: str) -> str:
    return (
        f"json: cannot unmarshal {found} into Go struct field {struct}.{_json_path(path)} of type {expected}"
    )


def _sort(value: Any) -> str:
    """Go's name for the type of a JSON value."""
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, (int, float)):
        return "number"
    return {str: "string", list: "array", dict: "object", type(None): "null"}.get(type(value), "value")


_GO_SCALARS = {"boolean": "bool", "number": "float64", "bytes": "[]uint8", "quantity": "resource.Quantity"}


def _go_type(kind: Type) -> str:
    if isinstance(kind, str):
        return _GO_SCALARS.get(kind, kind)
    if kind[0] == "array":
        return "[]" + _go_type(kind[1])
    if kind[0] == "map":
        return (
            "v1.ResourceList"
            if kind[1] in ("quantity", "resource-amount")
            else "map[string]" + _go_type(kind[1])
        )
    *_, version, name = str(kind[1]).split(".")
    return f"{version}.{name}"


# -- decoders -----------------------------------------------------------------------------------------------


@cache
def _decoder(name: str) -> Decoder:
    """Builds the function for one definition."""
    definition = load()[name]
    fields: dict[str, tuple[type, bool, Decoder]] = {
        field.name: (_plain(field.type), _keeps_empty(field), _of(_decoded_as(name, field)))
        for field in definition.fields.values()
    }
    return _struct(definition, fields)


def _decoded_as(owner: str, field: Field) -> Type:
    """The type of a field, with what the published schema does not say about it."""
    if field.type == ["map", "quantity"] and owner.startswith("io.k8s.api.core."):
        return ["map", "resource-amount"]
    if (owner, field.name) in EMPTY_STRUCTS:
        return "empty-struct"
    return UNIONS.get((owner, field.name), field.type)


def _keeps_empty(field: Field) -> bool:
    """True if a given empty value is kept: one behind a pointer, a struct that is always written, raw JSON.
    Other zeros that are always written are dropped, so that defaults can replace them; `encode.complete`
    adds them again. Empty lists are dropped too.
    """
    return field.keeps_zero or (field.written and (field.type[0] == "ref" or field.type == "raw"))


def _struct(definition: Definition, fields: dict[str, tuple[type, bool, Decoder]]) -> Decoder:
    find = fields.get

    def decode_struct(value: Any, path: Path, unknown: list[Path]) -> Any:
        if type(value) is not dict:
            raise _WrongType(_sort(value), _go_type(["ref", definition.name]))
        out: dict[str, Any] = {}
        for key, item in value.items():
            known = find(key)
            if known is None:
                unknown.append((path, key))
                continue
            if item is None:
                continue
            plain, keep, decoder = known
            if type(item) is not plain:
                try:
                    item = decoder(item, (path, key), unknown)
                except _WrongType as error:
                    text = _into(error.found, definition.short, (path, key), error.expected)
                    raise Mismatch(text) from None
            if item or (keep and item is not None):
                out[key] = item
        return out

    return decode_struct


def _plain(kind: Type) -> type:
    """The Python type of values that need no further check; `object` if all need one."""
    return {"string": str, "boolean": bool}.get(kind, object) if isinstance(kind, str) else object


def _of(kind: Type) -> Decoder:
    if isinstance(kind, str):
        return _SCALARS[kind]
    if kind[0] == "array":
        return _array(kind)
    if kind[0] == "map":
        return _map(kind)
    return _lazy(str(kind[1]))


def _lazy(name: str) -> Decoder:
    """A decoder that is built on first use, because definitions can refer to themselves and each other."""

    def decode_ref(value: Any, path: Path, unknown: list[Path]) -> Any:
        return _decoder(name)(value, path, unknown)

    return decode_ref


_ZEROS = {
    "int32": 0,
    "int64": 0,
    "boolean": False,
    "quantity": "0",
    "resource-amount": "0",
    "any": None,
    "date-time": None,
}


def _empty(kind: Type) -> Any:
    """Go's zero value for an element that is null."""
    if isinstance(kind, str):
        return _ZEROS.get(kind, "")
    return [] if kind[0] == "array" else {}


def _array(kind: list[Any]) -> Decoder:
    element = _of(kind[1])
    plain = _plain(kind[1])

    def decode_array(value: Any, path: Path, unknown: list[Path]) -> Any:
        if type(value) is not list:
            raise _WrongType(_sort(value), _go_type(kind))
        return [
            item
            if type(item) is plain
            else _empty(kind[1])
            if item is None
            else element(item, (path, at), unknown)
            for at, item in enumerate(value)
        ]

    return decode_array


def _map(kind: list[Any]) -> Decoder:
    element = _of(kind[1])
    plain = _plain(kind[1])

    def decode_map(value: Any, path: Path, unknown: list[Path]) -> Any:
        if type(value) is not dict:
            raise _WrongType(_sort(value), _go_type(kind))
        return {
            key: item
            if type(item) is plain
            else _empty(kind[1])
            if item is None
            else element(item, (path, key), unknown)
            for key, item in value.items()
        }

    return decode_map


def _scalar(expected: type, go: str) -> Decoder:
    def decode_scalar(value: Any, path: Path, unknown: list[Path]) -> Any:
        if type(value) is not expected:
            raise _WrongType(_sort(value), go)
        return value

    return decode_scalar


def _integer(go: str) -> Decoder:
    low, high = _INT_BOUNDS[go]

    def decode_integer(value: Any, path: Path, unknown: list[Path]) -> Any:
        if type(value) is not int:
            found = f"number {value}" if type(value) is float else _sort(value)
            raise _WrongType(found, go)
        if not low <= value <= high:
            raise _WrongType(f"number {value}", go)
        return value

    return decode_integer


def _number(value: Any, path: Path, unknown: list[Path]) -> Any:
    if type(value) not in (int, float):
        raise _WrongType(_sort(value), "float64")
    return value


def _int_or_string(value: Any, path: Path, unknown: list[Path]) -> Any:
    return value if type(value) is str else cast(Any, _INT32(value, path, unknown))


def _quantity(value: Any, path: Path, unknown: list[Path]) -> Any:
    if type(value) not in (str, int, float):
        raise Mismatch(quantity.FORMAT_ERROR)
    try:
        return quantity.canonical(value)
    except ValueError as error:
        raise Mismatch(str(error)) from None


def _resource_amount(value: Any, path: Path, unknown: list[Path]) -> Any:
    """A quantity in a ResourceList is rounded up to thousandths. Upstream: `SetDefaults_ResourceList`."""
    text: str = _quantity(value, path, unknown)
    if text.endswith(("u", "n")) or "e-" in text:
        return str(quantity.parse(text).rounded_to_milli())
    return text


_ZERO_TIME = datetime.datetime.min.replace(tzinfo=datetime.UTC)  # in Go, it means that no time is set
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")


def _time(layout: str, precision: str) -> Decoder:
    """A decoder for times, which are stored in UTC with the precision of `layout`.

    If the layout has a fraction, a time must have exactly six digits of it.
    """
    exact = "." in layout

    def decode_time(value: Any, path: Path, unknown: list[Path]) -> Any:
        if type(value) is not str:
            raise Mismatch(f"json: cannot unmarshal {_sort(value)} into Go value of type string")
        found = _TIME.fullmatch(value)
        size = len(found[1] or "") if found else 0
        try:
            if not found or (exact and size != 7):
                raise ValueError(value)
            moment = datetime.datetime.fromisoformat(value)
            if moment.year == 1 and moment == _ZERO_TIME:
                return None
            if found[2] == "Z" and (exact or not size):
                return value
            return moment.astimezone(datetime.UTC).replace(tzinfo=None).isoformat(timespec=precision) + "Z"
        except ValueError, OverflowError:
            rest, part = value, "2006"
            if found and exact and size != 7:
                rest, part = (value[19:], ".000000") if size < 7 else (value[26:], "Z07:00")
            text = f'parsing time "{value}" as "{layout}": cannot parse "{rest}" as "{part}"'
            raise Mismatch(text) from None

    return decode_time


def _bytes(value: Any, path: Path, unknown: list[Path]) -> Any:
    if type(value) is list and all(type(item) is int and 0 <= item <= 255 for item in value):
        return binascii.b2a_base64(bytes(value), newline=False).decode()  # Go reads any slice from an array
    if type(value) is not str:
        raise _WrongType(_sort(value), "[]uint8")
    try:
        data = binascii.a2b_base64(value.encode().replace(b"\n", b"").replace(b"\r", b""), strict_mode=True)
    except ValueError, UnicodeEncodeError:
        raise Mismatch(f"illegal base64 data at input byte {_first_bad(value)}") from None
    return binascii.b2a_base64(data, newline=False).decode()


def _first_bad(value: str) -> int:
    """The position where Go's base64 decoder stops."""
    good = re.match(r"[A-Za-z0-9+/\r\n]*", value)
    at = good.end() if good else 0
    return at if at < len(value) and value[at] != "=" else at - at % 4


def _raw(value: Any, path: Path, unknown: list[Path]) -> Any:
    return value


def _empty_struct(value: Any, path: Path, unknown: list[Path]) -> Any:
    if type(value) is not dict:
        raise _WrongType(_sort(value), "struct {}")
    unknown.extend((path, key) for key in value)
    return {}


def _schema(value: Any, path: Path, unknown: list[Path]) -> Any:
    """A schema in a union. As in Go, its unknown fields are dropped without a warning."""
    return _decoder(SCHEMA)(value, path, [])


def _schema_or_boolean(value: Any, path: Path, unknown: list[Path]) -> Any:
    if type(value) not in (dict, bool):
        raise Mismatch("boolean or JSON schema expected")
    return value if type(value) is bool else _schema(value, path, unknown)


def _schema_or_array(value: Any, path: Path, unknown: list[Path]) -> Any:
    """Go ignores a value that is neither, and an empty array."""
    if type(value) is list and value:
        return [_schema(item, (path, at), unknown) for at, item in enumerate(value)]
    return _schema(value, path, unknown) if type(value) is dict else None


def _schema_or_strings(value: Any, path: Path, unknown: list[Path]) -> Any:
    if type(value) is dict:
        return _schema(value, path, unknown)
    return _of(["array", "string"])(value, path, unknown) if type(value) is list else []


_INT32 = _integer("int32")
_SCALARS: dict[str, Decoder] = {
    "string": _scalar(str, "string"),
    "boolean": _scalar(bool, "bool"),
    "int32": _INT32,
    "int64": _integer("int64"),
    "number": _number,
    "int-or-string": _int_or_string,
    "quantity": _quantity,
    "resource-amount": _resource_amount,
    "empty-struct": _empty_struct,
    "date-time": _time("2006-01-02T15:04:05Z07:00", "seconds"),
    "micro-time": _time("2006-01-02T15:04:05.000000Z07:00", "microseconds"),
    "bytes": _bytes,
    "raw": _raw,
    "any": _raw,
    "object": _raw,
    OR_ARRAY: _schema_or_array,
    OR_BOOLEAN: _schema_or_boolean,
    OR_STRINGS: _schema_or_strings,
}
