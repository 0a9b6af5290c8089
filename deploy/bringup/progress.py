"""Reports the progress of `up` and what it is waiting for, and decides whether to keep waiting."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

from deploy.access.goals import WAITS_FOR, WAITS_FOR_WEBHOOK, Goal, Missed, Reporter
from deploy.bringup.finding import Finding

QUIET = 15.0  # seconds without output, after which the pending goal is printed
SLOW_FACTOR = 4  # on a slow machine, the timeout for the next goal is multiplied by this


class Progress:
    """Tracks the progress of one `up`. `causes` returns the reasons why the machine is slow."""

    def __init__(
        self,
        report: Reporter,
        goals: Sequence[Goal],
        causes: Callable[[], Sequence[Finding]],
        timeout: float,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._report, self._causes, self._timeout, self._clock = report, causes, timeout, clock
        self._stage_of_pending = {goal.name: goal.stage for goal in goals}
        self._total = len(self._stage_of_pending)
        self._advanced_at = self._said_at = clock()
        self._is_slow = False
        self._seen: dict[str, object] = {}
        self._named_webhooks: set[str] = set()

    def reached(self, goal: Goal) -> None:
        self._advanced_at = self._said_at = self._clock()
        self._stage_of_pending.pop(goal.name, None)
        if not self._report.brief:
            self._report.step(goal.name)
        elif goal.stage and goal.stage not in self._stage_of_pending.values():
            self._report.step(goal.stage)

    def waiting(self, pending: Sequence[Missed]) -> None:
        """Show the first pending goal that is not blocked.

        After a long silence, also print why it is pending.
        """
        self._note_advances(pending)
        self._name_webhooks(pending)
        first = next((each for each in pending if not each.problem.startswith(WAITS_FOR)), pending[0])
        if self._report.brief:
            done = self._total - len(self._stage_of_pending)
            self._report.detail(f"[{done}/{self._total}] next: {first.goal.name}")
        if self._clock() - self._said_at < QUIET:
            return
        problem = first.problem.partition("\n")[0][:120]
        self._report.step(f"waiting ({len(pending)} to go) for {first.goal.name}: {problem}")
        causes = self._causes()
        for cause in () if self._is_slow else causes:
            self._report.step(f"warning: {cause}")
        self._said_at, self._is_slow = self._clock(), bool(causes)

    def _note_advances(self, pending: Sequence[Missed]) -> None:
        seen = {each.goal.name: each.goal.progress() for each in pending}
        if any(value != self._seen.get(name) for name, value in seen.items()):
            self._advanced_at = self._clock()
        self._seen = seen

    def _name_webhooks(self, pending: Sequence[Missed]) -> None:
        """Print once for each webhook that a goal waits for it."""
        for each in pending:
            waits = each.problem.partition(": ")[0]
            if waits.startswith(WAITS_FOR_WEBHOOK) and waits not in self._named_webhooks:
                self._named_webhooks.add(waits)
                self._report.step(f"waiting for {each.goal.name}: {waits}")

    def goes_on(self) -> bool:
        """Return True if a goal has advanced within the timeout, which is extended on a slow machine."""
        return self._clock() - self._advanced_at < self._timeout * (SLOW_FACTOR if self._is_slow else 1)
