"""A monotonic clock that stands still while a daemon is at a breakpoint.

A daemon is full of deadlines. With the real clock, all of them would expire after a pause, and cancel the
very request that the user is following. No debugger reports its pauses, but each stops the event loop. So the
loop ticks, and the clock never runs more than LONGEST_STEP beyond the last tick.
"""

from __future__ import annotations

import contextvars
import functools
import math
import time
from collections.abc import Callable
from typing import Any, NamedTuple

import uvloop

TICK = 0.05
LONGEST_STEP = 0.1
RESOLUTION = 0.001  # of libuv's timers


class _Tick(NamedTuple):
    real: float
    shown: float
    longest_step: float


class PausedClock:
    """It runs freely until the first tick. All threads may read it."""

    def __init__(self, real: Callable[[], float] = time.monotonic) -> None:
        self._real = real
        self._last = _Tick(0.0, 0.0, math.inf)

    def now(self) -> float:
        last = self._last
        return last.shown + min(self._real() - last.real, last.longest_step)

    def tick(self, longest_step: float = LONGEST_STEP) -> None:
        self._last = _Tick(self._real(), self.now(), longest_step)


class _Timer:
    """An `asyncio.TimerHandle` on the paused clock. A real timer that fires too early is set again."""

    def __init__(
        self, loop: Loop, when: float, callback: Callable[[], object], context: contextvars.Context | None
    ) -> None:
        self._loop = loop
        self._when = when
        self._callback = callback
        self._context = contextvars.copy_context() if context is None else context
        self._set_real_timer()

    def _set_real_timer(self) -> None:
        remaining = self._when - self._loop.time()
        self._real_timer = uvloop.Loop.call_later(self._loop, remaining, self._fire, context=self._context)

    def _fire(self) -> None:
        if self._when - self._loop.time() > RESOLUTION:
            self._set_real_timer()
        else:
            self._callback()

    def when(self) -> float:
        return self._when

    def cancel(self) -> None:
        self._real_timer.cancel()

    def cancelled(self) -> bool:
        return self._real_timer.cancelled()


class Loop(uvloop.Loop):
    """An event loop whose timers follow a paused clock. Its `call_at` uses the two methods below."""

    def __init__(self, clock: PausedClock) -> None:
        super().__init__()
        self._clock = clock
        self.call_soon(self._tick)

    def _tick(self) -> None:
        self._clock.tick()
        super().call_later(TICK, self._tick)

    def time(self) -> float:
        return self._clock.now()

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Any, *arguments: Any, context: Any = None
    ) -> Any:
        return _Timer(self, self.time() + delay, functools.partial(callback, *arguments), context)

    def close(self) -> None:
        self._clock.tick(math.inf)
        super().close()


def install() -> None:
    """Give this process the paused clock. Call it before the daemon is imported."""
    clock = PausedClock()
    time.monotonic = clock.now
    uvloop.new_event_loop = lambda: Loop(clock)
