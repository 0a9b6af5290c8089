"""Type-checks an expression: every name must be declared and every call must match a signature. Pure.

It stores the type of each node and the overloads of each call in the tree.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from componentbase.cel import types
from componentbase.cel.functions import Functions, Overload
from componentbase.cel.parser import RESERVED
from componentbase.cel.syntax import (
    Bind,
    Call,
    Entry,
    Invalid,
    ListOf,
    Literal,
    Loop,
    Made,
    MapOf,
    Name,
    Node,
    Select,
)
from componentbase.cel.types import BOOL, DYN, ERROR, INT, STRING, Bound, Type
from componentbase.cel.values import Uint

_LITERALS = {
    bool: BOOL,
    int: INT,
    Uint: types.UINT,
    float: types.DOUBLE,
    str: STRING,
    bytes: types.BYTES,
    type(None): types.NULL,
}


@dataclass(frozen=True, slots=True)
class Environment:
    """The names that expressions can use. `named` are types that can be values or create objects."""

    variables: Mapping[str, Type]
    functions: Functions
    named: Mapping[str, Type] = field(default_factory=dict)
    binds: bool = False  # it has the macro `cel.bind`


def check(node: Node, environment: Environment, text: str) -> set[str]:
    """Check an expression. Returns the variables that it uses. Raises Invalid."""
    checker = _Checker(environment)
    checker.visit(node)
    if checker.problems:
        raise Invalid(text, checker.problems)
    for each in checker.seen:
        each.type = checker.bound.resolved(each.type, free=DYN)
    return checker.used


class _Checker:
    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._scopes: list[dict[str, Type]] = []
        self.bound = Bound()
        self.problems: list[tuple[int, str]] = []
        self.seen: list[Node] = []
        self.used: set[str] = set()

    def visit(self, node: Node) -> Type:
        node.type = _VISITS[type(node)](self, node)
        self.seen.append(node)
        return node.type

    def _wrong(self, at: int, problem: str) -> Type:
        if (at, problem) not in self.problems:
            self.problems.append((at, problem))
        return ERROR

    def _expect(self, wanted: Type, node: Node) -> None:
        if not self.bound.fits(node.type, wanted):
            self._wrong(node.at, self._mismatch(wanted, node.type))

    def _mismatch(self, wanted: Type, given: Type) -> str:
        shown = [self.bound.resolved(one, free=DYN).short() for one in (wanted, given)]
        return f"expected type '{shown[0]}' but found '{shown[1]}'"

    # -- names ----------------------------------------------------------------------------------------------

    def _find(self, name: str) -> Name | None:
        """The variable or type with this name."""
        for scope in reversed(self._scopes):
            if name in scope:
                return Name(0, name, type=scope[name])
        if name in self._environment.variables:
            self.used.add(name)
            return Name(0, name, type=self._environment.variables[name])
        if name in self._environment.named:
            one = self._environment.named[name]
            return Name(0, name, one, type=types.type_of(one))
        return None

    def _name(self, node: Name) -> Type:
        found = self._find(node.name)
        if found is None:
            return self._wrong(node.at, f"undeclared reference to '{node.name}' (in container '')")
        node.constant = found.constant
        return found.type

    def _select(self, node: Select) -> Type:
        whole = _dotted(node)
        if whole and not node.test and (found := self._find(whole)) is not None:
            node.name = found
            return found.type
        operand = self.visit(node.operand)
        found_type = self._field(operand, self._spelled(operand, node.field), node.at)
        return BOOL if node.test else found_type

    def _spelled(self, operand: Type, name: str) -> str:
        """The field name as declared. Reserved words can be written without escaping."""
        operand = self.bound.resolved(operand)
        fields = operand.parameters[0].fields if types.is_optional(operand) else operand.fields
        escaped = f"__{name}__"
        return escaped if name in RESERVED and name not in fields and escaped in fields else name

    def _field(self, operand: Type, name: str, at: int) -> Type:
        operand = self.bound.resolved(operand)
        if types.is_optional(operand):
            inner = self._field(operand.parameters[0], name, at)
            return inner if inner == ERROR else types.optional(_unwrapped(inner))
        if operand.kind == "map":
            return operand.parameters[1]
        if operand.kind == "object":
            if operand.open_:
                return DYN
            return operand.fields.get(name) or self._wrong(at, f"undefined field '{name}'")
        if types.is_loose(operand) or operand.kind == "param":
            return DYN
        return self._wrong(at, f"type '{operand.short()}' does not support field selection")

    # -- calls ----------------------------------------------------------------------------------------------

    def _call(self, node: Call) -> Type:
        if node.function == "_?._":
            operand, name = self.visit(node.arguments[0]), node.arguments[1]
            assert isinstance(name, Literal)
            self.visit(name)
            found = self._field(operand, self._spelled(operand, name.value), node.at)
            return found if found == ERROR else types.optional(_unwrapped(found))
        given = [self.visit(argument) for argument in node.arguments]
        if node.target is not None:
            whole = _dotted(node.target)
            if whole and f"{whole}.{node.function}" in self._environment.functions:
                node.function, node.target = f"{whole}.{node.function}", None
            else:
                given.insert(0, self.visit(node.target))
        declared = self._environment.functions.get(node.function)
        if declared is None:
            return self._wrong(node.at, f"undeclared reference to '{node.function}' (in container '')")
        if node.function in ("_&&_", "_||_"):
            node.overloads = declared
            for argument in node.arguments:
                self._expect(BOOL, argument)
            return BOOL
        return self._resolved(node, declared, given)

    def _resolved(self, node: Call, declared: Sequence[Overload], given: list[Type]) -> Type:
        """The type of a call, from the matching overloads. It is `dyn` if they have different results."""
        result: Type | None = None
        fitting = []
        for overload in declared:
            if overload.member != (node.target is not None):
                continue
            *arguments, returned = types.renamed((*overload.arguments, overload.result), self.bound)
            if not self.bound.all_fit(given, arguments):
                continue
            fitting.append(overload)
            returned = self.bound.resolved(returned)
            result = returned if result is None or result == returned else DYN
        node.overloads = fitting
        if result is not None:
            return result
        shown = [self.bound.resolved(one, free=DYN).short() for one in given]
        signature = f"({', '.join(shown)})"
        if node.target is not None:
            signature = f"{shown[0]}.({', '.join(shown[1:])})"
        why = f"found no matching overload for '{node.function}' applied to '{signature}'"
        return self._wrong(node.at, why)

    # -- lists, maps and objects ----------------------------------------------------------------------------

    def _joined(self, before: Type | None, after: Type) -> Type:
        """The common type of two items; `dyn` if they differ."""
        if before is None:
            return after
        return types.more_general(before, after) if self.bound.fits(before, after) else DYN

    def _item(self, entry: Entry) -> Type:
        found = self.visit(entry.value)
        if entry.optional:
            self._expect(types.optional(DYN), entry.value)
            return _unwrapped(self.bound.resolved(found))
        return found

    def _list(self, node: ListOf) -> Type:
        item: Type | None = None
        for entry in node.items:
            item = self._joined(item, self._item(entry))
        return types.list_of(item or self.bound.fresh())

    def _map(self, node: MapOf) -> Type:
        key: Type | None = None
        value: Type | None = None
        for entry in node.entries:
            key = self._joined(key, self.visit(entry.key))
            value = self._joined(value, self._item(entry))
        return types.map_of(key or self.bound.fresh(), value or self.bound.fresh())

    def _made(self, node: Made) -> Type:
        made = self._environment.named.get(node.name)
        root = self._environment.named.get(node.name.partition(".")[0])
        if made is None and root is not None and root.open_:
            made = Type("object", node.name, open_=True)
        if made is None:
            for entry in node.fields:
                self._item(entry)
            return self._wrong(node.at, f"undeclared reference to '{node.name}' (in container '')")
        if made.kind != "object":
            return self._wrong(node.at, f"'{node.name}' is not a message type")
        for entry in node.fields:
            given = self._item(entry)
            wanted = self._field(made, entry.key, entry.at)
            if not self.bound.fits(given, wanted):
                shown = f"'{wanted.short()}' but provided type is '{given.short()}'"
                self._wrong(entry.at, f"expected type of field '{entry.key}' is {shown}")
        return made

    # -- loops ----------------------------------------------------------------------------------------------

    def _loop(self, node: Loop) -> Type:
        over = self.bound.resolved(self.visit(node.over))
        first, second = self._ranged(over, node.over)
        self._scopes.append({node.accumulator: self.visit(node.start)})
        names = (second,) if len(node.variables) == 1 and over.kind != "map" else (first, second)
        self._scopes.append(dict(zip(node.variables, names, strict=False)))
        self.visit(node.condition)
        self._expect(BOOL, node.condition)
        self.visit(node.step)
        self._expect(node.start.type, node.step)
        self._scopes.pop()
        found = self.visit(node.result)
        self._scopes.pop()
        return self.bound.resolved(found)

    def _ranged(self, over: Type, node: Node) -> tuple[Type, Type]:
        """The types of keys and values that a loop iterates over. A list's keys are its indices."""
        if over.kind == "list":
            return INT, over.parameters[0]
        if over.kind == "map":
            return over.parameters[0], over.parameters[1]
        if not types.is_loose(over) and over.kind != "param":
            why = "cannot be range of a comprehension (must be list, map, or dynamic)"
            self._wrong(node.at, f"expression of type '{over.short()}' {why}")
        return DYN, DYN

    def _bind(self, node: Bind) -> Type:
        self._scopes.append({node.variable: self.visit(node.value)})
        found = self.visit(node.result)
        self._scopes.pop()
        return found

    def _literal(self, node: Literal) -> Type:
        return _LITERALS[type(node.value)]


_VISITS: Mapping[type, Callable[[_Checker, Any], Type]] = {
    Bind: _Checker._bind,
    Call: _Checker._call,
    ListOf: _Checker._list,
    Literal: _Checker._literal,
    Loop: _Checker._loop,
    Made: _Checker._made,
    MapOf: _Checker._map,
    Name: _Checker._name,
    Select: _Checker._select,
}


def _unwrapped(one: Type) -> Type:
    return one.parameters[0] if types.is_optional(one) else one


def _dotted(node: Node) -> str:
    """The path `a.b.c` as one name; "" if the node is no plain path."""
    if isinstance(node, Name):
        return node.name
    if isinstance(node, Select) and not node.test and (before := _dotted(node.operand)):
        return f"{before}.{node.field}"
    return ""
