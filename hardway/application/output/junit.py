"""Renders verdicts as JUnit XML, with one test suite per scenario.

A finding becomes a failure, an item that was not judged becomes an error, and an accepted item is marked as
skipped. Every other workload becomes a passing test case.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from xml.etree import ElementTree
from xml.etree.ElementTree import Element, SubElement

from hardway.application.inputs.subject import Subject
from hardway.application.output import places, summary
from hardway.application.verdict.findings import Finding
from hardway.application.verdict.verdict import Verdict
from hardway.chaos.checks.observed import Remark

NOT_IN_XML = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")  # invalid even if escaped
COUNTS = {"tests": "testcase", "failures": "failure", "errors": "error", "skipped": "skipped"}


def document(verdicts: Sequence[Verdict], subject: Subject) -> str:
    root = Element("testsuites", name="hardway chaos")
    root.extend([_suite(verdict, subject) for verdict in verdicts])
    ElementTree.indent(root)
    text = NOT_IN_XML.sub("\ufffd", ElementTree.tostring(root, encoding="unicode"))
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{text}\n'


def _suite(verdict: Verdict, subject: Subject) -> Element:
    run = verdict.run
    suite = Element("testsuite", name=run.scenario.name)
    passed = dict.fromkeys(pod.workload for pod in run.application.pods)
    names: Counter[str] = Counter()

    def add(what: Finding | Remark, outcome: str, message: str) -> None:
        about = what.cause.about if isinstance(what, Finding) else what.about
        if about:
            passed.pop(about, None)
        name = summary.name_of(what)
        names[name] += 1
        if names[name] > 1:  # some JUnit parsers drop test cases with duplicate names
            name += f" ({names[name]})"
        case = SubElement(suite, "testcase", classname=run.scenario.name, name=name)
        if place := places.find(subject, about):
            case.set("file", place.template or place.file)
        text = summary.described(what, subject) if isinstance(what, Finding) else summary.with_diff(what)
        SubElement(case, outcome, message=message).text = text

    for finding in verdict.findings:
        add(finding, "failure", finding.cause.text)
    for remark in verdict.unjudged:
        add(remark, "error", remark.text)
    for accepted in verdict.accepted:
        add(accepted.what, "skipped", summary.justification(accepted))
    for ref in passed:
        SubElement(suite, "testcase", classname=run.scenario.name, name=str(ref))
    for attribute, tag in COUNTS.items():
        suite.set(attribute, str(len(list(suite.iter(tag)))))
    return suite
