"""Puts a learner's functions in the place of ours, in this process, and grades them."""

from __future__ import annotations
import __future__

import ast
import contextlib
import functools
import importlib
import inspect
from collections.abc import Iterator

import pytest

from deploy import ROOT
from hardway.labs.exercises import grading, stubs
from hardway.labs.exercises.catalogue import EXERCISES
from scheduler import constraints

FUNCTIONS = {
    name: (exercise, file)
    for exercise in EXERCISES.values()
    for file, names in exercise.functions.items()
    for name in names
}


def source_of(name: str) -> bytes:
    """The file that has this function."""
    return (ROOT / FUNCTIONS[name][1]).read_bytes()


def grade(lab: int) -> grading.Failure | None:
    constraints._tolerates.cache_clear()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(grading, "WALL_FACTOR", 1000)  # the watchdog would end the whole test run
        failures = (grading.grade(EXERCISES[lab], stage) for stage in grading.STAGES)
        return next(filter(None, failures), None)


@contextlib.contextmanager
def replaced(name: str, definition: stubs.Function) -> Iterator[None]:
    """Give a function other code. All that have imported it see the change."""
    _, file = FUNCTIONS[name]
    module = importlib.import_module(file.removesuffix(".py").replace("/", "."))
    function = functools.reduce(getattr, name.split("."), module)
    if inspect.isgeneratorfunction(function):  # its new code must be a generator's too
        definition.body += ast.parse("yield from ()").body
    definition.type_params = []  # or the function's code would be nested in theirs
    compiled = compile(
        ast.Module([definition], []), ROOT / file, "exec", __future__.annotations.compiler_flag
    )
    codes = {each.co_name: each for each in compiled.co_consts if isinstance(each, type(compiled))}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(function, "__code__", codes[definition.name])  # annotations are code too
        yield
    constraints._tolerates.cache_clear()
