"""Writes JUnit XML, the format in which CI systems read test results. Does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, NamedTuple
from xml.etree import ElementTree
from xml.etree.ElementTree import Element, SubElement

NOT_IN_XML = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")  # invalid even if escaped
COUNTS = {"tests": "testcase", "failures": "failure", "errors": "error", "skipped": "skipped"}
Result = Literal["passed", "failure", "error", "skipped"]


class Case(NamedTuple):
    """A test case. `message` and `details` are written only if it has not passed."""

    name: str
    result: Result = "passed"
    message: str = ""
    details: str = ""
    attributes: Mapping[str, str] = {}  # such as `time` and `file`


def document(suites: Iterable[tuple[str, Sequence[Case]]], **attributes: str) -> str:
    """Render test suites, each given as a name and its cases. `attributes` are those of the root element.

    Characters that XML does not allow, such as terminal escape codes, are replaced with U+FFFD.
    """
    root = Element("testsuites", attributes)
    root.extend([_suite(name, cases) for name, cases in suites])
    ElementTree.indent(root)
    text = NOT_IN_XML.sub("\ufffd", ElementTree.tostring(root, encoding="unicode"))
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{text}\n'


def _suite(name: str, cases: Sequence[Case]) -> Element:
    suite = Element("testsuite", name=name)
    for case in cases:
        element = SubElement(suite, "testcase", {"classname": name, "name": case.name, **case.attributes})
        if case.result != "passed":
            SubElement(element, case.result, message=case.message).text = case.details
    for attribute, tag in COUNTS.items():
        suite.set(attribute, str(len(list(suite.iter(tag)))))
    return suite
