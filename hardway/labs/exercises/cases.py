"""Building blocks for the exercise graders: test cases, and assertions that name the broken rule."""

from __future__ import annotations

import dataclasses
import inspect
import itertools
import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import cast


class BrokenRule(Exception):
    """Raised when the learner's code breaks the named rule, which is described on the lab's page."""

    def __init__(self, rule: str, finding: str) -> None:
        super().__init__(finding)
        self.rule = rule


def require(rule: str, holds: object, finding: str) -> None:
    if not holds:
        raise BrokenRule(rule, finding)


def expect(rule: str, what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise BrokenRule(rule, f"{what}: {found!r}, must be {wanted!r}")


@dataclasses.dataclass(frozen=True)
class Case:
    """A grader's test case: a check function and its keyword arguments.

    An argument named `rule` is passed to the check but not displayed. It lets each row of a table test a
    different rule.
    """

    check: Callable[..., None]
    inputs: Mapping[str, object]

    def run(self) -> None:
        self.check(**self.inputs)

    @property
    def size(self) -> int:
        return _size(self.inputs)

    def __str__(self) -> str:
        lines = [f"    {name} = {value!r}" for name, value in self.inputs.items() if name != "rule"]
        return "\n".join([inspect.getdoc(self.check) or "", *lines])


def _size(value: object) -> int:
    """Return a size by which to sort test inputs. Fewer items count as smaller, and then lower numbers."""
    if isinstance(value, int):
        return min(abs(value), 9)
    if isinstance(value, Mapping):
        return _size(list(value.values()))
    if isinstance(value, list | tuple):
        return sum(10 + _size(item) for item in value)
    return bool(value)


def as_received[T](value: T) -> T:
    """Copy a value through JSON, as if it had arrived over the network.

    Strings and large numbers stay equal but become new objects, which exposes comparisons with `is`.
    """
    return cast("T", json.loads(json.dumps(value)))


def case(check: Callable[..., None], **inputs: object) -> Case:
    return Case(check, inputs)


def combinations(check: Callable[..., None], **choices: Iterable[object]) -> Iterator[Case]:
    """Yield a test case for every combination of the given argument values."""
    for values in itertools.product(*choices.values()):
        yield Case(check, dict(zip(choices, values, strict=True)))


def sequences[T](items: Sequence[T], longest: int, *, shortest: int = 0) -> list[list[T]]:
    """Return all lists of `shortest` to `longest` of these items, in any order and with repetition."""
    lengths = range(shortest, longest + 1)
    return [list(chosen) for length in lengths for chosen in itertools.product(items, repeat=length)]


def multisets[T](items: Sequence[T], longest: int, *, shortest: int = 0) -> list[list[T]]:
    """Return all lists of `shortest` to `longest` of these items, in the given order and with repetition."""
    lengths = range(shortest, longest + 1)
    choose = itertools.combinations_with_replacement
    return [list(chosen) for length in lengths for chosen in choose(items, length)]
