"""Applies the rules: each only while Kubernetes promises it, and each liveness rule with patience. Pure."""

from __future__ import annotations

import math

from apimachinery import objects as o
from hardway.chaos.checker.violation import Violation
from hardway.chaos.simulation.judges.history import Change, History, describe
from hardway.chaos.simulation.judges.rules.catalogue import LIVENESS, SAFETY, Needs

RECOVERY = {Needs.NO_RESTORE: 60.0, Needs.CONTROL_PLANE: 60.0, Needs.WHOLE_CLUSTER: 90.0}
"""Seconds after a fault until clients have ended their back-off, and skewed timestamps have passed."""


class Verdicts:
    """The rules over one history."""

    def __init__(self, history: History) -> None:
        self.history = history
        self._active_faults = dict.fromkeys(Needs, 0)
        self._recovered_at = dict.fromkeys(Needs, -math.inf)
        # When each finding was first made under the conditions of its rule. A new spec begins a new wait.
        self._waiting_since: dict[tuple[Violation, str, int], float] = {}

    def advance(self, now: float) -> None:
        self.history.now = now
        if self.is_met(Needs.CONTROL_PLANE):
            self.history.disturbed_since = None

    def begin_fault(self, broken: Needs) -> None:
        self._active_faults[broken] += 1
        if broken is not Needs.WHOLE_CLUSTER and self.history.disturbed_since is None:
            self.history.disturbed_since = self.history.now

    def end_fault(self, broken: Needs) -> None:
        self._active_faults[broken] -= 1
        self._recovered_at[broken] = self.history.now + RECOVERY[broken]

    def is_met(self, needs: Needs) -> bool:
        return all(
            not self._active_faults[level] and self._recovered_at[level] <= self.history.now
            for level in Needs
            if level.value <= needs.value
        )

    def judge_change(self, change: Change) -> list[Violation]:
        """Check a change, and add it to the history."""
        met = [needs for needs in Needs if self.is_met(needs)]
        violations = [
            Violation(rule.name, f"{describe(change.object)} {problem} (revision {change.revision})")
            for rule in SAFETY
            if rule.needs in met and (not rule.kinds or change.kind in rule.kinds)
            for problem in rule.check(change, self.history)
        ]
        self.history.apply(change)
        return violations

    def judge_state(self) -> list[Violation]:
        """The findings that every call has made for longer than their rule's patience."""
        earlier, self._waiting_since = self._waiting_since, {}
        overdue = []
        for rule in LIVENESS:
            for obj, problem in rule.check(self.history) if self.is_met(rule.needs) else ():
                finding = Violation(rule.name, f"{describe(obj)} {problem}")
                key = (finding, o.uid(obj), o.generation(obj))
                self._waiting_since[key] = earlier.get(key, self.history.now)
                if self.history.now - self._waiting_since[key] > rule.patience:
                    overdue.append(finding)
        return overdue

    def first_finding(self) -> Violation | None:
        """Something that has not converged yet, however new it is."""
        for rule in LIVENESS:
            for obj, problem in rule.check(self.history):
                return Violation(rule.name, f"{describe(obj)} {problem}")
        return None
