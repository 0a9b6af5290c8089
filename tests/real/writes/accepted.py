"""The differences that stay. The header of `accepted.yaml` describes its entries."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from pathlib import Path

import yaml

from apimachinery.objects import Object
from tests.real import servers
from tests.real.writes import stories
from tests.real.writes.pair import Finding, Pair

ALWAYS: list[Object] = yaml.safe_load(Path(__file__).with_name("accepted.yaml").read_text())
OLDER: list[Object] = yaml.safe_load(Path(__file__).with_name("older.yaml").read_text())


def entries() -> list[Object]:
    return ALWAYS + OLDER if servers.is_older() else ALWAYS


def explains(entry: Object, finding: Finding) -> bool:
    where, real, ours = finding.difference
    texts = {"where": f"{finding.kind} {where}", "real": real, "ours": ours}
    matches = all(re.fullmatch(str(entry[key]), text, re.DOTALL) for key, text in texts.items())
    return matches and re.search(entry.get("input", ""), "\n".join(finding.history)) is not None


def unexplained(findings: Iterable[Finding]) -> list[Finding]:
    return [finding for finding in findings if not any(explains(entry, finding) for entry in entries())]


def needless(findings: Sequence[Finding]) -> list[Object]:
    """An older server lacks some features, so it cannot judge the entries for all servers."""
    judged = OLDER if servers.is_older() else ALWAYS
    return [entry for entry in judged if not any(explains(entry, finding) for finding in findings)]


def play_examples(pair: Pair) -> None:
    for example in (entry["example"] for entry in entries() if "example" in entry):
        pair.create(stories.whole_object(example))
        for step in example.get("transitions", ()):
            pair.change(stories.transition(step, example.get("verb", "update")))
        if pair.in_step:
            pair.read_table()
        if example.get("deleted"):
            pair.delete()
