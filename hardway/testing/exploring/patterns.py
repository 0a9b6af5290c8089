"""Learns a pattern from a value's fault-free samples, and compares other values with it. Does no I/O.

A pattern is a JSON value in which the classes in this module are placeholders for the parts that vary.
"""

from __future__ import annotations

import itertools
import json
import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

ABSENT: Any = object()
RANDOM = "<random>"
"""The placeholder for the random part of a name."""
SHORTEST_RANDOM = 5  # a shorter word is masked only within its name, as it may mean something else elsewhere
MAX_FIELDS = 5
SHOWN = 120  # the maximum number of characters shown of a value
CONTEXT = 30  # how many of them precede the first difference
FieldPath = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class AnyValue:
    may_be_absent: bool


@dataclass(frozen=True, slots=True)
class AnyOrder:
    items: list[Any]


@dataclass(frozen=True, slots=True)
class AnyKeys:
    """A pattern for a map that has these fixed fields and further entries with random keys."""

    fields: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Difference:
    path: FieldPath
    expected: Any
    found: Any

    def __str__(self) -> str:
        expected, found = _text(self.expected), _text(self.found)
        start = 0
        if max(len(expected), len(found)) > SHOWN:
            common = os.path.commonprefix([expected, found])  # noqa: RUF071 - these are texts, not paths
            start = max(0, len(common) - CONTEXT)
        return f"{'.'.join(self.path)} is {_excerpt(found, start)}, not {_excerpt(expected, start)}"


def _text(value: Any) -> str:
    if value is ABSENT:
        return "absent"
    return json.dumps(value, ensure_ascii=False, default=lambda _: "<variable>")


def _excerpt(text: str, start: int) -> str:
    end = start + SHOWN
    return ("..." if start else "") + text[start:end] + ("..." if end < len(text) else "")


def describe(found: Sequence[Difference]) -> str:
    more = f"; and {len(found) - MAX_FIELDS} more" if len(found) > MAX_FIELDS else ""
    return "; ".join(map(str, found[:MAX_FIELDS])) + more


def learn(values: Sequence[Any]) -> Any:
    """Return a pattern that matches all the values that one field had in several runs."""
    if all(each == values[0] for each in values):
        return values[0]
    if all(each is ABSENT or isinstance(each, dict) for each in values):
        return _learn_map([{} if each is ABSENT else each for each in values])
    if all(isinstance(each, list) for each in values) and len({len(each) for each in values}) == 1:
        arranged = [arrange(values[0], each) for each in values]
        items = [learn(column) for column in zip(*arranged, strict=True)]
        return items if arranged == list(values) else AnyOrder(items)
    return AnyValue(may_be_absent=ABSENT in values)


def _learn_map(maps: Sequence[dict[str, Any]]) -> Any:
    keys = sorted({key for each in maps for key in each})
    fields = {key: learn([each.get(key, ABSENT) for each in maps]) for key in keys}
    common = {key for key in keys if all(key in each for each in maps)}
    if all(each.keys() - common for each in maps):
        return AnyKeys({key: fields[key] for key in sorted(common)})
    return fields


def arrange(patterns: Sequence[Any], values: Sequence[Any]) -> list[Any]:
    """Reorder `values` so that each one lines up with the pattern that it matches best."""
    if not any(differences(list(patterns), list(values))):
        return list(values)
    pairs = []
    for place, pattern in enumerate(patterns):
        # Match strict patterns first, because a loose pattern may also fit another value.
        looseness = len(list(variables(pattern)))
        for index, value in enumerate(values):
            distance = len(list(differences(pattern, value)))
            pairs.append((distance, looseness, place != index, place, index))
    chosen: dict[int, int] = {}
    for *_, place, index in sorted(pairs):
        if place not in chosen and index not in chosen.values():
            chosen[place] = index
    return [values[chosen[place]] for place in range(len(patterns))]


def differences(pattern: Any, value: Any, path: FieldPath = ()) -> Iterator[Difference]:
    """Yield a Difference for each field in which the value does not match the pattern."""
    if pattern == value:
        return
    if isinstance(pattern, AnyValue):
        if value is ABSENT and not pattern.may_be_absent:
            yield Difference(path, pattern, value)
    elif isinstance(pattern, AnyOrder):
        if isinstance(value, list) and len(value) == len(pattern.items):
            value = arrange(pattern.items, value)
        yield from differences(pattern.items, value, path)
    elif isinstance(pattern, AnyKeys) and isinstance(value, dict):
        yield from differences(pattern.fields, {key: value.get(key, ABSENT) for key in pattern.fields}, path)
    elif pairs := children(pattern, value):
        for key, expected, found in pairs:
            yield from differences(expected, found, (*path, key))
    elif not _fits_short_words(pattern, value):
        yield Difference(path, pattern, value)


def children(one: Any, other: Any) -> list[tuple[str, Any, Any]]:
    """Pair up two maps or two lists as (key or index, first value, second value). Either may be ABSENT."""
    types = {type(each) for each in (one, other) if each is not ABSENT}
    one, other = ({} if each is ABSENT else each for each in (one, other))
    if types == {dict}:
        return [(key, one.get(key, ABSENT), other.get(key, ABSENT)) for key in sorted({*one, *other})]
    if types == {list}:
        pairs = itertools.zip_longest(one, other, fillvalue=ABSENT)
        return [(str(index), first, second) for index, (first, second) in enumerate(pairs)]
    return []


def _fits_short_words(pattern: Any, value: Any) -> bool:
    """Return True if a string matches the pattern when short words are also accepted as random parts.

    A random number occasionally has too few digits to be masked.
    """
    if not (isinstance(pattern, str) and isinstance(value, str) and RANDOM in pattern):
        return False
    word = rf"({RANDOM}|\w{{1,{SHORTEST_RANDOM - 1}}})"
    return re.fullmatch(word.join(map(re.escape, pattern.split(RANDOM))), value) is not None


def variables(pattern: Any, path: FieldPath = ()) -> Iterator[str]:
    """Yield a description of each part of a pattern that is allowed to vary."""
    if isinstance(pattern, AnyValue):
        yield ".".join(path)
    elif isinstance(pattern, AnyOrder):
        yield f"the order of {'.'.join(path)}"
        yield from variables(pattern.items, path)
    elif isinstance(pattern, AnyKeys):
        yield f"the keys of {'.'.join(path)}"
        yield from variables(pattern.fields, path)
    else:
        for key, each, _ in children(pattern, ABSENT):
            yield from variables(each, (*path, key))
