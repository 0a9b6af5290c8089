"""The time of day, the monotonic time and the loop's timers, as one interface. See also virtualtime.py."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Protocol


class Timer(Protocol):
    """A scheduled call that can be cancelled."""

    def cancel(self) -> None: ...


class Clock(Protocol):
    """Wall time for timestamps, monotonic time for durations."""

    def now(self) -> float:
        """Seconds since the Unix epoch."""
        ...

    def monotonic(self) -> float:
        """Seconds since an arbitrary point; never goes back."""
        ...

    async def sleep(self, seconds: float) -> None: ...


class TimerClock(Clock, Protocol):
    """A clock that can also call back, on the event loop's thread."""

    def call_later(self, seconds: float, callback: Callable[[], None]) -> Timer: ...


class RealClock:
    """The process's clocks and the running loop's timers."""

    def now(self) -> float:
        return time.time()

    def monotonic(self) -> float:
        return time.monotonic()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def call_later(self, seconds: float, callback: Callable[[], None]) -> Timer:
        return asyncio.get_running_loop().call_later(seconds, callback)


def until_beat(now: float, period: float) -> float:
    """Seconds from the monotonic time `now` to the next multiple of `period`.

    Waking up costs more than most periodic work. Loops that sleep this long wake together, in all processes
    of a machine. A timer may fire a little early, so a beat that is about to come counts as past.
    """
    early = min(0.005, period / 10)
    return ((now + early) // period + 1) * period - now
