"""The standard functions of CEL: conversions, sizes, strings, times and optional values. Pure."""

from __future__ import annotations

import datetime
import zoneinfo
from collections.abc import Callable, Iterator
from typing import Any

from apimachinery.gotext import number_text
from componentbase.cel import regex, types, values
from componentbase.cel.functions import Failed, Overload, Price
from componentbase.cel.operators import PATTERN_STEP, kind_of, step, unsigned, whole
from componentbase.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    STRING,
    TIMESTAMP,
    UINT,
    A,
    B,
    Type,
)
from componentbase.cel.values import NOTHING, SECOND, Duration, Optional, Timestamp, Uint

# -- conversions --------------------------------------------------------------------------------------------


def _cannot(value: Any, wanted: Type) -> Any:
    raise Failed(f"type conversion error from '{kind_of(value)}' to '{wanted}'")


def to_text(value: Any) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return number_text(value)
    if isinstance(value, bytes):
        try:
            return value.decode()
        except UnicodeDecodeError:
            raise Failed("invalid UTF-8 in bytes, cannot convert to string") from None
    return str(value)


def _is_plain(number: str) -> bool:
    """False for what only Python allows in a number: other alphabets, underscores and spaces around it."""
    return number.isascii() and "_" not in number and number == number.strip()


def _to_int(value: Any) -> int:
    if isinstance(value, str):
        try:
            return whole(int(value)) if _is_plain(value) else _cannot(value, INT)
        except ValueError:
            return int(_cannot(value, INT))
    if isinstance(value, Timestamp):
        return int(value) // SECOND
    if isinstance(value, float) and not -(2.0**63) < value < 2.0**63:
        raise Failed("integer overflow")
    return whole(int(value))


def _to_uint(value: Any) -> Uint:
    if isinstance(value, str):
        try:
            return unsigned(int(value)) if value.isascii() and value.isdigit() else _cannot(value, UINT)
        except ValueError:
            return Uint(_cannot(value, UINT))
    if isinstance(value, float) and not 0 <= value < 2.0**64:
        raise Failed("unsigned integer overflow")
    return unsigned(int(value))


def _to_double(value: Any) -> float:
    try:
        return float(value) if not isinstance(value, str) or _is_plain(value) else _cannot(value, DOUBLE)
    except ValueError:
        return float(_cannot(value, DOUBLE))


_BOOLS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}


def _to_bool(value: Any) -> bool:
    if isinstance(value, str):
        return _BOOLS[value] if value in _BOOLS else bool(_cannot(value, BOOL))
    return bool(value)


def _to_duration(value: Any) -> Duration:
    try:
        return values.parse_duration(value) if isinstance(value, str) else Duration(value)
    except ValueError:
        return Duration(_cannot(value, DURATION))


def _to_timestamp(value: Any) -> Timestamp:
    if isinstance(value, Timestamp):
        return value
    try:
        return (
            values.parse_timestamp(value) if isinstance(value, str) else values.timestamp(int(value) * SECOND)
        )
    except ValueError:
        return Timestamp(_cannot(value, TIMESTAMP))


def _through(given: tuple[Any, ...]) -> int:
    return step(len(given[0])) if isinstance(given[0], (str, bytes)) else 1


def _conversions() -> Iterator[Overload]:
    table: tuple[tuple[Type, Callable[[Any], Any], tuple[Type, ...]], ...] = (
        (BOOL, _to_bool, (BOOL, STRING)),
        (BYTES, lambda value: value.encode() if isinstance(value, str) else value, (BYTES, STRING)),
        (DOUBLE, _to_double, (DOUBLE, INT, STRING, UINT)),
        (DURATION, _to_duration, (DURATION, STRING)),
        (INT, _to_int, (INT, DOUBLE, DURATION, STRING, TIMESTAMP, UINT)),
        (STRING, to_text, (STRING, BOOL, BYTES, DOUBLE, DURATION, INT, TIMESTAMP, UINT)),
        (TIMESTAMP, _to_timestamp, (TIMESTAMP, INT, STRING)),
        (UINT, _to_uint, (UINT, DOUBLE, INT, STRING)),
    )
    for result, run, sources in table:
        for source in sources:
            priced = {result, source} == {BYTES, STRING}
            yield Overload(result.kind, (source,), result, run, price=_through if priced else None)
    yield Overload("dyn", (A,), DYN, lambda value: value)
    yield Overload("type", (A,), types.type_of(A), kind_of)
    for kind in (STRING, BYTES, types.list_of(A), types.map_of(A, B)):
        for member in (False, True):
            yield Overload("size", (kind,), INT, len, member=member)


# -- strings ------------------------------------------------------------------------------------------------


def matches(text: str, pattern: str) -> bool:
    try:
        return regex.matches(text, pattern)
    except regex.BadPattern as error:
        raise Failed(str(error)) from None


def pattern_cost(given: tuple[Any, ...]) -> int:
    """The cost of a search: the length of the text times that of the pattern."""
    return step(1 + len(given[0])) * step(len(given[1]), PATTERN_STEP)


def _texts() -> Iterator[Overload]:
    def product(given: tuple[Any, ...]) -> int:
        return step(len(given[0])) * step(len(given[1]))

    def affix(given: tuple[Any, ...]) -> int:
        return step(len(given[1]))

    table: tuple[tuple[str, Callable[[str, str], bool], Price], ...] = (
        ("contains", lambda text, part: part in text, product),
        ("startsWith", str.startswith, affix),
        ("endsWith", str.endswith, affix),
        ("matches", matches, pattern_cost),
    )
    for name, run, price in table:
        yield Overload(name, (STRING, STRING), BOOL, run, member=True, price=price)
    yield Overload("matches", (STRING, STRING), BOOL, matches, price=pattern_cost)


# -- times --------------------------------------------------------------------------------------------------


def _zone(name: str) -> datetime.tzinfo:
    """A time zone by name or offset, such as `+02:00`."""
    hours, colon, minutes = name.partition(":")
    try:
        if not colon:
            return zoneinfo.ZoneInfo(name)
        offset = int(hours) * 60 + (-int(minutes) if hours.startswith("-") else int(minutes))
        return datetime.timezone(datetime.timedelta(minutes=offset))
    except ValueError, OverflowError, OSError, zoneinfo.ZoneInfoNotFoundError:
        raise Failed(f"unknown time zone {name}") from None


_GETTERS: dict[str, Callable[[datetime.datetime], int]] = {
    "getFullYear": lambda date: date.year,
    "getMonth": lambda date: date.month - 1,
    "getDayOfYear": lambda date: date.timetuple().tm_yday - 1,
    "getDayOfMonth": lambda date: date.day - 1,
    "getDate": lambda date: date.day,
    "getDayOfWeek": lambda date: date.isoweekday() % 7,
    "getHours": lambda date: date.hour,
    "getMinutes": lambda date: date.minute,
    "getSeconds": lambda date: date.second,
    "getMilliseconds": lambda date: date.microsecond // 1000,
}
_SPANS = {
    "getHours": 3600 * SECOND,
    "getMinutes": 60 * SECOND,
    "getSeconds": SECOND,
    "getMilliseconds": SECOND // 1000,
}


def _getter(read: Callable[[datetime.datetime], int]) -> Callable[..., int]:
    return lambda moment, zone="UTC": read(values.date_of(moment, _zone(zone)))


def _span(unit: int) -> Callable[[Duration], int]:
    return lambda given: int(given) // unit if given >= 0 else -(-int(given) // unit)


def _times() -> Iterator[Overload]:
    for name, read in _GETTERS.items():
        yield Overload(name, (TIMESTAMP,), INT, _getter(read), member=True)
        yield Overload(name, (TIMESTAMP, STRING), INT, _getter(read), member=True)
    for name, unit in _SPANS.items():
        yield Overload(name, (DURATION,), INT, _span(unit), member=True)


# -- optional values ----------------------------------------------------------------------------------------


def _value(held: Optional) -> Any:
    if not held.present:
        raise Failed("optional.none() dereference")
    return values.readable(held.value)


def _if_not_zero(value: Any) -> Optional:
    return Optional(value) if value else NOTHING


def _at(place: int) -> Callable[[list[Any]], Optional]:
    return lambda items: Optional(items[place]) if items else NOTHING


def _present(items: list[Optional]) -> list[Any]:
    return [item.value for item in items if item.present]


def _optionals() -> Iterator[Overload]:
    maybe, many = types.optional(A), types.list_of(A)
    yield Overload("first", (many,), maybe, _at(0), member=True)
    yield Overload("last", (many,), maybe, _at(-1), member=True)
    yield Overload("optional.unwrap", (types.list_of(maybe),), many, _present)
    yield Overload("unwrapOpt", (types.list_of(maybe),), many, _present, member=True)
    yield Overload("optional.of", (A,), maybe, Optional)
    yield Overload("optional.ofNonZeroValue", (A,), maybe, _if_not_zero)
    yield Overload("optional.none", (), maybe, lambda: NOTHING)
    yield Overload("value", (maybe,), A, _value, member=True)
    yield Overload("hasValue", (maybe,), BOOL, lambda held: held.present, member=True)
    yield Overload(
        "or", (maybe, maybe), maybe, lambda held, other: held if held.present else other, member=True
    )
    yield Overload(
        "orValue", (maybe, A), A, lambda held, other: held.value if held.present else other, member=True
    )


def overloads() -> Iterator[Overload]:
    yield from _conversions()
    yield from _texts()
    yield from _times()
    yield from _optionals()
