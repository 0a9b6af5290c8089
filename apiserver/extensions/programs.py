"""Compiles the expressions in a schema's rules. Pure.

The results are cached, because checking a CRD and serving its versions need the same expressions.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import orjson

from apimachinery.memo import remembered
from apiserver.extensions.declarations import Declared, declared
from apiserver.extensions.structural import RULES, Schema, compact
from componentbase.cel import types
from componentbase.cel.runtime import Environment, Program, Unusable, environment_of
from componentbase.cel.types import Type

KEPT = 4096  # the number of schemas in the cache


@dataclass(frozen=True, slots=True)
class Compiled:
    """The expressions of one rule. Each is a program, or the reason why it cannot be used."""

    rule: Program | Unusable
    message: Program | Unusable | None


def compiled(schema: Schema, *, is_root: bool) -> tuple[Declared | None, tuple[Compiled, ...]]:
    """The schema's declaration and its compiled rules, in order.

    The declaration is None if expressions cannot use the schema.
    """
    return _compiled(orjson.dumps(compact(schema), option=orjson.OPT_SORT_KEYS), is_root)


@remembered(KEPT)
def _compiled(text: bytes, is_root: bool) -> tuple[Declared | None, tuple[Compiled, ...]]:
    schema = orjson.loads(text)
    known = declared(schema, is_root=is_root)
    if known is None:
        return None, ()
    plain = environment_of({"self": known.type, "oldSelf": known.type})
    maybe = environment_of({"self": known.type, "oldSelf": types.optional(known.type)})  # KEP-4008
    rules = schema[RULES]
    return known, tuple(_rule(rule, maybe if rule.get("optionalOldSelf") else plain) for rule in rules)


def _rule(rule: Mapping[str, Any], names: Environment) -> Compiled:
    message = rule.get("messageExpression")
    return Compiled(
        _program(rule.get("rule", ""), names, types.BOOL, "cel expression must evaluate to a bool"),
        _program(message, names, types.STRING, "must evaluate to a string") if message else None,
    )


def _program(text: str, names: Environment, wanted: Type, otherwise: str) -> Program | Unusable:
    try:
        program = Program(text, names)
    except Unusable as error:
        return error
    return program if program.returns == wanted else Unusable(otherwise)
