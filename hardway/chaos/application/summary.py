"""A verdict as text for a terminal, and as data for scripts."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence

from hardway.chaos.application.findings import Cause, Finding
from hardway.chaos.application.manifests import Application
from hardway.chaos.application.verdict import FAILED, PASSED, Verdict
from hardway.chaos.checks.observed import Remark, Requests
from hardway.chaos.checks.record import Run
from hardway.status.report import table
from hardway.why.chain import count
from hardway.why.terminal import plain

COLUMNS = ("SERVICE", "PORT", "REQUESTS", "LOST", "LONGEST OUTAGE")


def headline(verdict: Verdict) -> str:
    run = verdict.run
    if verdict.result == FAILED:
        result = count(len(verdict.findings), "finding")
    else:
        result = "passed" if verdict.result == PASSED else "no conclusion"
    if run.application.recovered is None:
        return f"{run.scenario.name}: {result}."
    lost = sum(len(port.lost) for port in run.application.requests)
    sent = sum(port.sent for port in run.application.requests)
    recovery = "All came back" if run.application.recovered else "Not all came back"
    return f"{run.scenario.name}: {result}. {lost} of {sent} requests were lost. {recovery}."


def _place(cause: Cause, application: Application) -> tuple[str, int] | tuple[None, None]:
    """A budget that was in the cluster before has no file."""
    manifest = application.manifests.get(cause.about)
    return (manifest.file, manifest.node.line_of(cause.field)) if manifest else (None, None)


def title(finding: Finding, application: Application) -> str:
    file, line = _place(finding.cause, application)
    return f"{finding.cause.reason}: {finding.cause.about}" + (f" ({file}:{line})" if file else "")


def details(finding: Finding) -> list[tuple[str, str]]:
    seen = [("seen", text) for text in finding.evidence]
    return [*seen, ("cause", finding.cause.text), ("change", finding.cause.change)]


def _longest_outage(port: Requests) -> float:
    return max((outage.seconds for outage in port.outages()), default=0.0)


def rows(run: Run) -> list[tuple[str, ...]]:
    found: list[tuple[str, ...]] = []
    for port in run.application.requests:
        name = f"{port.ref.namespace}/{port.ref.name}"
        outage = f"{_longest_outage(port):.1f} s" if port.lost else "-"
        found.append((name, str(port.port), str(port.sent), str(len(port.lost)), outage))
    return found


def sections(verdict: Verdict) -> list[tuple[str, list[str]]]:
    """The lists that qualify a verdict, with their headings."""
    lists: dict[str, Sequence[object]] = {
        "Not judged": verdict.unjudged,
        "Notes": verdict.notes,
        "Assumptions": verdict.run.application.assumptions if verdict.run.start else (),
    }
    return [(heading, list(map(str, items))) for heading, items in lists.items() if items]


def as_text(verdict: Verdict, application: Application) -> str:
    """The most important part comes last, where a terminal shows it."""
    lines = []
    for heading, items in reversed(sections(verdict)):
        lines += ["", f"{heading}:", *(textwrap.indent(item, "  ") for item in items)]
    if verdict.run.application.requests:
        lines += ["", table(COLUMNS, rows(verdict.run))]
    for finding in verdict.findings:
        lines += ["", f"FINDING {title(finding, application)}"]
        lines += [f"  {label:<8}{text}" for label, text in details(finding)]
    return plain([*lines, "", headline(verdict)])


def as_data(verdict: Verdict, application: Application) -> dict[str, object]:
    run = verdict.run
    faults = [
        {
            "fault": strike.fault,
            "targets": list(strike.targets),
            "at": round(strike.asked - run.start, 2),
            "seconds": round(max(0.0, strike.ended - strike.asked), 2),
            "error": strike.error or None,
        }
        for strike in run.strikes
    ]
    return {
        "scenario": run.scenario.name,
        "seed": run.seed,
        "simulated": run.simulated is not None,
        "result": verdict.result,
        "recovered": run.application.recovered,
        "findings": [_finding_data(finding, application) for finding in verdict.findings],
        "services": [_port_data(port) for port in run.application.requests],
        "faults": faults,
        "notJudged": list(map(_remark_data, verdict.unjudged)),
        "notes": list(map(_remark_data, verdict.notes)),
        "assumptions": list(run.application.assumptions),
    }


def _finding_data(finding: Finding, application: Application) -> dict[str, object]:
    file, line = _place(finding.cause, application)
    return {
        "reason": finding.cause.reason,
        "object": finding.cause.about.data(),
        "file": file,
        "line": line,
        "seen": list(finding.evidence),
        "cause": finding.cause.text,
        "change": finding.cause.change,
    }


def _port_data(port: Requests) -> dict[str, object]:
    return {
        "object": port.ref.data(),
        "port": port.port,
        "requests": port.sent,
        "lost": len(port.lost),
        "longestOutageSeconds": round(_longest_outage(port), 2),
    }


def _remark_data(remark: Remark) -> dict[str, object]:
    return {"object": remark.about.data() if remark.about else None, "message": remark.text}
