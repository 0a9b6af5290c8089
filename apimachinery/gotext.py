"""JSON values as Go's package fmt prints them. Kubernetes' error messages show them so."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import orjson

_TYPE_NAMES = {
    bool: "bool",
    int: "int64",
    float: "float64",
    str: "string",
    list: "[]interface {}",
    dict: "map[string]interface {}",
}


def type_name(value: Any) -> str:
    """The format `%T`."""
    return _TYPE_NAMES.get(type(value), "<nil>")


def number_text(value: float) -> str:
    """The shortest text for a number, in the format of Go's %g."""
    if value != value:
        return "NaN"
    if value in (float("inf"), float("-inf")):
        return "+Inf" if value > 0 else "-Inf"
    sign, digits, exponent = Decimal(repr(value)).normalize().as_tuple()
    power = int(exponent) + len(digits) - 1 if value else 0
    if -4 <= power < 6:
        return format(Decimal(repr(value)).normalize(), "f") if value else ("-0" if sign else "0")
    text = "".join(map(str, digits))
    fraction = f".{text[1:]}" if len(text) > 1 else ""
    return f"{'-' if sign else ''}{text[0]}{fraction}e{'-' if power < 0 else '+'}{abs(power):02}"


def plain(value: Any) -> str:
    """The format `%v`."""
    if isinstance(value, dict):
        return "map[" + " ".join(f"{name}:{plain(value[name])}" for name in sorted(value)) + "]"
    if isinstance(value, list):
        return "[" + " ".join(map(plain, value)) + "]"
    if isinstance(value, float):
        return number_text(value)
    if value is None:
        return "<nil>"
    return str(value).lower() if isinstance(value, bool) else str(value)


def literal(value: Any) -> str:
    """The format `%#v`."""
    if isinstance(value, dict):
        entries = (f"{literal(name)}:{literal(value[name])}" for name in sorted(value))
        return type_name(value) + "{" + ", ".join(entries) + "}"
    if isinstance(value, list):
        return type_name(value) + "{" + ", ".join(map(literal, value)) + "}"
    if value is None:
        return "interface {}(nil)"
    return orjson.dumps(value).decode() if isinstance(value, str) else plain(value)
