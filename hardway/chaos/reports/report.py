"""Renders the report for a set of runs as one self-contained HTML page, for light and dark mode.

The page begins with the first violation of each failed run, followed by an overview and the details of each
run.
"""

from __future__ import annotations

from collections.abc import Sequence

from hardway.chaos.checks.elections import MAX_ELECTIONS, SHOWN_ATTEMPTS, Election
from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.checks.expectations import Evaluation
from hardway.chaos.checks.journal import Journal
from hardway.chaos.checks.record import CheckResult, Run, Strike
from hardway.chaos.reports import timeline
from hardway.chaos.reports.failure import page as failure_page
from hardway.chaos.reports.failure.rows import explain
from hardway.chaos.reports.rendering import render
from hardway.why.chain import count

SHOWN = 30
UNFOLDED_FAULTS = 8
COLUMNS = {
    "faults": "the number of faults that were injected",
    "writes to etcd": "the test load's writes that etcd acknowledged",
    "writes to API": "the test load's writes that an API server acknowledged",
    "unknown": "writes without a response, which may or may not have been applied",
    "no write for": "the longest gap between two writes to etcd",
    "back after": "the time from the last fault until every component had recovered",
}
LEGEND = (
    ("--fault", "a fault is active"),
    ("--leader", "the leader of etcd; the shade changes with each term, and the tooltip names it"),
    ("--etcd", "writes to etcd"),
    ("--api", "writes through the API"),
    ("--good", "healthy"),
    ("--warn", "degraded, or without a leader"),
    ("--bad", "unresponsive or failed"),
    ("--rule", "unknown: the API did not respond"),
)


def _seconds(value: float | None) -> str:
    return "never" if value is None else f"{value:.2f} s"


def recovery_times(run: Run, evaluation: Evaluation) -> tuple[str, str]:
    """Return the values of the "no write for" and "back after" columns for one run."""
    if not run.measures_recovery:
        return "-", "-"
    return _seconds(evaluation.gap), _seconds(evaluation.back.all)


def figures(run: Run, evaluation: Evaluation) -> tuple[object, ...]:
    """Return one run's values for the overview table, in the order of COLUMNS."""
    unknown = sum(call.unknown for call in run.etcd.calls)
    unknown += sum(len(each.unknown) for each in run.counters.keys.values())
    faults = sum(strike.has_happened for strike in run.strikes)
    return faults, len(run.etcd_writes()), len(run.counters.writes), unknown, *recovery_times(run, evaluation)


def gaps(evaluations: Sequence[Evaluation]) -> list[str]:
    """Say how many expectations were not judged in these runs, and how many faults were left out."""
    parts = []
    if not_judged := sum(len(evaluation.not_judged) for evaluation in evaluations):
        parts.append(f"{count(not_judged, 'expectation')} not judged")
    if left_out := sum(len(evaluation.left_out) for evaluation in evaluations):
        parts.append(f"{count(left_out, 'fault')} left out")
    return parts


def _why_inconclusive(evaluations: Sequence[Evaluation]) -> str:
    """Say what was not checked in runs that have no violation, but have not passed either."""
    return ", ".join(gaps(evaluations)) or "nothing was checked"


def _is_idle(check: CheckResult) -> bool:
    return check.holds and (check.judged == 0 or bool(check.why_not_judged))


def _counts(check: CheckResult) -> str:
    if check.why_not_judged:
        return "not judged"
    judged = "" if check.judged is None else f"{check.judged} judged"
    return f"{judged}, {check.excused} excused" if check.excused else judged


def _grouped_checks(run: Run, evaluation: Evaluation) -> tuple[list[CheckResult], ...]:
    """Return the checks to show, and then the simulation's many rules that held or had nothing to judge."""
    folded = [check for check in run.simulated.results if check.holds] if run.simulated else []
    shown = [check for check in evaluation.results if check not in folded]
    return shown, [check for check in folded if not _is_idle(check)], list(filter(_is_idle, folded))


def _phases(run: Run, strike: Strike) -> list[float]:
    """Return how long a fault took to inject, stayed active, took to undo, and lasted in total."""
    lasted = run.lasted(strike)
    phases = (strike.began - strike.asked, strike.ended - strike.began, lasted.end - strike.ended)
    return [max(0.0, seconds) for seconds in (*phases, lasted.seconds)]


def _recovered(evaluation: Evaluation) -> str:
    return ", ".join(f"{name} {_seconds(time)}" for name, time in evaluation.back.parts.items())


def draw_elections(elections: Sequence[Election], hosts: Sequence[str], start: float) -> str:
    """Render each election as an HTML table, with the first expanded. Times are relative to `start`."""
    won = sum(election.is_won for election in elections)
    return render(
        "elections.html",
        elections=elections,
        hosts=hosts,
        start=start,
        is_cut_off=MAX_ELECTIONS in (won, len(elections) - won),
        MAX_ELECTIONS=MAX_ELECTIONS,
        SHOWN_ATTEMPTS=SHOWN_ATTEMPTS,
    )


def _first_violation(run: Run, evaluation: Evaluation) -> Violation:
    """Return the violation that ended a simulated run, or else the first violation of a failed check.

    If the check does not know when its violation happened, the end of the run is used.
    """
    if run.simulated and run.simulated.violations:
        return run.simulated.violations[0]
    check = next(check for check in evaluation.results if not check.holds)
    end = max([run.start, run.end, *(strike.asked for strike in run.strikes)])
    return Violation(check.check, check.violations[0], at=min(check.at, end))


def _failure(run: Run, evaluation: Evaluation) -> str:
    violation = _first_violation(run, evaluation)
    promise = next(check.meaning for check in evaluation.results if check.check == violation.rule)
    explanation = explain(run, run.simulated.journal if run.simulated else Journal(), violation)
    return failure_page.draw(run, explanation, promise)


def _headline(evaluations: Sequence[Evaluation]) -> tuple[str, str]:
    """Return the CSS class and the text of the report's headline."""
    if violations := sum(evaluation.violations for evaluation in evaluations):
        return "violated", count(violations, "violation")
    if undecided := sum(bool(evaluation.no_verdict) for evaluation in evaluations):
        return "dim", f"No verdict for {undecided} of {len(evaluations)} runs"
    if not evaluations or not all(evaluation.passed for evaluation in evaluations):
        return "dim", f"Inconclusive: 0 violations, {_why_inconclusive(evaluations)}"
    return "held", "0 violations: everything held"


# The constants and functions that `runs.html` and `run.html` use.
_NAMES = {
    "COLUMNS": COLUMNS,
    "LEGEND": LEGEND,
    "SHOWN": SHOWN,
    "UNFOLDED_FAULTS": UNFOLDED_FAULTS,
    "count": count,
    "counts": _counts,
    "draw_elections": draw_elections,
    "draw_failure": _failure,
    "draw_timeline": timeline.draw,
    "figures": figures,
    "grouped_checks": _grouped_checks,
    "is_idle": _is_idle,
    "phases": _phases,
    "recovered": _recovered,
    "seconds": _seconds,
    "why_inconclusive": _why_inconclusive,
}


def page(title: str, pairs: Sequence[tuple[Run, Evaluation]]) -> str:
    """Render the complete HTML report for a set of runs."""
    headline = _headline([evaluation for _, evaluation in pairs])
    return render("runs.html", title=title, pairs=pairs, headline=headline, **_NAMES)
