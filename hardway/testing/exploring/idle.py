"""A clock that stands still while processes work, or wait for a processor.

On a busy machine, a second without a write does not show that an operator is done.
"""

from __future__ import annotations

import time
from collections.abc import Iterable

from componentbase import portable

LONGEST_TICK = 0.1  # a longer time between two looks may hide work


class IdleClock:
    def __init__(self) -> None:
        self.now = 0.0
        self._looked = time.monotonic()

    def tick(self, processes: Iterable[int]) -> None:
        """Count the time since the last call, if these processes and their descendants all sleep."""
        looked, self._looked = self._looked, time.monotonic()
        if not any(map(portable.is_busy, processes)):
            self.now += min(self._looked - looked, LONGEST_TICK)
