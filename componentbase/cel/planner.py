"""Converts a checked tree into Python functions.

Each node becomes a function with the frame as its argument. The costs are those of cel-go. If a step's cost
depends on its values, it is checked against the limit before the step. Other costs are only added; the next
loop or checked step notices if they exceed the limit.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from componentbase.cel import operators, types, values
from componentbase.cel.frame import COST, FIRST, Frame, Run, pay
from componentbase.cel.functions import Failed, Overload
from componentbase.cel.libraries import AUTHORIZATION, mark_of
from componentbase.cel.loops import looped
from componentbase.cel.syntax import Bind, Call, Entry, ListOf, Literal, Loop, Made, MapOf, Name, Node, Select
from componentbase.cel.types import Type
from componentbase.cel.values import NOTHING, Malformed, Optional

_LIST, _MAP, _OBJECT = 10, 30, 40  # the costs of creating a list, a map and an object
_SIMPLE = frozenset(("bool", "string", "bytes", "int", "uint", "duration", "timestamp"))
_OF_FIRST_ARGUMENT = (
    "_+_",
    "_-_",
    "_*_",
    "_/_",
    "_%_",
    "-_",
    "_<_",
    "_<=_",
    "_>_",
    "_>=_",
    "size",
    "matches",
)
_UNGUARDED = ("!_", "@in", "_[_]", "_[?_]", "contains", "startsWith", "endsWith")
_OF_WRONG_TYPES = (ArithmeticError, AttributeError, LookupError, TypeError, ValueError)


class Planner:
    def __init__(self, variables: Sequence[str]) -> None:
        self._places = {name: at for at, name in enumerate(variables, FIRST)}
        self.size = FIRST + len(variables)

    def place(self) -> int:
        """Reserve a place in the frame for a variable."""
        self.size += 1
        return self.size - 1

    def within(self, names: Sequence[str], places: Sequence[int], node: Node) -> Run:
        """Plan a node in which the names refer to these places."""
        before = self._places
        self._places = {**before, **dict(zip(names, places, strict=True))}
        try:
            return self.plan(node)
        finally:
            self._places = before

    def plan(self, node: Node) -> Run:
        return _PLANS[type(node)](self, node)

    # -- values ---------------------------------------------------------------------------------------------

    def _literal(self, node: Literal) -> Run:
        value = node.value
        return lambda frame: value

    def _name(self, node: Name) -> Run:
        if node.constant is not None:
            return lambda frame: node.constant
        place = self._places[node.name]

        def run(frame: Frame) -> Any:
            frame[COST] += 1
            value = frame[place]
            if type(value) is Malformed:
                raise Failed(value.why)
            return value

        return run

    def _select(self, node: Select) -> Run:
        if node.name is not None:
            return self._name(node.name)
        operand, field = self.plan(node.operand), node.field
        if node.test:
            return lambda frame: _has(operand(frame), field)

        def run(frame: Frame) -> Any:
            held = operand(frame)
            frame[COST] += 1
            try:
                value = held[field]
            except KeyError, TypeError:
                return _selected(held, field)
            if type(value) is Malformed:
                raise Failed(value.why)
            return value

        return run

    # -- calls ----------------------------------------------------------------------------------------------

    def _call(self, node: Call) -> Run:
        given = [self.plan(each) for each in node.everything()]
        special = _SPECIAL.get(node.function)
        if special is not None:
            return special(*given)
        kinds = [each.type for each in node.everything()]
        if node.function in ("_==_", "_!=_") and kinds[0] == kinds[1] and kinds[0].kind in _SIMPLE:
            text = kinds[0].kind in ("string", "bytes")
            return _compared(given[0], given[1], equal=node.function == "_==_", text=text)
        takes_all = all(one.kind == "param" for one in node.overloads[0].arguments)
        if len(node.overloads) == 1 and (takes_all or not any(map(_is_vague, kinds))):
            return _called(node.overloads[0], given)
        return _dispatched(node.overloads, given)

    # -- lists, maps and objects ----------------------------------------------------------------------------

    def _entries(self, entries: Iterable[Entry]) -> list[tuple[Run, bool]]:
        return [(self._entry(entry), entry.optional) for entry in entries]

    def _entry(self, entry: Entry) -> Run:
        planned = self.plan(entry.value)

        def run_optional(frame: Frame) -> Any:
            value = planned(frame)
            if type(value) is not Optional:
                raise Failed("cannot initialize optional entry from non-optional value")
            return value

        return run_optional if entry.optional else planned

    def _list(self, node: ListOf) -> Run:
        items = self._entries(node.items)

        def run(frame: Frame) -> Any:
            pay(frame, _LIST)
            made = [(item(frame), optional) for item, optional in items]
            return [_present(value, optional) for value, optional in made if not optional or value.present]

        return run

    def _map(self, node: MapOf) -> Run:
        keys = [self.plan(entry.key) for entry in node.entries]
        items = self._entries(node.entries)

        def run(frame: Frame) -> Any:
            pay(frame, _MAP)
            made: dict[Any, Any] = {}
            for key, (item, optional) in zip(keys, items, strict=True):
                name, value = key(frame), item(frame)
                if isinstance(name, (list, dict, float)) or name is None:
                    raise Failed(f"unsupported key type: {operators.kind_of(name)}")
                if name in made:
                    raise Failed(f"Failed with repeated key: {name}")
                if not optional or value.present:
                    made[name] = _present(value, optional)
            return made

        return run

    def _made(self, node: Made) -> Run:
        names, items = [types.unescaped(entry.key) for entry in node.fields], self._entries(node.fields)

        def run(frame: Frame) -> Any:
            pay(frame, _OBJECT)
            made = {
                name: (item(frame), optional) for name, (item, optional) in zip(names, items, strict=True)
            }
            fields = {
                name: _present(value, optional)
                for name, (value, optional) in made.items()
                if not optional or value.present
            }
            return values.Object(node.name, fields)

        return run

    # -- loops ----------------------------------------------------------------------------------------------

    def _loop(self, node: Loop) -> Run:
        places = [self.place() for _ in node.variables]
        parts = [None if part is None else self.within(node.variables, places, part) for part in node.parts]
        return looped(node.macro, self.plan(node.over), places, parts)

    def _bind(self, node: Bind) -> Run:
        value, place = self.plan(node.value), self.place()
        result = self.within((node.variable,), (place,), node.result)

        def run(frame: Frame) -> Any:
            pay(frame, _LIST)
            frame[place] = value(frame)
            return result(frame)

        return run


_PLANS: dict[type, Callable[[Planner, Any], Run]] = {
    Bind: Planner._bind,
    Call: Planner._call,
    ListOf: Planner._list,
    Literal: Planner._literal,
    Loop: Planner._loop,
    Made: Planner._made,
    MapOf: Planner._map,
    Name: Planner._name,
    Select: Planner._select,
}


def _present(value: Any, optional: bool) -> Any:
    return value.value if optional else value


# -- fields -------------------------------------------------------------------------------------------------


def _selected(held: Any, field: str) -> Any:
    if isinstance(held, Optional):
        return _field_of(held, field)
    _refuse_list(held)
    raise Failed(f"no such key: {field}")


def _refuse_list(held: Any) -> None:
    """To ask a list for a field is an error. Null and the scalars merely have none."""
    if isinstance(held, list):
        raise Failed("unsupported index type 'string' in list")


def _field_of(held: Any, field: str) -> Optional:
    """`held.?field`. `held` may be an optional value."""
    if isinstance(held, Optional):
        if not held.present:
            return held
        held = held.value
    if not _has(held, field):
        return NOTHING
    found = held[field]
    return found if isinstance(found, Optional) else Optional(found)


def _has(held: Any, field: str) -> bool:
    if isinstance(held, Optional):
        return _field_of(held, field).present
    if not isinstance(held, dict):
        _refuse_list(held)
        return False
    return operators.within(field, held)


def _optional_select(operand: Run, field: Run) -> Run:
    def run(frame: Frame) -> Any:
        held = operand(frame)
        frame[COST] += 1
        return _field_of(held, field(frame))

    return run


# -- operators that do not always evaluate all operands ------------------------------------------------------


def _decided(stop: bool) -> Callable[[Run, Run], Run]:
    """Plan `&&` (`stop` is False) or `||` (`stop` is True).

    If one side equals `stop`, that is the result, even if the other side is an error.
    """

    def operator(left: Run, right: Run) -> Run:
        def run(frame: Frame) -> Any:
            try:
                found = left(frame)
            except Failed:
                if right(frame) is stop:
                    return stop
                raise
            if found is stop:
                return stop
            other = right(frame)
            if other is not stop and (type(found) is not bool or type(other) is not bool):
                raise Failed("no such overload")
            return bool(other)

        return run

    return operator


def _chosen(test: Run, first: Run, second: Run) -> Run:
    def run(frame: Frame) -> Any:
        found = test(frame)
        if type(found) is not bool:
            raise Failed("no such overload")
        return first(frame) if found else second(frame)

    return run


def _or_value(held: Run, other: Run) -> Run:
    def run(frame: Frame) -> Any:
        found = held(frame)
        if type(found) is not Optional:
            raise Failed("no such overload")
        return found.value if found.present else other(frame)

    return run


def _or(held: Run, other: Run) -> Run:
    def run(frame: Frame) -> Any:
        found = held(frame)
        if type(found) is not Optional:
            raise Failed("no such overload")
        return found if found.present else other(frame)

    return run


_SPECIAL: dict[str, Callable[..., Run]] = {
    "_&&_": _decided(False),
    "_||_": _decided(True),
    "_?_:_": _chosen,
    "_?._": _optional_select,
    "or": _or,
    "orValue": _or_value,
}


# -- calls --------------------------------------------------------------------------------------------------


def _compared(left: Run, right: Run, *, equal: bool, text: bool) -> Run:
    """Compare two values that are known to have the same simple type."""

    def run(frame: Frame) -> bool:
        one, other = left(frame), right(frame)
        frame[COST] += 1
        return (one == other) is equal

    def run_text(frame: Frame) -> bool:
        one, other = left(frame), right(frame)
        try:
            frame[COST] += (min(len(one), len(other)) + 9) // 10
        except TypeError:  # a nullable string is null
            frame[COST] += 1
        return (one == other) is equal

    return run_text if text else run


def _called(overload: Overload, given: Sequence[Run]) -> Run:
    """A call whose overload the type checker has chosen.

    A value may still have another type than it was declared with: it is null, or older than its schema. To
    look at each would be slow, so we do it when Python objects. If the values are right, the bug is ours.
    """
    function = overload.run
    price = overload.price
    if price is None and len(given) == 2:
        first, second = given

        def quick(frame: Frame) -> Any:
            one, other = first(frame), second(frame)
            frame[COST] += 1
            try:
                return function(one, other)
            except (Failed, *_OF_WRONG_TYPES):
                _check_arguments(overload, (one, other))
                raise

        return quick

    def run(frame: Frame) -> Any:
        found = tuple([each(frame) for each in given])
        if None in found:  # some functions would accept it
            _check_arguments(overload, found)
        try:
            pay(frame, price(found) if price else 1)
            return function(*found)
        except _OF_WRONG_TYPES:
            _check_arguments(overload, found)
            raise

    return run


def _check_arguments(overload: Overload, arguments: Sequence[Any]) -> None:
    if not all(map(_accepts, overload.arguments, arguments, strict=False)):
        raise _no_overload(overload.function, arguments)


def _no_overload(function: str, arguments: Sequence[Any]) -> Failed:
    """cel-go's error for arguments of the wrong types. Its words depend on how it binds the function."""
    if function in _OF_FIRST_ARGUMENT and arguments[0] is None:
        return Failed(f"no such overload: {function}")
    if function in _OF_FIRST_ARGUMENT or function in _UNGUARDED:
        return Failed("no such overload")
    kinds = [str(operators.kind_of(argument)).partition("(")[0] for argument in arguments]
    names = ["null_type" if kind == "null" else kind for kind in kinds]
    return Failed(f"no such overload: {function}({', '.join(names)})")


def _is_vague(one: Type) -> bool:
    """True if a value of this type may have another type at run time."""
    return types.is_loose(one) or one.kind == "param" or any(map(_is_vague, one.parameters))


def _dispatched(overloads: Sequence[Overload], given: Sequence[Run]) -> Run:
    """A call that selects the overload by the values of its arguments."""

    def run(frame: Frame) -> Any:
        found = tuple([each(frame) for each in given])
        for overload in overloads:
            if all(map(_accepts, overload.arguments, found, strict=False)):
                pay(frame, overload.price(found) if overload.price else 1)
                return overload.run(*found)
        raise _no_overload(overloads[0].function, found)

    return run


def _accepts(wanted: Type, value: Any) -> bool:
    if wanted.kind in ("param", "dyn"):
        return True
    given = operators.kind_of(value)
    if given.kind == "dyn" or wanted.kind != given.kind or given.name != wanted.name:
        # The authorizer's objects are plain dicts, with a mark.
        return wanted.name.startswith(AUTHORIZATION) and given.kind == "map" and mark_of(wanted) in value
    if given.kind == "list" and wanted.parameters[0].kind != "param":
        return all(_accepts(wanted.parameters[0], item) for item in value)
    return True
