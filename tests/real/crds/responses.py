"""What is compared of a response: all but times, ids, and what depends on the order of Go's maps."""

from __future__ import annotations

import re

from apimachinery.objects import Object

_UNDECLARED = ": field not declared in schema"


def comparable(response: Object) -> Object:
    body = dict(response["body"])
    warnings = [re.sub(r"\\(.)", r"\1", header[len('299 - "') : -1]) for header in response["warnings"]]
    parts = {"code": response["code"], "warnings": sorted(warnings)}
    if body.get("kind") == "Status":
        return {**parts, "causes": sorted(_causes(body))}
    metadata = body.pop("metadata", {})
    for entry in metadata.get("managedFields", ()):
        manager = f"{entry['manager']} {entry['apiVersion']} {entry.get('subresource', '')}"
        parts[f"fields of {manager}"] = entry["fieldsV1"]
    return {**parts, **body, "generation": metadata.get("generation")}


def _causes(status: Object) -> list[str]:
    if causes := status.get("details", {}).get("causes"):
        return [f"{cause.get('reason')} {cause.get('field')}: {cause['message']}" for cause in causes]
    lines = re.split(r"(?:: errors:)?\n  |: (?=\.)", status["message"])
    # An apply stops checking an object at its first unknown field. Which fields came before is chance.
    parents = {line.rpartition(".")[0] + "." for line in lines if line.endswith(_UNDECLARED)}
    for parent in sorted(parents, key=len, reverse=True):
        lines = [line for line in lines if not line.startswith(parent)] + [f"{parent}*{_UNDECLARED}"]
    return lines
