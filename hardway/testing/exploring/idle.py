"""A clock that advances only while the monitored processes are idle.

On a busy machine, a second without writes does not prove that an operator has finished.
"""

from __future__ import annotations

import time
from collections.abc import Iterable

from componentbase import portable

LONGEST_TICK = 0.1  # a longer gap between two polls could hide activity


class IdleClock:
    def __init__(self) -> None:
        self.now = 0.0
        self._looked = time.monotonic()

    def tick(self, processes: Iterable[int]) -> None:
        """Advance the clock by the time since the last call, if these process trees are all idle."""
        looked, self._looked = self._looked, time.monotonic()
        if not any(map(portable.is_busy, processes)):
            self.now += min(self._looked - looked, LONGEST_TICK)
