"""The verdict on one run of an application. Pure.

A run passes only if it has no finding and has judged everything. A finding outweighs what was not judged.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from hardway.chaos.application import findings
from hardway.chaos.application.findings import Cause, Finding
from hardway.chaos.application.losses import Losses
from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks.observed import Remark, Requests
from hardway.chaos.checks.record import Run
from hardway.why.chain import count

PASSED, FAILED, INCONCLUSIVE = "passed", "failed", "inconclusive"
EXIT_CODES = {PASSED: 0, FAILED: 1, INCONCLUSIVE: 2}


@dataclass(frozen=True)
class Verdict:
    run: Run
    findings: Sequence[Finding]
    unjudged: Sequence[Remark]
    notes: Sequence[Remark]

    @property
    def result(self) -> str:
        return result_of([self])


def result_of(verdicts: Sequence[Verdict]) -> str:
    if any(verdict.findings for verdict in verdicts):
        return FAILED
    return INCONCLUSIVE if any(verdict.unjudged for verdict in verdicts) else PASSED


def decide(run: Run) -> Verdict:
    judge = _Judge(run)
    if run.broken:
        judge.unjudged.append(Remark(None, f"The run stopped: {run.broken}"))
    if run.start:
        judge.judge_steps()
        for port in run.application.requests:
            judge.judge_requests(port)
    found = [Finding(cause, tuple(dict.fromkeys(evidence))) for cause, evidence in judge.evidence.items()]
    return Verdict(run, found, list(dict.fromkeys(judge.unjudged)), list(dict.fromkeys(judge.notes)))


class _Judge:
    def __init__(self, run: Run) -> None:
        self._run = run
        self.evidence: dict[Cause, list[str]] = defaultdict(list)
        self.unjudged = list(run.application.unjudged)
        self.notes = list(run.application.notes)

    def judge_steps(self) -> None:
        stalls = self._run.application.stalls
        for stall in stalls:
            what = findings.what_stalled(stall)
            if cause := findings.cause_of_stall(stall, self._run.application):
                self.evidence[cause].append(what)
            else:
                text = f"{what} {stall.refusal or findings.describe_chain(stall.chain)}"
                self.unjudged.append(Remark(stall.workload, text.strip()))
        for strike in self._run.strikes:
            has_stalled = any(strike.asked <= stall.at <= strike.ended for stall in stalls)
            if strike.error and not (has_stalled and strike.fault in MAINTENANCE):
                self.unjudged.append(Remark(None, f"The fault `{strike}` failed: {strike.error}"))
            if strike.met is False and self._run.scenario.steps[strike.step].until == "pods-moved":
                seconds = strike.ended - strike.began
                text = (
                    f"Not all pods had moved when `{strike}` ended after {seconds:.0f} s. "
                    "A pod stays on a lost node for its `tolerationSeconds`, by default 300."
                )
                self.notes.append(Remark(None, text))

    def judge_requests(self, port: Requests) -> None:
        losses = Losses(self._run, port)
        # For each lost request, the fault during which it was lost.
        explained: dict[Cause, list[str]] = defaultdict(list)
        unavoidable: list[str] = []
        unexplained: list[str] = []
        for at in sorted(port.lost):
            strike = losses.worker_fault(at)
            # A failed worker does not excuse what a rollout or drain loses meanwhile.
            if strike and not (losses.is_in_maintenance(at) and losses.cause(at)):
                cause = losses.cause_in_worker_fault(strike)
                group = explained[cause] if cause else unavoidable
            else:
                strike, cause = losses.last_strike(at), losses.cause(at)
                group = explained[cause] if cause else unexplained
            group.append(f"`{strike}`" if strike else "the time before the first fault")
        for cause, faults in explained.items():
            self.evidence[cause].append(f"{port.ref} {_lost(port, faults)}")
        if unavoidable:
            text = "No manifest prevents that: a failed worker's pods get requests until Kubernetes notices."
            self.notes.append(Remark(port.ref, f"It {_lost(port, unavoidable)} {text}"))
        if unexplained:
            self.unjudged.append(Remark(port.ref, f"It {_lost(port, unexplained)} {losses.hint()}"))
        if losses.without_ready_pod and not port.lost:
            text = (
                "For a while it had no ready pod, and only one that was stopping served. "
                "If a start takes longer, it needs a second replica that stays."
            )
            self.notes.append(Remark(port.ref, text))


def _lost(port: Requests, faults: Sequence[str]) -> str:
    return f"lost {count(len(faults), 'request')} to port {port.port} in {', '.join(dict.fromkeys(faults))}."
