"""Data types for the results of `hardway lab check`, and their formatting for the reader. Does no I/O."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from deploy.bringup.finding import Finding
from hardway.labs import course
from hardway.labs.check.marks import Step

SHOWN_PROBLEMS = 6
SHOWN_HINTS = 3


@dataclass(frozen=True)
class Problem(Finding):
    """A problem found by a lab check. `unit` names a daemon whose service file may be the cause."""

    topic: str = field(default="lab", init=False)
    host: str = field(default="", init=False)  # the message already names the host
    is_absent: bool = False  # the reader has not created it yet, so nothing is broken
    may_pass: bool = False  # may clear up without the reader's help, so the check is retried
    away: str = ""  # the stopped daemon or missing object, to match against `interrupts` markers

    def __str__(self) -> str:
        return f"{self.text}. {self.fix}" if self.fix else self.text


Observations = Iterator[Problem | None]
"""The results of a check, with one entry per item examined: a Problem, or None if the item is correct."""


@dataclass(frozen=True)
class Verdict:
    """The lab step at which the reader should continue, and the problems found there.

    `is_next` is True if nothing is broken and the reader just has not done the step yet.
    """

    step: Step
    problems: Sequence[Problem] = ()
    hints: Sequence[str] = ()
    is_next: bool = False
    is_begun: bool = True

    def lines(self) -> list[str]:
        """Return the lines to print. The first line names the step and its first problem."""
        lab = self.step.lab
        if self.is_begun:
            progress = "is not complete"
        elif lab.part in (course.USE, course.OPERATE):  # these end by deleting what the check looks for
            progress = "is not begun, or you have finished it and tidied up"
        else:
            progress = "is not begun"
        heading = f'Lab {lab.name} {progress}. {"Next step" if self.is_next else "Step"} "{self.step.title}"'
        if self.is_next:  # omit the fix, because a shortcut would skip the lesson on the page
            said = [problem.text for problem in self.problems[:1]]
        else:
            said = [str(problem) for problem in self.problems]
        lines = [": ".join([heading, *said[:1]]), *said[1:SHOWN_PROBLEMS]]
        if len(said) > SHOWN_PROBLEMS:
            lines.append(f"({len(said) - SHOWN_PROBLEMS} more)")
        lines += [f"Hint: {hint}" for hint in self.hints[:SHOWN_HINTS]]
        return [*lines, f"The step is at {lab.path}:{self.step.line}"]


def on(host: str, script: str) -> str:
    """Format a shell command for a host as a call of the `on` function from `hardway lab env`."""
    return f"`on {host} {shlex.quote(script)}`"
