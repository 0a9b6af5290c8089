"""Expressions in the files for authentication and authorization."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any

from componentbase.cel.runtime import Failed, Program, Unusable, environment_of, plain
from componentbase.cel.syntax import Call, Entry, Literal, Name, Node, Select
from componentbase.cel.types import BOOL, DYN, STRING, Type, list_of, map_of

RESOURCE_ATTRIBUTES = ("namespace", "verb", "group", "version", "resource", "subresource", "name")


def _object(name: str, /, **fields: Type) -> Type:
    return Type("object", f"kubernetes.{name}", fields=fields)


# The variables have types, so that a misspelt field is found when the file is read.
_IDENTITY = {"uid": STRING, "groups": list_of(STRING), "extra": map_of(STRING, list_of(STRING))}
_REQUEST = _object(
    "SubjectAccessReviewSpec",
    user=STRING,
    **_IDENTITY,
    resourceAttributes=_object(
        "ResourceAttributes",
        **dict.fromkeys(RESOURCE_ATTRIBUTES, STRING),
        fieldSelector=DYN,
        labelSelector=DYN,
    ),
    nonResourceAttributes=_object("NonResourceAttributes", path=STRING, verb=STRING),
)
VARIABLES = {
    "claims": map_of(STRING, DYN),
    "user": _object("UserInfo", username=STRING, **_IDENTITY),
    "request": _REQUEST,
}


@lru_cache(1024)
def compiled(text: str, variable: str) -> Program:
    """An expression over one variable. Raises Unusable."""
    return Program(text, environment_of({variable: VARIABLES[variable]}))


def evaluate(text: str, variable: str, value: Mapping[str, Any]) -> Any:
    """The value of an expression. Raises Failed."""
    return plain(compiled(text, variable).run({variable: value})[0])


def flaw(text: Any, variable: str, *, is_condition: bool = False) -> str:
    """The fault in an expression, "" if it is valid."""
    if not text or not isinstance(text, str):
        return "an expression is required"
    try:
        program = compiled(text, variable)
    except Unusable as error:
        return str(error)
    if is_condition and program.returns not in (BOOL, DYN):
        return f"must evaluate to bool, not {program.returns}"
    return ""


def reads_claim(text: str, claim: str) -> bool:
    """True if a valid expression has `claims.CLAIM` or `claims.?CLAIM`."""
    if flaw(text, "claims"):
        return False
    for node in _nodes_in(compiled(text, "claims").tree):
        match node:
            case Select(operand=Name(name="claims"), field=name) if name == claim:
                return True
            case Call(function="_?._", arguments=[Name(name="claims"), Literal(value=name)]) if name == claim:
                return True
    return False


def _nodes_in(part: object) -> Iterator[Node]:
    if isinstance(part, Node):
        yield part
        for field in dataclasses.fields(part):
            yield from _nodes_in(getattr(part, field.name))
    elif isinstance(part, Entry):
        yield from _nodes_in([part.key, part.value])
    elif isinstance(part, list | tuple):
        for item in part:
            yield from _nodes_in(item)


__all__ = ["RESOURCE_ATTRIBUTES", "Failed", "evaluate", "flaw", "reads_claim"]
