"""Deadlines of many short waits, with one timer. A timer for each wait costs several times as much."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Any, Final

_PAUSE: Final = 0.01  # seconds between two searches for expired waits, at least


class Deadlines:
    """Fails futures that have no result in time. `error` makes their exception."""

    def __init__(self, error: Callable[[], Exception]) -> None:
        self._error = error
        self._due: dict[asyncio.Future[Any], float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._next = math.inf  # when the timer expires

    def add(self, future: asyncio.Future[Any], seconds: float) -> None:
        """Limit the wait for a future. Call `remove` when the wait is over."""
        loop = future.get_loop()
        due = self._due[future] = loop.time() + seconds
        if due < self._next:
            self._start(loop, due)

    def remove(self, future: asyncio.Future[Any]) -> None:
        """Forget a future."""
        self._due.pop(future, None)

    def _start(self, loop: asyncio.AbstractEventLoop, due: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._next = loop.call_at(due, self._expire, loop), due

    def _expire(self, loop: asyncio.AbstractEventLoop) -> None:
        now = max(loop.time(), self._next)  # a timer may be early by the clock's resolution
        self._timer, self._next = None, math.inf
        for future in [future for future, due in self._due.items() if due <= now]:
            del self._due[future]
            if not future.done():
                future.set_exception(self._error())
        if self._due:
            self._start(loop, max(min(self._due.values()), now + _PAUSE))
