"""Renders verdicts in the subset of SARIF 2.1.0 that GitHub code scanning reads.

A finding becomes an error, and an item that was not judged becomes a warning. Accepted items are omitted,
because GitHub ignores `suppressions` and would open alerts for them.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import quote

from apimachinery.objects import Object
from componentbase.version import VERSION
from hardway.application import reasons
from hardway.application.inputs.subject import Subject
from hardway.application.output import places, summary, templates
from hardway.application.verdict.findings import Finding
from hardway.application.verdict.verdict import Verdict
from hardway.chaos.checks.observed import Remark
from hardway.why.chain import Ref

SCHEMA = "https://json.schemastore.org/sarif-2.1.0.json"
NOT_JUDGED = "not-judged"  # the rule ID for a remark that has no reason code
ACCEPT = "If this is intended, list it under `accept` in the `--config` file."


def document(verdicts: Sequence[Verdict], subject: Subject) -> str:
    results = []
    names: Counter[str] = Counter()
    for verdict in verdicts:
        reported: list[Finding | Remark] = [*verdict.findings, *verdict.unjudged]
        for what in reported:
            name = f"{summary.name_of(what)}, in {verdict.run.scenario.name}"
            names[name] += 1
            results.append(
                {**_result(what, name, subject), "partialFingerprints": _fingerprints(name, names[name])}
            )
    rules = [_rule(reason) for reason in dict.fromkeys(result["ruleId"] for result in results)]
    run = {
        "tool": {"driver": {"name": "hardway chaos", "version": VERSION, "rules": rules}},
        "invocations": [{"executionSuccessful": not any(verdict.run.broken for verdict in verdicts)}],
        "results": results,
    }
    return json.dumps({"$schema": SCHEMA, "version": "2.1.0", "runs": [run]}, indent=2) + "\n"


def _rule(reason: str) -> Object:
    short = reasons.ALL.get(reason, "The run was inconclusive.")
    if reason in reasons.FINDINGS:
        full = f"{short} This was observed while running the manifests under load."
        help_ = f"The message gives the observation, its cause and the recommended fix. {ACCEPT}"
    else:
        full = f"{short} The run therefore cannot tell whether the application survives the scenario."
        help_ = "The message explains what could not be checked, and why."
        help_ += (
            f" {ACCEPT}" if reason in reasons.NOT_JUDGED else " It cannot be accepted in the `--config` file."
        )
    return {
        "id": reason,
        "shortDescription": {"text": short},
        "fullDescription": {"text": full},
        "help": {"text": help_},
    }


def _result(what: Finding | Remark, name: str, subject: Subject) -> Object:
    if isinstance(what, Finding):
        rule, level, text = what.cause.reason, "error", summary.described(what, subject)
        about: Ref | None = what.cause.about
        field = what.cause.field
    else:
        rule, level, text = what.reason or NOT_JUDGED, "warning", summary.with_diff(what)
        about, field = what.about, ""
    # Code scanning requires a location, so a result about the whole run points to the first object.
    if about is None or subject.find(about) is None:
        about, field = next((each.ref for each in subject.new.everything), None), ""
    return {
        "ruleId": rule,
        "level": level,
        "message": {"text": _literal(f"{name}\n{text}")},
        "locations": [{"physicalLocation": _location(about, field, subject)}] if about else [],
    }


def _fingerprints(name: str, number: int) -> Object:
    """Return a result's fingerprints, based on the object's name so that an alert survives edits to its file.

    GitHub reads only `primaryLocationLineHash`.
    """
    digest = hashlib.sha256(ascii(name).encode()).hexdigest()
    return {"object/v1": digest, "primaryLocationLineHash": f"{digest[:16]}:{number}"}


def _literal(text: str) -> str:
    """Escape text for a SARIF message, in which brackets would form a link and braces a placeholder."""
    return re.sub(r"[\\\[\]]", r"\\\g<0>", text).replace("{", "{{").replace("}", "}}")


def _location(about: Ref, field: str, subject: Subject) -> Object:
    place = places.find(subject, about, field)
    assert place is not None
    path, line = Path(place.file), place.line
    if place.template:
        path = templates.path_of(place.template, Path(subject.config.file).parent)
        line = templates.line_in(path, about, field)
    if path.is_relative_to(Path.cwd()):
        path = path.relative_to(Path.cwd())
    uri = path.as_uri() if path.is_absolute() else quote(os.fsencode(path))
    return {"artifactLocation": {"uri": uri}, "region": {"startLine": max(line, 1)}}
