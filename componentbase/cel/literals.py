"""Checks literals in expressions, and defines the objects that mutations create. Pure.

A literal pattern, timestamp or duration must be valid. All items of a literal list must have the same type.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from componentbase.cel import regex, types, values
from componentbase.cel.syntax import Bind, Call, Invalid, ListOf, Literal, Loop, Made, MapOf, Node, Select
from componentbase.cel.types import DYN, STRING, Type

OBJECT, PATCH = "Object", "JSONPatch"
_FIELDS = {"op": STRING, "path": STRING, "from": STRING, "value": DYN}
MADE: Mapping[str, Type] = {
    OBJECT: Type("object", OBJECT, open_=True),
    PATCH: Type("object", PATCH, fields=_FIELDS),
}
_READ: Mapping[str, Callable[[str], object]] = {
    "duration": values.parse_duration,
    "timestamp": values.parse_timestamp,
    "matches": regex.compiled,
}
_MIXED = ("format",)  # functions whose list arguments can have items of any type


def check(node: Node, text: str) -> None:
    """Check all literals of an expression. Raises Invalid."""
    problems = list(dict.fromkeys(_problems(node, mixed=False)))
    if problems:
        raise Invalid(text, problems)


def _problems(node: Node, *, mixed: bool) -> Iterator[tuple[int, str]]:
    if isinstance(node, Call):
        last = node.arguments[-1] if node.arguments else None
        read = _READ.get(node.function)
        if read and isinstance(last, Literal) and isinstance(last.value, str):
            try:
                read(last.value)
            except ValueError:
                yield last.at, f"invalid {node.function} argument"
        mixed = mixed or node.function in _MIXED
    if not mixed and isinstance(node, ListOf):
        yield from _same([entry.value for entry in node.items])
    if not mixed and isinstance(node, MapOf):
        yield from _same([entry.key for entry in node.entries])
        yield from _same([entry.value for entry in node.entries])
    for child in children(node):
        yield from _problems(child, mixed=mixed)


def _same(nodes: list[Node]) -> Iterator[tuple[int, str]]:
    for node in nodes[1:]:
        if not _alike(nodes[0].type, node.type):
            yield node.at, f"expected type '{nodes[0].type.short()}' but found '{node.type.short()}'"
            return


def _alike(one: Type, other: Type) -> bool:
    """True if two items have the same type. An optional item counts as its value's type."""
    first, second = (each.parameters[0] if types.is_optional(each) else each for each in (one, other))
    return first == second


def children(node: Node) -> list[Node]:
    """The child nodes, as written in the expression."""
    if isinstance(node, Select):
        return [node.operand] if node.name is None else []
    if isinstance(node, Call):
        return node.everything()
    if isinstance(node, ListOf):
        return [entry.value for entry in node.items]
    if isinstance(node, MapOf):
        return [part for entry in node.entries for part in (entry.key, entry.value)]
    if isinstance(node, Made):
        return [entry.value for entry in node.fields]
    if isinstance(node, Loop):
        return [node.over, *(part for part in node.parts if part is not None)]
    return [node.value, node.result] if isinstance(node, Bind) else []
