"""Renders the explanation of a violation as HTML without scripts, escaping all user-supplied text."""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator
from html import escape

from hardway.chaos.checks.record import Run
from hardway.chaos.reports.failure.rows import Explanation, Row

STYLE = """
.failure { border-color: var(--bad); overflow-wrap: anywhere; } .failure p { max-width: none; }
.failure h3 { font-size: 1rem; margin: 1rem 0 .3rem; } summary { cursor: pointer; }
.finding { font-size: 1.1rem; font-weight: 600; white-space: pre-wrap; }
.rows { font-size: 13.5px; line-height: 1.35; margin-bottom: .8rem; }
.row { border-top: 1px solid var(--rule); border-left: 3px solid transparent; }
.row > summary, .head { display: grid; grid-template-columns: 5.6rem 12rem 1fr 4.8rem; gap: .7rem;
  padding: .25rem .4rem; }
.row .time::before { content: "\\25B8"; float: left; } .row[open] .time::before { content: "\\25BE"; }
.time, .count { text-align: right; color: var(--dim); font-variant-numeric: tabular-nums; }
.row.action { border-left-color: var(--etcd); background: #2d6fd21a; }
.row.fault, .row.note { border-left-color: var(--warn); background: #d9921a22; }
.row.violation, .row.offending { border-left-color: var(--bad); background: var(--band); }
.row.violation > summary { color: var(--bad); font-weight: 600; }
.row.event, .head, .about { color: var(--dim); } .about.subject { color: var(--fg); font-weight: 600; }
.beside { display: flex; gap: .6rem; padding: 0 .4rem; }
.beside pre { flex: 1; min-width: 0; max-height: 24rem; background: var(--bg); padding: .4rem; }
.folded > summary { color: var(--dim); font-size: 12px; padding-left: 6.9rem; }
@media (max-width: 45rem) { .row > summary, .head, .beside { display: block; } }
"""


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


def _row(run: Run, explanation: Explanation, row: Row) -> str:
    is_offending = row is explanation.offending
    classes = f"row {row.kind} offending" if is_offending else f"row {row.kind}"
    is_open = is_offending or (row.kind == "violation" and row.logs)
    emphasis = " subject" if row.about in explanation.subjects else ""
    details = f'<pre class="details">{escape(row.details)}</pre>' if row.details else ""
    logs = f'<pre class="logs">{escape(_logs(run, row))}</pre>' if row.logs else ""
    unfolded = details + logs or "<pre>There are no log lines for this row.</pre>"
    return (
        f'<details class="{classes}"{" open" if is_open else ""}><summary>'
        f'<span class="time">{seconds_into(run, row.at)} s</span> <span class="who">{escape(row.who)}</span> '
        f'<span><span class="about{emphasis}">{escape(row.about)}</span> {escape(row.text)}</span> '
        f'<span class="count">{row.log_count or ""}</span></summary>'
        f'<div class="beside">{unfolded}</div></details>'
    )


def _timeline(run: Run, explanation: Explanation) -> Iterator[str]:
    yield "<h3>What led to it</h3>"
    yield '<p class="dim">Click a row to see its manifest or changed fields, and the logs from that time.'
    yield "</p>" if explanation.is_complete else " The earliest changes are omitted.</p>"
    yield '<div class="rows"><div class="head"><span class="time">time</span> <span>who</span> '
    yield '<span>what</span> <span class="count">log lines</span></div>'
    for is_folded, group in itertools.groupby(explanation.rows, key=lambda row: row.is_folded):
        rows = [_row(run, explanation, row) for row in group]
        if is_folded and len(rows) > 1:
            yield f'<details class="folded"><summary>{len(rows)} more rows</summary>{"".join(rows)}</details>'
        else:
            yield from rows
    yield "</div>"


def _verdict(run: Run, explanation: Explanation, promise: str) -> Iterator[str]:
    violation = explanation.violation
    when = f"at {seconds_into(run, violation.at)} s" if run.start else "during the set-up"
    yield f'<h2 class="violated">The rule &ldquo;{escape(violation.rule)}&rdquo; failed {when}</h2>'
    yield f'<p class="finding">{escape(violation.what)}</p>'
    yield f'<p>The rule says: {escape(promise)}.</p><p class="dim">Scenario: {escape(run.scenario.title)}</p>'
    if offending := explanation.offending:
        writer = f"<strong>{escape(offending.who)}</strong>"
        if offending.who == "user":  # the user may send any request, so the API server is at fault
            writer = "the user, and <strong>an API server</strong> accepted it"
        yield f'<p class="writer">The write that broke it came from {writer}.</p>'
    elif violation.daemon:
        yield f'<p class="writer">It was broken by <strong>{escape(violation.daemon)}</strong>.</p>'
    if violation.awaited:
        daemons = " or ".join(f"<strong>{escape(daemon)}</strong>" for daemon in violation.awaited)
        yield f'<p class="awaited">The daemon that should have acted is {daemons}.</p>'
    for name, text in explanation.subjects.items():
        yield f'<details class="object"><summary>{escape(name)} at that time</summary>'
        yield f"<pre>{escape(text) or 'The object had been deleted.'}</pre></details>"


def draw(run: Run, explanation: Explanation, promise: str, footer: str) -> str:
    """Render the explanation of a violation as a section of the report. `footer` is HTML."""
    parts = [*_verdict(run, explanation, promise), *_timeline(run, explanation), footer]
    return f'<section class="failure">{"".join(parts)}</section>'
