"""The cases of the graders refuse each wrong solution of `solutions.yaml`, and accept each right one."""

from __future__ import annotations

import ast
import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from hardway.labs.exercises import catalogue, grading, simulation, stubs
from tests.hardway.labs import learner
from tests.support.seeds import sample

pytestmark = pytest.mark.slow

SOLUTIONS = yaml.safe_load(Path(__file__).with_name("solutions.yaml").read_text())


def titles(kind: str) -> list[tuple[str, str]]:
    return [(exercise, title) for exercise, kinds in SOLUTIONS.items() for title in kinds[kind]]


def changed(name: str, change: str | list[str]) -> stubs.Function:
    definition = stubs.find_function(learner.source_of(name), name)
    if isinstance(change, str):
        definition.body = ast.parse(change).body
        return definition
    if ast.get_docstring(definition):
        del definition.body[0]
    source = ast.unparse(definition)
    for old, new in zip(change[::2], change[1::2], strict=True):
        assert old in source
        source = source.replace(old, new)
    return stubs.find_function(source.encode(), definition.name)


@contextlib.contextmanager
def applied(exercise: str, kind: str, title: str) -> Iterator[catalogue.Exercise]:
    with contextlib.ExitStack() as stack:
        for name, change in SOLUTIONS[exercise][kind][title].items():
            stack.enter_context(learner.replaced(name, changed(name, change)))
        yield catalogue.named(exercise)


def test_each_exercise_has_solutions() -> None:
    assert SOLUTIONS.keys() == {exercise.name for exercise in catalogue.EXERCISES.values()}
    assert all(len(kinds["wrong"]) >= 5 and len(kinds["right"]) >= 2 for kinds in SOLUTIONS.values())


@pytest.mark.parametrize(("name", "title"), titles("wrong"))
def test_a_wrong_solution_is_refused(name: str, title: str) -> None:
    with applied(name, "wrong", title) as exercise:
        failure = learner.grade(exercise.lab)
    assert failure is not None
    assert not isinstance(failure.error, NameError | AttributeError), "the solution is out of date"


@pytest.mark.parametrize(("name", "title"), titles("right"))
def test_a_right_solution_passes(name: str, title: str) -> None:
    with applied(name, "right", title) as exercise:
        failure = learner.grade(exercise.lab)
    assert failure is None, grading.describe(failure, "")


@pytest.mark.timeout(600)
@pytest.mark.parametrize("number", sample([0, 1], 1))
def test_right_solutions_run_a_cluster_together(number: int) -> None:
    with contextlib.ExitStack() as stack:
        for name, kinds in SOLUTIONS.items():
            stack.enter_context(applied(name, "right", list(kinds["right"])[number]))
        assert simulation.find_problem(catalogue.named("commit")) is None


@pytest.mark.parametrize(
    ("name", "title"),
    [
        ("vote", "the length of the list is the end of the log"),
        ("commit", "the leader looks for entry N at place N"),
        ("commit", "the term of a compacted entry is compared"),
    ],
)
def test_the_simulation_of_raft_compacts_logs(name: str, title: str) -> None:
    with applied(name, "wrong", title) as exercise:
        assert "seed = " in simulation.find_problem(exercise)
