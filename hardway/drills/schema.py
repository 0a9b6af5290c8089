"""Parses and validates the YAML file of a drill. docs/drills.md explains its fields."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from apimachinery.userfiles.nodes import Invalid, Node, below, reading
from apimachinery.userfiles.shapes import Choice, Field, ListOf, MapOf, Record, Text, Whole, unknown
from deploy.advice import hardway
from hardway.drills.needs import NEEDS

FORMAT = 2
REJECTED = 86  # the exit code of `reject` in helpers.sh. It has no special meaning in format 1
LEVELS = {1: "easy", 2: "medium", 3: "hard"}
PLACES = ("controller", "last-controller", "other-controllers", "controllers", "worker", "nodes", "balancer")


class DrillError(ValueError):
    """A drill cannot be read or run. The message says what the user can do."""


@dataclass(frozen=True)
class Step:
    """A shell script, and the hosts that run it. Without a `place`, it only uses the API."""

    script: str
    place: str = ""


Steps = tuple[Step, ...]


@dataclass(frozen=True)
class _StepShape:
    title: str = "a script, or `HOSTS: script`"

    def read(self, node: Node, where: str) -> Step:
        if not isinstance(node.value, dict):
            return Step(Text(self.title).read(node, where))
        for place in node.value:
            if place not in PLACES:
                raise unknown(node, where, place, PLACES)
        if len(node.value) != 1:
            raise Invalid(where, f"must name exactly one of {', '.join(PLACES)}")
        ((place, script),) = node.value.items()
        return Step(Text("a script").read(script, below(where, place)), place)


@dataclass(frozen=True)
class _StepsShape:
    title: str = "a step, or a list of steps"

    def read(self, node: Node, where: str) -> Steps:
        if isinstance(node.value, list) and node.value:
            return ListOf(_StepShape()).read(node, where)
        return (_StepShape().read(node, where),)


_STEPS = _StepsShape()
_OBJECT = Text("KIND/NAME", re.compile(r"[\w.]+/[\w.$-]+"))
FILE = Record(
    Field("version", Whole(1, FORMAT), 1),
    Field("title", Text("one line of text", re.compile(r".+\n?"))),
    Field("level", Whole(min(LEVELS), max(LEVELS))),
    Field("area", Text("one word", re.compile(r"[\w-]+"))),
    Field("needs", ListOf(Choice(tuple(NEEDS))), ()),
    Field("asks", Text(), ""),
    Field("symptom", Text()),
    Field("break", _STEPS),
    Field("shows", _STEPS, ()),
    Field("check", MapOf(_StepShape(), Text(), "GOAL")),
    Field("experiments", MapOf(_StepShape(), Text(), "GOAL"), {}),
    Field("unchecked", ListOf(Text()), ()),
    Field("hints", ListOf(Text())),
    Field("solve", _STEPS),
    Field("cause", Text()),
    Field("code", Text(), ""),
    Field("reset", _STEPS, ()),
    Field("object", _OBJECT, ""),
    Field("why", ListOf(Text()), ()),
    Field("proof", Record(*(Field(name, _STEPS, ()) for name in ("half", "wrong", "other"))), None),
)


@dataclass(frozen=True)
class Drill:
    """One drill, named after its file. `half`, `wrong` and `other` are sample repairs that test its check."""

    name: str
    file: Path
    version: int
    title: str
    level: int
    area: str
    needs: tuple[str, ...]
    asks: str
    symptom: str
    breaks: Steps
    shows: Steps
    check: Mapping[str, Step]
    experiments: Mapping[str, Step]
    unchecked: tuple[str, ...]
    hints: tuple[str, ...]
    solve: Steps
    cause: str
    code: str
    reset: Steps
    object: str
    why: tuple[str, ...]
    half: Steps
    wrong: Steps
    other: Steps

    @property
    def changes_hosts(self) -> bool:
        """True if the drill breaks something on a host, and not only through the API."""
        return any(step.place for step in self.breaks)

    def is_rejection(self, exit_code: int) -> bool:
        """Return True if a check script with this exit code has found a problem that waiting cannot fix."""
        return self.version > 1 and exit_code == REJECTED


def load(file: Path, name: str = "") -> Drill:
    """Read and validate the file of a drill. Raises DrillError, OSError."""
    with reading(file, DrillError) as root:
        fields = FILE.read(root, "")
        if fields["why"] and not fields["object"]:
            raise Invalid("why", f"needs `object`, the object that `{hardway('why')}` is asked about")
    breaks, proof, title = fields.pop("break"), fields.pop("proof"), fields.pop("title").strip()
    return Drill(name or file.stem, file, title=title, breaks=breaks, **fields, **proof)
