"""Records the requests of the load's API clients, and checks them for consistency.

Every object has one writer, which writes increasing numbers into it. The outcome of a write is acknowledged,
refused, or unknown if its response was lost. These rules hold under every fault:

- The stored number is the last acknowledged number, or a later number whose outcome is unknown. It is never
  lower, and never a number that was not written.
- A read returns at least the highest number that was acknowledged or read before it began, because a GET
  without a resourceVersion is linearizable.
- A watcher sees an object's numbers in increasing order. It sees each number at most once, and misses no
  acknowledged number.
- A watcher may relist only after a 410 error, which means that its resourceVersion is too old, for example
  because an API server has just started. It then misses numbers that were overwritten before the list.
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field


@dataclass(slots=True)
class KeyHistory:
    """The numbers written to one object, in the order in which its single writer sent them."""

    acknowledged: list[int] = field(default_factory=list)
    unknown: list[int] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Violation:
    """A violation of a consistency rule: the object's key and a description of the problem."""

    key: str
    what: str


@dataclass(frozen=True, slots=True)
class Seen:
    """An observation that an object held `number` at time `at`, by a request that started at `began`."""

    key: str
    number: int
    began: float
    at: float


@dataclass(slots=True)
class Counters:
    """The history of all API clients: their timed writes, reads and failures, and the watch events."""

    keys: dict[str, KeyHistory] = field(default_factory=dict)
    writes: list[Seen] = field(default_factory=list)
    reads: list[Seen] = field(default_factory=list)
    failed_at: list[float] = field(default_factory=list)
    watched: list[tuple[str, int]] = field(default_factory=list)
    skipped: dict[str, set[int]] = field(default_factory=dict)

    def relisted(self, stored: Mapping[str, int]) -> None:
        """Record the state that the watcher listed after a 410 error. The watch continues from this state."""
        last: dict[str, int] = {}
        for key, number in self.watched:
            last[key] = max(number, last.get(key, -1))
        for key, number in stored.items():
            before = last.get(key, -1)
            self.skipped.setdefault(key, set()).update(range(before + 1, number))
            if number != before:
                self.watched.append((key, number))

    def acknowledge(self, key: str, number: int, began: float, at: float) -> None:
        self.keys.setdefault(key, KeyHistory()).acknowledged.append(number)
        self.writes.append(Seen(key, number, began, at))

    def unknown(self, key: str, number: int) -> None:
        self.keys.setdefault(key, KeyHistory()).unknown.append(number)


def longest_gap(times: Sequence[float], start: float, end: float) -> float:
    """Return the length of the longest period between `start` and `end` that contains none of `times`."""
    marks = [start, *sorted(at for at in times if start <= at <= end), end]
    return max(later - earlier for earlier, later in itertools.pairwise(marks))


def stale_reads(history: Counters) -> list[Violation]:
    """Find stale reads, which returned a lower number than was acknowledged or read before they began."""
    found: list[Violation] = []
    certain = sorted((*history.writes, *history.reads), key=lambda seen: seen.at)
    known: dict[str, int] = {}
    position = 0
    for read in sorted(history.reads, key=lambda seen: seen.began):
        while position < len(certain) and certain[position].at < read.began:
            seen = certain[position]
            known[seen.key] = max(known.get(seen.key, -1), seen.number)
            position += 1
        if read.number < known.get(read.key, -1):
            found.append(Violation(read.key, f"read {read.number} after {known[read.key]} had been stored"))
    return found


def lost_writes(history: Counters, stored: Mapping[str, int]) -> list[Violation]:
    """Find lost or unexpected writes by comparing the stored numbers with the acknowledged numbers."""
    found: list[Violation] = []
    for key, done in sorted(history.keys.items()):
        number = stored.get(key)
        last = done.acknowledged[-1] if done.acknowledged else None
        if number is None:
            if last is not None:
                found.append(Violation(key, f"acknowledged {last}, but the object is gone"))
        elif last is not None and number < last:
            found.append(Violation(key, f"acknowledged {last}, but holds {number}"))
        elif number != last and number not in done.unknown:
            found.append(Violation(key, f"holds {number}, which nobody wrote"))
    found += [Violation(key, "holds a key nobody wrote") for key in stored if key not in history.keys]
    return found


def watch_violations(history: Counters, watched: Sequence[tuple[str, int]]) -> list[Violation]:
    """Find missing, repeated or reordered events of a watch that covered all objects for the whole run."""
    found: list[Violation] = []
    seen: dict[str, list[int]] = {}
    for key, number in watched:
        numbers = seen.setdefault(key, [])
        if numbers and number <= numbers[-1]:
            found.append(Violation(key, f"watch showed {number} after {numbers[-1]}"))
        numbers.append(number)
    for key, done in sorted(history.keys.items()):
        excused = history.skipped.get(key, set())
        missing = sorted(set(done.acknowledged) - set(seen.get(key, ())) - excused)
        if missing:
            found.append(Violation(key, f"watch never showed {missing[:5]} ({len(missing)} in total)"))
    return found
