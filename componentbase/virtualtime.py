"""Virtual time: an event loop whose timers follow a clock other than the machine's.

All waiting in a daemon ends in a timer of its event loop: `asyncio.sleep`, `asyncio.timeout`, `call_later`.
So whoever gives the loop its clock controls every deadline, and the daemon need not know. Unit tests, the
simulation, `put_forward` and `hardway debug` all work this way. They differ only in when their clock moves.

Daemons in production use none of this. They run on uvloop, with the machine's clock.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import selectors
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final

from componentbase import tasks
from componentbase.clock import RealClock

Ready = list[tuple[selectors.SelectorKey, int]]
Select = Callable[[float | None], Ready]

EPOCH: Final = 1_767_225_600.0
"""The time of day at which a virtual clock starts: 2026-01-01T00:00:00Z."""

# The kernel nearly always delivers at once what one socket of the loop sends to another. For the other
# cases, a loop with sockets really waits for a fifth of the time that it skips, and for 0.1 s at most.
SOCKET_SPEEDUP: Final = 5
SOCKET_WAIT: Final = 0.1

# `install` and `replace_time` do not change these.
real_monotonic: Final = time.monotonic
real_time: Final = time.time


class VirtualClock(RealClock):
    """Time that stands still while the loop works, and skips to the next timer when it has nothing to do."""

    def __init__(self, epoch: float = EPOCH) -> None:
        self._epoch = epoch  # the time of day at which the monotonic time was 0
        self._elapsed = 0.0

    def monotonic(self) -> float:
        return self._elapsed

    def now(self) -> float:
        """Seconds since the Unix epoch."""
        return self._epoch + self.monotonic()

    def advance(self, seconds: float) -> None:
        """Let time pass in one step. The timers that are due fire in the loop's next turn."""
        self._elapsed += seconds

    def jump(self, seconds: float) -> None:
        """Move only the time of day, as when somebody sets the machine's clock."""
        self._epoch += seconds

    async def settle(self) -> None:
        """Wait until nothing more happens without time passing."""
        await _running_loop().wait_idle()

    def wait(self, select: Select, timeout: float | None, longest_real_wait: float) -> Ready:
        """Wait for input, or until the loop's next timer is due in `timeout` seconds.

        The loop calls this once in each turn. It expects no input after `longest_real_wait` seconds.
        """
        if timeout is None:
            return select(None)
        ready = select(min(timeout, longest_real_wait))
        if not ready:
            self.advance(timeout)
        return ready


class _NoInput:
    """The selector of a loop that has no files or sockets."""

    def __init__(self, clock: VirtualClock) -> None:
        self._clock = clock

    def select(self, timeout: float | None) -> Ready:
        if timeout is None:
            raise RuntimeError("deadlock: every task waits, and no timer is set")
        self._clock.advance(timeout)
        return []


class BaseVirtualLoop(asyncio.BaseEventLoop):
    """Tasks and timers on a virtual clock, without sockets, signals or threads. A simulation adds its own."""

    def __init__(self, clock: VirtualClock) -> None:
        super().__init__()
        self.clock = clock
        self._selector: Any = _NoInput(clock)
        # asyncio adds this to the time to find the timers that are due. Its nanosecond would be lost in
        # rounding after some virtual months, and the loop would spin.
        self._clock_resolution = 1e-6

    def time(self) -> float:
        return self.clock.monotonic()

    def _process_events(self, ready: Ready) -> None:
        """There is no input."""

    def _write_to_self(self) -> None:
        """The loop never sleeps, so nobody has to wake it."""


class _Selector(selectors.DefaultSelector):
    """Leaves the waiting to the clock."""

    def __init__(self, clock: VirtualClock, real_timeout: float) -> None:
        super().__init__()
        self._clock = clock
        self._real_deadline = real_monotonic() + real_timeout
        self.jobs: set[asyncio.Future[Any]] = set()  # those that run in threads
        self.idle_waiters: list[asyncio.Event] = []

    def select(self, timeout: float | None = None) -> Ready:
        if real_monotonic() > self._real_deadline:
            self._real_deadline = real_monotonic() + 1  # to cancel the tasks
            raise TimeoutError(f"the loop still runs, after {self._clock.monotonic():g} virtual seconds")
        if timeout == 0 or self.jobs or not self.idle_waiters:
            return self._clock.wait(super().select, timeout, self._longest_real_wait(timeout or 0.0))
        ready = super().select(0)
        if not ready:
            self.idle_waiters.pop(0).set()
        return ready

    def _longest_real_wait(self, timeout: float) -> float:
        if self.jobs:
            return math.inf
        has_sockets = len(self.get_map()) > 1  # one is the loop's own, by which threads wake it
        return min(timeout / SOCKET_SPEEDUP, SOCKET_WAIT) if has_sockets else 0.0


class VirtualLoop(asyncio.SelectorEventLoop):
    """asyncio's complete event loop, on a virtual clock.

    No time is skipped while a socket is ready, or a job of `to_thread` runs. The loop cannot see the work of
    other threads and processes.
    """

    def __init__(self, clock: VirtualClock, real_timeout: float = math.inf) -> None:
        selector = _Selector(clock, real_timeout)
        super().__init__(selector)
        self.clock = clock
        self._jobs = selector.jobs
        self._idle_waiters = selector.idle_waiters
        self._clock_resolution = 1e-6  # see BaseVirtualLoop

    def time(self) -> float:
        return self.clock.monotonic()

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        return self._count_as_job(super().run_in_executor(executor, func, *args))

    async def shutdown_default_executor(self, *timeout: Any) -> None:
        """Skip no time while the threads end. Newer Pythons set a timeout here, which would fire at once."""
        await self._count_as_job(self.create_task(super().shutdown_default_executor(*timeout)))

    def _count_as_job[T](self, job: asyncio.Future[T]) -> asyncio.Future[T]:
        self._jobs.add(job)
        job.add_done_callback(self._jobs.discard)
        return job

    async def wait_idle(self) -> None:
        """Return when the loop would otherwise let time pass."""
        is_idle = asyncio.Event()
        self._idle_waiters.append(is_idle)
        await is_idle.wait()


def _running_loop() -> VirtualLoop:
    loop = asyncio.get_running_loop()
    if not isinstance(loop, VirtualLoop):
        raise TypeError("this loop is on the machine's time: use virtualtime.run in place of asyncio.run")
    return loop


def running_clock() -> VirtualClock:
    """The clock of the running loop, for a test that moves it by hand."""
    return _running_loop().clock


def install(clock: VirtualClock) -> None:
    """Put the daemon of this process on this clock, for good. Call it before the daemon is imported."""
    time.time, time.monotonic = clock.now, clock.monotonic
    tasks.loop_factory = lambda: VirtualLoop(clock)


@contextlib.contextmanager
def replace_time(clock: VirtualClock) -> Iterator[None]:
    """Let `time.time` and `time.monotonic` read this clock, in the whole process."""
    before = time.time, time.monotonic
    time.time, time.monotonic = clock.now, clock.monotonic
    try:
        yield
    finally:
        time.time, time.monotonic = before


def run[T](main: Awaitable[T], clock: VirtualClock | None = None, *, real_timeout: float = 100.0) -> T:
    """Like `asyncio.run`, on virtual time: `await asyncio.sleep(3600)` returns at once, an hour later.

    Periodic timers would keep it busy for ever if `main` hangs. So it fails after `real_timeout` seconds.
    """

    async def wait_for_main() -> T:
        return await main

    loop = VirtualLoop(clock or VirtualClock(), real_timeout)
    with replace_time(loop.clock), asyncio.Runner(loop_factory=lambda: loop) as runner:
        return runner.run(wait_for_main())
