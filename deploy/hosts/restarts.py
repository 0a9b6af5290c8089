"""Decides when a unit that has exited is restarted. Pure: the caller passes in the current time."""

from __future__ import annotations

import signal
from dataclasses import dataclass
from typing import Any

from deploy import systemd
from deploy.access.unitstatus import STABLE as STABLE
from deploy.access.unitstatus import Phase as Phase
from deploy.plan.units import Rules

FIRST_DELAY = 0.1
LONGEST_DELAY = 5.0
HOLD = 90.0  # seconds until a held unit starts anyway, in case `up` died before releasing it
DEFAULT_RULES = Rules()
CLEAN_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGPIPE)


def describe_exit(status: int) -> str:
    """Describe how a process exited, from its wait status."""
    code = status >> 8
    number = status & 0x7F
    if number:
        try:
            return f"killed by {signal.Signals(number).name}"
        except ValueError:
            return f"killed by signal {number}"
    return f"exit code {code}"


def _exit_kind(status: int, rules: Rules) -> str:
    """Classify a wait status as "clean", "signal" or "code", as used in `systemd.RESTARTS`."""
    number = status & 0x7F
    if status == 0 or (number in CLEAN_SIGNALS and rules.type != "oneshot"):
        return "clean"
    return "signal" if number else "code"


@dataclass
class Life:
    """The lifecycle state of one unit. Illegal transitions raise ValueError and change nothing."""

    phase: Phase = Phase.STOPPED
    pid: int | None = None
    started: float = 0.0
    restarts: int = 0
    failures: int = 0  # consecutive failures, reset by a stable run or a stop
    last_exit: str = ""
    failed: bool = False  # the unit has failed, and its restart policy does not restart it
    due: float | None = None
    delay: float = FIRST_DELAY
    stop_deadline: float | None = None

    def mark_running(self, pid: int, now: float) -> None:
        """Record that process `pid` was started at `now` (monotonic seconds)."""
        if self.phase in (Phase.RUNNING, Phase.STOPPING):
            raise ValueError(f"already {self.phase.value} as {self.pid}")
        self.phase, self.pid, self.started, self.due = Phase.RUNNING, pid, now, None
        self.stop_deadline, self.failed = None, False

    def mark_held(self, now: float) -> None:
        """Delay the unit's first start until it is released, for at most HOLD seconds."""
        if self.phase is not Phase.STOPPED:
            raise ValueError(f"already {self.phase.value}")
        self.phase, self.due = Phase.WAITING, now + HOLD

    def release(self, now: float) -> None:
        """Let a held unit start now. A unit that is waiting after a crash keeps its back-off."""
        if self.phase is Phase.WAITING and not self.last_exit:
            self.due = now

    def mark_stopping(self, now: float, grace: float) -> None:
        """Record that the unit was asked to exit within `grace` seconds from `now`."""
        if self.phase is Phase.WAITING:
            self.phase, self.due, self.failures = Phase.STOPPED, None, 0
        elif self.phase is Phase.RUNNING:
            self.phase, self.stop_deadline = Phase.STOPPING, now + grace

    def mark_exited(self, status: int, now: float, rules: Rules = DEFAULT_RULES) -> float | None:
        """Record that the process exited with wait status `status`.

        Returns the seconds until the next start, or None if the unit will not be restarted.
        """
        if self.pid is None:
            raise ValueError("no process to stop")
        wanted = self.phase is Phase.STOPPING
        self.last_exit, self.pid, self.stop_deadline = describe_exit(status), None, None
        end = _exit_kind(status, rules)
        if wanted or end not in systemd.RESTARTS[rules.restart]:
            self.phase, self.failures, self.failed = Phase.STOPPED, 0, not wanted and end != "clean"
            return None
        if now - self.started >= STABLE:  # restart immediately; the next delay is FIRST_DELAY
            self.delay, self.failures = 0.0, 0
        if rules.delay is not None:
            self.delay = rules.delay
        self.restarts += 1
        return self._wait(now)

    def mark_start_failed(self, reason: str, now: float) -> float:
        """Record that the unit's process could not be started. Returns the seconds until the next attempt."""
        if self.pid is not None:
            raise ValueError(f"already {self.phase.value} as {self.pid}")
        self.last_exit = reason
        return self._wait(now)

    def _wait(self, now: float) -> float:
        """Schedule the next start. The delay doubles each time."""
        wait, self.delay = self.delay, min(self.delay * 2 or FIRST_DELAY, LONGEST_DELAY)
        self.phase, self.due = Phase.WAITING, now + wait
        self.failures += 1
        return wait

    def next_event(self) -> float | None:
        """Return the monotonic time at which the unit must be started or killed, or None."""
        return self.due if self.phase is Phase.WAITING else self.stop_deadline

    def to_json(self, now: float) -> dict[str, Any]:
        """Return the unit's entry for the supervisor's `status` response."""
        return {
            "state": self.phase.value,
            "pid": self.pid,
            "seconds": round(now - self.started, 1) if self.pid is not None else 0,
            "restarts": self.restarts,
            "failures": self.failures,
            "failed": self.failed,
            "last_exit": self.last_exit,
        }
