"""Applies the rules to the history and counts their cases. This module does no I/O.

No rule is suspended during a fault. A safety rule declares its own excuses. A liveness rule has a timeout
(its patience), which restarts whenever a fault delays the responsible daemon.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace

from apimachinery import objects as o
from apimachinery.objects import AnyObject
from hardway.chaos.checks.cases import JUDGED, Case, Tally
from hardway.chaos.checks.etcd.violation import Violation
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import LAG, Delay, History, describe
from hardway.simulation.judges.rules.catalogue import (
    LIVENESS,
    NODE_AGENTS,
    SAFETY,
    TOTALS,
    LivenessRule,
    SafetyRule,
)
from hardway.simulation.judges.rules.common import is_by_user
from hardway.simulation.judges.rules.excuses import RESTORED, WRONG_CLOCK
from hardway.simulation.judges.rules.lifecycle import DEFINITION

RECOVERY = 90.0
"""For how many seconds after the last fault a daemon may be down or stale without violating a rule."""
_JUST_NOW = 1.5  # seconds; delays are measured every second


def _violation(rule: str, obj: AnyObject, problem: str) -> Violation:
    return Violation(rule, f"{describe(obj)} {problem}", objects=(describe(obj),))


def _wrong_write(rule: str, change: Change, problem: str) -> Violation:
    """Return the violation for an incorrect write.

    If the user sent the request, the API server is blamed, because it should have rejected it.
    """
    daemon = change.writer.server if is_by_user(change) else change.writer.daemon
    violation = _violation(rule, change.object, f"{problem} (revision {change.revision})")
    return replace(violation, revision=change.revision, daemon=daemon)


class Verdicts:
    """Evaluates all rules against one cluster history, and counts the cases that each rule has checked."""

    def __init__(self, history: History) -> None:
        self.history = history
        self.tally = Tally()
        self._active_faults = 0
        self._healed_at = -math.inf
        # When each finding was first seen. A spec change restarts the timeout.
        self._found_at: dict[tuple[Violation, str, int], float] = {}

    def begin_fault(self) -> None:
        self._active_faults += 1

    def end_fault(self) -> None:
        self._active_faults -= 1
        self._healed_at = self.history.now

    def had_fault_within(self, seconds: float = RECOVERY) -> bool:
        return self._active_faults > 0 or self.history.now < self._healed_at + seconds

    def count(self, rule: str, case: Case = JUDGED) -> None:
        self.tally.count(rule, case, in_fault=self._active_faults > 0)

    # -- safety ----------------------------------------------------------------------------------------------

    def judge_change(self, change: Change) -> list[Violation]:
        """Check a change against the safety rules, add it to the history, and return any violations."""
        history = self.history
        history.lag = LAG + max(history.now - change.writer.current_at, 0.0)
        violations = [
            _wrong_write(rule.name, change, problem)
            for rule in SAFETY
            if not rule.kinds or change.kind in rule.kinds
            for problem in self._find_problems(rule, change)
        ]
        history.lag = LAG
        self._count_progress(change)
        history.apply(change)
        return violations

    def count_refusal(self, kind: str, namespace: str) -> None:
        """Count a create request that was rejected as Forbidden as a case of each rule that requires this."""
        for rule in SAFETY:
            is_concerned = not rule.kinds or kind in rule.kinds
            if is_concerned and rule.must_refuse and rule.must_refuse(kind, namespace, self.history):
                self.count(rule.name)

    def _find_problems(self, rule: SafetyRule, change: Change) -> Iterator[str]:
        for outcome in rule.check(change, self.history):
            if isinstance(outcome, str):
                yield outcome
                continue
            # The history does not contain the states that a writer saw before the restore.
            is_from_before_restore = self.history.now - self.history.lag < self.history.restored_at
            case = RESTORED if is_from_before_restore else outcome
            self.count(rule.name, case)
            if case.excuse:
                return

    # -- liveness --------------------------------------------------------------------------------------------

    def judge_state(self) -> list[Violation]:
        """Check the liveness rules, and return the problems that have outlasted their rule's timeout."""
        history = self.history
        earlier, self._found_at = self._found_at, {}
        overdue = []
        for rule in LIVENESS:
            for obj, problem in rule.check(history):
                finding = _violation(rule.name, obj, problem)
                key = (finding, o.uid(obj), o.generation(obj))
                self._found_at[key] = earlier.get(key, history.now)
                delay = self._last_delay(rule, _daemons_for(rule, obj))
                waited = history.now - max(self._found_at[key], delay.at)
                if waited > rule.patience + rule.more_patience(obj, history):
                    self.count(rule.name)
                    overdue.append(replace(finding, awaited=self._awaited(rule, obj)))
        return overdue

    def _awaited(self, rule: LivenessRule, obj: AnyObject) -> tuple[str, ...]:
        """Return the log names of the daemons that must act on an object.

        For a leader-elected unit, this is the leader.
        """
        if obj["kind"] == DEFINITION and o.is_terminating(obj):
            return ("apiserver",)  # the API server, not a controller, deletes a CRD's objects
        return tuple(map(self.history.daemon_of, _daemons_for(rule, obj)))

    def _count_progress(self, change: Change) -> None:
        """Count a change as a case of each liveness rule that waits for it.

        The case is excused if the daemon was delayed by a fault, because no deadline applied to its work.
        """
        history = self.history
        for rule in LIVENESS:
            if (not rule.kinds or change.kind in rule.kinds) and rule.is_case(change, history):
                delay = self._last_delay(rule, _daemons_for(rule, change.object))
                self.count(rule.name, Case(delay.reason) if history.now < delay.at + _JUST_NOW else JUDGED)

    def _last_delay(self, rule: LivenessRule, daemons: tuple[str, ...]) -> Delay:
        history = self.history
        delays = [history.delays[daemon] for daemon in daemons if daemon in history.delays]
        delays.append(Delay(-math.inf, history.restored_at, RESTORED.excuse))
        if rule.reads_clocks:
            delays.append(Delay(-math.inf, history.wrong_clocks_until, WRONG_CLOCK.excuse))
        return max(delays, key=lambda delay: delay.at)

    def first_finding(self) -> Violation | None:
        """Return the first object that has not converged yet as a violation, ignoring timeouts, or None."""
        for rule in LIVENESS:
            for obj, problem in rule.check(self.history):
                return replace(_violation(rule.name, obj, problem), awaited=self._awaited(rule, obj))
        return None

    def judge_totals(self) -> Iterator[Violation]:
        """Check the end-of-run totals, such as Job and quota counts.

        Call this once the cluster has converged after the final restart.
        """
        for rule in TOTALS:
            awaited = (self.history.daemon_of(rule.unit),)
            for obj in self.history.living(rule.kind):
                self.count(rule.name)
                for problem in rule.check(obj, self.history):
                    yield replace(_violation(rule.name, obj, problem), awaited=awaited)


def _daemons_for(rule: LivenessRule, obj: AnyObject) -> tuple[str, ...]:
    """Return the daemons that must act on an object, as keys of `History.delays`."""
    node = o.name(obj) if obj["kind"] == "Node" else o.spec(obj).get("nodeName")
    units = [unit for unit in rule.units if node or unit not in NODE_AGENTS]
    return tuple(f"{node}/{unit}" if unit in NODE_AGENTS else unit for unit in units)
