"""Checks the validation rules in a CRD (`x-kubernetes-validations`, KEP-2876). Pure.

Each rule is compiled against its schema. Its worst-case cost is estimated from the limits in the schema.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from apimachinery import field as causes
from apimachinery.errors import Cause
from apiserver.extensions.declarations import REQUEST, Declared
from apiserver.extensions.programs import Compiled, compiled
from apiserver.extensions.structural import EMBEDDED, RULES, Schema
from componentbase.cel.costs import UNBOUNDED, worst_cost
from componentbase.cel.runtime import Program, Unusable

# Limits for the estimated cost of one rule, and of all rules in a schema.
RULE_LIMIT, TOTAL_LIMIT = 10_000_000, 100_000_000
NAMED = 4  # the number of expensive rules in the error message if the total is too high
REASONS = ("FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired")
_ADVICE = (
    "try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and "
    "strings are declared"
)
_BREAK = re.compile(r"[\n\r]")


# -- paths --------------------------------------------------------------------------------------------------

_STEP = re.compile(r"\.(?P<name>[^.\[\]]+)|\['(?P<quoted>(?:[^'\\]|\\.)*)'\]")
_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "'": "'", "\\": "\\"}


def field_path(text: str, schema: Schema, *, quoted: bool = True) -> tuple[str, Schema]:
    """Follow a path of fields in a schema. Raises ValueError.

    Returns the path in the format of error messages, and the schema there.
    """
    at, written, found = 0, "", schema
    while at < len(text):
        step = _STEP.match(text, at)
        if step is None:
            token = re.split(r"(?<=.)[.\[\]]", text[at:])[0]
            raise ValueError(f"expected [ or . but got: {token}")
        if step["name"] is None and not quoted:
            raise ValueError("array notation is not allowed")
        name = step["name"] if step["name"] is not None else _unescaped(step["quoted"])
        properties, rest = found.get("properties"), found.get("additionalProperties")
        if properties and name in properties:
            written, found = f"{written}.{name}" if written else name, properties[name]
        elif not properties and isinstance(rest, Mapping):
            written, found = f"{written}[{name}]", rest
        else:
            raise ValueError("does not refer to a valid field")
        at = step.end()
    return written, found


def _unescaped(text: str) -> str:
    def character(found: re.Match[str]) -> str:
        if found[1] not in _ESCAPES:
            raise ValueError(f"invalid string literal: invalid escape char {found[0]}")
        return _ESCAPES[found[1]]

    return re.sub(r"\\(.)", character, text)


# -- the fields of a rule -----------------------------------------------------------------------------------


def written_causes(schema: Schema, path: str) -> Iterator[Cause]:
    """The problems with rules that can be found without compiling them."""
    for at, rule in enumerate(schema.get(RULES) or ()):
        yield from _written(rule, schema, f"{path}.{RULES}[{at}]")


def _written(rule: Mapping[str, Any], schema: Schema, path: str) -> Iterator[Cause]:
    text, message = rule.get("rule", ""), rule.get("message") or ""
    if not text.strip():
        yield causes.required(f"{path}.rule", "rule is not specified")
    elif message and not message.strip():
        yield causes.invalid(f"{path}.message", message, "must be non-empty if specified")
    elif _BREAK.search(message.strip()):
        yield causes.invalid(f"{path}.message", message, "must not contain line breaks")
    elif _BREAK.search(text.strip()) and not message:
        yield causes.required(f"{path}.message", "message must be specified if rule contains line breaks")
    expression, where = rule.get("messageExpression") or "", rule.get("fieldPath") or ""
    if expression and not expression.strip():
        yield causes.required(f"{path}.messageExpression", "messageExpression must be non-empty if specified")
    if rule.get("reason") is not None and rule["reason"] not in REASONS:
        yield causes.not_supported(f"{path}.reason", rule["reason"], REASONS)
    if where and not where.strip():
        yield causes.invalid(f"{path}.fieldPath", where, "must be non-empty if specified")
    if _BREAK.search(where):
        yield causes.invalid(f"{path}.fieldPath", where, "must not contain line breaks")
    if where:
        try:
            field_path(where, schema)
        except ValueError:
            yield causes.invalid(f"{path}.fieldPath", where, "must be a valid path")


# -- estimated costs ----------------------------------------------------------------------------------------


@dataclass(slots=True)
class Total:
    """The estimated cost of all rules in a schema."""

    cost: int = 0
    rules: list[tuple[int, str]] = field(default_factory=list)

    def add(self, cost: int, path: str) -> None:
        self.cost = min(self.cost + cost, UNBOUNDED)
        if cost >= TOTAL_LIMIT // 100:
            self.rules = sorted([*self.rules, (cost, path)], key=lambda rule: -rule[0])[:NAMED]

    def causes(self, path: str) -> Iterator[Cause]:
        if self.cost <= TOTAL_LIMIT:
            return
        for _, rule in self.rules:
            detail = (
                "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema"
            )
            yield causes.forbidden(rule, detail)
        what = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema"
        yield causes.forbidden(path, _exceeds(what, self.cost, TOTAL_LIMIT))


def _exceeds(what: str, cost: int, limit: int) -> str:
    factor = cost / limit
    shown = "more than 100x" if factor > 100 else f"{factor:.6f}x" if factor < 1.5 else f"{factor:.1f}x"
    return f"{what} exceeds budget by factor of {shown} ({_ADVICE})"


@dataclass(frozen=True, slots=True)
class Place:
    """The position of a rule in a schema.

    `count` is the maximum number of values at this position in one object; None if it is unlimited.
    `uncorrelated` is the path of the list whose items cannot be matched with old ones, so
    `oldSelf` is not available.
    """

    total: Total
    count: int | None = 1
    is_root: bool = True
    uncorrelated: str = ""

    def below(self, schema: Schema) -> Place:
        """The position of a schema's items or fields."""
        factor = _occurs(schema)
        count = None if self.count is None or factor is None else min(self.count * factor, UNBOUNDED)
        return Place(self.total, count, False, self.uncorrelated)


def _occurs(schema: Schema) -> int | None:
    kind, limit = schema.get("type"), ""
    if kind == "object" and schema.get("additionalProperties") is not None:
        limit = "maxProperties"
    elif kind == "array":
        limit = "maxItems"
    if not limit:
        return 1
    found = schema.get(limit)
    return None if found is None else max(int(found), 0)


def compiled_causes(schema: Schema, path: str, place: Place) -> Iterator[Cause]:
    """The errors in the rules of one schema, including costs that are too high."""
    known, rules = compiled(schema, is_root=place.is_root or bool(schema.get(EMBEDDED)))
    if known is None:
        why = "internal error: failed to construct type information for x-kubernetes-validations rules: "
        text = f"Internal error: {why}unable to convert structural schema to CEL declarations"
        yield Cause("InternalError", text, f"{path}.{RULES}")
        return
    count = REQUEST // (known.shortest + 1) if place.count is None else place.count
    for at, (rule, found) in enumerate(zip(schema[RULES], rules, strict=True)):
        yield from _compiled(rule, found, f"{path}.{RULES}[{at}]", known, count, place)


def _compiled(
    rule: Mapping[str, Any], found: Compiled, path: str, known: Declared, count: int, place: Place
) -> Iterator[Cause]:
    uses_old = isinstance(found.rule, Program) and "oldSelf" in found.rule.used
    if isinstance(found.rule, Unusable):
        yield causes.invalid(f"{path}.rule", _shown(rule), str(found.rule))
    else:
        yield from _cost(found.rule, f"{path}.rule", "rule", known, count, place)
        yield from _message(rule, found, path, known, place)
    if uses_old and place.uncorrelated:
        why = "oldSelf cannot be used on the uncorrelatable portion of the schema within"
        yield causes.invalid(f"{path}.rule", rule["rule"], f"{why} {place.uncorrelated}")
    elif not uses_old and rule.get("optionalOldSelf") is not None:
        why = "may not be set if oldSelf is not used in rule"
        yield causes.invalid(f"{path}.optionalOldSelf", rule["optionalOldSelf"], why)


def _cost(
    program: Program, path: str, what: str, known: Declared, count: int, place: Place
) -> Iterator[Cause]:
    cost = min(worst_cost(program.tree, lambda at: known.size(at[1:])) * count, UNBOUNDED)
    place.total.add(cost, path)
    if cost > RULE_LIMIT:
        yield causes.forbidden(path, _exceeds(f"estimated {what} cost", cost, RULE_LIMIT))


def _message(
    rule: Mapping[str, Any], found: Compiled, path: str, known: Declared, place: Place
) -> Iterator[Cause]:
    where = f"{path}.messageExpression"
    if isinstance(found.message, Unusable):
        yield causes.invalid(where, _shown(rule), f"messageExpression {found.message}")
    elif found.message is not None:
        yield from _cost(found.message, where, "messageExpression", known, 1, place)


def _shown(rule: Mapping[str, Any]) -> Mapping[str, Any]:
    """The rule in the format of Kubernetes' error messages."""
    return {
        "Rule": rule.get("rule", ""),
        "Message": rule.get("message") or "",
        "MessageExpression": rule.get("messageExpression") or "",
        "Reason": rule.get("reason"),
        "FieldPath": rule.get("fieldPath") or "",
        "OptionalOldSelf": rule.get("optionalOldSelf"),
    }
