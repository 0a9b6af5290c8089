"""The nodes of a YAML or JSON document, which know their line and their spelling."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


class Invalid(ValueError):
    """A flaw of a file. `where` is a path such as `hosts[2].name`. Without `line`, the path gives it.

    `in_go` is the message of Go's library for this flaw, which the API returns.
    """

    def __init__(self, where: str, problem: str, line: int = 0, in_go: str = "") -> None:
        super().__init__(f"{where}: {problem}" if where else problem)
        self.where, self.line, self.in_go = where, line, in_go or problem


@dataclass(slots=True)  # a frozen one would take three times as long to create
class Node:
    """A scalar, a list of nodes, or a dict of nodes. The line of a dict's member is that of its key."""

    value: Any
    line: int = 0
    text: str = ""  # a scalar as it is written
    in_braces: bool = False
    is_literal: bool = False  # a scalar after `|`, whose lines are the next lines of the file

    @classmethod
    def of(cls, value: Any) -> Node:
        """The node for a value that comes from no file."""
        if isinstance(value, Mapping):
            return cls({str(key): cls.of(each) for key, each in value.items()})
        if isinstance(value, list | tuple):
            return cls([cls.of(each) for each in value])
        return cls(value, text="null" if value is None else str(value))

    def plain(self) -> Any:
        """The value without nodes."""
        if isinstance(self.value, dict):
            return {key: each.plain() for key, each in self.value.items()}
        return [each.plain() for each in self.value] if isinstance(self.value, list) else self.value

    def line_of(self, where: str) -> int:
        """The line of the field with this path, or of the nearest one above it that is there."""
        where = where.removeprefix(".")
        index = re.match(r"\[(\d+)\]", where)
        if isinstance(self.value, list) and index and int(index[1]) < len(self.value):
            return int(self.value[int(index[1])].line_of(where[index.end() :]))
        if isinstance(self.value, dict):
            keys = [key for key in self.value if where == key or where.startswith((f"{key}.", f"{key}["))]
            if keys:
                key = max(keys, key=len)
                return int(self.value[key].line_of(where[len(key) :]))
        return self.line
