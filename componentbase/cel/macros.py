"""Macros: calls that are rewritten before type-checking, such as `has`, loops and `optMap`. Pure.

A loop is stored in two forms: the one of cel-go for type-checking and cost estimates, and the parts that run.
"""

from __future__ import annotations

from collections.abc import Callable

from componentbase.cel.lexer import Unreadable
from componentbase.cel.syntax import Bind, Call, Entry, ListOf, Literal, Loop, MapOf, Name, Node, Select

RESULT = "@result"  # not a valid name, so expressions cannot use it
_SORTED = "@__sortBy_input__"

Macro = Callable[[Node, list[Node], int], Node]


def expanded(name: str, target: Node | None, arguments: list[Node], at: int) -> Node | None:
    """Expand a macro. Returns None for an ordinary call. Raises Unreadable for a wrong argument."""
    if target is None:
        return _has(arguments, at) if name == "has" and len(arguments) == 1 else None
    macro = _MACROS.get((name, len(arguments)))
    return macro(target, arguments, at) if macro else None


def _has(arguments: list[Node], at: int) -> Node:
    (tested,) = arguments
    if not isinstance(tested, Select) or tested.test:
        raise Unreadable(tested.at, "invalid argument to has() macro")
    return Select(at, tested.operand, tested.field, test=True)


def _variable(node: Node) -> str:
    if not isinstance(node, Name):
        raise Unreadable(node.at, "argument must be a simple name")
    return node.name


def _loop(
    macro: str,
    target: Node,
    variables: list[Node],
    at: int,
    start: Node,
    step: Node,
    parts: tuple[Node | None, ...],
    *,
    condition: Node | None = None,
    result: Node | None = None,
) -> Loop:
    names = tuple(_variable(each) for each in variables)
    return Loop(
        at,
        macro,
        target,
        names,
        RESULT,
        start,
        condition or Literal(at, True),
        step,
        result or _so_far(at),
        parts,
    )


def _so_far(at: int) -> Name:
    return Name(at, RESULT)


def _all(target: Node, arguments: list[Node], at: int) -> Node:
    *variables, test = arguments
    condition = Call(at, "@not_strictly_false", [_so_far(at)])
    step = Call(at, "_&&_", [_so_far(at), test])
    return _loop("all", target, variables, at, Literal(at, True), step, (test,), condition=condition)


def _exists(target: Node, arguments: list[Node], at: int) -> Node:
    *variables, test = arguments
    condition = Call(at, "@not_strictly_false", [Call(at, "!_", [_so_far(at)])])
    step = Call(at, "_||_", [_so_far(at), test])
    return _loop("exists", target, variables, at, Literal(at, False), step, (test,), condition=condition)


def _exists_one(target: Node, arguments: list[Node], at: int) -> Node:
    *variables, test = arguments
    counted = Call(at, "_+_", [_so_far(at), Literal(at, 1)])
    step = Call(at, "_?_:_", [test, counted, _so_far(at)])
    result = Call(at, "_==_", [_so_far(at), Literal(at, 1)])
    return _loop("exists_one", target, variables, at, Literal(at, 0), step, (test,), result=result)


def _collected(target: Node, variables: list[Node], at: int, test: Node | None, made: Node) -> Node:
    """A loop that creates a list from the items that pass the test."""
    step: Node = Call(at, "_+_", [_so_far(at), ListOf(at, [Entry(at, None, made)])])
    if test is not None:
        step = Call(at, "_?_:_", [test, step, _so_far(at)])
    return _loop("map", target, variables, at, ListOf(at, []), step, (test, made))


def _map(target: Node, arguments: list[Node], at: int) -> Node:
    variable, *test, made = arguments
    return _collected(target, [variable], at, test[0] if test else None, made)


def _filter(target: Node, arguments: list[Node], at: int) -> Node:
    variable, test = arguments
    return _collected(target, [variable], at, test, Name(variable.at, _variable(variable)))


def _transform_list(target: Node, arguments: list[Node], at: int) -> Node:
    first, second, *test, made = arguments
    return _collected(target, [first, second], at, test[0] if test else None, made)


def _transform_map(target: Node, arguments: list[Node], at: int) -> Node:
    first, second, *test, made = arguments
    key = Name(first.at, _variable(first))
    step: Node = Call(at, "cel.@mapInsert", [_so_far(at), key, made])
    return _mapped("transformMap", target, [first, second], at, test[0] if test else None, step, made)


def _transform_entry(target: Node, arguments: list[Node], at: int) -> Node:
    first, second, *test, made = arguments
    step: Node = Call(at, "cel.@mapInsert", [_so_far(at), made])
    return _mapped("transformMapEntry", target, [first, second], at, test[0] if test else None, step, made)


def _mapped(
    macro: str, target: Node, variables: list[Node], at: int, test: Node | None, step: Node, made: Node
) -> Node:
    if test is not None:
        step = Call(at, "_?_:_", [test, step, _so_far(at)])
    return _loop(macro, target, variables, at, MapOf(at, []), step, (test, made))


def _opt_map(target: Node, arguments: list[Node], at: int) -> Node:
    return _opt_bind(target, arguments, at, lambda made: Call(at, "optional.of", [made]))


def _opt_flat_map(target: Node, arguments: list[Node], at: int) -> Node:
    return _opt_bind(target, arguments, at, lambda made: made)


def _opt_bind(target: Node, arguments: list[Node], at: int, wrap: Callable[[Node], Node]) -> Node:
    variable, made = arguments
    value = Call(at, "value", [], target)
    bound = wrap(Bind(at, _variable(variable), value, made))
    return Call(at, "_?_:_", [Call(at, "hasValue", [], target), bound, Call(at, "optional.none", [])])


def bound(arguments: list[Node], at: int) -> Node:
    """Expand `cel.bind(name, value, result)`. Raises Unreadable."""
    if len(arguments) != 3:
        raise Unreadable(at, "cel.bind() has three arguments")
    return Bind(at, _variable(arguments[0]), arguments[1], arguments[2])


def _sort_by(target: Node, arguments: list[Node], at: int) -> Node:
    """Expand `sortBy`: first create the list of keys, then sort by it."""
    given = Name(at, _SORTED)
    keys = _collected(given, [arguments[0]], at, None, arguments[1])
    return Bind(at, _SORTED, target, Call(at, "@sortByAssociatedKeys", [keys], Name(at, _SORTED)))


_MACROS: dict[tuple[str, int], Macro] = {
    **{("all", count): _all for count in (2, 3)},
    **{("exists", count): _exists for count in (2, 3)},
    **{(name, count): _exists_one for name in ("exists_one", "existsOne") for count in (2, 3)},
    **{("map", count): _map for count in (2, 3)},
    ("filter", 2): _filter,
    **{("transformList", count): _transform_list for count in (3, 4)},
    **{("transformMap", count): _transform_map for count in (3, 4)},
    **{("transformMapEntry", count): _transform_entry for count in (3, 4)},
    ("optMap", 2): _opt_map,
    ("optFlatMap", 2): _opt_flat_map,
    ("sortBy", 2): _sort_by,
}
