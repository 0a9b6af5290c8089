"""Objects with every field filled, made from the types of the JSON schema alone.

No two fields of a message have the same value in all variants, so two swapped numbers change the object.
"""

from __future__ import annotations

import base64
import datetime
import zlib
from collections.abc import Iterator
from typing import Any

from apimachinery.objects import Object
from apimachinery.schema import table
from apimachinery.schema.table import Type

META = "io.k8s.apimachinery.pkg.apis.meta.v1."
FULL = range(4)
"""Variants with every field. A boolean is one bit of its place among the booleans of its message."""
ZERO, BARE = 4, 5
"""In ZERO, all scalars have their zero value. In BARE, all scalars are missing."""
VARIANTS = (*FULL, ZERO, BARE)
ZEROS = {"string": "", "int32": 0, "int64": 0, "number": 0, "boolean": False, "quantity": "0"}


def kinds() -> Iterator[tuple[str, str, str]]:
    """The apiVersion, kind and definition of everything that can be the body of a request or response."""
    for name, definition in sorted(table.load().items()):
        if definition.gvk:
            group, version, kind = definition.gvk
            yield f"{group}/{version}".lstrip("/"), kind, name
    yield "v1", "DeleteOptions", META + "DeleteOptions"


def filled(version: str, kind: str, definition: str, variant: int) -> Object:
    return {**_message(definition, variant, ()), "apiVersion": version, "kind": kind}


def _message(name: str, variant: int, parents: tuple[str, ...]) -> Object:
    if name in parents:  # a schema in a schema
        return {"title": f"level {len(parents)}"}
    definition, out, booleans = table.load()[name], {}, 0
    for field in sorted(definition.fields.values(), key=lambda each: each.name):
        booleans += field.type == "boolean"
        if field.name in ("apiVersion", "kind") and (definition.gvk or name == META + "DeleteOptions"):
            continue  # only the envelope has them
        if field.type == "boolean" and variant in FULL:
            out[field.name] = bool(booleans >> variant & 1)
        elif (value := _field(name, field, variant, (*parents, name))) is not None:
            out[field.name] = value
    assert booleans < 1 << len(FULL), name
    return out


def _field(definition: str, field: table.Field, variant: int, parents: tuple[str, ...]) -> Any:
    """The JSON schema allows any value for unions and for a struct without fields, but Go does not."""
    if (definition, field.name) in table.EMPTY_STRUCTS:
        return {}
    if (definition, field.name) not in table.UNIONS:
        return _value(field.type, field.name, variant, parents)
    one = {"title": field.name}
    choices: list[Any] = {
        "items": [one, [one, {"title": "second"}]],
        "additionalProperties": [one, True, False],
        "additionalItems": [False, one, True],
        "dependencies": [{"a": one, "b": ["c", "d"]}],
    }[field.name]
    return choices[variant % len(choices)]


def _value(kind: Type, name: str, variant: int, parents: tuple[str, ...]) -> Any:
    if isinstance(kind, str):
        if variant in FULL:
            return _scalar(kind, name, variant)
        return ZEROS.get(kind) if variant == ZERO else None
    if kind[0] == "ref":
        return _message(kind[1], variant, parents)
    names = [name] if table.ref_of(kind) else [name, f"{name}-2"]
    values = {each: _value(kind[1], each, variant, parents) for each in names}
    if None in values.values():
        return None
    return list(values.values()) if kind[0] == "array" else values


def _scalar(kind: str, name: str, variant: int) -> Any:
    number = zlib.crc32(name.encode()) >> 1
    signed = -number if variant % 2 else number
    match kind:
        case "string":
            return f"{name}-ü" if variant % 2 else name
        case "boolean":
            return name.endswith("-2")  # in a list
        case "int32" | "int64":
            return signed << 32 if kind == "int64" else signed
        case "number":
            return signed + 0.5
        case "bytes":
            return base64.b64encode(b"\xff\0" + name.encode()).decode()
        case "quantity":
            return f"{number | 1}m"
        case "int-or-string":
            return name if variant & 2 else signed
        case "date-time" | "micro-time":
            moment = datetime.datetime(1970, 1, 1) + datetime.timedelta(seconds=signed, microseconds=number)
            return moment.isoformat(timespec="seconds" if kind == "date-time" else "microseconds") + "Z"
        case "raw" | "any":
            return {name: [variant, "a"]}
    raise AssertionError(f"no value for the type {kind}")
