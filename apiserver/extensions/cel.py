"""Runs the validation rules of custom resources (`x-kubernetes-validations`, KEP-2876) on every write.

Rules are compiled once for each CRD. `rules.py` checks them when the CRD is written.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apiserver.extensions.declarations import Convert, converter
from apiserver.extensions.programs import compiled
from apiserver.extensions.rules import field_path
from apiserver.extensions.structural import EMBEDDED, MISSING, RULES, Schema, correlated
from componentbase.cel.runtime import LIMIT, Failed, Overspent, Program, Unusable, older
from componentbase.cel.types import DYN
from componentbase.cel.values import NOTHING, Optional

BUDGET = 10 * LIMIT  # the cost limit of all rules together, for one object
MAX_MESSAGE = 5 * 1024
_OUT_OF_BUDGET = "running out of cost budget, no further validation rules will be run"


@dataclass(frozen=True, slots=True)
class Rule:
    """A compiled rule.

    `broken` is the reason if it cannot run. An earlier version of this server may have accepted it.
    """

    text: str
    program: Program | None
    message: str = ""
    message_program: Program | None = None
    reason: str = ""
    field_path: str = ""
    is_transition: bool = False
    optional_old: bool = False
    broken: str = ""

    @property
    def shown(self) -> str:
        return self.message.strip() or self.text.strip()


@dataclass(frozen=True, slots=True)
class Node:
    """The rules of a schema and of the schemas below it."""

    schema: Schema
    rules: tuple[Rule, ...]
    convert: Convert | None
    properties: Mapping[str, Node]
    items: Node | None
    rest: Node | None


class _Stop(Exception):
    """No further rules may run for this object."""


class Rules:
    """All rules of a schema, ready to run."""

    def __init__(self, root: Node | None) -> None:
        self._root = root

    def __bool__(self) -> bool:
        return self._root is not None

    def check(self, obj: Any, old: Any = MISSING, *, ratcheting: bool = True) -> Iterator[Cause]:
        """The errors of the rules for an object. `old` is the object that it replaces.

        With `ratcheting`, unchanged values may violate rules.
        """
        if self._root is not None:
            run = _Run(ratcheting=ratcheting)
            with contextlib.suppress(_Stop):
                run.visit(self._root, obj, old, "", unchanged=False)
            yield from run.causes


def compile_rules(schema: Schema, *, is_root: bool = True) -> Rules:
    return Rules(_node(schema, is_root=is_root))


def _node(schema: Schema, *, is_root: bool = False) -> Node | None:
    is_root = is_root or bool(schema.get(EMBEDDED))
    properties = {
        name: node for name, member in (schema.get("properties") or {}).items() if (node := _node(member))
    }
    below = {
        name: _node(schema[name]) if isinstance(schema.get(name), Mapping) else None
        for name in ("items", "additionalProperties")
    }
    rules = tuple(_rules(schema, is_root=is_root)) if schema.get(RULES) else ()
    if not rules and not properties and not any(below.values()):
        return None
    convert = converter(schema, is_root=is_root) if rules else None
    return Node(schema, rules, convert, properties, below["items"], below["additionalProperties"])


def _rules(schema: Schema, *, is_root: bool) -> Iterator[Rule]:
    known, found = compiled(schema, is_root=is_root)
    for at, rule in enumerate(schema[RULES]):
        text, program = rule.get("rule", ""), found[at].rule if known else Unusable("rules need a type")
        if isinstance(program, Unusable):
            program = _older(text, program)
        if isinstance(program, Unusable):
            yield Rule(text, None, broken=str(program))
            continue
        message = found[at].message
        yield Rule(
            text,
            program,
            rule.get("message") or "",
            message if isinstance(message, Program) else None,
            rule.get("reason") or "FieldValueInvalid",
            _field_path(rule, schema),
            "oldSelf" in program.used,
            bool(rule.get("optionalOldSelf")),
        )


def _older(text: str, why: Unusable) -> Program | Unusable:
    """Compile a stored rule without type checks, if possible. `why` is returned if not."""
    try:
        return Program(text, older({"self": DYN, "oldSelf": DYN}))
    except Unusable:
        return why


def _field_path(rule: Mapping[str, Any], schema: Schema) -> str:
    """The rule's field path; "" if it is invalid, which earlier versions of this server accepted."""
    with contextlib.suppress(ValueError):
        return field_path(rule.get("fieldPath") or "", schema)[0]
    return ""


class _Run:
    """Runs all rules for one object, and counts their cost."""

    def __init__(self, *, ratcheting: bool) -> None:
        self.causes: list[Cause] = []
        self._left = BUDGET
        self._ratcheting = ratcheting

    def visit(self, node: Node, value: Any, old: Any, path: str, *, unchanged: bool) -> None:
        """Check a value and everything below it.

        `unchanged`: the value or an object around it has not changed.
        """
        if value is None:
            return
        if old is not MISSING:
            unchanged = self._ratcheting and old == value
        if node.rules:
            self._run(node, value, old, path, unchanged=unchanged)
        if isinstance(value, dict):
            atomic = node.schema.get("x-kubernetes-map-type") == "atomic"
            earlier = old if isinstance(old, dict) and not atomic else {}
            for name, item in value.items():
                if name in node.properties:
                    where, below = (f"{path}.{name}" if path else name), node.properties[name]
                elif node.rest is not None:
                    where, below = f"{path}[{name}]", node.rest
                else:
                    continue
                self.visit(below, item, earlier.get(name, MISSING), where, unchanged=unchanged)
        elif isinstance(value, list) and node.items is not None:
            find = correlated(old, node.schema) if isinstance(old, list) else None
            for at, item in enumerate(value):
                before = find(item) if find else None
                found = MISSING if before is None else before
                self.visit(node.items, item, found, f"{path}[{at}]", unchanged=unchanged)

    def _run(self, node: Node, value: Any, old: Any, path: str, *, unchanged: bool) -> None:
        kind, names = str(node.schema.get("type") or ""), _Names(node.convert, value, old)
        for rule in node.rules:
            if rule.program is None:
                self._wrong(path, kind, f"rule compile error: {rule.broken}")
                continue
            if rule.is_transition and old is MISSING and not rule.optional_old:
                continue
            found = self._evaluated(rule, names, path, kind)
            if found is False and (rule.is_transition or not unchanged):
                self.causes.append(self._cause(rule, names, value, path))

    def _wrong(self, path: str, kind: str, text: str) -> None:
        self.causes.append(field.invalid(path or "<nil>", kind, text))

    def _evaluated(self, rule: Rule, names: _Names, path: str, kind: str) -> Any:
        """The result of a rule; None if it returned an error, which is added to the causes."""
        assert rule.program is not None
        try:
            found, cost = rule.program.run(names.of(rule), LIMIT)
        except Overspent as error:
            why = "no further validation rules will be run due to call cost exceeds limit for rule"
            self._wrong(path, kind, f"'{error}': {why}: {rule.shown}")
            raise _Stop from None
        except Failed as error:
            message = f"{error} evaluating rule: {rule.shown}"
            if str(error).startswith("no such overload"):
                why = (
                    "call arguments did not match a supported operator, function or macro signature for rule"
                )
                message = f"'{error}': {why}: {rule.shown}"
            self._wrong(path, kind, message)
            return None
        self._left -= cost
        if self._left < 0:
            self._wrong(path, kind, f"validation failed due to {_OUT_OF_BUDGET}")
            raise _Stop
        return found

    def _cause(self, rule: Rule, names: _Names, value: Any, path: str) -> Cause:
        text = self._message(rule, names) or rule.message.strip() or f"failed rule: {rule.text.strip()}"
        joint = "." if path and rule.field_path and not rule.field_path.startswith("[") else ""
        where = f"{path}{joint}{rule.field_path}" or "<nil>"
        if rule.reason == "FieldValueForbidden":
            return field.forbidden(where, text)
        if rule.reason == "FieldValueRequired":
            return field.required(where, text)
        whole = isinstance(value, (dict, list))  # too long for the message
        if rule.reason == "FieldValueDuplicate":
            return Cause(rule.reason, "Duplicate value", where) if whole else field.duplicate(where, value)
        if whole:
            return Cause(rule.reason, f"Invalid value: {text}", where)
        return field.invalid(where, value, text)

    def _message(self, rule: Rule, names: _Names) -> str:
        """The result of the message expression; "" if it fails, is too long or has several lines."""
        if rule.message_program is None:
            return ""
        try:
            made, cost = rule.message_program.run(names.of(rule), min(LIMIT, max(self._left, 0)))
        except Failed:
            return ""
        self._left -= cost
        text = made.strip() if isinstance(made, str) else ""
        return "" if "\n" in text or len(text.encode()) > MAX_MESSAGE else text


class _Names:
    """The variables of a value's rules. They are converted when the first rule needs them."""

    def __init__(self, convert: Convert | None, value: Any, old: Any) -> None:
        self._convert: Callable[[Any], Any] = convert or (lambda given: given)
        self._value, self._old = value, old
        self._plain: dict[str, Any] | None = None

    def of(self, rule: Rule) -> Mapping[str, Any]:
        """The variables for one rule.

        Raises Failed if the value cannot be converted, such as an impossible date.
        """
        if self._plain is None:
            try:
                plain = {"self": self._convert(self._value)}
                if self._old is not MISSING:
                    plain["oldSelf"] = self._convert(self._old)
            except (ValueError, TypeError, AttributeError) as error:
                raise Failed(str(error)) from None
            self._plain = plain
        if not rule.optional_old:
            return self._plain
        old = self._plain.get("oldSelf", MISSING)
        return {"self": self._plain["self"], "oldSelf": NOTHING if old is MISSING else Optional(old)}
