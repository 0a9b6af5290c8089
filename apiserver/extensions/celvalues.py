"""Converts the JSON values of a custom resource to the values that its rules see. Pure.

A stored value may not fit its schema, because the schema has changed since. It becomes a `Malformed`, which
fails only the rules that read it. Upstream: `UnstructuredToVal` in `apiserver/pkg/cel/common`.
"""

from __future__ import annotations

import base64
import calendar
import contextlib
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from apimachinery import gotext
from apimachinery.field import quote
from apiserver.extensions.declarations import escape, with_envelope
from apiserver.extensions.structural import EMBEDDED, INT_OR_STRING, PRESERVE, Schema
from componentbase.cel import formats, values
from componentbase.cel.functions import Failed
from componentbase.cel.values import Malformed

Convert = Callable[[Any], Any]

_NO_MAP = Malformed("invalid data, expected a map for the provided schema with type=object")
_NO_LIST = Malformed("invalid data, expected an array for the provided schema with type=array")
_NULL = Malformed("invalid data, got null for schema with nullable=false")


def converter(schema: Schema, *, is_root: bool = False) -> Convert | None:
    """The function that converts a value other than null; None if rules can use it as it is."""
    if schema.get(INT_OR_STRING):
        return None
    is_root = is_root or bool(schema.get(EMBEDDED))
    match schema.get("type"):
        case "array":
            return _list_converter(schema)
        case "object" if isinstance(schema.get("additionalProperties"), Mapping) and not is_root:
            return _map_converter(schema)
        case "object":
            return _object_converter(schema, is_root=is_root)
        case "number":
            return lambda value: float(value) if type(value) is int else value
        case "string" if schema.get("format") in _PARSERS:
            return _string_converter(schema["format"])
    return None


def _list_converter(schema: Schema) -> Convert | None:
    member = schema.get("items") or {}
    convert_item = converter(member)
    list_type = schema.get("x-kubernetes-list-type")
    # Validation lets a null pass where the schema has no type.
    may_have_nulls = member.get("nullable") or not member.get("type")
    if convert_item is None and list_type not in ("set", "map") and not may_have_nulls:
        return None
    keys = schema.get("x-kubernetes-list-map-keys") or ()

    def convert_list(value: Any) -> Any:
        if not isinstance(value, list):
            return _NO_LIST
        items = _converted(value, convert_item)
        if list_type == "set":
            return values.SetList(items)
        if list_type == "map":
            return values.MapList(items, keys)
        if member.get("nullable"):
            return values.NullableList(items)
        return [_NULL if item is None else item for item in items]

    return convert_list


def _map_converter(schema: Schema) -> Convert | None:
    member = schema["additionalProperties"]
    convert_item = converter(member)
    if convert_item is None and not member.get("nullable"):
        return None

    def convert_map(value: Any) -> Any:
        if not isinstance(value, dict):
            return _NO_MAP
        entries = zip(value, _converted(value.values(), convert_item), strict=True)
        return values.NullableMap(entries) if member.get("nullable") else dict(entries)

    return convert_map


def _converted(items: Iterable[Any], convert: Convert | None) -> list[Any]:
    return [item if item is None or convert is None else convert(item) for item in items]


def _object_converter(schema: Schema, *, is_root: bool) -> Convert | None:
    properties = schema.get("properties") or {}
    if is_root:
        properties = dict(with_envelope(properties))
        properties["metadata"] = {**properties["metadata"], PRESERVE: True}
    converters = {name: converter(member) for name, member in properties.items()}
    escaped = {spelled: name for name in properties if (spelled := escape(name)) and spelled != name}
    may_have_nulls = any(member.get("nullable") for member in properties.values())
    if not (escaped or may_have_nulls or schema.get(PRESERVE) or any(converters.values())):
        return None

    def convert_object(value: Any) -> Any:
        if not isinstance(value, dict):
            return _NO_MAP
        converted = values.Fields(escaped, has_unknown=not value.keys() <= converters.keys())
        for name, item in value.items():
            if item is None:
                converted.nulls += 1
            else:
                convert = converters.get(name)
                converted[name] = convert(item) if convert else item
        return converted

    return convert_object


# -- strings with a format ----------------------------------------------------------------------------------


def _string_converter(format_name: str) -> Convert:
    parse = _PARSERS[format_name]
    what = format_name if format_name == "duration" else f"{format_name} formatted string"

    def convert_string(value: Any) -> Any:
        if not isinstance(value, str):
            return Malformed(f"invalid data, expected string, got {gotext.type_name(value)}")
        try:
            return parse(value)
        except (ValueError, Failed) as error:
            return Malformed(f"Invalid {what} {value}: {error}")

    return convert_string


def _parse_bytes(text: str) -> bytes:
    """Kubernetes validates the standard alphabet of base64, but gives rules only what is in that for URLs."""
    if illegal := re.search(r"[^A-Za-z0-9_=-]", text):
        raise ValueError(f"illegal base64 data at input byte {illegal.start()}")
    if len(text) % 4:
        raise ValueError(f"illegal base64 data at input byte {len(text) // 4 * 4}")
    return base64.urlsafe_b64decode(text)


# Go names the parts of a time by those of one example.
_DATE = ("2006", "-", "01", "-", "02")
_LOCAL_TIME = (*_DATE, "T", "15", ":", "04", ":", "05")
_RANGES = {
    "01": ("month", range(1, 13)),
    "15": ("hour", range(24)),
    "04": ("minute", range(60)),
    "05": ("second", range(60)),
}


def _parse_date(text: str) -> values.Timestamp:
    _check_layout(text, _DATE)
    return values.parse_timestamp(f"{text}T00:00:00Z")


def _parse_date_time(text: str) -> values.Timestamp:
    with contextlib.suppress(ValueError):
        return values.parse_timestamp(text)
    _check_layout(text, _LOCAL_TIME)
    return values.parse_timestamp(f"{text}Z")


def _check_layout(text: str, layout: Sequence[str]) -> None:
    """Raise the ValueError that Go's `time.Parse` has for a text, if any."""
    start = f"parsing time {quote(text)}"
    rest = text
    for part in layout:
        matched = re.match(re.sub(r"\d", "[0-9]", part), rest)
        if matched is None:
            raise ValueError(f'{start} as "{"".join(layout)}": cannot parse {quote(rest)} as "{part}"')
        if part in _RANGES:
            unit, allowed = _RANGES[part]
            if int(matched[0]) not in allowed:
                raise ValueError(f"{start}: {unit} out of range")
        rest = rest[matched.end() :]
    if rest:
        raise ValueError(f"{start}: extra text: {quote(rest)}")
    year, month, day = map(int, text[:10].split("-"))
    if not 1 <= day <= calendar.monthrange(year, month)[1]:
        raise ValueError(f"{start}: day out of range")


_PARSERS: Mapping[str, Convert] = {
    "byte": _parse_bytes,
    "date": _parse_date,
    "date-time": _parse_date_time,
    "duration": formats.parse_duration,
}
