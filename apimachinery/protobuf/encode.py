"""Encodes objects in JSON form as protobuf messages, with fields in the order of their numbers. Pure."""

from __future__ import annotations

import base64
import datetime
import struct
from collections.abc import Callable, Mapping
from functools import cache, lru_cache, partial
from typing import Any

import orjson

from apimachinery.protobuf import layout as layouts
from apimachinery.protobuf import wire
from apimachinery.schema import table
from apimachinery.schema.table import Type

Writer = Callable[[Any], bytes]


def message(obj: Mapping[str, Any], definition: str) -> bytes:
    """The bytes of a message. Null values and fields without a number are left out.
    The object must fit its schema: a value of another type raises TypeError, ValueError or AttributeError.
    """
    return _message_writer(definition)(obj)


@cache
def _message_writer(definition: str) -> Writer:
    """Each layout is turned into functions once. Walking it for every object takes several times as long."""
    return _fields_writer(layouts.of(definition))


def _fields_writer(layout: layouts.Layout) -> Writer:
    # An embedded struct has no name, and reads its fields from the object itself.
    steps = [
        ("", _embedded_writer(number, slot))
        if isinstance(slot, dict)
        else (slot.name, _writer(number, slot.type))
        for number, slot in sorted(layout.items())
    ]

    @lru_cache(32)
    def steps_for(names: tuple[str, ...]) -> list[tuple[str, Writer]]:
        """A pod's spec has 40 fields. Few of them are set, and most pods set the same ones."""
        return [(name, field) for name, field in steps if not name or name in names]

    def write(obj: Mapping[str, Any]) -> bytes:
        parts = []
        for name, field in steps_for(tuple(obj.keys())):
            value = obj[name] if name else obj
            if value is not None:
                parts.append(field(value))
        return b"".join(parts)

    return write


def _embedded_writer(number: int, layout: layouts.Layout) -> Writer:
    fields = _fields_writer(layout)
    return lambda obj: wire.delimited(number, inner) if (inner := fields(obj)) else b""


def _writer(number: int, kind: Type) -> Writer:
    """The function that encodes a value as the field with this number."""
    if kind == "string":
        return lambda value: wire.opening(number, len(data := value.encode())) + data
    if isinstance(kind, str):
        return partial(_SCALARS[kind], number)
    if kind[0] == "array":
        item = _writer(number, kind[1])
        return lambda value: b"".join(map(item, value))
    if kind[0] == "map":
        return _map_writer(number, kind[1])
    definition = kind[1]  # looked up late, because a definition may contain itself
    return lambda value: wire.opening(number, len(data := _message_writer(definition)(value))) + data


def _map_writer(number: int, kind: Type) -> Writer:
    key, item = _writer(1, "string"), _writer(2, kind)
    return lambda value: b"".join(
        [wire.delimited(number, key(name) + item(each)) for name, each in value.items()]
    )


def _text(number: int, value: str) -> bytes:
    return wire.delimited(number, value.encode())


@lru_cache(1024)  # the times in an object, and in its neighbours, repeat
def _moment(number: int, value: str | None) -> bytes:
    if value is None:  # the zero time, in a map
        return wire.delimited(number, b"")
    moment = datetime.datetime.fromisoformat(value)
    start = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
    past = moment - start
    seconds, nanos = past.days * 86400 + past.seconds, past.microseconds * 1000
    return wire.delimited(number, wire.integer(1, seconds) + wire.integer(2, nanos))


def _int_or_string(number: int, value: int | str) -> bytes:
    if isinstance(value, str):
        inner = wire.integer(1, 1) + wire.integer(2, 0) + wire.delimited(3, value.encode())
    else:
        inner = wire.integer(1, 0) + wire.integer(2, value) + wire.delimited(3, b"")
    return wire.delimited(number, inner)


def _embedded_json(number: int, value: Any) -> bytes:
    return wire.delimited(number, wire.delimited(1, orjson.dumps(value)))


def _strings(number: int, value: list[str]) -> bytes:
    return wire.delimited(number, b"".join([_text(1, item) for item in value]))


def _or_array(number: int, value: Any) -> bytes:
    several = isinstance(value, list)
    parts = [wire.delimited(2 if several else 1, _schema(item)) for item in (value if several else [value])]
    return wire.delimited(number, b"".join(parts))


def _or_boolean(number: int, value: Any) -> bytes:
    if isinstance(value, bool):
        return wire.delimited(number, wire.integer(1, value))
    return wire.delimited(number, wire.integer(1, True) + wire.delimited(2, _schema(value)))


def _or_strings(number: int, value: Any) -> bytes:
    if isinstance(value, list):
        return wire.delimited(number, b"".join(_text(2, item) for item in value))
    return wire.delimited(number, wire.delimited(1, _schema(value)))


def _schema(value: Any) -> bytes:
    return message(value, table.SCHEMA)


_SCALARS: dict[str, Callable[[int, Any], bytes]] = {
    "bytes": lambda number, value: wire.delimited(number, base64.b64decode(value)),
    "int32": wire.integer,
    "int64": wire.integer,
    "boolean": wire.integer,
    "number": lambda number, value: wire.fixed64(number, struct.pack("<d", value)),
    "date-time": _moment,
    "micro-time": _moment,
    "quantity": lambda number, value: wire.delimited(number, _text(1, str(value))),
    "int-or-string": _int_or_string,
    "raw": _embedded_json,
    "any": _embedded_json,
    layouts.EMPTY: lambda number, value: wire.delimited(number, b""),
    layouts.STRINGS: _strings,
    table.OR_ARRAY: _or_array,
    table.OR_BOOLEAN: _or_boolean,
    table.OR_STRINGS: _or_strings,
}
