"""Measures the time in which this process stood still, because its machine was frozen or starved."""

from __future__ import annotations

import math
from typing import Self

from componentbase.clock import TimerClock


class StallMeter:
    """Adds up how late a timer fires during a block. A block shorter than `interval` causes no wake-up."""

    def __init__(self, clock: TimerClock, interval: float) -> None:
        self._clock, self._interval = clock, interval
        self._sum, self._due = 0.0, math.inf

    @property
    def seconds(self) -> float:
        """The sum so far, with the delay of a timer that is overdue."""
        return self._sum + max(0.0, self._clock.monotonic() - self._due)

    async def sleep(self, seconds: float) -> None:
        """Sleep outside of a block, and add how late the sleep ends."""
        self._due = self._clock.monotonic() + seconds
        try:
            await self._clock.sleep(seconds)
        finally:
            self._sum, self._due = self.seconds, math.inf

    def __enter__(self) -> Self:
        self._arm()
        return self

    def __exit__(self, *_: object) -> None:
        self._timer.cancel()
        self._sum, self._due = self.seconds, math.inf

    def _arm(self) -> None:
        self._sum, self._due = self.seconds, self._clock.monotonic() + self._interval
        self._timer = self._clock.call_later(self._interval, self._arm)
