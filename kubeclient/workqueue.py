"""The work queue stands between a controller's informers and its workers. It holds keys, not events.

A key means "look at this object again". The worker reads the newest state when it gets there, so a hundred
changes that arrive while a key waits cost one sync.

    (absent) --add--> QUEUED --get--> PROCESSING --done--> (absent)
                        ^                 | add
                        |                 v
                        +----done---- PROCESSING_AND_DIRTY

Invariants:

- No two workers have the same key, so a controller needs no lock for an object.
- Until the shutdown, a worker starts on a key after every `add`. Work that is under way does not count,
  because it may have read the object before the change.
- A key is queued at most once, so the queue is never longer than the number of objects.

Upstream: client-go's `util/workqueue`, which keeps these states in the sets `dirty` and `processing`.
"""

from __future__ import annotations

import asyncio
import enum
import heapq
import itertools
import math
from collections import deque
from collections.abc import Callable, Hashable

from componentbase import tracing
from componentbase.clock import RealClock, Timer, TimerClock
from kubeclient.queuemetrics import QueueMetrics
from kubeclient.ratelimit import TokenBucket

# The delays after failures, as in client-go's `DefaultTypedControllerRateLimiter`.
BASE_DELAY = 0.005
MAX_DELAY = 1000.0
OVERALL_RATE = 10.0
OVERALL_BURST = 100
_MAX_DOUBLINGS = 60  # far beyond MAX_DELAY; without a limit the power would overflow

_CLOCK_CHECK_SECONDS = 30.0
_CLOCK_JUMP_SECONDS = 5.0


class QueueShutDown(Exception):
    """No more work: the queue was shut down and is empty."""


class _State(enum.Enum):
    QUEUED = enum.auto()
    PROCESSING = enum.auto()
    PROCESSING_AND_DIRTY = enum.auto()


class WorkQueue[Key: Hashable]:
    """Hands keys to workers, and never one key to two of them at once.

    It has no lock, so it must be used only on the event loop.
    """

    def __init__(
        self, clock: TimerClock | None = None, *, name: str = "", limiter: FailureLimiter[Key] | None = None
    ) -> None:
        self._name = name
        self._clock = clock or RealClock()
        self._limiter = limiter or FailureLimiter(now=self._clock.monotonic())
        self._metrics = QueueMetrics(name, self._clock)
        self._states: dict[Key, _State] = {}
        self._queued: deque[Key] = deque()  # exactly the QUEUED keys, the oldest first
        self._delayed: _DelayedKeys[Key] = _DelayedKeys(self._clock, on_due=self.add)
        self._waiting_workers: deque[asyncio.Future[None]] = deque()
        self._causes: dict[Key, str] = {}  # with tracing: the traceparent of the last event for each key
        self._shutting_down = False

    def __len__(self) -> int:
        """The number of keys that a worker could get now."""
        return len(self._queued)

    @property
    def idle(self) -> bool:
        """True if no key is queued or being processed; delayed keys do not count."""
        return not self._states

    def take_cause(self, key: Key) -> str:
        """The traceparent under which `key` was added, or "". So its worker can continue that trace."""
        return self._causes.pop(key, "")

    # -- the three transitions -------------------------------------------------------------------------------

    def add(self, key: Key) -> None:
        """Make sure that a worker starts on `key` after this moment."""
        if self._shutting_down:
            return
        if cause := tracing.current():
            self._causes[key] = cause
        state = self._states.get(key)
        if state is None:
            self._become_queued(key)
        elif state is _State.PROCESSING:
            # If it were queued now, a second worker could get it. `done` will queue it.
            self._states[key] = _State.PROCESSING_AND_DIRTY
        else:
            return  # work on it is yet to start, and will see this change too
        self._metrics.record_added(key)

    async def get(self) -> Key:
        """Wait for the next key. It is the caller's until that calls `done`. Raises QueueShutDown."""
        # A loop, because another worker may take the key between our wake-up and our turn to run.
        while not self._queued:
            if self._shutting_down:
                raise QueueShutDown(self._name)
            await self._wait_for_wake_up()
        key = self._queued.popleft()
        self._states[key] = _State.PROCESSING
        self._metrics.record_taken(key)
        return key

    def done(self, key: Key) -> None:
        """Give back a key from `get`, whether the work succeeded or not."""
        match self._states.get(key):
            case _State.PROCESSING:
                del self._states[key]
                self._causes.pop(key, None)
            case _State.PROCESSING_AND_DIRTY:
                self._become_queued(key)
            case _:
                return  # no worker has it
        self._metrics.record_done(key)

    def _become_queued(self, key: Key) -> None:
        self._states[key] = _State.QUEUED
        self._queued.append(key)
        self._wake_one_worker()

    # -- later, and after failures ---------------------------------------------------------------------------

    def add_after(self, key: Key, seconds: float) -> None:
        """Add `key` later. If this is called several times for a key, only the earliest time counts."""
        if self._shutting_down:
            return
        if seconds <= 0:
            self.add(key)
        else:
            self._delayed.schedule(key, seconds)

    def add_rate_limited(self, key: Key) -> None:
        """The work on `key` failed: add it after a delay that grows with each failure."""
        self._metrics.record_retry()
        delay = self._limiter.delay_after_failure(key, self._clock.monotonic())
        self.add_after(key, delay)

    def forget(self, key: Key) -> None:
        """The work on `key` succeeded: forget its failures. This does not take it out of the queue."""
        self._limiter.forget(key)

    def failures(self, key: Key) -> int:
        """The number of rate-limited additions since the last `forget` (client-go's NumRequeues)."""
        return self._limiter.failures(key)

    # -- workers without work --------------------------------------------------------------------------------

    def shut_down(self) -> None:
        """Accept no more keys. Queued ones are still returned, then `get` raises QueueShutDown."""
        self._shutting_down = True
        self._delayed.cancel_all()
        while self._waiting_workers:
            self._wake_one_worker()

    async def _wait_for_wake_up(self) -> None:
        wake_up: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting_workers.append(wake_up)
        try:
            await wake_up
        except asyncio.CancelledError:
            # Each key wakes one worker. If that was this one, the key would lie there while the others sleep.
            if wake_up.done() and not wake_up.cancelled():
                self._wake_one_worker()
            raise

    def _wake_one_worker(self) -> None:
        while self._waiting_workers:
            wake_up = self._waiting_workers.popleft()
            if not wake_up.cancelled():
                wake_up.set_result(None)
                return


class _DelayedKeys[Key: Hashable]:
    """Keys that wait for a time, with one timer for the earliest of them (`delaying_queue.go`)."""

    def __init__(self, clock: TimerClock, *, on_due: Callable[[Key], None]) -> None:
        self._clock = clock
        self._on_due = on_due
        self._due_at: dict[Key, float] = {}
        # Entries are (time, sequence number, key). The number breaks ties, since keys need not be comparable.
        # A heap cannot remove an entry cheaply. So one whose time differs from `_due_at` stays, and is void.
        self._heap: list[tuple[float, int, Key]] = []
        self._sequence = itertools.count()
        self._timer: Timer | None = None
        self._last_clock_offset = 0.0

    def schedule(self, key: Key, seconds: float) -> None:
        due_at = self._clock.monotonic() + seconds
        if self._due_at.get(key, math.inf) <= due_at:
            return
        if not self._heap:
            # A jump of the clock while no key waited concerns nobody.
            self._last_clock_offset = self._clock_offset()
        self._due_at[key] = due_at
        heapq.heappush(self._heap, (due_at, next(self._sequence), key))
        self._reset_timer()

    def cancel_all(self) -> None:
        self._heap.clear()
        self._due_at.clear()
        self._reset_timer()

    def _reset_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if not self._heap:
            return
        earliest, _, _ = self._heap[0]
        wait = max(0.0, earliest - self._clock.monotonic())
        # A long wait is cut into pieces, so that a jump of the clock is noticed soon.
        self._timer = self._clock.call_later(min(wait, _CLOCK_CHECK_SECONDS), self._release_due_keys)

    def _release_due_keys(self) -> None:
        self._timer = None
        release_until = self._clock.monotonic()
        offset = self._clock_offset()
        if abs(offset - self._last_clock_offset) > _CLOCK_JUMP_SECONDS:
            # Timers stand still while a laptop sleeps, but most keys wait for a time of day, as a CronJob
            # does. All are released: a sync that comes too early only asks for a new delay.
            release_until = math.inf
        self._last_clock_offset = offset

        while self._heap and self._heap[0][0] <= release_until:
            due_at, _, key = heapq.heappop(self._heap)
            if self._due_at.get(key) == due_at:
                del self._due_at[key]
                self._on_due(key)
        self._reset_timer()

    def _clock_offset(self) -> float:
        """Wall clock minus monotonic clock. It is constant, unless the machine sleeps or its clock is set."""
        return self._clock.now() - self._clock.monotonic()


class FailureLimiter[Key: Hashable]:
    """The delay before a failed key is tried again. It is the longer of two. Pure.

    The key's own delay doubles with each failure, so that one broken object costs little. A rate for all keys
    together protects the API server when thousands fail at once.
    """

    def __init__(
        self,
        *,
        base: float = BASE_DELAY,
        maximum: float = MAX_DELAY,
        rate: float = OVERALL_RATE,
        burst: int = OVERALL_BURST,
        now: float = 0.0,
    ) -> None:
        self._base = base
        self._maximum = maximum
        self._failures: dict[Key, int] = {}
        self._overall_rate = TokenBucket(rate, burst, now)

    def delay_after_failure(self, key: Key, now: float) -> float:
        """Count a failure, and return the seconds to wait (`When`)."""
        earlier_failures = self.failures(key)
        self._failures[key] = earlier_failures + 1
        doublings = min(earlier_failures, _MAX_DOUBLINGS)
        own_delay = min(self._base * 2.0**doublings, self._maximum)
        return max(own_delay, self._overall_rate.reserve(now))

    def forget(self, key: Key) -> None:
        self._failures.pop(key, None)

    def failures(self, key: Key) -> int:
        return self._failures.get(key, 0)
