"""The kinds of files that a chaos run writes, and how to recognise those of an earlier run."""

from __future__ import annotations

from apimachinery.userfiles.outputs import Output, starts_like

REPORT = Output("a report of `hardway chaos`", starts_like(rb"<!doctype html>.{0,200}<title>Chaos: "))
JUNIT = Output(
    "a JUnit report of `hardway chaos`", starts_like(rb'<\?xml[^>]*>\s*<testsuites name="hardway chaos"')
)
SARIF = Output(
    "a SARIF report of `hardway chaos`", starts_like(rb'\{.{0,300}"driver": \{\s*"name": "hardway chaos"')
)
HISTORY = Output("an etcd client history of `hardway chaos`", starts_like(rb'\{"calls": \['))
# A run that fails before its first log line starts its log with the traceback.
LOG = Output(
    "a log of a simulation", starts_like(rb"  set-up  |Traceback [^\n]*\n[^\n]*/simulation/runner\.py")
)
