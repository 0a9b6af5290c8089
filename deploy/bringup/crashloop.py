"""Detects a daemon in a crash loop, so that `up` can report it immediately.

A daemon whose dependency is missing waits for it instead of exiting, so a daemon that keeps exiting is itself
the cause of the problem.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from deploy import ExpectedError
from deploy.access.control import Control, HostDown, Refused
from deploy.access.goals import last_lines
from deploy.access.unitstatus import UnitStatus
from deploy.advice import hardway
from deploy.gateway import router, urls
from deploy.plan.state import State
from deploy.system import polling
from deploy.topology import ROUTER

INTERVAL = 1.0  # each check wakes all supervisors
FAILURES = 4
SPAN = 3.0  # by then, a process that was just killed has released its locks and ports
SETTLED = 2.0  # a daemon that has run this long after a failure counts as started
WAIT_TIMEOUT = 15.0
GATEWAY_TIMEOUT = 90.0


class CannotStart(ExpectedError):
    """A daemon keeps exiting. The message contains its name and the last lines of its log."""


@dataclass
class Streak:
    """The number of consecutive failures of one unit, and when the first was observed."""

    failures: int = 0
    since: float = 0.0

    def is_hopeless(self, failures: int, now: float) -> bool:
        """Record the failure count. Return True if the unit failed again and has been failing long enough.

        Failures before the first check are not enough, because `up` may have fixed their cause.
        """
        before, self.failures = self.failures, failures
        if before == 0 or failures < before:
            self.since = now
        return failures > before and failures >= FAILURES and now - self.since >= SPAN


def is_doubtful(unit: UnitStatus) -> bool:
    """Return True if the unit has failed and has not yet run long enough to count as started."""
    return unit.failures > 0 and (unit.seconds or 0) < SETTLED


@dataclass
class Watch:
    """Watches the units of all hosts for crash loops.

    A crashing unit of the router only causes a warning, unless `warn` is None.
    """

    state: State
    controls: Sequence[Control]
    warn: Callable[[str], None] | None
    clock: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep
    _due: float = 0.0
    _streaks: dict[tuple[str, str], Streak] = field(default_factory=dict)
    _warned: set[str] = field(default_factory=set)

    def check(self) -> None:
        """Check for crash loops, at most once per INTERVAL. Raises CannotStart."""
        if self.clock() >= self._due:
            self._check_units()

    def settle(self) -> None:
        """Wait until each daemon that has failed is either stable or in a crash loop. Raises CannotStart.

        Some daemons have no goal that depends on them, so `up` can reach all goals before their crashes are
        seen.
        """
        deadline = self.clock() + WAIT_TIMEOUT
        while self._check_units() and self.clock() < deadline:
            self.sleep(INTERVAL / 4)

    def _check_units(self) -> bool:
        """Check all units, and return True if any has failed recently. Raises CannotStart on a crash loop."""
        doubts = False
        for control in self.controls:
            with contextlib.suppress(HostDown, Refused):  # the goals report such a host
                for name, unit in control.units().items():
                    doubts |= self._evaluate(control.host, name, unit)
        self._due = self.clock() + INTERVAL
        return doubts

    def _evaluate(self, host: str, name: str, unit: UnitStatus) -> bool:
        if host == ROUTER and name in self._warned:
            return False
        failures = unit.failures
        if self._streaks.setdefault((host, name), Streak()).is_hopeless(failures, self.clock()):
            cause = f"{host}: {name} cannot start: it failed {failures} times in a row ({unit.last_exit})"
            text = f"{cause}\n{last_lines(self.state.log(host, name))}"
            if host != ROUTER:
                raise CannotStart(
                    f"{text}\n\nIf you change the topology, run `{hardway('down')}` and `{hardway('up')}`."
                )
            if self.warn is None:
                raise CannotStart(text)
            self._warned.add(name)
            self.warn(f"warning: {text}")
        return is_doubtful(unit)


def wait_for_router(state: State, timeout: float = GATEWAY_TIMEOUT) -> None:
    """Wait until the gateway serves, and no unit of the router keeps exiting. Raises CannotStart."""
    watch = Watch(state, [router.control(state)], None)
    for _ in polling.attempts(timeout, INTERVAL / 4):
        watch.check()
        if urls.has_report(state):
            watch.settle()
            return
    log = last_lines(state.log(ROUTER, "gateway"))
    raise CannotStart(f"{ROUTER}: gateway has not started within {timeout:g} s\n{log}")
