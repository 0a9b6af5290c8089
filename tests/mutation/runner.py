"""Runs collected tests in forks: once to learn which lines each one reaches, and then against mutants."""

from __future__ import annotations

import itertools
import json
import sys
from collections import defaultdict
from collections.abc import Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any

import coverage
import pytest

from tests.mutation import sandbox
from tests.mutation.mutants import digest

LONGEST = 120


@dataclass(frozen=True)
class Patch:
    """A mutant: the new code of loaded functions, and the new text of files for other processes."""

    functions: Mapping[FunctionType, CodeType]
    files: Mapping[str, str]


NO_PATCH = Patch({}, {})


class Journal(dict[str, Any]):
    """Results by key. Each is on disk at once, so a run that was stopped goes on where it was."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a+b") as file:
            file.seek(0)
            whole = [line for line in file if line.endswith(b"\n")]
            file.truncate(sum(map(len, whole)))
        super().__init__(map(json.loads, whole))

    def add(self, key: str, value: Any) -> None:
        self[key] = value
        with self.path.open("a") as file:
            file.write(json.dumps([key, value]) + "\n")


@dataclass(frozen=True, eq=False)
class Baseline:
    """A test that passes without a mutant."""

    item: pytest.Item
    version: str
    seconds: float
    lines: Mapping[str, Sequence[int]]
    starts_python: bool  # so it may reach more lines than these


class _Outcome:
    passed = True

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> pytest.TestReport:
        """A report without a traceback, which takes longer to make than most tests run."""
        self.passed &= call.excinfo is None
        outcome = "failed" if call.excinfo else "passed"
        return pytest.TestReport(item.nodeid, ("", 0, ""), {}, outcome, None, call.when)

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self) -> tuple[str, str, str]:
        return "", "", ""


def _run(items: Sequence[pytest.Item]) -> Iterator[bool]:
    items[0].config.pluginmanager.register(outcome := _Outcome())
    for item, following in itertools.pairwise([*items, None]):
        outcome.passed = True
        item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
        yield outcome.passed


class _Trace:
    """Records the lines that each test reaches, and the tests that start another Python process.

    A fixture that several tests share runs only once, so it is recorded under its own name.
    """

    def __init__(self, sources: Sequence[str]) -> None:
        self._paths = {str(Path(path).resolve()): path for path in sources}
        # Coverage compiles each pattern, in each fork. One for each file would take longer than most tests.
        patterns = [f"{package}/*" for package in {path.partition("/")[0] for path in sources}]
        self._tracer = coverage.Coverage(data_file=None, config_file=False, include=patterns)
        self._tracer.set_option("run:disable_warnings", ["no-data-collected"])
        self._tracer.set_option("run:core", "ctrace")  # the default core reports a line only the first time
        self._context = ""
        self._starters: set[str] = set()
        self._tracer.start()
        sys.addaudithook(self._audit)

    def switch(self, context: str) -> None:
        self._context = context
        self._tracer.switch_context(context)

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        command = str(arguments[1]) if event == "subprocess.Popen" else ""
        if event == "os.fork" or "python" in command or sys.prefix in command:
            self._starters.add(self._context)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[Any]) -> Generator[None, object, object]:
        outer = self._context
        if fixturedef.scope != "function":
            self.switch(fixturedef.argname)
        try:
            return (yield)
        finally:
            self.switch(outer)

    def finish(self, items: Sequence[pytest.Item]) -> list[tuple[dict[str, list[int]], bool]]:
        """The lines of each test by file, and whether the test starts Python."""
        self._tracer.stop()
        data, by_context = self._tracer.get_data(), defaultdict(set)
        for file in data.measured_files() & self._paths.keys():
            for line, contexts in data.contexts_by_lineno(file).items():
                for context in contexts:
                    by_context[context].add((self._paths[file], line))
        found = []
        for number, item in enumerate(items):
            own, lines = {str(number), *getattr(item, "fixturenames", ())}, defaultdict(list)
            for path, line in sorted(set().union(*(by_context[context] for context in own))):
                lines[path].append(line)
            found.append((dict(lines), not self._starters.isdisjoint(own)))
        return found


def _measure(items: Sequence[pytest.Item], sources: Sequence[str]) -> list[Any]:
    """The fields of each test's `Baseline` from `seconds` on, or None if the test does not pass."""

    def work(send: sandbox.Send) -> None:
        items[0].config.pluginmanager.register(trace := _Trace(sources))
        trace.switch("0")
        for number, passed in enumerate(_run(items), 1):
            trace.switch(str(number))
            send(passed)
        send(trace.finish(items))

    with sandbox.fork(work) as child:
        times = []
        for _ in items:
            start = child.clock()
            if (passed := child.receive(LONGEST)) is None:
                return [None] * len(items)
            times.append(max(child.clock() - start, 0.001) if passed else None)
        traces = child.receive(LONGEST)
    return [seconds and (seconds, *trace) for seconds, trace in zip(times, traces, strict=True)]


def baselines(items: Sequence[pytest.Item], sources: Sequence[str], journal: Journal) -> Iterator[Baseline]:
    """Measures a file of tests again only if it has changed, or a source file that it reaches."""
    versions = {path: digest(Path(path).read_text()) for path in sources}
    files = defaultdict(list)
    for item in items:
        files[item.nodeid.partition("::")[0]].append(item)
    for file, tests in files.items():
        version = digest(Path(file).read_text(), len(tests))
        if version not in journal or journal[version]["sources"].items() - versions.items():
            print(f"measuring {file}", flush=True)
            found = _measure(tests, sources)
            reached = {path: versions[path] for each in found if each for path in each[1]}
            journal.add(version, {"file": file, "sources": reached, "tests": found})
        found = journal[version]["tests"]
        if None in found:
            print(f"{file}: {found.count(None)} of {len(found)} tests need more than the sandbox has")
        yield from (Baseline(item, version, *each) for item, each in zip(tests, found, strict=True) if each)


def first_failure(tests: Sequence[Baseline], patch: Patch, budget: float) -> tuple[Baseline | None, int]:
    """The first test that fails or hangs, and how many ran. No test starts after `budget` seconds."""

    def work(send: sandbox.Send) -> None:
        for function, code in patch.functions.items():
            function.__code__ = code
        for path, text in patch.files.items():
            sandbox.cover(Path(path), text)
        for passed in _run([test.item for test in tests]):
            send(passed)

    with sandbox.fork(work) as child:
        end = child.clock() + budget
        for count, test in enumerate(tests, 1):
            if not child.receive(3 + 3 * test.seconds):
                return test, count
            if child.clock() > end:
                break
    return None, count
