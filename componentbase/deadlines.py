"""Deadlines of many short waits, with one timer. A timer for each wait costs several times as much."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from functools import cached_property
from types import TracebackType
from typing import Any, Final

_INTERVAL: Final = 0.01  # seconds between two searches for expired waits, at least


class Timetable[T]:
    """Calls `expire` for each item that is not removed in time. It belongs to one event loop."""

    def __init__(self, expire: Callable[[T], None]) -> None:
        self._expire = expire
        self._due: dict[T, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._next = math.inf  # when the timer expires

    def __len__(self) -> int:
        return len(self._due)

    @cached_property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The event loop. Getting it from asyncio takes a system call each time."""
        return asyncio.get_running_loop()

    def add(self, item: T, seconds: float) -> None:
        """Give an item a deadline. Call `remove` when the wait is over."""
        loop = self.loop
        due = self._due[item] = loop.time() + seconds
        if due < self._next:
            self._start(loop, due)

    def remove(self, item: T) -> None:
        """Forget an item."""
        self._due.pop(item, None)

    def _start(self, loop: asyncio.AbstractEventLoop, due: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._next = loop.call_at(due, self._search, loop), due

    def _search(self, loop: asyncio.AbstractEventLoop) -> None:
        now = max(loop.time(), self._next)  # a timer may be early by the clock's resolution
        self._timer, self._next = None, math.inf
        for item in [item for item, due in self._due.items() if due <= now]:
            if self._due.pop(item, None) is not None:
                self._expire(item)
        if self._due:
            self._start(loop, max(min(self._due.values()), now + _INTERVAL))


class Deadlines(Timetable[asyncio.Future[Any]]):
    """Fails futures that have no result in time. `error` makes their exception."""

    def __init__(self, error: Callable[[], Exception]) -> None:
        def fail(future: asyncio.Future[Any]) -> None:
            if not future.done():
                future.set_exception(error())

        super().__init__(fail)


class Limit:
    """Limits the time of a block, like `asyncio.timeout`. Many blocks share a `Timetable(Limit.expire)`."""

    __slots__ = ("_expired", "_seconds", "_task", "_timetable", "_was_cancelling")

    def __init__(self, timetable: Timetable[Limit], seconds: float) -> None:
        self._timetable, self._seconds, self._expired = timetable, seconds, False

    def __enter__(self) -> None:
        task = asyncio.current_task(self._timetable.loop)
        assert task is not None
        self._task, self._was_cancelling = task, task.cancelling()
        self._timetable.add(self, self._seconds)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._timetable.remove(self)
        cancelled = kind is not None and issubclass(kind, asyncio.CancelledError)
        if self._expired and self._task.uncancel() <= self._was_cancelling and cancelled:
            raise TimeoutError from error

    def expire(self) -> None:
        """Interrupt the block with TimeoutError."""
        if not self._expired:
            self._expired = True
            self._task.cancel()
