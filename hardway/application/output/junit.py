"""Renders verdicts as JUnit XML, with one test suite per scenario.

A finding becomes a failure, an item that was not judged becomes an error, and an accepted item is marked as
skipped. Every other workload becomes a passing test case.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from hardway import junit
from hardway.application.inputs.subject import Subject
from hardway.application.output import places, summary
from hardway.application.verdict.findings import Finding
from hardway.application.verdict.verdict import Verdict
from hardway.chaos.checks.observed import Remark


def document(verdicts: Sequence[Verdict], subject: Subject) -> str:
    suites = [(verdict.run.scenario.name, _cases(verdict, subject)) for verdict in verdicts]
    return junit.document(suites, name="hardway chaos")


def _cases(verdict: Verdict, subject: Subject) -> list[junit.Case]:
    cases = []
    passed = dict.fromkeys(pod.workload for pod in verdict.run.application.pods)
    names: Counter[str] = Counter()

    def add(what: Finding | Remark, result: junit.Result, message: str) -> None:
        about = what.cause.about if isinstance(what, Finding) else what.about
        if about:
            passed.pop(about, None)
        name = summary.name_of(what)
        names[name] += 1
        if names[name] > 1:  # some JUnit parsers drop test cases with duplicate names
            name += f" ({names[name]})"
        place = places.find(subject, about)
        attributes = {"file": place.template or place.file} if place else {}
        text = summary.described(what, subject) if isinstance(what, Finding) else summary.with_diff(what)
        cases.append(junit.Case(name, result, message, text, attributes))

    for finding in verdict.findings:
        add(finding, "failure", finding.cause.text)
    for remark in verdict.unjudged:
        add(remark, "error", remark.text)
    for accepted in verdict.accepted:
        add(accepted.what, "skipped", summary.justification(accepted))
    return [*cases, *(junit.Case(str(ref)) for ref in passed)]
