"""The operators: signatures and implementation for all types. Pure.

Integers have 64 bits. An overflow is an error.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from typing import Any

from componentbase.cel import types, values
from componentbase.cel.functions import Failed, Overload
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
from componentbase.cel.values import Duration, Optional, Timestamp, Uint

_LEAST, _MOST = -(1 << 63), (1 << 63) - 1
TEXT_STEP, PATTERN_STEP = 0.1, 0.25  # the cost of one character in a string and in a pattern


def step(length: int, factor: float = TEXT_STEP) -> int:
    """The cost of `length` characters, rounded up."""
    return math.ceil(length * factor)


def whole(value: int) -> int:
    if not _LEAST <= value <= _MOST:
        raise Failed("integer overflow")
    return value


def unsigned(value: int) -> Uint:
    if not 0 <= value < 1 << 64:
        raise Failed("unsigned integer overflow")
    return Uint(value)


# -- arithmetic ---------------------------------------------------------------------------------------------


def add(one: Any, other: Any) -> Any:
    kind = type(one)
    if isinstance(one, list) and isinstance(other, list):
        return values.joined(one, other)
    if kind is Duration and type(other) is Timestamp:
        return values.timestamp(one + other)
    if kind is Timestamp and type(other) is Duration:
        return values.timestamp(one + other)
    if kind is type(other):
        if kind in (str, bytes, float):
            return one + other
        return _counted(kind, one + other) if kind in _COUNTS else _refuse()
    return _refuse()


def subtract(one: Any, other: Any) -> Any:
    kind = type(one)
    if kind is Timestamp and type(other) in (Timestamp, Duration):
        difference = int(one) - int(other)
        return values.duration(difference) if type(other) is Timestamp else values.timestamp(difference)
    if kind is type(other):
        if kind is float:
            return one - other
        return _counted(kind, int(one) - int(other)) if kind in _COUNTS else _refuse()
    return _refuse()


def _refuse() -> Any:
    raise Failed("no such overload")


_COUNTS: dict[type, Callable[[int], Any]] = {int: whole, Uint: unsigned, Duration: values.duration}


def _counted(kind: type, value: int) -> Any:
    return _COUNTS[kind](int(value))


def multiply(one: Any, other: Any) -> Any:
    kind = type(one)
    if kind is not type(other) or kind not in (int, Uint, float):
        return _refuse()
    return one * other if kind is float else _counted(kind, int(one) * int(other))


def divide(one: Any, other: Any) -> Any:
    kind = type(one)
    if kind is not type(other) or kind not in (int, Uint, float):
        return _refuse()
    if kind is float:
        if other:
            return one / other
        return (
            math.nan if not one or math.isnan(one) else math.copysign(math.inf, one) * math.copysign(1, other)
        )
    if not other:
        raise Failed("division by zero")
    quotient = abs(one) // abs(other)
    return _counted(kind, quotient if (one < 0) == (other < 0) else -quotient)


def remainder(one: Any, other: Any) -> Any:
    kind = type(one)
    if kind is not type(other) or kind not in (int, Uint):
        return _refuse()
    if not other:
        raise Failed("modulus by zero")
    rest = abs(one) % abs(other)
    return _counted(kind, -rest if one < 0 else rest)


def negate(one: Any) -> Any:
    if type(one) is float:
        return -one
    return whole(-one) if type(one) is int else _refuse()


# -- indexing -----------------------------------------------------------------------------------------------


def index(held: Any, key: Any) -> Any:
    """`held[key]`. An integer key matches keys of all number types. A map can have a default."""
    if isinstance(held, dict):
        if not within(key, held) and not (type(key) is str and hasattr(held, "__missing__")):
            raise Failed(f"no such key: {key}")
        return held[key]
    if isinstance(held, list):
        at = int(key) if type(key) in (int, Uint) or (type(key) is float and key.is_integer()) else None
        if at is None:
            raise Failed(f"unsupported index type '{kind_of(key)}' in list")
        if not 0 <= at < len(held):
            raise Failed(f"index out of bounds: {at}")
        return values.readable(held[at])
    if type(held) is Optional:
        return optional_index(held, key)
    raise Failed("no such overload")


def optional_index(held: Any, key: Any) -> Optional:
    """`held[?key]`. Returns `NOTHING` if there is no such key."""
    if type(held) is Optional:
        if not held.present:
            return held
        held = held.value
    try:
        return Optional(index(held, key))
    except Failed as error:
        if str(error).startswith(("no such key", "index out of bounds")):
            return values.NOTHING
        raise


def within(wanted: Any, held: Any) -> bool:
    if isinstance(held, dict):
        if isinstance(wanted, (list, dict)) or wanted not in held:
            return False
        values.readable(held[wanted])
        return True
    if isinstance(held, list):
        return values.contains(held, wanted)
    return bool(_refuse())


# The types of Python values. Libraries add their own.
KINDS: dict[type, Type] = {
    bool: BOOL,
    bytes: BYTES,
    float: DOUBLE,
    Duration: DURATION,
    int: INT,
    str: STRING,
    Timestamp: TIMESTAMP,
    Uint: UINT,
    type(None): types.NULL,
    Type: types.TYPE,
    Optional: types.optional(DYN),
}


def kind_of(value: Any) -> Type:
    """The type of a value, as returned by `type(...)`."""
    if isinstance(value, list):
        return types.list_of(DYN)
    if isinstance(value, values.Object):
        return Type("object", value.type_name)
    if isinstance(value, dict):
        return types.map_of(DYN, DYN)
    return KINDS.get(type(value), DYN)


# -- signatures ---------------------------------------------------------------------------------------------


def _shorter(given: tuple[Any, ...]) -> int:
    """The cost of a comparison, which stops with the shorter value."""
    return step(min(values.size(given[0]), values.size(given[1])))


def _both(given: tuple[Any, ...]) -> int:
    return step(len(given[0]) + len(given[1])) if isinstance(given[0], (str, bytes)) else 1


def _many(given: tuple[Any, ...]) -> int:
    return values.size(given[1]) if isinstance(given[1], list) else 1


def _ordered(name: str, holds: Callable[[int], bool]) -> Iterator[Overload]:
    """The overloads of a comparison. Numbers of all types can be compared with each other."""

    def run(one: Any, other: Any) -> bool:
        return holds(values.compare(one, other))

    for kind in (BOOL, INT, UINT, DOUBLE, STRING, BYTES, TIMESTAMP, DURATION):
        yield Overload(name, (kind, kind), BOOL, run, price=_shorter if kind in (STRING, BYTES) else None)
    for one in (INT, UINT, DOUBLE):
        for other in (INT, UINT, DOUBLE):
            if one != other:
                yield Overload(name, (one, other), BOOL, run)


def _arithmetic() -> Iterator[Overload]:
    for kind in (BYTES, DOUBLE, DURATION, INT, STRING, UINT):
        yield Overload("_+_", (kind, kind), kind, add, price=_both)
    yield Overload("_+_", (types.list_of(A), types.list_of(A)), types.list_of(A), add)
    yield Overload("_+_", (DURATION, TIMESTAMP), TIMESTAMP, add)
    yield Overload("_+_", (TIMESTAMP, DURATION), TIMESTAMP, add)
    for kind in (DOUBLE, DURATION, INT, UINT):
        yield Overload("_-_", (kind, kind), kind, subtract)
    yield Overload("_-_", (TIMESTAMP, DURATION), TIMESTAMP, subtract)
    yield Overload("_-_", (TIMESTAMP, TIMESTAMP), DURATION, subtract)
    for kind in (DOUBLE, INT, UINT):
        yield Overload("_*_", (kind, kind), kind, multiply)
        yield Overload("_/_", (kind, kind), kind, divide)
    for kind in (INT, UINT):
        yield Overload("_%_", (kind, kind), kind, remainder)
    for kind in (DOUBLE, INT):
        yield Overload("-_", (kind,), kind, negate)


def _access() -> Iterator[Overload]:
    many, table = types.list_of(A), types.map_of(A, B)
    yield Overload("_[_]", (many, INT), A, index)
    yield Overload("_[_]", (table, A), B, index)
    yield Overload("_[_]", (types.optional(many), INT), types.optional(A), index)
    yield Overload("_[_]", (types.optional(table), A), types.optional(B), index)
    for wrap in (lambda one: one, types.optional):
        yield Overload("_[?_]", (wrap(many), INT), types.optional(A), optional_index)
        yield Overload("_[?_]", (wrap(table), A), types.optional(B), optional_index)
    yield Overload("@in", (A, many), BOOL, within, price=_many)
    yield Overload("@in", (A, types.map_of(A, B)), BOOL, within)


def _special(*_: Any) -> Any:
    """A placeholder. The planner implements these operators, because it must not evaluate all arguments."""
    raise AssertionError("no function")


def overloads() -> Iterator[Overload]:
    yield Overload("_==_", (A, A), BOOL, values.equal, price=_shorter)
    yield Overload("_!=_", (A, A), BOOL, values.unequal, price=_shorter)
    yield from _ordered("_<_", lambda order: order < 0)
    yield from _ordered("_<=_", lambda order: order <= 0)
    yield from _ordered("_>_", lambda order: order > 0)
    yield from _ordered("_>=_", lambda order: order >= 0)
    yield from _arithmetic()
    yield from _access()
    yield Overload("!_", (BOOL,), BOOL, lambda one: not one if type(one) is bool else _refuse())
    yield Overload("_&&_", (BOOL, BOOL), BOOL, _special)
    yield Overload("_||_", (BOOL, BOOL), BOOL, _special)
    yield Overload("_?_:_", (BOOL, A, A), A, _special)
    yield Overload("@not_strictly_false", (BOOL,), BOOL, _special)
    yield Overload("cel.@mapInsert", (types.map_of(A, B), A, B), types.map_of(A, B), _special)
    table = types.map_of(A, B)
    yield Overload("cel.@mapInsert", (table, table), table, _special)
