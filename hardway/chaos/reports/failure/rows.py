"""Builds the timeline that leads to a violation, from user actions, faults and the relevant writes.

The timeline ends at the violation. Each log line is attached to the row that is nearest in time.
"""

from __future__ import annotations

import bisect
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Literal

from apimachinery import objects as o
from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.checks.journal import Journal, LogLine, Write
from hardway.chaos.checks.record import Run
from hardway.chaos.reports.failure import changes
from hardway.chaos.reports.failure.concerned import Concerned, is_event, name_in, name_of
from hardway.why import story

MOST_ROWS = 400  # the limit for writes, and separately for actions
OPEN_ROWS = 15  # expanded rows each for actions, writes to the subjects, and other writes
LOG_LINES = 25  # per row
LAST_LINES = 6  # extra log lines from the daemon that broke the rule
LOG_REACH = 10.0  # maximum seconds between a row and its log lines


@dataclass(eq=False)
class Row:
    at: float
    kind: Literal["action", "fault", "note", "write", "event", "violation"]
    who: str
    text: str
    about: str = ""  # the name of an object
    details: str = ""
    revision: int = 0
    is_folded: bool = False
    logs: list[LogLine] = field(default_factory=list)
    log_count: int = 0  # including omitted lines


@dataclass(frozen=True)
class Explanation:
    violation: Violation
    rows: list[Row]
    offending: Row | None  # the write that broke the rule
    subjects: dict[str, str]  # each subject's YAML at the time of the violation; empty if it was deleted
    is_complete: bool


def explain(run: Run, journal: Journal, violation: Violation) -> Explanation:
    writes = _writes_until(journal, violation)
    initial = [Write(0.0, 0, None, obj, "") for obj in journal.initial.values()]
    concerned = Concerned(violation, [*initial, *writes])
    chosen = [write for write in writes if concerned.includes(write) or write.revision == violation.revision]
    write_rows = [_write_row(write) for write in chosen[-MOST_ROWS:]]
    _fold_writes(write_rows, concerned, run.start)
    offending = next((row for row in reversed(write_rows) if row.revision == violation.revision), None)
    rows = [*_action_rows(journal, concerned, violation.at), *_fault_rows(run), *write_rows]
    rows += [Row(at, "note", "", text) for at, text in journal.notes]
    rows = sorted((row for row in rows if row.at <= violation.at), key=lambda row: row.at)
    rows.append(Row(violation.at, "violation", f"rule: {violation.rule}", violation.what))
    _add_logs(rows, journal.logs, concerned)
    if offending is not None:
        _add_last_logs(offending, offending.who, journal.logs)
    for daemon in violation.awaited:
        _add_last_logs(rows[-1], daemon, journal.logs)
    latest = {name: concerned.latest[name].new for name in concerned.subjects}
    subjects = {name: changes.as_yaml(obj, obj["kind"]) if obj else "" for name, obj in latest.items()}
    is_complete = max(len(chosen), len(journal.actions)) <= MOST_ROWS and not journal.is_full
    return Explanation(violation, rows, offending, subjects, is_complete)


def _writes_until(journal: Journal, violation: Violation) -> list[Write]:
    writes = [write for write in journal.writes if write.at <= violation.at]
    # etcd may have applied further writes at the same moment.
    while writes and writes[-1].at == violation.at and 0 < violation.revision < writes[-1].revision:
        writes.pop()
    return writes


def _write_row(write: Write) -> Row:
    obj, who = write.object, write.writer
    request = f"# revision {write.revision} {write.request}"
    if is_event(obj):
        moment = story.of_event(obj["involvedObject"], obj)
        text = f"event {moment.reason}: {moment.text}"
        details = f"{request}\n# recorded by {' in '.join(filter(None, moment.by))}"
        return Row(write.at, "event", who, text, name_in(obj["involvedObject"]), details, write.revision)
    text, details = changes.describe(write)
    return Row(write.at, "write", who, text, name_of(obj), f"{request}\n{details}", write.revision)


def _fold_writes(rows: Sequence[Row], concerned: Concerned, start: float) -> None:
    """Collapse all timeline rows for writes, except the latest relevant ones.

    Writes during the setup and events about other objects rarely matter.
    """
    of_subjects: list[Row] = []
    others: list[Row] = []
    for row in rows:
        row.is_folded = True
        if row.about in concerned.subjects:
            of_subjects.append(row)
        elif row.at >= start and row.kind == "write":
            others.append(row)
    for row in (*of_subjects[-OPEN_ROWS:], *others[-OPEN_ROWS:], *rows[-1:]):
        row.is_folded = False


def _action_rows(journal: Journal, concerned: Concerned, until: float) -> Iterator[Row]:
    """Yield a row for each user action. If there are many, collapse the actions on unrelated objects.

    A run that has been shrunk to a minimal reproduction has few actions, and all of them matter.
    """
    actions = [action for action in journal.actions if action.at <= until][-MOST_ROWS:]
    names = {o.name(concerned.latest[name].object) for name in concerned.names}
    for action in actions:
        body = changes.as_yaml(action.body, action.kind) if action.body else ""
        is_folded = len(actions) > OPEN_ROWS and action.name not in names
        yield Row(action.at, "action", "user", action.text, details=body, is_folded=is_folded)


def _fault_rows(run: Run) -> Iterator[Row]:
    for strike in run.strikes:
        step = run.scenario.steps[strike.step]
        yield Row(strike.asked, "fault", "fault", run.describe(strike), details=strike.error)
        # The end of the run also ends the faults that are still active.
        if step.duration is not None and strike.ended < run.end:
            yield Row(strike.ended, "fault", "end of a fault", str(strike))


def _add_logs(rows: Sequence[Row], logs: Sequence[LogLine], concerned: Concerned) -> None:
    borders = [(row.at + following.at) / 2 for row, following in pairwise(rows)]
    for line in logs:
        row = rows[bisect.bisect(borders, line.at)]
        if line.at <= rows[-1].at and abs(line.at - row.at) <= LOG_REACH:
            row.logs.append(line)
    names = [o.name(concerned.latest[name].object) for name in concerned.subjects]
    for row in rows:
        row.log_count = len(row.logs)
        row.logs = _most_relevant_logs(row, names)


def _add_last_logs(row: Row, who: str, logs: Sequence[LogLine]) -> None:
    """Attach a daemon's last log lines to a row.

    A daemon logs its reasons before it writes or gives up, so these lines may be nearer in time to other
    rows.
    """
    own = [line for line in logs if line.at <= row.at and who.startswith(line.daemon)]
    earlier = [line for line in own[-LAST_LINES:] if line not in row.logs]
    row.logs = sorted([*earlier, *row.logs], key=lambda line: line.at)
    row.log_count += len(earlier)


def _most_relevant_logs(row: Row, names: Sequence[str]) -> list[LogLine]:
    def rank(line: LogLine) -> tuple[bool, bool, float]:
        names_subject = any(name in line.text for name in names)
        return not names_subject, not line.is_warning, abs(line.at - row.at)

    return sorted(sorted(row.logs, key=rank)[:LOG_LINES], key=lambda line: line.at)
