"""Runs the validation rules of custom resources (`x-kubernetes-validations`, KEP-2876) on every write.

Rules are compiled once for each CRD. `rules.py` checks them when the CRD is written.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apiserver.extensions.celvalues import Convert, converter
from apiserver.extensions.declarations import has_type
from apiserver.extensions.programs import compiled
from apiserver.extensions.ratcheting import NEVER_RATCHETED, is_unchanged, old_items
from apiserver.extensions.rules import field_path
from apiserver.extensions.structural import EMBEDDED, MISSING, RULES, Schema
from componentbase import features
from componentbase.cel.runtime import LIMIT, Failed, Overspent, Program, Unusable
from componentbase.cel.values import NOTHING, Malformed, Optional

BUDGET = 10 * LIMIT  # the cost limit of all rules together, for one object
MAX_MESSAGE = 5 * 1024
_VALUE_SHOWN_SINCE = 35  # before Kubernetes 1.35, a failed rule showed the type of the value
_OUT_OF_BUDGET = "running out of cost budget, no further validation rules will be run"
_NO_TYPE = "rule compiler initialization error: failed to convert to declType for CEL validation rules"
_NO_OLD_SELF = Malformed("no such attribute(s): oldSelf")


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

    def check(
        self, obj: Any, old: Any = MISSING, path: str = "", *, ratcheting: bool = True
    ) -> Iterator[Cause]:
        """The errors of the rules for an object. `old` is the object that it replaces.

        With `ratcheting`, a rule that an unchanged value violates gives a `field.tolerated` cause.
        """
        if self._root is not None:
            run = _Run(ratcheting=ratcheting)
            with contextlib.suppress(_Stop):
                run.visit(self._root, obj, old, path, None)
            yield from run.causes


def compile_rules(schema: Schema, *, is_root: bool = True) -> Rules:
    """Compile the rules of a schema. A rule that does not compile reports that error when it is run."""
    return Rules(_node(schema, is_root=is_root))


def _node(schema: Schema, *, is_root: bool = False) -> Node | None:
    is_root = is_root or bool(schema.get(EMBEDDED))
    properties = {}
    for name, member in (schema.get("properties") or {}).items():
        node = _node(member)
        if node is not None and has_type(member):
            properties[name] = node
    below = {
        name: _node(schema[name]) if isinstance(schema.get(name), Mapping) else None
        for name in ("items", "additionalProperties")
    }
    if schema.get("type") == "object" and below["items"] is not None:
        below["items"] = _without_type(below["items"])
    rules = tuple(_rules(schema, is_root=is_root)) if schema.get(RULES) else ()
    if not rules and not properties and not any(below.values()):
        return None
    convert = converter(schema, is_root=is_root) if rules else None
    return Node(schema, rules, convert, properties, below["items"], below["additionalProperties"])


def _without_type(items: Node) -> Node:
    """A schema may give `items` to an object. Kubernetes finds no type for them, so their rules fail."""
    rules = (Rule("", None, broken=_NO_TYPE),) if items.rules else ()
    return Node(items.schema, rules, convert=None, properties={}, items=None, rest=None)


def _rules(schema: Schema, *, is_root: bool) -> Iterator[Rule]:
    known, found = compiled(schema, is_root=is_root)
    for at, rule in enumerate(schema[RULES]):
        text = rule.get("rule", "")
        program = found[at].rule if known else Unusable()
        if isinstance(program, Unusable):
            yield Rule(text, None, broken=f"rule compile error: {program}" if known else _NO_TYPE)
            continue
        message = found[at].message if known else None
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


def _field_path(rule: Mapping[str, Any], schema: Schema) -> str:
    """The rule's field path; "" if it is invalid, which earlier versions of this server accepted."""
    with contextlib.suppress(ValueError):
        return field_path(rule.get("fieldPath") or "", schema)[0]
    return ""


@dataclass
class _Pair:
    """A value and the stored one. They are compared only when a rule has failed."""

    value: Any
    old: Any
    schema: Schema

    @cached_property
    def is_unchanged(self) -> bool:
        return is_unchanged(self.value, self.old, self.schema)


class _Run:
    """Runs all rules for one object, and counts their cost."""

    def __init__(self, *, ratcheting: bool) -> None:
        self.causes: list[Cause] = []
        self._left = BUDGET
        self._ratcheting = ratcheting

    def visit(self, node: Node, value: Any, old: Any, path: str, pair: _Pair | None) -> None:
        """Check a value and everything below it.

        `pair` is that of the nearest value around it that has an old one. It decides about ratcheting for
        a value that has none, such as an item of an atomic list.
        """
        if value is None:
            return
        if path in NEVER_RATCHETED:
            pair = None
        elif old is not MISSING and self._ratcheting:
            pair = _Pair(value, old, node.schema)
        if node.rules:
            self._run(node, value, MISSING if old is None else old, path, pair)
        if isinstance(value, dict):
            earlier = old if isinstance(old, dict) else {}
            for name, item in value.items():
                if name in node.properties:
                    where, below = (f"{path}.{name}" if path else name), node.properties[name]
                elif node.rest is not None:
                    where, below = f"{path}[{name}]", node.rest
                else:
                    continue
                self.visit(below, item, earlier.get(name, MISSING), where, pair)
        elif isinstance(value, list) and node.items is not None:
            for at, old_item in enumerate(old_items(value, old, node.schema)):
                self.visit(node.items, value[at], old_item, f"{path}[{at}]", pair)

    def _run(self, node: Node, value: Any, old: Any, path: str, pair: _Pair | None) -> None:
        kind, names = str(node.schema.get("type") or ""), _Names(node.convert, value, old)
        for rule in node.rules:
            if rule.program is None:
                self._wrong(path, kind, rule.broken)
                continue
            if rule.is_transition and old is MISSING and not rule.optional_old:
                continue
            if self._is_violated(rule, names, path, kind):
                cause = self._cause(rule, names, value, path, kind)
                is_ratcheted = not rule.is_transition and pair is not None and pair.is_unchanged
                self.causes.append(field.tolerated(cause) if is_ratcheted else cause)

    def _wrong(self, path: str, kind: str, text: str) -> None:
        self.causes.append(field.invalid(path or "<nil>", kind, text))

    def _is_violated(self, rule: Rule, names: _Names, path: str, kind: str) -> bool:
        """Run a rule. An error is no violation: it is added to the causes, and never ratcheted."""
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
            return False
        self._left -= cost
        if self._left < 0:
            self._wrong(path, kind, f"validation failed due to {_OUT_OF_BUDGET}")
            raise _Stop
        return found is not True

    def _cause(self, rule: Rule, names: _Names, value: Any, path: str, kind: str) -> Cause:
        text = self._message(rule, names) or rule.message.strip() or f"failed rule: {rule.text.strip()}"
        joint = "." if path and rule.field_path else ""
        where = f"{path}{joint}{rule.field_path}" or "<nil>"
        if rule.reason == "FieldValueForbidden":
            return field.forbidden(where, text)
        if rule.reason == "FieldValueRequired":
            return field.required(where, text)
        if features.emulated_minor() < _VALUE_SHOWN_SINCE:
            value = kind  # the tests of operators compare this message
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
    """The variables of a value's rules. Each is converted when the first rule needs it."""

    def __init__(self, convert: Convert | None, value: Any, old: Any) -> None:
        self._convert: Convert = convert or (lambda given: given)
        self._value = value
        self._old = old

    @cached_property
    def _self(self) -> Any:
        return self._convert(self._value)

    @cached_property
    def _old_self(self) -> Any:
        return self._convert(self._old)

    def of(self, rule: Rule) -> Mapping[str, Any]:
        """The variables for one rule."""
        if self._old is MISSING or not (rule.is_transition or rule.message_program):
            return {"self": self._self, "oldSelf": NOTHING if rule.optional_old else _NO_OLD_SELF}
        old = Optional(self._old_self) if rule.optional_old else self._old_self
        return {"self": self._self, "oldSelf": old}
