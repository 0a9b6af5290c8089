"""Estimates the worst-case cost of an expression before it runs. Pure.

It follows cel-go's estimate, with Kubernetes' functions. Sizes come from literals and from the limits in a
schema, which are looked up by path. A value without a limit counts as 2^64. Kubernetes rejects CRDs by
these numbers, so they must be equal to its own.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from componentbase.cel import types
from componentbase.cel.functions import Overload
from componentbase.cel.operators import PATTERN_STEP, TEXT_STEP
from componentbase.cel.syntax import Bind, Call, ListOf, Literal, Loop, Made, MapOf, Name, Node, Select
from componentbase.cel.types import Type
from componentbase.cel.values import Uint

UNBOUNDED = (1 << 64) - 1
LIST_COST, MAP_COST, OBJECT_COST = 10, 30, 40
NAME_PATTERN = 128  # the assumed length of a named format's pattern
_SCALARS = frozenset(("bool", "double", "duration", "int", "timestamp", "uint"))
_TEXTS = frozenset(("bytes", "string"))
ITEMS, INDICES, VALUES, KEYS = "@items", "@indices", "@values", "@keys"

Path = tuple[str, ...]
Sizes = Callable[[Path], int | None]


class Size(NamedTuple):
    least: int
    most: int

    def plus(self, other: Size) -> Size:
        return Size(_bounded(self.least + other.least), _bounded(self.most + other.most))

    def times(self, other: Size) -> Size:
        return Size(_bounded(self.least * other.least), _bounded(self.most * other.most))

    def joined(self, other: Size) -> Size:
        return Size(min(self.least, other.least), max(self.most, other.most))


class Entries(NamedTuple):
    """The sizes of keys and values in a list or map that the expression creates."""

    kind: str
    key: Size
    value: Size


class Local(NamedTuple):
    path: Path
    size: Size | None
    entries: Entries | None


UNKNOWN, ONE = Size(0, UNBOUNDED), Size(1, 1)


def _bounded(value: int) -> int:
    return min(value, UNBOUNDED)


def scaled(value: int, factor: float) -> int:
    """Multiply and round up. Uses floats, as cel-go does."""
    found = float(value) * factor
    return UNBOUNDED if found >= 2.0**64 else math.ceil(found)


def worst_cost(tree: Node, sizes: Sizes) -> int:
    """The worst-case cost. `sizes` returns the maximum size of a value by its path."""
    return _Estimate(sizes).cost(tree)


class _Estimate:
    def __init__(self, sizes: Sizes) -> None:
        self._sizes = sizes
        self._paths: dict[int, Path] = {}
        self._known: dict[int, Size] = {}
        self._entries: dict[int, Entries] = {}
        self._locals: dict[str, Local] = {}

    def cost(self, node: Node) -> int:
        return _bounded(_COSTS[type(node)](self, node))

    # -- sizes ----------------------------------------------------------------------------------------------

    def path(self, node: Node) -> Path:
        if isinstance(node, Name) and node.name in self._locals:
            return self._locals[node.name].path
        return self._paths.get(id(node), ())

    def found_size(self, node: Node) -> Size | None:
        if id(node) in self._known:
            return self._known[id(node)]
        if (written := _written_size(node)) is not None:
            return Size(written, written)
        path = self.path(node)
        if path and (most := self._sizes(path)) is not None:
            self._known[id(node)] = Size(0, most)
            return self._known[id(node)]
        if _is_scalar(node.type):
            return ONE
        local = self._locals.get(node.name) if isinstance(node, Name) else None
        return local.size if local else None

    def size(self, node: Node) -> Size:
        return self.found_size(node) or UNKNOWN

    def item_size(self, node: Node) -> Size:
        """The maximum size of a list's items, from the schema."""
        path = self.path(node)
        most = self._sizes((*path, ITEMS)) if path else None
        return UNKNOWN if most is None else Size(0, most)

    def entries(self, node: Node) -> Entries | None:
        if id(node) in self._entries:
            return self._entries[id(node)]
        local = self._locals.get(node.name) if isinstance(node, Name) else None
        return local.entries if local else None

    def keep(self, node: Node, size: Size | None = None, entries: Entries | None = None) -> None:
        if size is not None:
            self._known[id(node)] = size
        if entries is not None:
            self._entries[id(node)] = entries

    # -- names and fields -----------------------------------------------------------------------------------

    def _literal(self, node: Literal) -> int:
        return 0

    def _name(self, node: Name) -> int:
        local = self._locals.get(node.name)
        self._paths[id(node)] = local.path if local else (node.name,)
        return 1

    def _select(self, node: Select) -> int:
        if node.name is not None:
            return 1
        total = self.cost(node.operand)
        if node.test:
            return total
        self._paths[id(node)] = (*self.path(node.operand), node.field)
        return total + (node.operand.type.kind in ("map", "object", "param"))

    # -- lists, maps and objects ----------------------------------------------------------------------------

    def _list(self, node: ListOf) -> int:
        total, item = LIST_COST, None
        for entry in node.items:
            total += self.cost(entry.value)
            size = self.size(entry.value)
            item = size if item is None else item.joined(size)
        self.keep(node, entries=Entries("list", ONE, item or Size(0, 0)))
        return total

    def _map(self, node: MapOf) -> int:
        total, key, value = MAP_COST, None, None
        for entry in node.entries:
            total += self.cost(entry.key) + self.cost(entry.value)
            one, other = self.size(entry.key), self.size(entry.value)
            key, value = key.joined(one) if key else one, value.joined(other) if value else other
        self.keep(node, entries=Entries("map", key or Size(0, 0), value or Size(0, 0)))
        return total

    def _made(self, node: Made) -> int:
        return OBJECT_COST + sum(self.cost(entry.value) for entry in node.fields)

    # -- loops ----------------------------------------------------------------------------------------------

    def _loop(self, node: Loop) -> int:
        total = self.cost(node.over) + self.cost(node.start)
        outer = self._locals
        accumulator = Local(self.path(node.start), self.found_size(node.start), self.entries(node.start))
        self._locals = {**outer, node.accumulator: accumulator}
        within = self._locals
        self._locals = {**within, **self._variables(node)}
        step = self.cost(node.condition) + self.cost(node.step)
        made = self.entries(node.step)
        self._locals = within
        total += self.cost(node.result)
        self._locals = outer
        count = self.size(node.over)
        if isinstance(node.start, (ListOf, MapOf)):
            self.keep(node, count, made)
        else:
            self.keep(node, self.found_size(node.start))
        return total + _bounded(count.most * _bounded(step))

    def _variables(self, node: Loop) -> dict[str, Local]:
        entries, path = self.entries(node.over), self.path(node.over)
        is_list = (entries.kind if entries else node.over.type.kind) == "list"
        key = Local((*path, INDICES if is_list else KEYS), entries.key if entries else None, None)
        value = Local((*path, ITEMS if is_list else VALUES), entries.value if entries else None, None)
        if len(node.variables) == 1:
            return {node.variables[0]: value if is_list else key}
        return {node.variables[0]: key, node.variables[1]: value}

    def _bind(self, node: Bind) -> int:
        total = LIST_COST + self.cost(node.value)
        outer = self._locals
        bound = Local(self.path(node.value), self.found_size(node.value), self.entries(node.value))
        self._locals = {**outer, node.variable: bound}
        total += self.cost(node.result)
        size, entries = self.found_size(node.result), self.entries(node.result)
        self._locals = outer
        self.keep(node, size, entries)
        return total

    # -- calls ----------------------------------------------------------------------------------------------

    def _call(self, node: Call) -> int:
        given = [self.cost(argument) for argument in node.arguments]
        if node.function == "dyn":
            self.keep(node, self.found_size(node.arguments[0]), self.entries(node.arguments[0]))
            return 1 + given[0]
        before = self.cost(node.target) if node.target is not None else 0
        if node.function in ("_&&_", "_||_"):
            return before + sum(given)
        if node.function == "_?_:_":
            self._choose(node)
            return given[0] + max(given[1:])
        most, result = 0, None
        for overload in node.overloads:
            cost, size = _called(self, node, overload)
            most = max(most, cost)
            if size is not None:
                result = size if result is None else result.joined(size)
            if node.function == "_[_]" and overload.arguments[0].kind in ("list", "map"):
                result = self._indexed(node, overload.arguments[0].kind)
        self.keep(node, result or self.found_size(node))
        return before + sum(given) + most

    def _choose(self, node: Call) -> None:
        _, first, second = node.arguments
        self.keep(node, self.size(first).joined(self.size(second)), self.joined_entries(first, second))

    def joined_entries(self, first: Node, second: Node) -> Entries | None:
        one, other = self.entries(first), self.entries(second)
        if one is None or other is None:
            return None
        return Entries(one.kind, one.key.joined(other.key), one.value.joined(other.value))

    def _indexed(self, node: Call, kind: str) -> Size | None:
        held = node.arguments[0]
        self._paths[id(node)] = (*self.path(held), ITEMS if kind == "list" else VALUES)
        entries = self.entries(held)
        return entries.value if entries else None


_COSTS: Mapping[type, Callable[[_Estimate, Any], int]] = {
    Bind: _Estimate._bind,
    Call: _Estimate._call,
    ListOf: _Estimate._list,
    Literal: _Estimate._literal,
    Loop: _Estimate._loop,
    Made: _Estimate._made,
    MapOf: _Estimate._map,
    Name: _Estimate._name,
    Select: _Estimate._select,
}


def _written_size(node: Node) -> int | None:
    """The size of a literal value; None for other nodes."""
    if isinstance(node, Literal):
        return len(node.value) if isinstance(node.value, (str, bytes)) else 1
    if isinstance(node, ListOf):
        return len(node.items)
    return len(node.entries) if isinstance(node, MapOf) else None


def _is_scalar(one: Type) -> bool:
    return one.kind in _SCALARS or (types.is_optional(one) and _is_scalar(one.parameters[0]))


# -- functions ----------------------------------------------------------------------------------------------

Found = tuple[int, Size | None]
Function = Callable[[_Estimate, Call], Found]


def _called(estimate: _Estimate, node: Call, overload: Overload) -> Found:
    """The cost of one overload without its arguments, and the size of its result if known."""
    kinds = [one.kind for one in overload.arguments]
    if node.function == "@in" and kinds[1] == "list":
        return estimate.size(node.arguments[1]).most, None
    if node.function == "_+_" and kinds[0] in ("bytes", "list", "string"):
        return _added(estimate, node, kinds[0])
    if node.function in _CONTAINMENT_COSTS:
        parsing = _argument(estimate, node)[0] if kinds[1] == "string" else 0
        return _CONTAINMENT_COSTS[node.function] + parsing, None
    found = _FUNCTIONS.get(node.function) or _BY_KIND.get((node.function, kinds[0] if kinds else ""))
    return found(estimate, node) if found else (1, None)


def _added(estimate: _Estimate, node: Call, kind: str) -> Found:
    one, other = node.arguments
    size = estimate.size(one).plus(estimate.size(other))
    estimate.keep(node, entries=estimate.joined_entries(one, other))
    return 1 if kind == "list" else scaled(size.most, TEXT_STEP), size


def _equal(estimate: _Estimate, node: Call) -> Found:
    one, other = node.arguments
    if node.function == "_==_" and one.type == other.type and one.type.name:
        if one.type.name in _QUICK:
            return 1, None
        if one.type.name == "kubernetes.NamedFormat":
            return 7, None
    return scaled(min(estimate.size(one).most, estimate.size(other).most), TEXT_STEP), None


_QUICK = frozenset(("net.IP", "net.CIDR", "kubernetes.Quantity", "kubernetes.Semver", "kubernetes.URL"))


def _through(estimate: _Estimate, node: Call) -> Found:
    """The cost of reading the target completely. The result has the same size."""
    size = estimate.size(node.everything()[0])
    return scaled(size.most, TEXT_STEP), size


def _argument(estimate: _Estimate, node: Call) -> Found:
    return scaled(estimate.size(node.arguments[0]).most, TEXT_STEP), None


def _argument_twice(estimate: _Estimate, node: Call) -> Found:
    return scaled(estimate.size(node.arguments[0]).most, 2 * TEXT_STEP), None


def _product(estimate: _Estimate, node: Call) -> Found:
    held, part = (estimate.size(one).most for one in node.everything())
    return _bounded(scaled(held, TEXT_STEP) * scaled(part, TEXT_STEP)), None


def _searched(estimate: _Estimate, node: Call) -> Found:
    held, pattern = (estimate.size(one) for one in node.everything()[:2])
    cost = scaled(_bounded(held.most + 1), TEXT_STEP) * scaled(pattern.most, PATTERN_STEP)
    return _bounded(cost), None if node.function == "matches" else Size(0, held.most)


def _validated(estimate: _Estimate, node: Call) -> Found:
    read = scaled(estimate.size(node.arguments[0]).most, TEXT_STEP)
    return scaled(read, NAME_PATTERN * PATTERN_STEP), None


def _split(estimate: _Estimate, node: Call) -> Found:
    size = estimate.size(node.everything()[0])
    most = node.arguments[1] if len(node.arguments) > 1 else None
    parts = size.most
    if isinstance(most, Literal) and isinstance(most.value, int):
        parts = most.value % (1 << 64)
    return scaled(size.most, 2 * TEXT_STEP), Size(0, parts)


def _replaced(estimate: _Estimate, node: Call) -> Found:
    """The cost and size of `replace`.

    For the longest result, the shortest possible match is replaced everywhere by the longest replacement.
    """
    held, old, new = (estimate.size(one) for one in node.everything()[:3])
    most = _replacements(held.most, old.least, new.most, longer=new.most > old.least)
    least = _replacements(held.least, old.most, new.least, longer=old.most > new.least)
    return scaled(held.most, 2 * TEXT_STEP), Size(least, most)


def _replacements(held: int, old: int, new: int, *, longer: bool) -> int:
    if old == 0:
        return _bounded(_bounded(held + 1) * new + held)
    return _bounded(scaled(held, 1 / old) * new) if longer else held


def _joined(estimate: _Estimate, node: Call) -> Found:
    held = node.everything()[0]
    count = estimate.size(held)
    size = count.times(estimate.item_size(held))
    if node.arguments:
        gaps = Size(max(count.least - 1, 0), max(count.most - 1, 0))
        size = size.plus(estimate.size(node.arguments[0]).times(gaps))
    return scaled(size.most, TEXT_STEP), size


def _traversed(estimate: _Estimate, node: Call) -> Found:
    """The cost of reading all items of a list, or all characters of a string."""
    held = node.everything()[0]
    if not held.type.parameters:
        return scaled(estimate.size(held).most, TEXT_STEP), None
    item = 1
    if held.type.parameters[0].kind in _TEXTS:
        item += scaled(estimate.item_size(held).most, TEXT_STEP)
    return _bounded(estimate.size(held).most * item), None


def _quoted(estimate: _Estimate, node: Call) -> Found:
    size = estimate.size(node.arguments[0])
    return scaled(size.most, TEXT_STEP), Size(size.least + 2, _bounded(size.most * 2 + 2))


def _formatted(estimate: _Estimate, node: Call) -> Found:
    return scaled(estimate.size(node.everything()[0]).most, TEXT_STEP), None


def _encoded(estimate: _Estimate, node: Call) -> Found:
    size = estimate.size(node.arguments[0])
    return scaled(size.most, TEXT_STEP), Size(size.least, _bounded(size.most * 4))


def _decoded(estimate: _Estimate, node: Call) -> Found:
    size = estimate.size(node.arguments[0])
    return scaled(size.most, TEXT_STEP), Size(size.least // 4, size.most)


# -- cel-go's list functions, which create new lists --------------------------------------------------------


def _allocated(size: Size, factor: float = 1) -> Found:
    return _bounded(scaled(size.most, factor) + 1 + LIST_COST), size


def _number(node: Node, otherwise: int) -> int:
    """The value of a literal number; `otherwise` if the node is something else."""
    if isinstance(node, Literal) and type(node.value) in (int, Uint) and node.value >= 0:
        return int(node.value)
    return otherwise


def _sliced(estimate: _Estimate, node: Call) -> Found:
    start, end = node.arguments
    count = max(_number(end, estimate.size(node.everything()[0]).most) - _number(start, 0), 0)
    return _allocated(Size(count, count))


def _ranged(estimate: _Estimate, node: Call) -> Found:
    count = _number(node.arguments[0], UNBOUNDED)
    return _allocated(Size(count, count))


def _reversed(estimate: _Estimate, node: Call) -> Found:
    return _allocated(estimate.size(node.everything()[0]))


def _flattened(estimate: _Estimate, node: Call) -> Found:
    depth = _number(node.arguments[0], UNBOUNDED) if node.arguments else 1
    return _allocated(estimate.size(node.everything()[0]), depth)


def _compared(estimate: _Estimate, node: Call) -> Found:
    """The cost of comparing each item with every other."""
    held = node.everything()[0]
    keys = node.arguments[0] if node.arguments else held
    item = keys.type.parameters[0].kind if keys.type.parameters else ""
    size = estimate.size(held)
    cost, _ = _allocated(size.times(size), 2 + (TEXT_STEP if item in _TEXTS else 0))
    return cost, size


def _pairs(factor: int) -> Function:
    def found(estimate: _Estimate, node: Call) -> Found:
        one, other = (estimate.size(each).most for each in node.arguments)
        return _bounded(one * other * factor + 1), None

    return found


# Both functions compare two IPv6 addresses. The second also masks one, and compares the prefix lengths.
_IPV6_BYTES = 16
_COMPARISON_COST = scaled(2 * _IPV6_BYTES, TEXT_STEP)
_CONTAINMENT_COSTS = {
    "containsIP": _COMPARISON_COST,
    "containsCIDR": _COMPARISON_COST + scaled(_IPV6_BYTES, TEXT_STEP) + 1,
}
_PARSERS = ("ip", "isIP", "cidr", "isCIDR", "quantity", "isQuantity", "semver", "isSemver")

# Functions that have a higher cost for strings and bytes.
_BY_KIND: Mapping[tuple[str, str], Function] = {
    **{(name, kind): _equal for name in ("_<_", "_<=_", "_>_", "_>=_") for kind in _TEXTS},
    **{(name, "string"): _argument for name in _PARSERS},
    ("bytes", "string"): _encoded,
    ("string", "bytes"): _decoded,
}
_FUNCTIONS: Mapping[str, Function] = {
    **dict.fromkeys(("_==_", "_!=_"), _equal),
    **dict.fromkeys(("isSorted", "sum", "min", "max", "indexOf", "lastIndexOf"), _traversed),
    **dict.fromkeys(("url", "jsonpatch.escapeKey"), _through),
    **dict.fromkeys(("lowerAscii", "upperAscii", "substring", "trim"), _through),
    **dict.fromkeys(("startsWith", "endsWith"), _argument),
    **dict.fromkeys(("matches", "find", "findAll"), _searched),
    **dict.fromkeys(("sort", "distinct", "@sortByAssociatedKeys"), _compared),
    "contains": _product,
    "flatten": _flattened,
    "format": _formatted,
    "ip.isCanonical": _argument_twice,
    "join": _joined,
    "lists.range": _ranged,
    "replace": _replaced,
    "reverse": _reversed,
    "sets.contains": _pairs(1),
    "sets.equivalent": _pairs(2),
    "sets.intersects": _pairs(1),
    "slice": _sliced,
    "split": _split,
    "strings.quote": _quoted,
    "validate": _validated,
}
