"""The event loop of one simulated process, which runs one turn at a time when the timeline schedules it.

Within a turn, callbacks run in asyncio's usual order, which programs may rely on. The seed decides what is
nondeterministic on a real machine: how late each turn starts, and how long a job in a thread takes.

Code takes no simulated time, but a blocking call such as fsync does. The process's clock then runs ahead of
the timeline. The process's following actions carry that later time, and its next turn waits until then.
"""

from __future__ import annotations

import asyncio
import heapq
import itertools
import math
from collections.abc import AsyncGenerator, Callable
from contextvars import Context
from random import Random
from typing import Any, Final

from componentbase.virtualtime import EPOCH, BaseVirtualLoop, VirtualClock
from hardway.simulation.machine.timeline import Timeline

ITERATIONS_PER_TURN: Final = 8  # consecutive iterations of one process make better use of CPU caches
TURN_SECONDS: Final = 50e-6
# The maximum waits for a CPU, in seconds. Each process is assigned one of the usual latencies, so that some
# processes fall behind others and have stale caches.
USUAL_LATENCIES: Final = (50e-6, 50e-6, 1e-3, 5e-3)
RARE_LATENCY: Final = 20e-3
RARE_SHARE: Final = 0.005
THREAD_LATENCY: Final = 500e-6
_FEW_TIMERS: Final = 100


class ProcessClock(VirtualClock):
    """The clock of one simulated process. `skew` returns the offset of its host's wall clock."""

    def __init__(self, timeline: Timeline, skew: Callable[[], float]) -> None:
        super().__init__()
        self._timeline = timeline
        self._skew = skew
        self.blocked_until = 0.0

    def monotonic(self) -> float:
        now = self._timeline.now
        return now if now > self.blocked_until else self.blocked_until

    def now(self) -> float:
        return EPOCH + self._skew() + self.monotonic()

    def advance(self, seconds: float) -> None:
        """Block the process for `seconds` by moving its clock ahead of the timeline."""
        self.blocked_until = self.monotonic() + seconds


class _Task(asyncio.Task[Any]):
    """A task whose hash comes from the seed instead of its memory address.

    This makes the order of asyncio's task sets, such as those in a TaskGroup, deterministic.
    """

    def __init__(self, rank: int, coroutine: Any, **options: Any) -> None:
        self._rank = rank
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self._rank


class SteppedLoop(BaseVirtualLoop):
    """An event loop that simulates tasks, timers, threads and signals one turn at a time.

    `take_turn` must switch to the loop's process and call `run_turn`.
    """

    clock: ProcessClock

    def __init__(
        self, timeline: Timeline, clock: ProcessClock, chance: Random, take_turn: Callable[[], None]
    ) -> None:
        super().__init__(clock)
        self.time = clock.monotonic  # type: ignore[method-assign]  # one call less, on the hottest path
        self._timeline = timeline
        self._chance = chance
        self._usual_latency = chance.choice(USUAL_LATENCIES)
        self._take_turn = take_turn
        self._callbacks: list[asyncio.Handle] = []
        self._timers: list[tuple[float, int, asyncio.TimerHandle]] = []
        self._timer_numbers = itertools.count()
        self._timer_limit = _FEW_TIMERS
        self._has_turn = False  # True while a turn is running or scheduled on the timeline
        self._alarms = [math.inf]  # the times of this loop's alarms on the timeline, the earliest last
        self._pools_busy_until: dict[object, float] = {}
        self.tasks: dict[asyncio.Task[Any], None] = {}
        self.signal_handlers: dict[int, Callable[[], object]] = {}
        self.paused = False
        self.dead = False
        self.turns_without_rest = 0

    # -- turns

    def run_turn(self) -> None:
        """Run loop iterations until no callback is ready, the process blocks, or the turn's limit is hit."""
        for _ in range(ITERATIONS_PER_TURN):
            self._iterate()
            if self.paused or not self._callbacks:
                self._has_turn = False
                self.turns_without_rest = 0
                self._set_alarm()
                return
            if self.clock.blocked_until > self._timeline.now:
                break
        self.turns_without_rest += 1
        self._timeline.call_at(self.clock.monotonic() + TURN_SECONDS, self._take_turn)

    def _iterate(self) -> None:
        """Run the callbacks that are ready, and the timers that are due."""
        callbacks, self._callbacks = self._callbacks, []
        now = self._timeline.now
        while self._timers and self._timers[0][0] <= now:
            callbacks.append(heapq.heappop(self._timers)[2])
        for position, handle in enumerate(callbacks):
            if self.paused or self.clock.blocked_until > now:
                self._callbacks[:0] = callbacks[position:]
                break
            if not handle._cancelled:
                handle._run()

    def wake(self) -> None:
        """Schedule a turn for this loop after a random latency, unless it already has one or is paused."""
        if self._has_turn or self.paused:
            return
        self._has_turn = True
        draw = self._chance.random()
        is_rare = draw < RARE_SHARE
        latency = self._chance.random() * RARE_LATENCY if is_rare else draw * self._usual_latency
        self._timeline.call_at(self.clock.monotonic() + latency, self._take_turn)

    def _next_deadline(self) -> float:
        timers = self._timers
        while timers and timers[0][2]._cancelled:
            heapq.heappop(timers)
        return timers[0][0] if timers else math.inf

    def _set_alarm(self) -> None:
        deadline = self._next_deadline()
        if deadline < self._alarms[-1]:
            self._alarms.append(deadline)
            self._timeline.call_at(deadline, self._on_alarm)

    def _on_alarm(self) -> None:
        self._alarms.pop()
        if self._next_deadline() <= self._timeline.now:
            self.wake()
        else:
            self._set_alarm()

    def discard_work(self) -> None:
        """Drop all tasks, callbacks, timers and signal handlers, so that a dead process can be freed."""
        self.tasks.clear()
        self._callbacks.clear()
        self._timers.clear()
        self.signal_handlers.clear()

    # -- asyncio's interface

    def is_running(self) -> bool:
        return True

    def set_debug(self, enabled: bool) -> None:
        self._debug = False  # debug mode assumes a single loop per thread

    def __del__(self) -> None:
        """Do nothing, because a simulated loop has no resources to close."""

    def call_soon(  # type: ignore[override]
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self, context)
        if self.dead:  # a late finalizer must not tie its objects to this loop
            return handle
        self._callbacks.append(handle)
        if not self._has_turn:
            self.wake()
        return handle

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        if len(self._timers) > self._timer_limit:
            # Most timers are timeouts, which are cancelled long before they are due.
            self._timers = sorted(entry for entry in self._timers if not entry[2]._cancelled)
            self._timer_limit = 2 * len(self._timers) + _FEW_TIMERS
        timer = asyncio.TimerHandle(when, callback, args, self, context)
        heapq.heappush(self._timers, (when, next(self._timer_numbers), timer))
        if not self._has_turn:
            self._set_alarm()
        return timer

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        task = _Task(self._chance.getrandbits(30), coro, loop=self, **options)
        self.tasks[task] = None
        task.add_done_callback(self.tasks.pop)
        return task

    def run_in_executor[T](  # type: ignore[override]
        self, executor: Any, func: Callable[..., T], *args: Any
    ) -> asyncio.Future[T]:
        """Run a thread pool job immediately, and deliver its result after its simulated duration."""
        future: asyncio.Future[T] = self.create_future()
        if self.dead:
            return future
        blocked_until = self.clock.blocked_until
        # A daemon's own pool runs its jobs in order. The default pool always has a free thread.
        self.clock.blocked_until = max(blocked_until, self._pools_busy_until.get(executor, 0.0))
        self.clock.advance(self._chance.random() * THREAD_LATENCY)
        outcome: tuple[Callable[[Any], None], object]
        try:
            outcome = future.set_result, func(*args)
        except Exception as error:
            outcome = future.set_exception, error
        finished_at, self.clock.blocked_until = self.clock.blocked_until, blocked_until
        if executor is not None:
            self._pools_busy_until[executor] = finished_at
        self.call_at(finished_at, _settle, future, *outcome)
        return future

    def add_signal_handler(self, sig: int, callback: Callable[..., object], *args: Any) -> None:  # type: ignore[override]
        self.signal_handlers[sig] = lambda: callback(*args)

    def remove_signal_handler(self, sig: int) -> bool:
        return self.signal_handlers.pop(sig, None) is not None

    def close_generator(self, generator: AsyncGenerator[Any, Any]) -> None:
        """Close an asynchronous generator that is no longer referenced."""
        self.call_soon(lambda: self.create_task(generator.aclose()))


def _settle(future: asyncio.Future[Any], setter: Callable[[Any], None], value: object) -> None:
    if not future.cancelled():
        setter(value)
