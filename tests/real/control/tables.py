"""Reads the scenarios."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

FOLDER = Path(__file__).with_name("scenarios")
OPTIONS = {"within", "after", "for", "first", "refused", "side", "since"}


@dataclass(frozen=True)
class Step:
    verb: str
    target: str
    body: Any
    options: Mapping[str, Any]


@dataclass(frozen=True)
class Scenario:
    name: str
    steps: Sequence[Step]
    alone: bool = False
    manager: Sequence[str] = ()
    scheduler: Mapping[str, Any] = field(default_factory=dict)
    differs: str = ""
    since: int = 0

    @property
    def daemon_steps(self) -> list[tuple[str, str]]:
        return [(step.verb, step.body) for step in self.steps if step.verb in ("stop", "start")]


def _steps(rows: Sequence[Any]) -> Iterator[Step]:
    for row in rows:
        if isinstance(row, list):
            yield from _steps(row)
            continue
        fields = {row: None} if isinstance(row, str) else row
        (head,) = fields.keys() - OPTIONS
        verb, _, target = head.partition(" ")
        options = {key: value for key, value in fields.items() if key != head}
        for each in ("stop", "start") if verb == "restart" else (verb,):
            yield Step(each, target, fields[head], options)


def parse(name: str, row: Any) -> Scenario:
    fields = {"steps": row} if isinstance(row, list) else row
    try:
        return Scenario(name, **{**fields, "steps": list(_steps(fields["steps"]))})
    except (TypeError, ValueError) as error:
        raise ValueError(f"scenario {name}: {error}") from error


def scenarios() -> list[Scenario]:
    return [
        parse(f"{file.stem}/{name}", row)
        for file in sorted(FOLDER.glob("*.yaml"))
        for name, row in yaml.load(file.read_text(), yaml.CSafeLoader).items()
        if not name.startswith(".")
    ]
