"""Functions for lists: Kubernetes' own, those of cel-go (version 3), and sets. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cmp_to_key
from itertools import pairwise
from typing import Any

from componentbase.cel import operators, values
from componentbase.cel.functions import Failed, Overload, Price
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
    list_of,
)
from componentbase.cel.values import Duration, Uint

COMPARABLE = (INT, UINT, DOUBLE, BOOL, DURATION, TIMESTAMP, STRING, BYTES)
MADE, CALLED = 10, 1  # the costs of a new list and of a call
MOST = 10_000_000  # the maximum number of items for `lists.range`
_ZEROS: dict[str, Any] = {"int": 0, "uint": Uint(0), "double": 0.0, "duration": Duration(0)}
_BY_ORDER = cmp_to_key(values.compare)


def traversal(value: Any) -> int:
    """The cost of reading a value completely."""
    if isinstance(value, (str, bytes)):
        return int(len(value) * operators.TEXT_STEP)
    if isinstance(value, list):
        return sum(map(traversal, value))
    if isinstance(value, dict):
        return sum(traversal(key) + traversal(item) for key, item in value.items())
    return 1


def _all(given: tuple[Any, ...]) -> int:
    return traversal(given[0])


# -- Kubernetes' functions ----------------------------------------------------------------------------------


def _is_sorted(items: list[Any]) -> bool:
    return all(values.compare(one, other) <= 0 for one, other in pairwise(items))


def _sum(zero: Any) -> Callable[[list[Any]], Any]:
    def run(items: list[Any]) -> Any:
        total = zero
        for item in items:
            total = operators.add(total, item)
        return total

    return run


def _outermost(name: str, sign: int) -> Callable[[list[Any]], Any]:
    def run(items: list[Any]) -> Any:
        if not items:
            raise Failed(f"{name} called on empty list")
        found = items[0]
        for item in items[1:]:
            if values.compare(item, found) == sign:
                found = item
        return found

    return run


def _index_of(items: list[Any], wanted: Any) -> int:
    return next((at for at, item in enumerate(items) if values.equal(item, wanted)), -1)


def _last_index_of(items: list[Any], wanted: Any) -> int:
    return next((at for at in range(len(items) - 1, -1, -1) if values.equal(items[at], wanted)), -1)


def _kubernetes() -> Iterator[Overload]:
    for kind in COMPARABLE:
        many = (list_of(kind),)
        yield Overload("isSorted", many, BOOL, _is_sorted, member=True, price=_all)
        yield Overload("min", many, kind, _outermost("min", -1), member=True, price=_all)
        yield Overload("max", many, kind, _outermost("max", 1), member=True, price=_all)
        if kind.kind in _ZEROS:
            yield Overload("sum", many, kind, _sum(_ZEROS[kind.kind]), member=True, price=_all)
    yield Overload("indexOf", (list_of(A), A), INT, _index_of, member=True, price=_all)
    yield Overload("lastIndexOf", (list_of(A), A), INT, _last_index_of, member=True, price=_all)


# -- cel-go's functions -------------------------------------------------------------------------------------


def _slice(items: list[Any], start: int, end: int) -> list[Any]:
    why = ""
    if start < 0 or end < 0:
        why = "negative indexes not supported"
    elif start > end:
        why = "start index must be less than or equal to end index"
    elif end > len(items):
        why = f"list is length {len(items)}"
    if why:
        raise Failed(f"cannot slice({start}, {end}), {why}")
    return items[start:end]


def _flatten(items: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise Failed("level must be non-negative")
    out: list[Any] = []
    for item in items:
        if isinstance(item, list) and depth:
            out += _flatten(item, depth - 1)
        else:
            out.append(item)
    return out


def _sort(items: list[Any], keys: list[Any] | None = None) -> list[Any]:
    wanted = items if keys is None else keys
    if any(type(key) is not type(wanted[0]) for key in wanted):
        raise Failed("list elements must have the same type")
    order = sorted(range(len(wanted)), key=lambda at: _BY_ORDER(wanted[at]))
    return [items[at] for at in order]


def _distinct(items: list[Any]) -> list[Any]:
    first: dict[Any, Any] = {}
    for item in items:
        first.setdefault(values.identity(item), item)
    return list(first.values())


def _range(count: int) -> list[int]:
    if count < 0:
        raise Failed(f"lists.range: size must be non-negative, got {count}")
    if count > MOST:
        raise Failed(f"lists.range: size {count} exceeds maximum allowed ({MOST})")
    return list(range(count))


def _cost(count: Callable[[tuple[Any, ...]], float]) -> Price:
    """A price: the number of steps from `count`, plus the cost of a call and a new list."""
    return lambda given: max(int(count(given)), 0) + CALLED + MADE


def _pairwise(items: list[Any]) -> float:
    """The worst-case cost of comparing each item with every other."""
    factor = 2 + (operators.TEXT_STEP if items and isinstance(items[0], (str, bytes)) else 0)
    return factor * len(items) ** 2


def _cel() -> Iterator[Overload]:
    many, loose = list_of(A), list_of(DYN)
    once = _cost(lambda given: len(given[0]))
    deep = _cost(lambda given: len(given[0]) * int(given[1]))
    yield Overload("flatten", (list_of(many),), many, _flatten, member=True, price=once)
    yield Overload("flatten", (loose, INT), loose, _flatten, member=True, price=deep)
    between = _cost(lambda given: given[2] - given[1])
    yield Overload("slice", (many, INT, INT), many, _slice, member=True, price=between)
    yield Overload("reverse", (many,), many, lambda items: items[::-1], member=True, price=once)
    compared, keyed = _cost(lambda given: _pairwise(given[0])), _cost(lambda given: _pairwise(given[1]))
    yield Overload("distinct", (many,), many, _distinct, member=True, price=compared)
    for kind in COMPARABLE:
        yield Overload("sort", (list_of(kind),), list_of(kind), _sort, member=True, price=compared)
        yield Overload("@sortByAssociatedKeys", (many, list_of(kind)), many, _sort, member=True, price=keyed)
    yield Overload("lists.range", (INT,), list_of(INT), _range, price=_cost(lambda given: given[0]))


# -- sets ---------------------------------------------------------------------------------------------------


def _keys(items: list[Any]) -> set[Any]:
    return set(map(values.identity, items))


def _sets() -> Iterator[Overload]:
    table: tuple[tuple[str, Callable[[list[Any], list[Any]], bool], int], ...] = (
        ("contains", lambda one, other: _keys(one) >= _keys(other), 1),
        ("equivalent", lambda one, other: _keys(one) == _keys(other), 2),
        ("intersects", lambda one, other: not _keys(one).isdisjoint(_keys(other)), 1),
    )
    for name, run, factor in table:

        def product(given: tuple[Any, ...], factor: int = factor) -> int:
            return CALLED + len(given[0]) * len(given[1]) * factor

        yield Overload(f"sets.{name}", (list_of(A), list_of(A)), BOOL, run, price=product)


def overloads() -> Iterator[Overload]:
    yield from _kubernetes()
    yield from _cel()
    yield from _sets()
