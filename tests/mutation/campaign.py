"""The pytest plugin that tries a sample of mutants in place of the usual run."""

from __future__ import annotations

import functools
import gc
import importlib
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import FunctionType

import pytest
from hypothesis import Phase, given, settings, strategies

from tests.mutation import mutants, runner
from tests.mutation.mutants import Mutant
from tests.mutation.runner import Baseline, Journal


@dataclass(eq=False)
class Campaign:
    sample: Sequence[Mutant]
    sources: Sequence[str]
    state: Path
    budget: float
    survivors: list[Mutant] = field(default_factory=list)
    kills: Counter[tuple[str, str, str]] = field(default_factory=Counter)

    def pytest_sessionstart(self) -> None:
        """Nobody reads a failing example here, so it need not be shrunk."""
        settings.register_profile("mutation", settings(), phases=[Phase.explicit, Phase.generate])
        settings.load_profile("mutation")

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("some tests cannot be collected")
        functions = _load({mutant.path for mutant in self.sample})
        reaching = defaultdict(list)
        passing = list(
            runner.baselines(session.items, self.sources, Journal(self.state / "coverage-2.jsonl"))
        )
        if not passing:
            raise session.Interrupted("no test passes in the sandbox")
        for test in passing:
            for path, lines in test.lines.items():
                for line in lines:
                    reaching[path, line].append(test)
        results = Journal(self.state / "results-2.jsonl")
        gc.freeze()
        for number, mutant in enumerate(self.sample, 1):
            line = max(each for each in _lines_with_code(mutant.source) if each <= mutant.line)
            tests = reaching[mutant.path, line] or _may_reach(mutant, passing)
            killer, count = self._result(mutant, tests, functions[mutant.path], results)
            self.kills[mutant.path, mutant.function, killer] += 1
            if not killer:
                self.survivors.append(mutant)
                text = f"{mutant.path}:{mutant.line}: {mutant.change()} passes {count} of {len(tests)} tests"
                print(f"[{number}/{len(self.sample)}] {text}", flush=True)
        return True

    def _result(
        self, mutant: Mutant, tests: list[Baseline], functions: list[FunctionType], results: Journal
    ) -> tuple[str, int]:
        """A kill holds until its file of tests changes, and a survival until any of the tests do."""
        key = f"{mutant.name}:{mutants.digest(mutant.source)}"
        versions = {test.version for test in tests}
        attempt = mutants.digest(sorted(versions), self.budget)
        if key not in results or results[key][0] not in {attempt, *versions}:
            patch = runner.Patch(mutants.replacements(mutant, functions), {mutant.path: mutant.mutated()})
            killer, count = self._try(self._ordered(mutant, tests), patch)
            results.add(key, (killer.version, killer.item.nodeid, count) if killer else (attempt, "", count))
        return results[key][1:]

    def _ordered(self, mutant: Mutant, tests: list[Baseline]) -> list[Baseline]:
        """The cheapest first. The cases of a test function add up, so its many seeds hold up no other."""
        spent, turns = Counter[str](), {}
        for test in sorted(tests, key=functools.partial(self._cost, mutant)):
            function = test.item.nodeid.partition("[")[0]
            turns[test] = spent[function] = spent[function] + self._cost(mutant, test)
        return sorted(tests, key=turns.__getitem__)

    def _cost(self, mutant: Mutant, test: Baseline) -> float:
        """A test comes early if it is quick, runs little other code, or has killed in this function."""
        kills = self.kills[mutant.path, mutant.function, test.item.nodeid]
        share = (len(test.lines.get(mutant.path, ())) + 1) / (sum(map(len, test.lines.values())) + 1)
        return test.seconds / share / 10**kills

    def _try(self, tests: list[Baseline], patch: runner.Patch) -> tuple[Baseline | None, int]:
        """A failure counts if the test, run alone, fails again with the mutant and passes without it."""
        while tests:
            test, count = runner.first_failure(tests, patch, self.budget)
            if test is None or (_passes_alone(test) and runner.first_failure([test], patch, 0)[0]):
                return test, count
            tests.remove(test)
        return None, 0


def _may_reach(mutant: Mutant, tests: Sequence[Baseline]) -> list[Baseline]:
    """The tests that may run the mutant in another process: their file names the mutant's package."""
    package = mutant.path.rpartition("/")[0].replace("/", ".")
    return [test for test in tests if test.starts_python and package in _text(test.item.path)]


@functools.cache
def _text(path: Path) -> str:
    return path.read_text()


@functools.cache
def _passes_alone(test: Baseline) -> bool:
    return runner.first_failure([test], runner.NO_PATCH, 0)[0] is None


@functools.cache
def _lines_with_code(source: str) -> set[int]:
    codes = mutants.codes(compile(source, "", "exec"))
    return {line for code in codes for _, _, line in code.co_lines() if line}


def _load(paths: set[str]) -> dict[str, list[FunctionType]]:
    """Import the files, and find their functions."""
    files = {importlib.import_module(path[:-3].replace("/", ".")).__file__: path for path in paths}
    # Hypothesis builds its tables of characters in its first test. The forks need not repeat that.
    given(strategies.text(), strategies.integers())(lambda text, number: None)()
    gc.unfreeze()
    found = defaultdict(list)
    for each in gc.get_objects():
        if type(each) is FunctionType and each.__code__.co_filename in files:
            found[files[each.__code__.co_filename]].append(each)
    gc.freeze()
    return found
