"""Formats a verdict as terminal text, and provides the pieces of text that the other formats reuse."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Sequence

from apimachinery.columns import table
from hardway.application import reasons
from hardway.application.inputs.subject import Subject
from hardway.application.output import places
from hardway.application.verdict import budgets
from hardway.application.verdict.findings import Finding
from hardway.application.verdict.verdict import FAILED, PASSED, Accepted, Verdict
from hardway.chaos.checks.observed import Remark
from hardway.chaos.checks.record import Run
from hardway.why.chain import count
from hardway.why.terminal import plain

Row = tuple[str, ...]
NOT_JUDGED = "Not judged"
LOST_DATA = {"claim-deleted", "claim-left-behind", "crd-deleted"}


def headline(verdict: Verdict) -> str:
    run = verdict.run
    if verdict.result == FAILED:
        result = count(len(verdict.findings), "finding")
        if verdict.unjudged:
            result += f", {len(verdict.unjudged)} not judged"
    else:
        result = "passed" if verdict.result == PASSED else "no conclusion"
    if verdict.accepted:
        result += f", {len(verdict.accepted)} accepted"
    if run.application.recovered is None:
        return f"{run.scenario.name}: {result}."
    lost = sum(len(port.lost) for port in run.application.requests)
    sent = sum(port.sent for port in run.application.requests)
    text = f"{run.scenario.name}: {result}. {lost} of {sent} requests were lost. {_recovery(verdict)}."
    untested = [f"{port.ref.name}:{port.port}" for port in run.application.requests if port.only_connects]
    if untested:
        text += f" For {', '.join(untested)}, the run only tested that the port accepts connections."
    return text


def _recovery(verdict: Verdict) -> str:
    if not verdict.run.application.recovered:
        return "The application did not fully recover"
    findings = [
        *verdict.findings,
        *(each.what for each in verdict.accepted if isinstance(each.what, Finding)),
    ]
    if any(each.cause.reason in LOST_DATA for each in findings):
        return "The pods recovered, but some of their data did not"
    doubts = [each.reason for each in verdict.unjudged if each.reason in reasons.UNKNOWN_DANGER_TO_DATA]
    if doubts:
        return f"The pods recovered, but their data may be at risk: {', '.join(dict.fromkeys(doubts))}"
    if any(each.is_endless for each in verdict.findings):
        return "The application recovered only after the rollback"
    return "The application recovered"


def groups(findings: Iterable[Finding]) -> list[list[Finding]]:
    """Group the findings that have the same reason and the same recommended fix."""
    grouped: dict[tuple[str, str], list[Finding]] = {}
    for finding in findings:
        grouped.setdefault((finding.cause.reason, finding.cause.change), []).append(finding)
    return list(grouped.values())


def _located(finding: Finding, subject: Subject) -> str:
    place = places.find(subject, finding.cause.about, finding.cause.field)
    return f"{finding.cause.about} ({place})" if place else str(finding.cause.about)


def title(group: Sequence[Finding], subject: Subject) -> str:
    where = _located(group[0], subject) if len(group) == 1 else f"{len(group)} times"
    return f"{group[0].cause.reason}: {where}"


def details(group: Sequence[Finding], subject: Subject) -> list[tuple[str, str]]:
    """Return the (label, text) lines that describe a group of findings.

    Lines that all findings share appear only once, at the end.
    """

    def explanation(finding: Finding) -> list[tuple[str, str]]:
        cause = finding.cause
        parts = (
            ("assumed", cause.assumed),
            ("cause", cause.text),
            ("change", cause.change),
            ("diff", cause.diff),
        )
        return [(label, text) for label, text in parts if text]

    shared = [part for part in explanation(group[0]) if all(part in explanation(each) for each in group)]
    lines = []
    for finding in group:
        if len(group) > 1:
            lines.append(("in", _located(finding, subject)))
        lines += [("seen", text) for text in finding.evidence]
        lines += [part for part in explanation(finding) if part not in shared]
    return lines + shared


def described(finding: Finding, subject: Subject) -> str:
    return "\n".join(f"{label}: {text}" for label, text in details([finding], subject))


def rows(run: Run) -> list[Row]:
    found: list[Row] = []
    for port in run.application.requests:
        name = f"{port.ref.namespace}/{port.ref.name}"
        outage = f"{port.longest_outage:.1f} s" if port.lost else "-"
        found.append((name, port.label, str(port.sent), str(len(port.lost)), outage))
    return found


def tables(run: Run) -> list[tuple[Row, list[Row]]]:
    """Return the workload and Service tables of a run, each as (headings, rows), omitting empty tables."""
    pods: list[Row] = [
        (str(each.workload), str(each.wanted), str(each.fewest)) for each in budgets.readiness(run)
    ]
    both = (
        (("WORKLOAD", "PODS", "FEWEST READY"), pods),
        (("SERVICE", "PORT", "REQUESTS", "LOST", "LONGEST OUTAGE"), rows(run)),
    )
    return [(headings, body) for headings, body in both if body]


def name_of(what: Finding | Remark) -> str:
    """Return `reason: object` for a finding or remark, in the terms that an `accept` entry uses."""
    named = what.cause if isinstance(what, Finding) else what
    return f"{named.reason or 'not judged'}: {named.about or 'the run'}"


def justification(accepted: Accepted) -> str:
    return accepted.by.reason or "The outage is allowed."


def with_diff(remark: Remark) -> str:
    return f"{remark.text} (`diff: {remark.diff}`)" if remark.diff else remark.text


def _merged(remarks: Iterable[Remark], *, with_reasons: bool = False) -> list[str]:
    """Format remarks as lines, merging identical remarks about several objects into one line."""
    objects: dict[Remark, list[str]] = {}
    for remark in remarks:
        objects.setdefault(remark._replace(about=None), []).append(str(remark.about or ""))
    lines = []
    for remark, names in objects.items():
        parts = (remark.reason if with_reasons else "", ", ".join(names), with_diff(remark))
        lines.append(": ".join(filter(None, parts)))
    return lines


def sections(verdict: Verdict) -> list[tuple[str, list[str]]]:
    """Return a verdict's supplementary lists, such as its notes and assumptions, with their headings."""
    lists = {
        NOT_JUDGED: _merged(verdict.unjudged, with_reasons=True),
        "Accepted": list(
            dict.fromkeys(f"{name_of(each.what)}: {justification(each)}" for each in verdict.accepted)
        ),
        "Notes": _merged(verdict.notes),
        "Assumptions": verdict.assumptions if verdict.run.start else [],
    }
    return [(heading, items) for heading, items in lists.items() if items]


def as_text(verdict: Verdict, subject: Subject) -> str:
    """Format a verdict for the terminal, with the reasons for a failure last so that they stay visible."""
    listed = {
        heading: ["", f"{heading}:", *(textwrap.indent(item, "  ") for item in items)]
        for heading, items in reversed(sections(verdict))
    }
    unjudged = listed.pop(NOT_JUDGED, [])
    lines = [line for section in listed.values() for line in section]
    for headings, body in tables(verdict.run):
        lines += ["", table(headings, body)]
    lines += unjudged
    for group in groups(verdict.findings):
        lines += ["", f"FINDING {title(group, subject)}"]
        lines += [f"  {label:<8}{text}" for label, text in details(group, subject)]
    return plain([*lines, "", headline(verdict)])
