"""Expressions in the files for authentication and authorization."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from componentbase.cel.runtime import Failed, Program, Unusable, environment_of, plain
from componentbase.cel.types import DYN, STRING, map_of

VARIABLES = {"claims": map_of(STRING, DYN), "user": DYN, "request": DYN}


@lru_cache(1024)
def compiled(text: str, variable: str) -> Program:
    """An expression over one variable. Raises Unusable."""
    return Program(text, environment_of({variable: VARIABLES[variable]}))


def evaluate(text: str, variable: str, value: Mapping[str, Any]) -> Any:
    """The value of an expression. Raises Failed."""
    return plain(compiled(text, variable).run({variable: value})[0])


def flaw(text: Any, variable: str) -> str:
    """The fault in an expression, "" if it is valid."""
    if not text or not isinstance(text, str):
        return "an expression is required"
    try:
        compiled(text, variable)
    except Unusable as error:
        return str(error)
    return ""


__all__ = ["Failed", "evaluate", "flaw"]
