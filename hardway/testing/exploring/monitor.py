"""Monitors the operator and the API server during a run, tracking writes and the time since any activity."""

from __future__ import annotations

import time
from collections import Counter

from hardway.testing import waiting
from hardway.testing.exploring.environment import Environment
from hardway.testing.exploring.idle import IdleClock
from hardway.testing.exploring.plan import is_kept
from hardway.testing.exploring.scenario import Scenario
from hardway.testing.exploring.state import Finding, Snapshot
from hardway.testing.faults.rules import Request
from hardway.testing.operators.process import Operator

MAX_RESTARTS = 5
MAX_WRITES = 200  # the maximum number of writes to one object in one step


def writes_in(requests: list[Request]) -> list[Request]:
    return [each for each in requests if each.wrote and is_kept(each.group, each.resource)]


class Monitor:
    def __init__(self, environment: Environment, scenario: Scenario, operator: Operator) -> None:
        self._environment, self._scenario, self._operator = environment, scenario, operator
        self.requests: list[list[Request]] = []
        """The operator's requests, with one list for each step so far."""
        self.timeline: list[tuple[float, str]] = []
        self.watched: list[str] = []
        self.began = time.time()
        self._next = self._starts = 0
        # The verbs and resources requested since the operator last started.
        self._kinds: set[tuple[str, str]] = set()
        self._snapshot: Snapshot | None = None
        self._restarts_operator = False

        # These times are measured with the idle clock.
        self.idle = IdleClock()
        self._last_activity = self._last_fault = 0.0
        # These times are measured with the monotonic clock.
        self.last_write = self._timeout_start = time.monotonic()
        self.first_fault: float | None = None

    @property
    def calm(self) -> float:
        """Return the idle seconds since the last activity of the operator or the cluster."""
        return self.idle.now - self._last_activity

    @property
    def since_fault(self) -> float:
        return self.idle.now - self._last_fault

    @property
    def is_late(self) -> bool:
        return time.monotonic() - self._timeout_start > self._scenario.timeout

    def restart_after_exits(self) -> None:
        """Restart the operator whenever it exits from now on, as a kubelet would."""
        self._operator.tolerate_death()
        self._restarts_operator = True

    def begin_wait(self) -> None:
        self._last_activity, self._timeout_start = self.idle.now, time.monotonic()
        self._snapshot = None

    def note(self, text: str) -> None:
        self.timeline.append((time.time() - self.began, text))

    def note_fault(self) -> None:
        if self.first_fault is None:  # a repeating fault must not keep extending the timeout
            self.first_fault = self._timeout_start = time.monotonic()
        self._last_fault = self._last_activity = self.idle.now

    def note_start(self) -> None:
        """Forget earlier requests and reset the timeout if the operator has started since the last call."""
        if self._starts != self._operator.starts:
            if self._starts:
                self.note("the operator starts again")
            elif len(self.requests) > 1:
                self.note("the operator starts late")
            self._starts, self._kinds, self._timeout_start = self._operator.starts, set(), time.monotonic()

    def snapshot(self) -> Snapshot:
        """Return a snapshot of the cluster's objects. It is cached until `look` detects a write."""
        self._snapshot = self._snapshot or self._environment.snapshot()
        return self._snapshot

    def look(self) -> None:
        """Poll for new operator requests and API writes, and update the timers.

        Raises Died if a process exited.
        """
        waiting.check()
        self.idle.tick([self._environment.cluster.supervisor, *self._operator.processes])
        news = self._operator.activity(self._next)
        self._next, self.watched = news.next, news.watched
        for request in news.requests:
            self._take(request)
        if self._restarts_operator and (status := self._operator.status()) is not None:
            self.note(f"the operator exits with status {status}")
            self._operator.restart()
        self.note_start()
        if moved := self._environment.moved():
            self.last_write, self._snapshot = time.monotonic(), None
        if moved or news.busy or not self._kinds:
            self._last_activity = self.idle.now

    def _take(self, request: Request) -> None:
        self.requests[-1].append(request)
        if request.generated:
            self._environment.generated.add(request.name)
        if request.fault:
            self.note_fault()
        if not is_kept(request.group, request.resource):
            return
        if (request.verb, request.target) not in self._kinds:  # the operator is still starting up
            self._kinds.add((request.verb, request.target))
            self._last_activity = self.idle.now
        if request.wrote or request.fault or (request.status >= 400 and request.status != 404):
            self.timeline.append((request.time - self.began, f"  {request}"))

    def restless(self, is_late: bool) -> Finding | None:
        """Return a finding if the step is not settling, because of repeated crashes or endless writes.

        `is_late` means that the step's timeout has expired.
        """
        if self._starts - 1 > MAX_RESTARTS:
            return Finding("never settles", f"the operator has exited {self._starts - 1} times")
        recent = self._scenario.patience / 2
        is_overdue = is_late and (time.monotonic() - self.last_write < recent or not self._kinds)
        if writes := writes_in(self.requests[-1]):
            counts = Counter(f"{each.verb} {each.target} {each.name}" for each in writes)
            ((which, often),) = counts.most_common(1)
            if often >= MAX_WRITES or (is_overdue and time.time() - writes[-1].time < recent):
                return Finding("endless writes", f"{len(writes)} writes in one step, {often} of them {which}")
        if not is_overdue:
            return None
        cause = "objects are still changing" if self._kinds else "the operator has not requested any object"
        return Finding("never settles", f"after the `timeout` of {self._scenario.timeout:g} s, {cause}")
