"""Shrinks a failure by leaving out events for as long as the same check still fails (delta debugging).

A run takes seconds, so the order of the attempts matters. First come guesses that drop many events at once,
such as all faults. Next, all events for one object or one kind of fault are dropped together, because an
object's events are useless without its creation. Finally, single events are dropped.

Leaving out an event changes the timing of all later ones, so a failure that depends on a narrow race shrinks
poorly. The result is not always minimal, but it has always been observed to fail. This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence

from hardway.chaos.scenarios.schema import Step
from hardway.simulation.plan import Event

Numbers = frozenset[int]
FirstFailing = Callable[[Sequence[Numbers]], Numbers | None]
"""A function that runs several subsets of the plan in parallel, and returns the first failing one or None."""


class Shrinker:
    """Searches for a small subset of events that still fails, using at most `runs` runs.

    `kept` holds the event numbers of the smallest failing subset so far.
    """

    def __init__(
        self, events: Mapping[int, Event], first_failing: FirstFailing, *, runs: int, jobs: int
    ) -> None:
        self.kept = frozenset(events)
        self._events = events
        self._first_failing = first_failing
        self._runs_left = runs
        self._jobs = jobs
        self._tried = {self.kept}

    def shrink(self, violation: str, failed_at: float) -> Numbers:
        """Drop events until none can be removed or no runs are left, and return the remaining event numbers.

        `violation` is the failure message, which is used to guess which events are irrelevant.
        """
        self._try_to_drop(self._guesses(violation, failed_at))
        self._drop_in_halves(self._by_subject())
        before = None
        while self.kept != before:
            before = self.kept
            self._drop_in_halves([frozenset({number}) for number in sorted(self.kept)])
        return self.kept

    def _guesses(self, violation: str, failed_at: float) -> list[Numbers]:
        words = set(re.findall(r"[a-z]+", violation.lower()))
        faults = set()
        not_mentioned = set()
        for number, event in self._events.items():
            if isinstance(event, Step):
                faults.add(number)
            elif event.name.partition("-")[0] not in words:
                not_mentioned.add(number)
        too_late = frozenset(number for number, event in self._events.items() if event.at > failed_at)
        return [too_late, frozenset(faults), self.kept - faults, frozenset(not_mentioned)]

    def _by_subject(self) -> list[Numbers]:
        groups: dict[str, set[int]] = {}
        for number in sorted(self.kept):
            event = self._events[number]
            subject = event.fault if isinstance(event, Step) else event.name.partition("-")[0]
            groups.setdefault(subject, set()).add(number)
        return [frozenset(group) for group in groups.values()]

    def _drop_in_halves(self, groups: list[Numbers]) -> None:
        """Try to drop half of the event groups at a time, then a quarter, and so on."""
        size = max(2, len(groups))
        while size > 1:
            groups = [group for group in groups if group & self.kept]
            size = max(1, (min(size, len(groups)) + 1) // 2)
            chunks = [
                frozenset().union(*groups[first : first + size]) for first in range(0, len(groups), size)
            ]
            # Drop late events first, because that shortens all further runs.
            self._try_to_drop(chunks[::-1])

    def _try_to_drop(self, chunks: list[Numbers]) -> None:
        while self._runs_left:
            chunks = [chunk for chunk in chunks if self.kept - chunk not in self._tried]
            candidates = [self.kept - chunk for chunk in chunks[: min(self._jobs, self._runs_left)]]
            if not candidates:
                return
            self._runs_left -= len(candidates)
            failing = self._first_failing(candidates)
            if failing is not None:
                self.kept = failing
                del candidates[candidates.index(failing) + 1 :]  # their results are not known
            self._tried.update(candidates)
            chunks = chunks[len(candidates) :]
