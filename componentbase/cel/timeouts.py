"""Limits the time of expressions, so that they do not hold other requests.

Costs do not do that: a whole budget takes seconds, and a comparison costs far less than it takes. So work
with expressions gets a short time on the event loop. If that is not enough, it starts again in a thread.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context

from componentbase.pacing import SLICE

ON_LOOP, IN_THREAD = 0.03, 5.0  # seconds of CPU time

# One thread, since more would only take more time from the loop. Flow control limits the waiting requests.
_thread = ThreadPoolExecutor(1, "expressions")


class OutOfTime(Exception):
    """The work has used its time in the thread too."""


class _Postponed(Exception):
    """The work has used its time on the loop."""


class _Allowance:
    """The CPU time of one attempt. `loop` is set if the attempt runs in the thread."""

    __slots__ = ("_cpu_end", "_look", "loop")

    def __init__(self, seconds: float, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self._cpu_end, self._look = time.thread_time() + seconds, time.perf_counter() + seconds
        self.loop = loop

    def check(self) -> None:
        if time.perf_counter() >= self._look:  # this clock is cheap, and never behind the CPU time
            left = self._cpu_end - time.thread_time()
            if left <= 0:
                raise _Postponed if self.loop is None else OutOfTime
            self._look = time.perf_counter() + left


_allowance: ContextVar[_Allowance | None] = ContextVar("allowance", default=None)


async def with_timeout[T](work: Callable[[], T]) -> T:
    """The result of work that runs expressions. It may run twice, and must change nothing that is shared."""
    started = time.perf_counter()
    try:
        found = _within(work, ON_LOOP)
    except _Postponed:
        loop = asyncio.get_running_loop()
        context = copy_context()  # the work is still a part of its request
        return await loop.run_in_executor(_thread, context.run, _within, work, IN_THREAD, loop)
    if time.perf_counter() - started > SLICE:
        await asyncio.sleep(0)
    return found


def _within[T](work: Callable[[], T], seconds: float, loop: asyncio.AbstractEventLoop | None = None) -> T:
    token = _allowance.set(_Allowance(seconds, loop))
    try:
        return work()
    finally:
        _allowance.reset(token)


def check_time() -> None:
    """A running expression calls this often. Raises OutOfTime. Only `with_timeout` sets a limit."""
    if (allowance := _allowance.get()) is not None:
        allowance.check()


def on_loop[T](function: Callable[[], T]) -> T:
    """Call a function that only the event loop may call, also if the expression runs in the thread."""
    allowance = _allowance.get()
    if allowance is None or allowance.loop is None:
        return function()

    async def call() -> T:
        return function()

    return asyncio.run_coroutine_threadsafe(call(), allowance.loop).result(IN_THREAD)
