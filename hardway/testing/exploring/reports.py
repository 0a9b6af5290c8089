"""Formats the result of an exploration as text or JUnit XML. Does no I/O."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import TYPE_CHECKING

from hardway.junit import Case, document

if TYPE_CHECKING:
    from hardway.testing.exploring.plan import Trial
    from hardway.testing.exploring.run import Outcome
    from hardway.testing.exploring.search import Exploration

FIRST_LINES, LAST_LINES = 40, 10
Repeat = Callable[["Trial | None"], str]
"""A function that returns the command line to repeat a trial, or the fault-free run for None."""


def name(outcome: Outcome) -> str:
    return str(outcome.trial or "no fault")


def line(outcome: Outcome) -> str:
    """Return a one-line summary of a run: its result, its fault and its duration."""
    word = "ok" if outcome.reached or outcome.trial is None else "not reached"
    word = outcome.findings[0].kind if outcome.findings else word
    return f"{word:16} {name(outcome)} ({_recovery(outcome) or f'{outcome.seconds:.1f} s'})"


def _recovery(outcome: Outcome) -> str:
    return "" if outcome.recovered_after is None else f"recovered after {outcome.recovered_after:.0f} s"


def _confirmation(outcome: Outcome) -> list[str]:
    if outcome.waited:
        return [f"It did not recover in another {outcome.waited:g} s."]
    if outcome.trial is None or outcome.is_irreversible:
        return []
    return ["This finding was not confirmed with a longer wait."]


def failure(outcome: Outcome, repeat: Repeat) -> str:
    """Return the report for a failed run: its findings, a timeline, and the command to reproduce it."""
    parts = [
        f"When {outcome.trial.title}:" if outcome.trial else "Without a fault:",
        *(f"  {finding}" for finding in outcome.findings),
        *_confirmation(outcome),
        *_story(outcome),
        f"To reproduce:\n  {repeat(outcome.trial)}",
    ]
    return "\n".join(parts)


def _story(outcome: Outcome) -> list[str]:
    lines = []
    for text, group in itertools.groupby(outcome.timeline, key=lambda entry: entry[1]):
        first, *rest = group
        lines.append(f"  {first[0]:6.2f}  {text}" + (f" ({len(rest) + 1} times)" if rest else ""))
    if len(lines) > FIRST_LINES + LAST_LINES:
        middle = lines[FIRST_LINES:-LAST_LINES]
        faults = [each for each in middle if "  <- " in each]
        lines[FIRST_LINES:-LAST_LINES] = [
            f"  ({len(middle)} more{', among them:' if faults else ''})",
            *faults,
        ]
    rules = (
        ["Missing rules:", *(f"  {each}" for each in outcome.missing_rules)] if outcome.missing_rules else []
    )
    log = ["The end of the operator's log:", outcome.log] if outcome.log else []
    return ["Timeline, in seconds:", *lines, *rules, *log]


def text(found: Exploration, repeat: Repeat) -> str:
    """Return the text report of an exploration, with all findings and a summary."""
    if found.problem:
        return "\n".join([f"Inconclusive: {found.problem}", *_variables(found), *_story(found.first)])
    unreached = sum(not each.reached for each in found.trials)
    summary = (
        f"Tried {len(found.trials)} of {found.possible} faults. Runs with findings: {len(found.failed)}."
    )
    summary += f" Faults that were not reached: {unreached}." if unreached else ""
    slow = [
        f"Slow, but correct: {name(run)} {_recovery(run)}."
        for run in found.trials
        if _recovery(run) and not run.findings
    ]
    failures = [failure(each, repeat) for each in found.failed]
    return "\n\n".join([*_variables(found), *failures, *slow, summary])


def _variables(found: Exploration) -> list[str]:
    heading = "Treated as variable, since it differs between runs without faults:"
    return ["\n  ".join([heading, *found.variables])] if found.variables else []


def junit(suite_name: str, found: Exploration | str, repeat: Repeat) -> bytes:
    """Return JUnit XML with a test case per run. If the exploration failed, `found` is the error message."""
    if isinstance(found, str) or found.problem:
        output = found if isinstance(found, str) else text(found, repeat)
        cases = [Case("no fault", "error", output.partition("\n")[0], output, {"time": "0.000"})]
    else:
        cases = [_case(each, repeat) for each in (found.first, *found.trials)]
    return document([(suite_name, cases)]).encode()


def _case(outcome: Outcome, repeat: Repeat) -> Case:
    duration = {"time": f"{outcome.seconds:.3f}"}
    if outcome.findings:
        return Case(name(outcome), "failure", str(outcome.findings[0]), failure(outcome, repeat), duration)
    if outcome.trial and not outcome.reached:
        return Case(name(outcome), "skipped", "the fault was not reached", attributes=duration)
    return Case(name(outcome), attributes=duration)
