"""The watchdog process, which undoes expired faults and cleans up after killed runs.

It runs as `python -m hardway.chaos.watchdog TOPOLOGY STATE`, once per cluster. Its standard input is the lock
file, which `active.ensure_watchdog` has locked.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from componentbase.backoff import Backoff
from hardway.chaos import active
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import locks
from hardway.chaos.real import runfiles

INTERVAL = 0.5
REPAIR_INTERVAL = 2.0  # seconds between two searches for repaired faults
IDLE = 20.0  # idle seconds before the watchdog exits; another fault often follows soon
FIRST_RETRY, LONGEST_RETRY = 2.0, 300.0


@dataclass
class _Job:
    """The retry state for undoing one fault or cleaning up one run."""

    attempt: Future[bool] | None = None
    not_before: float = 0.0
    backoff: Backoff = field(default_factory=lambda: Backoff(FIRST_RETRY, LONGEST_RETRY))
    last_error: str = ""


class Watchdog:
    """Undoes expired faults and cleans up after killed chaos runs.

    Each job runs in its own thread, so that a slow job does not block the others.
    """

    def __init__(self, load: Callable[[], Cluster], threads: Executor) -> None:
        self.cluster = load()
        self._load = load
        self._threads = threads
        self._jobs: dict[str, _Job] = {}
        self._search: Future[None] | None = None
        self._next_search = 0.0

    def start_jobs(self) -> None:
        """Start every job that is due, unless it is already running or is backing off after a failure."""
        records, runs = active.recorded(self.cluster), runfiles.unfinished(self.cluster)
        self._keep_only({each.id for each in records} | {each.id for each in runs})
        due = [each for each in records if active.due(each, time.time()) and self._may_start(each.id)]
        abandoned = [each for each in runs if each.is_abandoned and self._may_start(each.id)]
        if due or abandoned:
            with contextlib.suppress(OSError, ValueError):  # the user may be editing the topology file
                self.cluster = self._load()  # workers may have been added or removed
        for record, attempt in active.start_undoing(self.cluster, due, self._threads):
            self._jobs[record.id].attempt = attempt
        for run in abandoned:
            self._jobs[run.id].attempt = self._threads.submit(_clean_up, self.cluster, run)

    def look_for_repairs(self) -> None:
        """Start a search for faults that the user has repaired, unless the last one was recent."""
        is_idle = self._search is None or self._search.done()
        if self._jobs and is_idle and time.monotonic() >= self._next_search:
            self._next_search = time.monotonic() + REPAIR_INTERVAL
            self._search = self._threads.submit(active.forget_repaired, self.cluster)

    def _keep_only(self, ids: set[str]) -> None:
        has_one_ended = not ids.issuperset(self._jobs)
        self._jobs = {id_: self._jobs.get(id_) or _Job() for id_ in ids}
        if has_one_ended:  # the finished job may have been blocking the others, so retry them now
            for job in self._jobs.values():
                job.not_before = 0.0

    def _may_start(self, id_: str) -> bool:
        job = self._jobs[id_]
        if job.attempt is not None and job.attempt.done():
            error = job.attempt.exception()
            if error is not None and repr(error) != job.last_error:
                job.last_error = repr(error)
                print(f"watchdog: {id_}: {type(error).__name__}: {error}", file=sys.stderr, flush=True)
            job.attempt = None
            job.not_before = time.monotonic() + job.backoff.next()
        return job.attempt is None and time.monotonic() >= job.not_before

    def is_wanted(self) -> bool:
        """Return True while the watchdog should keep running, which is until the cluster is taken down."""
        state = self.cluster.state
        folder = state.root if self.cluster.topology.on_machines else state.run
        return folder.is_dir() and not active.farewell(self.cluster).exists()

    def run_until_idle(self) -> None:
        idle_since = time.monotonic()
        while self.is_wanted() and time.monotonic() - idle_since < IDLE:
            self.start_jobs()
            self.look_for_repairs()
            if self._jobs:
                idle_since = time.monotonic()
            time.sleep(INTERVAL)


def _clean_up(cluster: Cluster, run: runfiles.RunFile) -> bool:
    # Imported here because it loads the API client, which most watchdog processes never need.
    from hardway.chaos.real import cleanup

    return cleanup.after_kill(cluster, run)


def has_work(cluster: Cluster) -> bool:
    """Return True if a fault is active or a run has not cleaned up yet."""
    return bool(active.recorded(cluster) or runfiles.unfinished(cluster))


def main(argv: list[str]) -> int:
    """Run the watchdog until it has been idle for a while or the cluster is taken down."""
    while True:
        with ThreadPoolExecutor(active.THREADS) as threads:
            watchdog = Watchdog(lambda: Cluster.load(Path(argv[0]), Path(argv[1])), threads)
            watchdog.run_until_idle()
            if not watchdog.is_wanted():
                os._exit(0)  # `down` has already attempted every job, so do not wait for the threads
        # A process that added work since the last check found the lock taken, so it is relying on this
        # watchdog.
        fcntl.flock(sys.stdin, fcntl.LOCK_UN)
        if not (has_work(watchdog.cluster) and locks.try_lock(sys.stdin)):
            return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
