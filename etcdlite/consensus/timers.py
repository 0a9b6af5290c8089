"""The clocks of a member: the time for leases, Raft's ticks, and a timer for stalled writes."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable
from typing import Final

from componentbase import portable

LEASE: Final = 0.05  # seconds; the same on all members of all versions
STALL: Final = 0.01  # seconds without a commit, after which all followers get the entries (raft/deferral.py)


def microseconds() -> int:
    """The time of a clock that cannot be set and that continues while the machine sleeps."""
    return time.clock_gettime_ns(portable.CLOCK_BOOTTIME) // 1000


class Timer:
    """Calls a function once, some time after `start`."""

    def __init__(self, loop: asyncio.AbstractEventLoop, action: Callable[[], None]) -> None:
        self._loop, self._action = loop, action
        self._handle: asyncio.TimerHandle | None = None

    def start(self, seconds: float) -> None:
        """Start the timer, unless it runs."""
        if self._handle is None:
            self._handle = self._loop.call_later(seconds, self._expire)

    def stop(self) -> None:
        """Stop the timer, if it runs."""
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def _expire(self) -> None:
        self._handle = None
        self._action()


class Ticker:
    """Calls `tick` once in each interval. Time during which the process was suspended does not count."""

    def __init__(self, loop: asyncio.AbstractEventLoop, interval: float, tick: Callable[[], None]) -> None:
        self._now, self._interval, self._tick = loop.time, interval, tick
        self._timer = Timer(loop, self._expire)
        self._last = loop.time()
        # Members that start together would campaign together, and split the vote.
        self._timer.start(interval * random.uniform(0.25, 1))

    def heard_leader(self) -> bool:
        """True if the caller should tick now, in place of the next tick of the timer.

        So a follower wakes once in an interval, for the heartbeat, and not twice.
        """
        now = self._now()
        if now - self._last < self._interval / 2:
            return False
        self._last = now
        self.restart(1.5 + random.random())  # random, so that followers do not campaign at the same moment
        return True

    def restart(self, intervals: float) -> None:
        """Let the next tick come after this many intervals."""
        self._timer.stop()
        self._timer.start(intervals * self._interval)

    def stop(self) -> None:
        """Tick no more."""
        self._timer.stop()

    def _expire(self) -> None:
        self._last = self._now()
        self._timer.start(self._interval)
        self._tick()
