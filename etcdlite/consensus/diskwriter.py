"""Chooses where each write to the log runs: on a thread, or on the event loop itself.

An fsync blocks, so it belongs on a thread. But a thread costs two more wake-ups, and those take longer than a
small write to a fast disk. So small writes run on the loop while the last ones were fast. A stall of the disk
sends the next ones to the thread (ADR 008). etcd needs no such choice, because goroutines are cheap.

Invariant: on both paths, the result is reported on the loop, and only after `start` has returned.
"""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Final

from componentbase import tracing
from etcdlite.consensus.engine import DiskJob

FAST: Final = 0.004  # seconds that a write may take on the loop, on average
_AVERAGED_WRITES: Final = 16  # about this many count in the average; older ones fade out
_MAX_ENTRIES_ON_LOOP: Final = 2  # more entries mean more clients, and the loop could serve them meanwhile
_MAX_BYTES_ON_LOOP: Final = 16_384
_MAX_TRACED: Final = 10_000

# It gets the job, and a function to call. That returns when the job is on disk, or raises its error.
Finish = Callable[[DiskJob, Callable[[], None]], object]


class DiskWriter:
    """Runs the disk jobs of a member, and measures them. The engine hands out one at a time."""

    def __init__(self, worker: Executor, clock: Callable[[], float] = time.perf_counter) -> None:
        self._worker = worker
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._average_seconds = 10 * FAST  # a disk counts as slow until it has shown otherwise
        self._traceparents: dict[int, str] = {}  # of traced proposals, by the hash of their data

    def trace(self, data: bytes, traceparent: str) -> None:
        """Add this member's write of a proposal to a trace. Entries carry none, so peers cannot."""
        if len(self._traceparents) >= _MAX_TRACED:
            self._traceparents.clear()  # proposals that were lost are never written
        self._traceparents[hash(data)] = traceparent

    def start(self, job: DiskJob, finish: Finish, *, resting: bool = False) -> None:
        """Run a job soon, and call `finish` on the loop."""
        if self.may_run_on_loop(job, resting=resting):
            # Not now: the responses that are ready should leave before the loop blocks.
            self._loop.call_soon(finish, job, functools.partial(self._run_and_measure, job))
            return

        def report(outcome: asyncio.Future[None]) -> None:
            if not outcome.cancelled():
                finish(job, outcome.result)

        on_thread = self._loop.run_in_executor(self._worker, self._run_and_measure, job)
        on_thread.add_done_callback(report)

    def may_run_on_loop(self, job: DiskJob, *, resting: bool = False) -> bool:
        """True if the loop can afford to wait for this job. A `resting` member has no clients to delay."""
        if self._average_seconds > FAST:
            return False
        write = job.write
        if write is None or write.snapshot is not None or job.marker is not None:
            return False  # it also deletes old files, and the average says nothing about that
        if len(write.entries) > _MAX_ENTRIES_ON_LOOP and not resting:
            return False
        return sum(len(entry.data) for entry in write.entries) <= _MAX_BYTES_ON_LOOP

    def _run_and_measure(self, job: DiskJob) -> None:
        """Run the job, and move the average a step towards its duration."""
        is_snapshot = job.then is not None
        began = self._clock()
        job.run()
        seconds = self._clock() - began
        if not is_snapshot:  # its time shows its size, and not the disk's speed
            self._average_seconds += (seconds - self._average_seconds) / _AVERAGED_WRITES
        if self._traceparents and job.write is not None:
            entries = job.write.entries
            for entry in entries:  # they have shared one fsync
                traceparent = self._traceparents.pop(hash(entry.data), "")
                tracing.record("wal fsync", traceparent, seconds, index=entry.index, entries=len(entries))
