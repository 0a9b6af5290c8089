"""The verdict on one run of an application.

A run passes only if it has no finding and has judged everything, apart from what its configuration accepts.
A finding outweighs what was not judged.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from hardway.chaos.application import reasons
from hardway.chaos.application.inputs.config import Config, Entry
from hardway.chaos.application.inputs.subject import Subject
from hardway.chaos.application.verdict import (
    budgets,
    containers,
    data,
    policies,
    requests,
    scope,
    stalls,
    upgrades,
)
from hardway.chaos.application.verdict.findings import Finding, Judgement
from hardway.chaos.checks.observed import Remark
from hardway.chaos.checks.record import Run
from hardway.why.chain import Ref

PASSED, FAILED, INCONCLUSIVE = "passed", "failed", "inconclusive"
EXIT_CODES = {PASSED: 0, FAILED: 1, INCONCLUSIVE: 2}
# The first two find flaws whose symptoms the later ones see.
RULES = (data, containers, upgrades, stalls, requests, budgets, policies, scope)
NO_CONFIG = Config()


class Accepted(NamedTuple):
    what: Finding | Remark
    by: Entry


@dataclass(frozen=True)
class Verdict:
    run: Run
    notes: list[Remark]
    assumptions: list[str]
    findings: list[Finding] = field(default_factory=list)  # danger to data comes first
    unjudged: list[Remark] = field(default_factory=list)
    accepted: list[Accepted] = field(default_factory=list)

    @property
    def result(self) -> str:
        return result_of([self])


def result_of(verdicts: Sequence[Verdict]) -> str:
    if any(verdict.findings for verdict in verdicts):
        return FAILED
    return INCONCLUSIVE if any(verdict.unjudged for verdict in verdicts) else PASSED


def decide(run: Run, config: Config = NO_CONFIG) -> Verdict:
    judgement = Judgement(run, config)
    if run.broken:
        judgement.cannot_judge("", None, f"The run stopped: {run.broken}")
    for rule in RULES:
        rule.judge(judgement)
    verdict = Verdict(run, list(dict.fromkeys(judgement.notes)), list(dict.fromkeys(judgement.assumptions)))
    for cause in sorted(judgement.evidence, key=lambda each: each.reason not in reasons.DANGER_TO_DATA):
        finding = Finding(cause, tuple(dict.fromkeys(judgement.evidence[cause])))
        if entry := _acceptance(judgement, cause.reason, cause.about):
            verdict.accepted.append(Accepted(finding, entry))
        else:
            verdict.findings.append(finding)
    for remark in dict.fromkeys(judgement.unjudged):
        if remark.about and (entry := _acceptance(judgement, remark.reason, remark.about)):
            verdict.accepted.append(Accepted(remark, entry))
        else:
            verdict.unjudged.append(remark)
    for (cause, allowance), evidence in judgement.allowed.items():
        entry = _acceptance(judgement, cause.reason, cause.about) or allowance
        verdict.accepted.append(Accepted(Finding(cause, tuple(evidence)), entry))
    return verdict


def _acceptance(judgement: Judgement, reason: str, about: Ref) -> Entry | None:
    scenario = judgement.run.scenario.name
    entries = judgement.config.accept
    return next((each for each in entries if each.finding == reason and each.covers(about, scenario)), None)


def warnings(verdicts: Sequence[Verdict], subject: Subject) -> list[str]:
    """One for each entry of the configuration that these runs have not used. It may hide a later flaw."""
    used = {*subject.used_entries(), *(each.by for verdict in verdicts for each in verdict.accepted)}
    return [
        f"{subject.config.file}:{entry.line}: {entry.where} is unused: nothing matches it"
        for entry in subject.config.entries
        if entry not in used and any(entry.holds_in(verdict.run.scenario.name) for verdict in verdicts)
    ]
