"""Evaluates a lab's markers in page order to find the step at which the reader should continue."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from deploy.system import terminal
from hardway.labs.check import marks
from hardway.labs.check.marks import CHECK, DONE, INTERRUPTS, RESULT, Mark
from hardway.labs.check.verdict import Observations, Problem, Verdict

WAIT_TIMEOUT = 60.0  # a daemon that was just started may need this long
POLL = 1.0


def patiently(
    mark: Mark, examine: Callable[[Mark], Observations], patience: float = 1.0
) -> list[Problem | None]:
    """Examine a mark, and retry while waiting could fix all its problems. `patience` scales the timeout."""
    deadline = time.monotonic() + patience * (mark.block.within if mark.block else WAIT_TIMEOUT)
    while True:
        observed = list(examine(mark))
        problems = problems_of(observed)
        left = deadline - time.monotonic()
        if not problems or not problems[0].may_pass or left <= 0:
            terminal.clear()
            return observed
        terminal.show(f"Waiting up to {left:.0f} s: {problems[0].text}")
        time.sleep(POLL)


def problems_of(observed: Iterable[Problem | None]) -> list[Problem]:
    """Return the problems among the observations, starting with those that waiting cannot fix."""
    return sorted(filter(None, observed), key=lambda problem: problem.may_pass)


def next_step(mark: Mark, problems: Sequence[Problem] = (), hints: Sequence[str] = ()) -> Verdict:
    """Return a verdict that directs the reader to this marker's step, which they have not done yet."""
    lab = mark.step.lab
    is_first = mark == marks.from_lab(lab)[0] and mark.step == marks.step_at(lab, lab.commands[0].line)
    if mark.sentence:
        problems = [Problem(mark.sentence)]
    return Verdict(mark.step, problems, hints, is_next=True, is_begun=not is_first)


@dataclass
class Walk:
    """Evaluates the markers of one lab, given in `page`, to find the first step that is not complete.

    `examine` runs a marker's check. `differences` returns hints on how the files that a `result` marker names
    differ from the lab page.
    """

    page: Sequence[Mark]
    examine: Callable[[Mark], Observations]
    differences: Callable[[Mark], list[str]]
    patience: float = 1.0

    def is_done(self, mark: Mark) -> bool:
        return not any(self.examine(mark))

    def by_progress(self) -> Verdict | None:
        """Check a lab that does not build the cluster, and return None if it is complete.

        The last `done` marker that passes shows how far the reader has got. Only checks up to there are run.
        """
        due: Mark | None = None
        reached = self.page[-1].line if self.page else 0
        for mark in reversed([mark for mark in self.page if mark.kind == DONE]):
            if self.is_done(mark):
                reached = mark.line if due else reached
                break
            due, reached = mark, 0
        for mark in self.page:
            is_reached = mark.step.line <= reached and (due is None or mark.line < due.line)
            if mark.kind not in (CHECK, RESULT) or not is_reached:
                continue
            if problems := problems_of(patiently(mark, self.examine, self.patience)):
                return Verdict(mark.step, problems)
        return next_step(due) if due else None

    def by_results(self, earlier: Sequence[Mark]) -> Verdict | None:
        """Check a lab that builds the cluster, starting with the `result` markers of the `earlier` labs.

        Returns None if all checks pass.
        """
        wanted = [mark for mark in earlier if mark.kind == RESULT]
        wanted += [mark for mark in self.page if mark.kind in (RESULT, CHECK)]
        for position, mark in enumerate(wanted):
            observed = patiently(mark, self.examine, self.patience)
            if not (problems := problems_of(observed)):
                continue
            if interrupting := self._interrupting(problems[0]):
                return Verdict(interrupting.step, problems)
            opens_its_step = position == 0 or wanted[position - 1].step != mark.step
            if opens_its_step and all(each and each.is_absent for each in observed):
                return self._not_made(mark, problems)
            return self._failed(wanted[: position + 1], problems)
        return None

    def _done_marks_before(self, mark: Mark) -> list[Mark]:
        return [each for each in self.page[: self.page.index(mark)] if each.kind == DONE]

    def _interrupting(self, problem: Problem) -> Mark | None:
        """Return the `interrupts` marker of an already reached step that explains the problem, or None."""
        for mark in self.page:
            is_named = mark.kind == INTERRUPTS and problem.away in mark.text.split()
            if is_named and self.is_done(self._done_marks_before(mark)[-1]):
                return mark
        return None

    def _not_made(self, mark: Mark, problems: Sequence[Problem]) -> Verdict:
        """Return a verdict that names the next step to do, when the marker's result does not exist yet.

        That may be an earlier step that is only an experiment and leaves no result behind.
        """
        experiments = self._done_marks_before(mark) if mark in self.page else []
        for experiment in experiments:
            if experiment.step != mark.step and not self.is_done(experiment):
                hint = f'the first missing item is created in "{mark.step.title}"'
                return next_step(experiment, hints=[f"{hint}: {problems[0].text}"])
        return next_step(mark, problems)

    def _failed(self, examined: Sequence[Mark], problems: Sequence[Problem]) -> Verdict:
        """Return a verdict for the failing step, with hints about files that differ, latest first."""
        step, first = examined[-1].step, problems[0]
        if first.is_absent or first.away:  # a difference in a file cannot be the cause
            return Verdict(step, problems)
        hints = {mark: self.differences(mark) for mark in reversed(examined) if mark.kind == RESULT}
        for mark, differences in hints.items():
            # The step that wrote the service file may be earlier than the step that starts the service.
            if differences and mark.text == f"file {first.unit}.service":
                step = mark.step
        distinct = dict.fromkeys(hint for differences in hints.values() for hint in differences)
        return Verdict(step, problems, list(distinct))
