"""Delivers a stored image to the workers for `hardway load`, retrying while their containerd is slow."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import compress

from deploy.access.control import HostDown
from deploy.access.goals import Reporter
from deploy.access.host import HostAccess
from deploy.advice import hardway
from deploy.images import nodes
from deploy.images.errors import LoadError
from deploy.images.nodes import Import, Silent
from deploy.images.stored import Stored
from deploy.system import terminal

POLL = 0.1
TIMEOUT = 90.0  # seconds for which a worker's containerd may fail to respond, as in `up`
LONGEST_BACK_OFF = 2.0


class Progress:
    """Shows progress as a status line on a terminal, and prints a line for each completed step."""

    def __init__(self, report: Reporter) -> None:
        self._report = report
        self._shown = 0.0
        self._bytes = 0

    def count(self, number: int, title: str) -> None:
        """Add `number` to the bytes read from the source named `title`, and update the status line."""
        self._bytes += number
        self.show(f"{title}: {self._bytes / 1e6:.0f} MB")

    def show(self, text: str) -> None:
        """Show the current state, at most once per POLL seconds."""
        now = time.monotonic()
        if now - self._shown > POLL:
            self._shown = now
            terminal.show(text)

    def step(self, text: str) -> None:
        """Print a completed step."""
        self._bytes = 0
        self._report.step(text)


class Patience:
    """Retries requests to one worker's containerd, which may be slow or restarting."""

    def __init__(self, worker: HostAccess, progress: Progress, timeout: float) -> None:
        self.worker, self._progress, self._timeout = worker, progress, timeout
        self._failures = 0
        self._next_attempt = 0.0
        self._deadline = 0.0

    def prolong(self) -> None:
        """Restart the timeout, because imports on other workers can slow the machine down."""
        self._deadline = time.monotonic() + self._timeout

    def attempt(self, request: Callable[[HostAccess], None]) -> bool:
        """Try the request once, unless a back-off is pending. Returns True on success. Raises LoadError."""
        if time.monotonic() < self._next_attempt:
            return False
        try:
            request(self.worker)
        except HostDown as error:
            raise LoadError(f"{self.worker.host}: {error}") from error
        except Silent as error:
            self._back_off(error)
            return False
        return True

    def _back_off(self, error: Silent) -> None:
        host = self.worker.host
        if not self._failures:
            self.prolong()
            self._progress.step(f"waiting up to {self._timeout:g} s for {host}: {error}")
        if time.monotonic() >= self._deadline:
            raise LoadError(f"{host}: {error} (see `{hardway('logs', host, 'containerd')}`)") from error
        self._next_attempt = time.monotonic() + min(POLL * self._failures, LONGEST_BACK_OFF)
        self._failures += 1


def retry_on_all(workers: Sequence[Patience], request: Callable[[HostAccess], None]) -> None:
    """Send the request to all workers in parallel, and retry it until it succeeds. Raises LoadError.

    The caller's thread waits between the attempts, so that Ctrl-C ends the retries.
    """
    with ThreadPoolExecutor() as pool:
        while workers := list(compress(workers, pool.map(lambda each: not each.attempt(request), workers))):
            time.sleep(POLL)


class Delivery:
    """Imports one archive on all workers in parallel, and pins its image there.

    `holders` lists the workers that have the image, and `problems` has a message for each failure.
    """

    def __init__(self, archive: Stored, workers: Sequence[Patience], progress: Progress) -> None:
        self.archive, self._progress = archive, progress
        self._title = archive.references[0]
        self._workers = workers
        self._waiting = list(workers)
        self._running: list[Import] = []
        self.holders: list[str] = []
        self.problems: list[str] = []

    def run(self) -> None:
        try:
            while self._waiting or self._running:
                self._waiting = [each for each in self._waiting if self._is_still_silent(each)]
                self._follow_imports()
                if self._waiting or self._running:
                    time.sleep(POLL)
        except BaseException:
            for one in self._running:
                one.abandon()
            raise
        for patience in self._workers:
            if patience.worker.host in self.holders:
                self._pin(patience)

    def _pin(self, patience: Patience) -> None:
        patience.prolong()
        try:
            retry_on_all([patience], lambda worker: nodes.pin_loaded(worker, [self.archive]))
        except LoadError as error:
            self.problems.append(f"the image is not pinned on {error}")

    def _is_still_silent(self, patience: Patience) -> bool:
        if self._running:
            patience.prolong()
        try:
            return not patience.attempt(self._begin)
        except LoadError as error:
            self.problems.append(str(error))
            return False

    def _begin(self, worker: HostAccess) -> None:
        there = nodes.present(worker)
        if self.archive.needs_import(there):
            self._running.append(Import(worker, self.archive, there).start())
        else:
            self._note_holder(worker, "has it already")

    def _follow_imports(self) -> None:
        states = (f"{one.control.host} {one.state()}" for one in self._running)
        self._progress.show(f"{self._title}: {', '.join(states)}")
        for one in [one for one in self._running if not one.runs()]:
            self._running.remove(one)
            if problem := one.finish():
                self.problems.append(f"{one.control.host}: {problem}")
            else:
                known = f" (it had {one.skipped} of the layers)" if one.skipped else ""
                self._note_holder(one.control, f"has it{known}")

    def _note_holder(self, worker: HostAccess, words: str) -> None:
        self.holders.append(worker.host)
        self._progress.step(f"{self._title}: {worker.host} {words}")
