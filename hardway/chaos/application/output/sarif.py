"""Verdicts as SARIF 2.1.0.

A finding is an error, what was not judged a warning, and what is accepted is suppressed.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import quote

from apimachinery.objects import Object
from componentbase.version import VERSION
from hardway.chaos.application import reasons
from hardway.chaos.application.inputs.subject import Subject
from hardway.chaos.application.output import places, summary
from hardway.chaos.application.output.places import Place
from hardway.chaos.application.verdict.findings import Finding
from hardway.chaos.application.verdict.verdict import Verdict
from hardway.chaos.checks.observed import Remark

SCHEMA = "https://json.schemastore.org/sarif-2.1.0.json"
NOT_JUDGED = "not-judged"  # the rule of a remark without a reason


def document(verdicts: Sequence[Verdict], subject: Subject) -> str:
    results = []
    for verdict in verdicts:
        scenario = verdict.run.scenario.name
        results += [_result(finding, scenario, subject) for finding in verdict.findings]
        results += [_result(remark, scenario, subject) for remark in verdict.unjudged]
        for accepted in verdict.accepted:
            suppression = {
                "kind": "external",
                "status": "accepted",
                "justification": summary.justification(accepted),
            }
            results.append({**_result(accepted.what, scenario, subject), "suppressions": [suppression]})
    rules = [
        {"id": rule, "shortDescription": {"text": reasons.ALL.get(rule, "The run has no conclusion.")}}
        for rule in dict.fromkeys(result["ruleId"] for result in results)
    ]
    run = {
        "tool": {"driver": {"name": "hardway chaos", "version": VERSION, "rules": rules}},
        "invocations": [{"executionSuccessful": not any(verdict.run.broken for verdict in verdicts)}],
        "results": results,
    }
    return json.dumps({"$schema": SCHEMA, "version": "2.1.0", "runs": [run]}, indent=2) + "\n"


def _result(what: Finding | Remark, scenario: str, subject: Subject) -> Object:
    if isinstance(what, Finding):
        rule, level, text = what.cause.reason, "error", summary.described(what, subject)
        place = places.find(subject, what.cause.about, what.cause.field)
    else:
        rule, level, text = what.reason or NOT_JUDGED, "warning", what.text
        place = places.find(subject, what.about)
    name = f"{summary.name_of(what)}, in {scenario}"
    # Code scanning refuses a result without a location. So one about the whole run gets the first object's.
    place = place or next((places.find(subject, each.ref) for each in subject.new.everything), None)
    return {
        "ruleId": rule,
        "level": level,
        "message": {"text": _literal(f"{name}\n{text}")},
        "locations": [{"physicalLocation": _location(place, subject)}] if place else [],
        "partialFingerprints": {"object/v1": hashlib.sha256(ascii(name).encode()).hexdigest()},
        "suppressions": [],
    }


def _literal(text: str) -> str:
    """In a message, brackets make a link and braces a placeholder."""
    return re.sub(r"[\\\[\]]", r"\\\g<0>", text).replace("{", "{{").replace("}", "}}")


def _location(place: Place, subject: Subject) -> Object:
    path, line = Path(place.file), place.line
    if place.template:
        path, line = _path_of_template(place.template, Path(subject.config.file).parent), 1
    if path.is_relative_to(Path.cwd()):
        path = path.relative_to(Path.cwd())
    uri = path.as_uri() if path.is_absolute() else quote(os.fsencode(path))
    return {"artifactLocation": {"uri": uri}, "region": {"startLine": max(line, 1)}}


def _path_of_template(template: str, config_folder: Path) -> Path:
    """Helm's path begins with the chart's name. The configuration file is in its folder, or beside that."""
    candidates = (config_folder / template, config_folder / template.partition("/")[2])
    return next(filter(os.path.isfile, candidates), Path(template))
