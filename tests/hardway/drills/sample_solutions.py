"""The sample solutions in `solutions/DRILL/`, which a model wrote without seeing the drills' checks.

A solution is a script like those of a drill. A line `# on PLACE` starts a step for other hosts. A wrong
solution has a line `# refused: PATTERN`, which must match the failed goal and its output as `GOAL: OUTPUT`.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from hardway.drills import engine
from hardway.drills.schema import Step

STAYS_REFUSED = 10.0  # seconds for which a refusal must last, unless the check calls it final


@dataclass(frozen=True)
class Solution:
    drill: str
    name: str
    steps: tuple[Step, ...]
    refusal: str  # empty for a right solution

    def __str__(self) -> str:
        return f"{self.drill}-{self.name}"


def read(file: Path) -> Solution:
    text = file.read_text()
    first, *rest = re.split(r"^# on (\S+)\n", text, flags=re.MULTILINE)
    steps = (Step(first), *map(Step, rest[1::2], rest[::2], strict=False))
    refusal = re.search(r"^# refused: (.+)", text, re.MULTILINE)
    return Solution(file.parent.name, file.stem, steps, refusal[1] if refusal else "")


def assert_verdict(started: engine.Run, solution: Solution) -> None:
    """Apply a solution. The check must accept a right one, and refuse a wrong one for the expected reason.

    The expected reason shows that the solution has taken effect, so no timeout has to be waited out.
    """
    started.executor.run(solution.steps, solution.name)
    if not solution.refusal:
        assert not (result := started.await_repair()).unmet, result
        return
    result = engine.CheckResult([])

    def other_reason() -> str:
        nonlocal result
        result = started.evaluate()
        assert result.unmet, "the check accepts this solution"
        if re.search(solution.refusal, reason := f"{result.unmet}: {result.output}"):
            return ""
        assert not result.is_final, reason
        return reason

    assert not (reason := engine.wait(other_reason, engine.SETTLE_TIMEOUT)), reason
    assert result.is_final or started.await_repair(STAYS_REFUSED).unmet, "the check accepts it later"


SOLUTIONS = [read(file) for file in sorted(Path(__file__).with_name("solutions").glob("*/*.sh"))]
