"""Waits for many goals (named conditions) at once, and reports those not reached by the deadline."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from deploy.access import logs
from deploy.system import terminal

INTERVAL = 0.05
WAIT_TIMEOUT = 10.0
WAITS_FOR = "waits for: "
WAITS_FOR_WEBHOOK = "a write waits for the admission webhook "
LOG_LINES = 8
LOG_WIDTH = 220


@dataclass(frozen=True)
class Goal:
    """A condition to wait for, such as a daemon becoming ready.

    - `probe` returns None when the goal is reached, and otherwise a message about what is missing.
    - `acts` is set if the probe also takes action to reach the goal.
    - `logs` are shown if the goal is missed.
    - `early` goals do not need the API server.
    - `after` is a goal that must be reached first, so that no CPU is spent on a probe that is certain to
      fail.
    - `prefers` are goals that should be reached first. They delay this goal by at most WAIT_TIMEOUT seconds.
    - `progress` returns a value that changes while a long action advances.
    - `stage` is the line that a brief report prints when all goals of that stage are reached.
    """

    name: str
    probe: Callable[[], str | None]
    logs: tuple[Path, ...] = ()
    acts: bool = False
    early: bool = False
    after: str = ""
    prefers: tuple[str, ...] = ()
    progress: Callable[[], object] = lambda: None
    stage: str = ""


@dataclass(frozen=True)
class Missed:
    """A goal that was not reached, and the last message of its probe."""

    goal: Goal
    problem: str


class Reporter:
    """Prints progress steps with the elapsed time.

    In `brief` mode, each detail overwrites the previous one.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic, *, brief: bool = False) -> None:
        self.brief = brief
        self._clock = clock
        self._start = clock()

    @property
    def elapsed(self) -> float:
        """Seconds since the start."""
        return self._clock() - self._start

    def step(self, text: str) -> None:
        """Print one line."""
        terminal.clear()
        print(terminal.timed(self.elapsed, text), flush=True)

    def detail(self, text: str) -> None:
        """Print a detail line. In brief mode it is only shown until the next line replaces it."""
        if self.brief:
            terminal.show(terminal.timed(self.elapsed, text))
        else:
            self.step(text)

    def missed(self, missed: Sequence[Missed]) -> None:
        """Print the missed goals, then the last lines of their logs.

        Only one log per unit is shown, because a daemon usually fails in the same way on every host.
        """
        print()
        for one in missed:
            print(f"NOT REACHED  {one.goal.name}: {one.problem}")
        shown: set[str] = set()
        for log in (log for one in missed for log in one.goal.logs):
            if log.name not in shown:
                shown.add(log.name)
                print(last_lines(log))


def last_lines(log: Path) -> str:
    """Format the last lines of a log for a report, with a heading."""
    return "\n    ".join([f"\nlast lines of {log}:", *(line[:LOG_WIDTH] for line in tail(log))])


def tail(path: Path, count: int = LOG_LINES) -> list[str]:
    """Return the last `count` lines of a log, or a placeholder if it is empty or missing."""
    return logs.last_lines(path, count) or ["(empty)" if path.exists() else "(no such file)"]


class _PendingGoals:
    """The goals that have not been reached yet."""

    def __init__(self, goals: Iterable[Goal], clock: Callable[[], float]) -> None:
        self.goals = {goal.name: goal for goal in goals}
        self._clock = clock
        self._delayed_since: dict[str, float] = {}

    def probe_all(
        self, checks: Sequence[Callable[[], None]], on_reached: Callable[[Goal], None]
    ) -> list[Missed]:
        """Probe each goal once, and return those that are still pending."""
        missed = []
        for goal in list(self.goals.values()):
            for check in checks:
                check()
            problem = WAITS_FOR + other if (other := self._blocker(goal)) else goal.probe()
            if problem is None:
                del self.goals[goal.name]
                on_reached(goal)
            else:
                missed.append(Missed(goal, problem))
        return missed

    def _blocker(self, goal: Goal) -> str:
        """Return the name of the pending goal that `goal` has to wait for, or "" if it can be probed."""
        if goal.after in self.goals:
            return goal.after
        preferred = next((name for name in goal.prefers if name in self.goals), "")
        if not preferred:
            return ""
        since = self._delayed_since.setdefault(goal.name, self._clock())
        return preferred if self._clock() < since + WAIT_TIMEOUT else ""


def pursue(
    goals: Iterable[Goal],
    *,
    timeout: float,
    on_reached: Callable[[Goal], None],
    checks: Sequence[Callable[[], None]] = (),
    on_waiting: Callable[[Sequence[Missed]], None] = lambda pending: None,
    goes_on: Callable[[], bool] = lambda: False,
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> Sequence[Missed]:
    """Probe all goals in turn until each is reached or `timeout` seconds have passed.

    Returns the missed goals. `checks` are called between the probes, and raise to abort the wait.
    `on_waiting` is called with the pending goals after each round. While `goes_on` is true, the timeout is
    ignored.
    """
    deadline = clock() + timeout
    pending = _PendingGoals(goals, clock)
    while pending.goals:
        missed = pending.probe_all(checks, on_reached)
        if not missed or (clock() >= deadline and not goes_on()):
            return missed
        on_waiting(missed)
        sleep(INTERVAL)
    return []
