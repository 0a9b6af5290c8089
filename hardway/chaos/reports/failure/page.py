"""Renders the explanation of a violation as HTML without scripts, escaping all user-supplied text."""

from __future__ import annotations

import itertools
import math

from hardway.chaos.checks.record import Run
from hardway.chaos.reports.failure.rows import Explanation, Row
from hardway.chaos.reports.rendering import render


def seconds_into(run: Run, at: float) -> str:
    """Format a time as seconds since the start of the run.

    The result is rounded up, so that a replay that stops at this time includes the event.
    """
    return f"{math.ceil(round((at - run.start) * 1000, 6)) / 1000:.3f}"


def _logs(run: Run, row: Row) -> str:
    lines = [f"{seconds_into(run, line.at)} {line.daemon} {line.text}" for line in row.logs]
    if row.log_count > len(lines):
        lines.append(f"The log file has {row.log_count - len(lines)} more lines from around this time.")
    return "\n".join(lines)


def draw(run: Run, explanation: Explanation, promise: str) -> str:
    """Render the explanation of a violation as a section of the report."""
    groups = [list(rows) for _, rows in itertools.groupby(explanation.rows, key=lambda row: row.is_folded)]
    return render(
        "failure.html",
        run=run,
        explanation=explanation,
        promise=promise,
        groups=groups,
        logs=_logs,
        seconds_into=seconds_into,
    )
