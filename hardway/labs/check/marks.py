"""Parses the markers in a lab page that tell `hardway lab check` how to verify each step.

A step is a section with a `## ` heading. A marker is a one-line HTML comment, so readers do not see it:

    <!-- done: COMMAND -->               succeeds once the step is done, though a later step may undo it
    <!-- check: COMMAND  # SENTENCE -->  must succeed from here to the end of the lab
    <!-- check-once: ... -->             checks something that only the reader can change, such as a spec
    <!-- result: NAME ARGUMENT; ... -->  runs a Python check from results.py, e.g. of what the step built
    <!-- interrupts: NAME ... -->        names daemons or objects that are unavailable during the step

SENTENCE is the message to show if the command fails, and is optional for `done`. A code block with
`check="..."` (see text.py) is a check that is visible to readers. commands.py describes the environment in
which the commands run.

A failing `check` is retried for a minute. A failing `check-once` is retried only if its command printed
something other than kubectl's NotFound or a single `found: ...` line, because other output may be an error
from an API server that is still starting. Checks run in page order, so put a `check-once` before the checks
that wait.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from hardway.labs.text import FENCE, Command, Lab, LabError

DONE, CHECK, RESULT, INTERRUPTS = "done", "check", "result", "interrupts"
CHECK_ONCE = "check-once"
MARK = re.compile(rf"<!-- ({DONE}|{CHECK}|{CHECK_ONCE}|{RESULT}|{INTERRUPTS}): (.*)")
END = " -->"


@dataclass(frozen=True)
class Step:
    """A section of a lab page. `line` is the line number of its heading."""

    lab: Lab
    title: str
    line: int


@dataclass(frozen=True)
class Mark:
    """A parsed marker from a lab page. `block` is set only for a check that is visible to readers."""

    step: Step
    line: int
    kind: str
    text: str
    sentence: str = ""
    block: Command | None = None
    is_once: bool = False  # a check that waiting cannot fix


def steps(lab: Lab) -> list[Step]:
    """Return the steps of a lab page. The text above the first `## ` heading counts as a step."""
    found, is_in_block = [Step(lab, lab.title, 1)], False
    for number, line in enumerate(lab.path.read_text().splitlines(), 1):
        if FENCE.match(line):
            is_in_block = not is_in_block
        elif line.startswith("## ") and not is_in_block:
            found.append(Step(lab, line.removeprefix("## "), number))
    return found


def step_at(lab: Lab, line: int) -> Step:
    """Return the step that contains the given line of the lab page."""
    return [step for step in steps(lab) if step.line <= line][-1]


def from_lab(lab: Lab) -> list[Mark]:
    """Return the markers of a lab page, in page order. Raises LabError if a marker is malformed."""
    found = [
        Mark(step_at(lab, block.line), block.line, CHECK, block.text, block.check, block)
        for block in lab.commands
        if block.check
    ]
    for number, line in enumerate(lab.path.read_text().splitlines(), 1):
        if match := MARK.fullmatch(line):
            found += _parse(step_at(lab, number), number, match[1], match[2])
    return sorted(found, key=lambda mark: mark.line)


def _parse(step: Step, line: int, kind: str, rest: str) -> list[Mark]:
    place = f"{step.lab.path.name}:{line}"
    if not rest.endswith(END):
        raise LabError(f"{place}: a marker must end on the line where it starts")
    text, _, sentence = rest.removesuffix(END).partition("  # ")
    if kind in (CHECK, CHECK_ONCE) and not sentence:
        raise LabError(f"{place}: a check needs a failure message, after two spaces and #")
    if kind == CHECK_ONCE:
        return [Mark(step, line, CHECK, text, sentence, is_once=True)]
    texts = text.split("; ") if kind == RESULT else [text]
    return [Mark(step, line, kind, each, sentence) for each in texts]
