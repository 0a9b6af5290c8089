"""Generates an initial configuration file that accepts the current findings, so that only new ones fail.

Risky entries are written as comments, because nobody should accept them without reading them.
"""

from __future__ import annotations

import glob
import math
import textwrap
from collections.abc import Collection, Iterable, Iterator, Sequence

import yaml

from apimachinery.objects import Object
from apimachinery.userfiles.nodes import Node
from hardway.application import reasons
from hardway.application.inputs import config
from hardway.application.inputs.subject import Subject
from hardway.application.verdict import advice
from hardway.application.verdict.findings import Cause
from hardway.application.verdict.verdict import Verdict
from hardway.chaos.checks.observed import Remark
from hardway.why.chain import Ref

HEAD = """\
# For `hardway chaos run --config`. Fix what you can, and give each remaining entry a real reason.
# Commented-out entries put data at risk or leave something untested. Review each of them.
"""
EXAMPLES = """
# minReady:
# - {object: StatefulSet db, pods: 2}
# ignorePorts:
# - {object: Service shop, port: metrics}
# times:
# - {object: Deployment shop, start: 20s, stop: 5s}
"""
NOT_REVIEWED = "Not reviewed yet."
OUTAGES = {
    "single-writer",
    "one-replica",
    "recreate",
}  # these get a time limit, which is stricter than `accept`
UNDECIDED = {
    *reasons.DANGER_TO_DATA,
    *reasons.UNKNOWN_DANGER_TO_DATA,
    "not-started",
    "upgrade-refused",
    "upgrade-stuck",
    "argo-cd",
    "hook-failed",
}


def _pattern(ref: Ref) -> str:
    return glob.escape(str(ref))


def _external(refs: Iterable[Ref]) -> list[Object]:
    return [{"object": _pattern(ref), "reason": NOT_REVIEWED} for ref in refs]


def first_config(subject: Subject) -> config.Config:
    """Return the configuration for a `--write-config` run, which treats all missing objects as external."""
    return config.load(Node.of({"external": _external(subject.missing())}))


def _outages(verdict: Verdict) -> dict[Ref, Object]:
    """Build an `outages` entry for each affected Service, allowing only the causes seen in this run."""
    entries: dict[Ref, Object] = {}
    for cause in (finding.cause for finding in verdict.findings if finding.cause.reason in OUTAGES):
        for service, seconds in advice.outages_to_allow(cause.about, verdict.run.application).items():
            earlier = entries[service]["findings"] if service in entries else []
            entries[service] = {
                "object": _pattern(service),
                "upTo": f"{seconds}s",
                "findings": list(dict.fromkeys([*earlier, cause.reason])),
                "scenarios": [verdict.run.scenario.name],
                "reason": NOT_REVIEWED,
            }
    for remark in verdict.unjudged:
        if remark.reason == "stop-time" and remark.about in entries:
            entries[remark.about]["findings"].append(remark.reason)
    return entries


def _to_accept(verdict: Verdict, limited: Collection[Ref]) -> Iterator[Cause | Remark]:
    """Yield the findings and remarks that need an `accept` entry.

    `limited` holds the Services that already have an `outages` entry.
    """
    for finding in verdict.findings:
        if finding.cause.reason not in OUTAGES and not finding.is_endless:
            yield finding.cause
    for remark in verdict.unjudged:
        if remark.reason and not (remark.reason == "stop-time" and remark.about in limited):
            yield remark


def document(verdicts: Sequence[Verdict], subject: Subject) -> str:
    outages: list[Object] = []
    scenarios: dict[tuple[str, Ref, str], list[str]] = {}
    for verdict in verdicts:
        limited = _outages(verdict)
        outages += limited.values()
        found = ((each.reason, each.about, each.diff) for each in _to_accept(verdict, limited) if each.about)
        for key in dict.fromkeys(found):
            scenarios.setdefault(key, []).append(verdict.run.scenario.name)
    accept: list[Object] = [
        {
            "finding": reason,
            "object": _pattern(ref),
            **({"diff": diff} if diff else {}),
            "scenarios": names,
            "reason": NOT_REVIEWED,
        }
        for (reason, ref, diff), names in scenarios.items()
    ]
    lists = {"accept": accept, "outages": outages, "external": _external(subject.missing())}
    body = "".join(f"\n{name}:\n{''.join(map(_entry, entries))}" for name, entries in lists.items())
    return f"{HEAD}version: {config.VERSION}\n{body}{EXAMPLES}"


def _entry(entry: Object) -> str:
    text = yaml.safe_dump([entry], sort_keys=False, default_flow_style=None, width=math.inf)
    return textwrap.indent(text, "# ") if entry.get("finding") in UNDECIDED else text
