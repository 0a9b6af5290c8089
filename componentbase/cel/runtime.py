"""Compiles and runs expressions (docs/adr/004-cel.md).

An expression is parsed, type-checked and converted into Python functions. Each run has a cost limit, and
`timeouts.py` limits its time.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from componentbase.cel import libraries, literals, values
from componentbase.cel.checker import Environment, check
from componentbase.cel.frame import FIRST, Exhausted, check_limits
from componentbase.cel.functions import Failed
from componentbase.cel.parser import parse
from componentbase.cel.planner import Planner
from componentbase.cel.syntax import Invalid, Node
from componentbase.cel.timeouts import OutOfTime
from componentbase.cel.types import Type

LIMIT = 1_000_000  # the cost limit of one run, about a tenth of a second


class Unusable(Exception):
    """The expression does not compile. The message gives the reason."""


class Overspent(Failed):
    """The expression was stopped at its limit of cost or time."""


class Program:
    """A compiled expression. `used` are the names of its variables."""

    def __init__(self, text: str, environment: Environment) -> None:
        try:
            self.tree: Node = parse(text, binds=environment.binds)
            self.used = frozenset(check(self.tree, environment, text))
            literals.check(self.tree, text)
            planner = Planner(tuple(environment.variables))
            self._run = planner.plan(self.tree)
        except Invalid as error:
            raise Unusable(f"compilation failed: {error}") from None
        except RecursionError:
            raise Unusable("compilation failed: the expression is nested too deeply") from None
        self.returns = self.tree.type
        self._variables = tuple(environment.variables)
        self._size = planner.size

    def run(self, given: Mapping[str, Any], limit: int = LIMIT) -> tuple[Any, int]:
        """Run the expression. Returns its value and its cost.

        Raises Failed. Any other exception is a bug of ours, and must not look like a fault of the expression.
        """
        frame: list[Any] = [0, 0, limit, *(None for _ in range(FIRST, self._size))]
        for at, name in enumerate(self._variables, FIRST):
            frame[at] = _given(given, name)
        try:
            check_limits(frame)
            return self._run(frame), frame[0]
        except Exhausted:
            raise Overspent("operation cancelled: actual cost limit exceeded") from None
        except OutOfTime:
            raise Overspent("operation cancelled: time limit exceeded") from None
        except RecursionError:
            raise Failed("the expression is nested too deeply") from None


def result_type(text: str, environment: Environment) -> Type:
    """The type of an expression's value. Raises Invalid."""
    try:
        tree = parse(text)
        check(tree, environment, text)
        literals.check(tree, text)
    except RecursionError:
        raise Invalid(text, [(0, "the expression is nested too deeply")]) from None
    return tree.type


def _given(given: Mapping[str, Any], name: str) -> Any:
    """The value of a variable. For a dotted name such as `a.b`, it may be a field of `a`."""
    if name in given:
        return given[name]
    first, _, rest = name.partition(".")
    return (given.get(first) or {}).get(rest) if rest else None


def plain(value: Any) -> Any:
    """Convert the value of an expression to JSON values."""
    return values.plain(value)


def environment_of(variables: Mapping[str, Type], *, patches: bool = False) -> Environment:
    """The environment with these variables and all libraries. `patches` adds the types for mutations."""
    functions = libraries.PATCHES if patches else libraries.FUNCTIONS
    return Environment(variables, functions, libraries.MADE if patches else libraries.NAMED)


__all__ = [
    "LIMIT",
    "Environment",
    "Failed",
    "Invalid",
    "Overspent",
    "Program",
    "Unusable",
    "environment_of",
    "plain",
    "result_type",
]
