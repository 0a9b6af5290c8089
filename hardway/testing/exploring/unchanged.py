"""Checks that objects and fields that stay unchanged in fault-free runs also do so after a fault.

This module compares unmasked values at two points in the same run, so it can detect a new UID or a
regenerated password, which a comparison of two runs would miss. Does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from hardway.testing.exploring import patterns
from hardway.testing.exploring.patterns import Difference, FieldPath
from hardway.testing.exploring.state import Finding, State, mask_times

TIME_OF_DAY = re.compile(r"[\w ,/.-]{0,24}\d:\d\d:\d\d[\w ()+:=.-]{0,48}")
"""Matches a time in common human-readable formats, such as `Thu, 31 Dec 2026 18:31:18 GMT`."""


@dataclass(slots=True)
class Change:
    """The changes to one group of objects between two points in a run."""

    survivors: int = 0
    deleted: int = 0
    kept: set[FieldPath] = field(default_factory=set)
    """The paths of the fields, maps and lists that are unchanged."""
    differences: list[Difference] = field(default_factory=list)


def between(before: State, after: State) -> dict[str, Change]:
    """Return how each group of objects in `before` has changed in `after`, keyed by the group's title."""
    by_name = {(item.kind, item.name): item for items in after.groups.values() for item in items}
    changes = {title: Change() for title in before.groups}
    for title, change in changes.items():
        for was in before.groups[title]:
            now = by_name.get((was.kind, was.name))
            if now is None or now.metadata.get("uid") != was.metadata.get("uid"):
                change.deleted += 1
            else:
                change.survivors += 1
                _compare(was.content, now.content, (), after, change)
    return changes


def _compare(was: Any, now: Any, path: FieldPath, after: State, change: Change) -> None:
    if isinstance(was, list) and isinstance(now, list) and len(was) == len(now):
        now = patterns.arrange(was, now)  # ignore the order here; the comparison between runs checks it
    known = len(change.differences)
    if children := patterns.children(was, now):
        for key, old, new in children:
            _compare(old, new, (*path, after.mask(key)), after, change)
    elif was != now and not _is_later_time(path, str(was), str(now), after.time):
        change.differences.append(Difference(path, was, now))
    if len(change.differences) == known:
        change.kept.add(path)


def _is_later_time(path: FieldPath, was: str, now: str, time: float) -> bool:
    """Return True if a field outside `spec` has changed only in a timestamp.

    An operator may record when it last ran, but a new timestamp in a spec restarts pods.
    """
    if path[0] == "spec":
        return False
    if TIME_OF_DAY.fullmatch(was) and TIME_OF_DAY.fullmatch(now):
        return True
    return mask_times(was, time) == mask_times(now, time)


def judge(title: str, found: Change, usual: Sequence[Change], idle: Sequence[Change]) -> Finding | None:
    """Return a finding if a step recreated or overwrote objects that fault-free runs left unchanged.

    `idle` holds the changes seen between steps in those runs. Timers cause them, so they are allowed at any
    time.
    """
    has_lost = all(found.deleted > each.deleted and found.survivors < each.survivors for each in usual)
    if has_lost and not any(each.deleted for each in idle):
        return Finding("replaced", f"{title} was deleted and created again, but should stay", title)
    must_stay = set.intersection(*(each.kept for each in usual))
    for each in (*usual, *idle):
        for difference in each.differences:
            must_stay -= set(_with_parents(difference.path))
    wrong = [each for each in found.differences if not must_stay.isdisjoint(_with_parents(each.path))]
    return Finding("overwritten", f"{title}: {patterns.describe(wrong)}", title) if wrong else None


def _with_parents(path: FieldPath) -> Iterator[FieldPath]:
    return (path[:length] for length in range(len(path) + 1))
