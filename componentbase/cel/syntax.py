"""The syntax tree of an expression. Only the checker changes it: it adds types and overloads.

Nodes are compared by identity, because a macro can use one part of an expression several times.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from componentbase.cel.functions import Overload
from componentbase.cel.types import ERROR, Type


@dataclass(slots=True, eq=False)
class Node:
    at: int  # the position in the text, in characters
    type: Type = field(default=ERROR, kw_only=True)


@dataclass(slots=True, eq=False)
class Literal(Node):
    value: Any


@dataclass(slots=True, eq=False)
class Name(Node):
    name: str
    constant: Type | None = None  # the type, if the name is a type


@dataclass(slots=True, eq=False)
class Select(Node):
    """`operand.field` or `has(operand.field)`. `name` is set if the whole path is a variable or type."""

    operand: Node
    field: str
    test: bool = False
    name: Name | None = None


@dataclass(slots=True, eq=False)
class Call(Node):
    """A function call. Operators are functions as well: `_+_`, `_[_]`, `_?_:_`."""

    function: str
    arguments: list[Node]
    target: Node | None = None
    overloads: Sequence[Overload] = ()

    def everything(self) -> list[Node]:
        """The target, if any, and the arguments."""
        return self.arguments if self.target is None else [self.target, *self.arguments]


@dataclass(slots=True, eq=False)
class Entry:
    """An item of a list, an entry of a map, or a field of an object. For a field, `key` is its name."""

    at: int
    key: Any
    value: Node
    optional: bool = False


@dataclass(slots=True, eq=False)
class ListOf(Node):
    items: list[Entry]


@dataclass(slots=True, eq=False)
class MapOf(Node):
    entries: list[Entry]


@dataclass(slots=True, eq=False)
class Made(Node):
    """An object: `Name{field: value}`."""

    name: str
    fields: list[Entry]


@dataclass(slots=True, eq=False)
class Loop(Node):
    """A macro over a list or map. `step` is repeated for each item while `condition` is true.

    The type check and the cost estimate use `start` to `result`. At run time, `macro` and `parts` are used.
    """

    macro: str
    over: Node
    variables: tuple[str, ...]
    accumulator: str
    start: Node
    condition: Node
    step: Node
    result: Node
    parts: tuple[Node | None, ...]


@dataclass(slots=True, eq=False)
class Bind(Node):
    """The expression `result`, in which `variable` has the value `value`."""

    variable: str
    value: Node
    result: Node


class Invalid(Exception):
    """The expression is invalid. The message has cel-go's text and layout."""

    def __init__(self, text: str, problems: Sequence[tuple[int, str]]) -> None:
        ordered = sorted(enumerate(problems), key=lambda item: (item[1][0], item[0]))
        super().__init__("\n".join(_shown(text, at, problem) for _, (at, problem) in ordered))


def _shown(text: str, at: int, problem: str) -> str:
    start = text.rfind("\n", 0, at) + 1
    row, column = text.count("\n", 0, at) + 1, at - start
    line = text[start:].split("\n", 1)[0].replace("\t", " ")
    return f"ERROR: <input>:{row}:{column + 1}: {problem}\n | {line}\n | {'.' * column}^"
