"""The simulation's single queue of future events, and its seeded source of randomness."""

from __future__ import annotations

import heapq
import itertools
from collections.abc import Callable
from random import Random
from typing import Any

# The time, a sequence number that breaks ties, a function and its arguments.
_Event = tuple[float, int, Callable[..., object], tuple[Any, ...]]


class Timeline:
    """Calls scheduled functions in time order. `now` advances only between calls."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.now = 0.0
        self._events: list[_Event] = []
        self._numbers = itertools.count()

    def random(self, purpose: str) -> Random:
        """Return a new random generator that is seeded for one purpose.

        Extra draws for one purpose therefore do not affect the others.
        """
        return Random(f"{self.seed}/{purpose}")

    def call_at(self, when: float, function: Callable[..., object], *arguments: Any) -> None:
        heapq.heappush(self._events, (when, next(self._numbers), function, arguments))

    def call_later(self, seconds: float, function: Callable[..., object], *arguments: Any) -> None:
        self.call_at(self.now + seconds, function, *arguments)

    def run_next(self) -> None:
        if not self._events:
            raise RuntimeError("deadlock: every task is waiting, and no timer is set")
        when, _, function, arguments = heapq.heappop(self._events)
        if when > self.now:
            self.now = when
        function(*arguments)
