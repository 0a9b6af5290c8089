"""Converts a verdict to plain data for `-o json` and `-o yaml`. The field names are a stable interface."""

from __future__ import annotations

from hardway.application.inputs.subject import Subject
from hardway.application.output import places, summary
from hardway.application.verdict import budgets
from hardway.application.verdict.findings import Finding
from hardway.application.verdict.verdict import Accepted, Verdict
from hardway.chaos.checks.observed import Remark, Requests
from hardway.chaos.checks.record import Run, Strike

Data = dict[str, object]


def from_verdict(verdict: Verdict, subject: Subject) -> Data:
    run = verdict.run
    return {
        "scenario": run.scenario.name,
        "seed": run.seed,
        "simulated": run.simulated is not None,
        "result": verdict.result,
        "recovered": run.application.recovered,
        "findings": [_finding(finding, subject) for finding in verdict.findings],
        "accepted": [_accepted(each, subject) for each in verdict.accepted],
        "services": [_port(port) for port in run.application.requests],
        "workloads": [
            {"object": each.workload.data(), "pods": each.wanted, "fewestReady": each.fewest}
            for each in budgets.readiness(run)
        ],
        "faults": [_fault(strike, run) for strike in run.strikes],
        "notJudged": list(map(_unjudged, verdict.unjudged)),
        "notes": list(map(_remark, verdict.notes)),
        "assumptions": verdict.assumptions,
    }


def _fault(strike: Strike, run: Run) -> Data:
    return {
        "fault": strike.fault,
        "targets": list(strike.targets),
        "at": round(strike.asked - run.start, 2),
        "seconds": round(max(0.0, strike.ended - strike.asked), 2),
        "error": strike.error or None,
    }


def _finding(finding: Finding, subject: Subject) -> Data:
    cause = finding.cause
    file, line, template = places.find(subject, cause.about, cause.field) or (None, None, None)
    return {
        "reason": cause.reason,
        "object": cause.about.data(),
        "file": file,
        "line": line,
        "template": template or None,
        "seen": list(finding.evidence),
        "assumed": cause.assumed or None,
        "cause": cause.text,
        "change": cause.change,
        "diff": cause.diff or None,
    }


def _accepted(accepted: Accepted, subject: Subject) -> Data:
    what = accepted.what
    data = _finding(what, subject) if isinstance(what, Finding) else _unjudged(what)
    return {**data, "justification": summary.justification(accepted)}


def _port(port: Requests) -> Data:
    return {
        "object": port.ref.data(),
        "port": port.port,
        "via": port.via.value,
        "onlyConnections": port.only_connects,
        "requests": port.sent,
        "lost": len(port.lost),
        "longestOutageSeconds": round(port.longest_outage, 2),
    }


def _remark(remark: Remark) -> Data:
    return {"object": remark.about.data() if remark.about else None, "message": remark.text}


def _unjudged(remark: Remark) -> Data:
    return {"reason": remark.reason or None, **_remark(remark), "diff": remark.diff or None}
