"""The values of expressions, and their equality and order. Pure.

Most values are plain Python values: bool, int, float, str, bytes, list, dict and None. The others are defined
here. Numbers of different types are compared by value; `true` is not a number.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from componentbase.cel.functions import Failed

SECOND = 1_000_000_000
_UNITS = {
    "ns": 1,
    "us": 1_000,
    "µs": 1_000,
    "μs": 1_000,
    "ms": 1_000_000,
    "s": SECOND,
    "m": 60 * SECOND,
    "h": 3600 * SECOND,
}
_PART = re.compile(r"(?P<whole>\d*)(?:\.(?P<rest>\d*))?(?P<unit>ns|us|µs|μs|ms|s|m|h)")
_TIME = re.compile(r"(\d{4})-(\d\d)-(\d\d)[Tt](\d\d):(\d\d):(\d\d)(?:\.(\d+))?([Zz]|[+-]\d\d:\d\d)", re.ASCII)
_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_FIRST, _LAST = -62135596800 * SECOND, 253402300800 * SECOND  # the years 1 to 9999


class Uint(int):
    """An unsigned 64-bit integer."""


class Duration(int):
    """A duration in nanoseconds."""

    def __str__(self) -> str:
        return f"{seconds_text(int(self))}s"


class Timestamp(int):
    """A point in time, in nanoseconds since 1970."""

    def __str__(self) -> str:
        seconds, rest = divmod(int(self), SECOND)
        moment = _EPOCH + datetime.timedelta(seconds=seconds)
        fraction = f".{rest:09}".rstrip("0") if rest else ""
        return f"{moment.strftime('%Y').zfill(4)}{moment.strftime('-%m-%dT%H:%M:%S')}{fraction}Z"


class Optional:
    """A value that may be missing. In that case `present` is False."""

    __slots__ = ("present", "value")

    def __init__(self, value: Any = None, *, present: bool = True) -> None:
        self.value, self.present = value, present


NOTHING = Optional(present=False)


class Malformed:
    """Stands for a value that does not fit its schema. To read it is an error."""

    __slots__ = ("why",)

    def __init__(self, why: str) -> None:
        self.why = why


def readable(value: Any) -> Any:
    """The value itself. Raises Failed if it is malformed."""
    if type(value) is Malformed:
        raise Failed(value.why)
    return value


class SetList(list[Any]):
    """A list with the type `set`: the order of its items does not matter."""

    def lacking(self, items: list[Any]) -> list[Any]:
        """The items that this set does not have, each once."""
        known = _distinct(self)
        return [item for key, item in _distinct(items).items() if key not in known]


def _distinct(items: Sequence[Any]) -> dict[Any, Any]:
    """The items by their keys in a set, in the order of their first appearance. Raises Failed."""
    if any(isinstance(item, (list, dict)) for item in items):
        raise Failed("listSet operations are only supported on lists of scalar values")
    return {(type(item) is float, identity(item)): item for item in items}


class NullableList(list[Any]):
    """A list whose schema allows null items."""


class NullableMap(dict[str, Any]):
    """A map whose schema allows null values."""


class MapList(list[Any]):
    """A list with the type `map`: some fields are the key of each item."""

    def __init__(self, items: Iterable[Any], keys: Sequence[str]) -> None:
        super().__init__(items)
        self.keys = tuple(keys)

    def identity(self, item: Any) -> Any:
        return identity([item.get(key) for key in self.keys] if isinstance(item, dict) else item)


class Fields(dict[str, Any]):
    """An object with a schema. `escaped` has the names of fields by their identifiers, such as `a__dash__b`.

    Null fields are absent, but `{"a": null}` does not equal `{}`: `nulls` counts them.
    """

    __slots__ = ("escaped", "has_unknown", "nulls")

    def __init__(self, escaped: Mapping[str, str], *, has_unknown: bool) -> None:
        self.escaped = escaped
        self.has_unknown = has_unknown
        self.nulls = 0

    def __contains__(self, name: Any) -> bool:
        return super().__contains__(self.escaped.get(name, name))

    def __missing__(self, name: str) -> Any:
        if name not in self:
            raise KeyError(name)
        return self[self.escaped[name]]


class Object(dict[str, Any]):
    """An object that an expression has created, with the name of its type."""

    def __init__(self, type_name: str, fields: Mapping[str, Any]) -> None:
        super().__init__(fields)
        self.type_name = type_name


# -- times --------------------------------------------------------------------------------------------------


def seconds_text(nanoseconds: int) -> str:
    """Format seconds as a decimal number without trailing zeros."""
    sign, (whole, rest) = "-" if nanoseconds < 0 else "", divmod(abs(nanoseconds), SECOND)
    return f"{sign}{whole}" + (f".{rest:09}".rstrip("0") if rest else "")


def parse_duration(text: str) -> Duration:
    """Parse a Go duration such as `1h30m`, `-1.5s` or `0`. Raises ValueError."""
    body = text[1:] if text[:1] in ("+", "-") else text
    if body == "0":
        return Duration(0)
    total, at = 0, 0
    while at < len(body):
        found = _PART.match(body, at)
        if found is None or not (found["whole"] or found["rest"]):
            raise ValueError(f'time: invalid duration "{text}"')
        unit, rest = _UNITS[found["unit"]], found["rest"] or ""
        total += int(found["whole"] or 0) * unit + (int(rest) * unit // 10 ** len(rest) if rest else 0)
        at = found.end()
    if not body or total >= 1 << 63:
        raise ValueError(f'time: invalid duration "{text}"')
    return Duration(-total if text[0] == "-" else total)


def parse_timestamp(text: str) -> Timestamp:
    """Parse an RFC 3339 time. Raises ValueError."""
    found = _TIME.fullmatch(text)
    if found is None:
        raise ValueError(f'parsing time "{text}"')
    parts = [int(found[at]) for at in range(1, 7)]
    moment = datetime.datetime(*parts, tzinfo=datetime.UTC)  # type: ignore[misc, arg-type]
    zone = found[8]
    east = 0 if zone in "Zz" else (int(zone[1:3]) * 60 + int(zone[4:])) * (-60 if zone[0] == "-" else 60)
    seconds = int((moment - _EPOCH).total_seconds()) - east
    return timestamp(seconds * SECOND + int((found[7] or "0")[:9].ljust(9, "0")))


def timestamp(nanoseconds: int) -> Timestamp:
    """Create a timestamp. Raises Failed outside of the years 1 to 9999."""
    if not _FIRST <= nanoseconds < _LAST:
        raise Failed("timestamp overflow")
    return Timestamp(nanoseconds)


def duration(nanoseconds: int) -> Duration:
    if not -(1 << 63) <= nanoseconds < 1 << 63:
        raise Failed("duration overflow")
    return Duration(nanoseconds)


def date_of(moment: Timestamp, zone: datetime.tzinfo) -> datetime.datetime:
    try:
        return (_EPOCH + datetime.timedelta(microseconds=int(moment) // 1000)).astimezone(zone)
    except OverflowError:
        raise Failed("timestamp overflow") from None


# -- equality and order -------------------------------------------------------------------------------------

_NUMBERS = frozenset({int, Uint, float})
_ORDERED = frozenset({bool, str, bytes, Duration, Timestamp})


def equal(one: Any, other: Any) -> bool:
    """True if two values are equal. Except for numbers, they must have the same type."""
    kind, wanted = type(one), type(other)
    if kind in _NUMBERS:
        return wanted in _NUMBERS and bool(one == other)
    if isinstance(one, list):
        return isinstance(other, list) and len(one) == len(other) and _same_items(one, other)
    if isinstance(one, dict):
        return isinstance(other, dict) and len(one) == len(other) and _same_fields(one, other)
    if kind is Optional:
        if wanted is not Optional or one.present != other.present:
            return False
        return not one.present or equal(one.value, other.value)
    if kind is Malformed:
        raise Failed(one.why)
    return kind is wanted and bool(one == other)


def unequal(one: Any, other: Any) -> bool:
    """In cel-go, `!=` is true whenever `==` is not, even if that fails on a malformed part."""
    try:
        return not equal(one, other)
    except Failed:
        return True


def _same_fields(one: dict[Any, Any], other: dict[Any, Any]) -> bool:
    if type(one) is Fields and one.nulls != getattr(other, "nulls", 0):
        return False
    if type(one) is Fields and one.has_unknown and type(other) is not Fields:
        # Kubernetes compares unknown fields only if both sides have a schema.
        raise Failed("no such overload")
    is_equal = _equal_nullable if type(one) in (Fields, NullableMap) else equal
    return all(key in other and is_equal(value, other[key]) for key, value in one.items())


def _same_items(one: list[Any], other: list[Any]) -> bool:
    """Compare lists of one length. In `other`, a duplicate may stand in the place of a missing item."""
    if isinstance(one, SetList):
        return not one.lacking(other) and len(_distinct(other)) == len(_distinct(one))
    if isinstance(one, MapList):
        known = {one.identity(item): item for item in one}
        are_known = all(equal(known.get(one.identity(item), NOTHING), item) for item in other)
        return are_known and len(set(map(one.identity, other))) == len(known)
    return all(map(_equal_nullable if type(one) is NullableList else equal, one, other, strict=False))


def _equal_nullable(one: Any, other: Any) -> bool:
    """Inside of a value with a schema, Kubernetes cannot compare a list or an object with null."""
    if other is None and isinstance(one, (list, dict)):
        raise Failed("no such overload")
    return equal(one, other)


def contains(items: list[Any], wanted: Any) -> bool:
    if type(wanted) is str:
        return wanted in items
    return any(equal(item, wanted) for item in items)


def joined(one: list[Any], other: list[Any]) -> list[Any]:
    """`one + other`. A set adds only new items. In a list of type `map`, later items replace earlier ones."""
    if isinstance(one, SetList):
        return SetList([*one, *one.lacking(other)])
    if isinstance(one, MapList):
        merged = {one.identity(item): item for item in one}
        merged.update({one.identity(item): item for item in other})
        return MapList(merged.values(), one.keys)
    return [*one, *other]


def compare(one: Any, other: Any) -> int:
    """Compare two values: -1, 0 or 1. Raises Failed if they have no order."""
    kind, wanted = type(one), type(other)
    if not (kind in _NUMBERS and wanted in _NUMBERS) and not (kind is wanted and kind in _ORDERED):
        raise Failed("no such overload")
    if one == other:
        return 0
    if one < other:
        return -1
    if one > other:
        return 1
    raise Failed("NaN values cannot be ordered")


def size(value: Any) -> int:
    """The number of items, characters or bytes; 1 for other values. Used to compute costs."""
    return len(value) if isinstance(value, (str, bytes, list, dict)) else 1


def identity(value: Any) -> Any:
    """A hashable key that is the same for equal values."""
    if isinstance(value, list):
        return ("list", *map(identity, value))
    if isinstance(value, dict):
        return ("map", frozenset((identity(key), identity(item)) for key, item in value.items()))
    return ("number", value) if type(value) in _NUMBERS else (type(value), value)


def plain(value: Any) -> Any:
    """Convert a value to JSON values."""
    if isinstance(value, dict):
        return {str(key): plain(item) for key, item in value.items()}
    if isinstance(value, list):
        return [plain(item) for item in value]
    if isinstance(value, (Duration, Timestamp)):
        return str(value)
    if type(value) is Uint:
        return int(value)
    return value
