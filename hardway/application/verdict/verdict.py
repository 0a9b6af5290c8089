"""Computes the verdict for one run of an application.

A run passes only if it has no findings and has judged everything, apart from what the configuration accepts.
A finding makes the run fail even if other items were not judged. `_gaps` lists what no configuration can
accept.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from hardway.application import reasons
from hardway.application.inputs.config import Accept, Config, Entry
from hardway.application.inputs.subject import Subject
from hardway.application.verdict import (
    budgets,
    containers,
    data,
    policies,
    refusals,
    requests,
    scope,
    secrets,
    stalls,
    upgrades,
)
from hardway.application.verdict.findings import Finding, Judgement
from hardway.chaos.checks import paths
from hardway.chaos.checks.observed import NEVER, Remark
from hardway.chaos.checks.record import Run

PASSED, FAILED, INCONCLUSIVE = "passed", "failed", "inconclusive"
EXIT_CODES = {PASSED: 0, FAILED: 1, INCONCLUSIVE: 2}
# The first two rules find root causes whose symptoms the later rules see.
RULES = (data, containers, secrets, refusals, upgrades, stalls, requests, budgets, policies, scope)
NO_CONFIG = Config()


class Accepted(NamedTuple):
    what: Finding | Remark
    by: Entry

    @property
    def diff(self) -> str:
        return self.what.cause.diff if isinstance(self.what, Finding) else self.what.diff


@dataclass(frozen=True)
class Verdict:
    run: Run
    notes: list[Remark]
    assumptions: list[str]
    findings: list[Finding] = field(default_factory=list)  # risks to data are listed first
    unjudged: list[Remark] = field(default_factory=list)
    accepted: list[Accepted] = field(default_factory=list)

    @property
    def result(self) -> str:
        return result_of([self])


def result_of(verdicts: Sequence[Verdict]) -> str:
    if any(verdict.findings for verdict in verdicts):
        return FAILED
    return INCONCLUSIVE if not verdicts or any(verdict.unjudged for verdict in verdicts) else PASSED


def decide(run: Run, config: Config = NO_CONFIG) -> Verdict:
    judgement = Judgement(run, config)
    if run.broken:
        judgement.cannot_judge("", None, f"The run stopped: {run.broken}")
    if gap := paths.why_testbed_failed(run):  # this could explain any lost request, restart or stall
        judgement.cannot_judge("", None, f"The test bed failed, so the application is not judged: {gap}.")
        return Verdict(run, judgement.notes, judgement.assumptions, unjudged=judgement.unjudged)
    for rule in RULES:
        rule.judge(judgement)
    verdict = Verdict(run, list(dict.fromkeys(judgement.notes)), list(dict.fromkeys(judgement.assumptions)))
    for cause in sorted(judgement.evidence, key=lambda each: each.reason not in reasons.DANGER_TO_DATA):
        finding = Finding(cause, tuple(dict.fromkeys(judgement.evidence[cause])), cause in judgement.endless)
        if entry := judgement.acceptance(cause):
            verdict.accepted.append(Accepted(finding, entry))
        else:
            verdict.findings.append(finding)
    for remark in dict.fromkeys(judgement.unjudged):
        if entry := judgement.acceptance(remark):
            verdict.accepted.append(Accepted(remark, entry))
        else:
            verdict.unjudged.append(remark)
    for (cause, allowance), evidence in judgement.allowed.items():
        by = judgement.acceptance(cause) or allowance
        verdict.accepted.append(Accepted(Finding(cause, tuple(evidence)), by))
    if run.start and not run.broken and not verdict.findings:  # a finding is more informative than a gap
        verdict.unjudged.extend(dict.fromkeys(_gaps(run)))
    return verdict


def _gaps(run: Run) -> Iterator[Remark]:
    """Yield the gaps in a run's test coverage, which remain even if the configuration accepts their cause."""
    observed = run.application
    if not any(port.sent for port in observed.requests):
        yield Remark(
            None, "No requests were sent, so the run does not show that the application can serve them."
        )
    if any(each.step == "upgrade" and not each.is_complete for each in observed.snapshots):
        text = (
            "The upgrade stopped at a rejected change or a failed hook. "
            "Its later changes and deletions never ran."
        )
        yield Remark(None, text)
    for stall in observed.stalls:
        if stall.step == "upgrade":
            yield Remark(
                stall.workload, "The workload's upgrade did not finish, so its new version was not tested."
            )
    for port in observed.requests:
        if port.unserved_at != NEVER:
            yield Remark(port.ref, f"The Service's port {port.label} did not recover before the rollback.")


def warnings(verdicts: Sequence[Verdict], subject: Subject) -> list[str]:
    """Return a warning for each configuration entry that is unused or too broad, and could hide a problem."""
    if any(paths.why_testbed_failed(verdict.run) for verdict in verdicts):  # no entry was applied
        return []
    config = subject.config
    accepted = [each for verdict in verdicts for each in verdict.accepted]
    used = {*subject.used_entries(), *(each.by for each in accepted)}
    found = [
        config.about(entry, "is unused: nothing matches it")
        for entry in config.entries
        if entry not in used and any(entry.holds_in(verdict.run.scenario.name) for verdict in verdicts)
    ]
    found += [
        config.about(each.by, f"also accepts all later changes. Add `diff: {each.diff}`")
        for each in accepted
        if isinstance(each.by, Accept) and each.diff and not each.by.diff
    ]
    return list(dict.fromkeys(found))
