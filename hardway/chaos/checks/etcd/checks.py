"""Runs all checks on one history."""

from __future__ import annotations

from collections.abc import Sequence

from hardway.chaos.checks.etcd import leases, revisions, watches
from hardway.chaos.checks.etcd.history import History
from hardway.chaos.checks.etcd.replay import Replay
from hardway.chaos.checks.etcd.violation import Violation


def check_history(history: History) -> list[Violation]:
    """Find all violations in a history."""
    replay = Replay(history.base, history.initial, history.log)
    findings = revisions.check(history, replay)
    violations = [
        *replay.violations,
        *findings.violations,
        *watches.check(history, replay),
        *leases.check(history, replay, findings),
    ]
    if history.final > replay.last and history.whole:
        violations.append(Violation("log", f"ends at {replay.last}; etcd is at revision {history.final}"))
    return violations


def explain(violations: Sequence[Violation]) -> str:
    """Summarize violations: the shortest of each kind, since one cause often leads to many."""
    by_rule: dict[str, list[Violation]] = {}
    for violation in violations:
        by_rule.setdefault(violation.rule, []).append(violation)
    lines = []
    for alike in by_rule.values():
        lines.append(str(min(alike, key=lambda violation: len(str(violation)))))
        if len(alike) > 1:
            lines.append(f"    and {len(alike) - 1} more of this kind")
    return "\n".join(lines)
