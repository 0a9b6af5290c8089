"""No command changes anything that it has not declared. `tests/e2e/bystanders` explains the parts."""

from __future__ import annotations

import fnmatch
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import pytest

from tests.e2e.bystanders.declarations import SLICES, Run
from tests.e2e.bystanders.observation import Observation, changed, is_steady, observe
from tests.e2e.bystanders.scene import Scene, built
from tests.support.seeds import sample

pytestmark = [pytest.mark.needs("containerd", "helm"), pytest.mark.timeout(1800), pytest.mark.minutes(5)]
*EARLIER_SLICES, LAST_SLICE = SLICES
PATIENCE = 120.0  # seconds until the declared changes must have happened
AFTERMATH = 3.0  # seconds for the kubelets to report a restart that the last command of a slice caused


def matching(keys: Iterable[str], patterns: str) -> set[str]:
    return {key for key in keys for pattern in patterns.split() if fnmatch.fnmatchcase(key, pattern)}


@dataclass
class Witness:
    """Compares each observation with the previous one, so a later command may get a delayed change."""

    scene: Scene
    seen: Observation

    def watch(self, run: Run) -> Iterator[str]:
        """Run a command, and yield the ways in which it departs from its declaration."""
        expected = run.rootless if self.scene.front and run.rootless is not None else run.code
        for line in run.lines:
            code, said = self.scene.types(line, run.until)
            print(f"$ hardway {line}\n{said[-1500:]}")
            if code != expected and not (run.until and code in (130, -2)):
                yield f"`{line}` exited with {code}, not {expected}: {said.strip()[-300:]}"
        before, deadline = self.seen, time.monotonic() + PATIENCE
        while (missing := self._missing(run, before)) and time.monotonic() < deadline:
            time.sleep(1)
        yield from (f"`{run.line}` did not change {each}" for each in missing)
        yield from self._undeclared(f"`{run.line}`", before, f"{run.changes} {run.may_change}")

    def aftermath(self) -> Iterator[str]:
        time.sleep(AFTERMATH)
        before, self.seen = self.seen, observe(self.scene)
        yield from self._undeclared("one of the last commands", before, "")

    def _missing(self, run: Run, before: Observation) -> list[str]:
        self.seen = observe(self.scene)
        different, missing = changed(before, self.seen), []
        for pattern in run.changes.split():
            keys = matching({*before, *self.seen}, pattern)
            missing += sorted(keys - different) if keys else [pattern]
        restarts = "container/*" in run.changes
        return missing or (["the containers to ready"] if restarts and not is_steady(self.seen) else [])

    def _undeclared(self, culprit: str, before: Observation, declared: str) -> Iterator[str]:
        different = changed(before, self.seen)
        for key in sorted(different - matching(different, declared)):
            yield f"{culprit} changed {key}: {before.get(key)!r:.100} -> {self.seen.get(key)!r:.100}"


@pytest.fixture(scope="module", params=sample(["root", "user"], 1))
def witness(request: pytest.FixtureRequest) -> Iterator[Witness]:
    with built(as_root=request.param == "root") as scene:
        seen = observe(scene)
        expected = (
            "emptydir/notes emptydir/connections volume/data/rows addon/install addon/settings loaded/*"
        )
        assert all(matching(seen, pattern) for pattern in expected.split()), sorted(seen)
        assert is_steady(seen) and seen["pushed/revision-1"] == 200
        yield Witness(scene, seen)


@pytest.mark.parametrize("name", [*sample(EARLIER_SLICES, 3), LAST_SLICE])
def test_commands_change_only_what_they_declare(witness: Witness, name: str) -> None:
    problems = [problem for run in SLICES[name] for problem in witness.watch(run)]
    problems += witness.aftermath()
    assert not problems, "\n".join(problems)
