"""Operations on a value by its type (`structured-merge-diff`, package typed).

They are the field set of a value, the comparison of two values, the merge of an applied configuration
into a live object, and the removal of fields. They do not change their arguments; results share
structure with them. Live objects were validated when they were written, so only `fields_of` validates:
it handles applied configurations.

A live list may have several items with one key, such as a variable that is set twice. They count as one
atomic value: a manager owns or replaces all of them. Until then each keeps its place in the list.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from apimachinery.managedfields import fieldset
from apimachinery.managedfields.fieldset import SELF, FieldSet
from apimachinery.managedfields.typecheck import Untypable, check, element_of
from apimachinery.managedfields.types import (
    ABSENT,
    ANY,
    FREE,
    Deduced,
    Keyed,
    Lazy,
    Leaf,
    Map,
    Type,
    Values,
    of_value,
    resolve,
)


@dataclass(slots=True)
class Comparison:
    """The paths in which a new value differs from an old one."""

    added: FieldSet
    modified: FieldSet
    removed: FieldSet

    @property
    def changed(self) -> FieldSet:
        return fieldset.union(self.added, self.modified)

    def without(self, ignored: FieldSet) -> Comparison:
        """The comparison without these paths and all paths below them."""
        parts = (self.added, self.modified, self.removed)
        return Comparison(*(fieldset.recursive_difference(part, ignored) for part in parts))

    def __bool__(self) -> bool:
        return bool(self.added or self.modified or self.removed)


# -- items of lists -----------------------------------------------------------------------------------------


def _with_elements(kind: Keyed | Values, items: Sequence[Any]) -> Iterator[tuple[str, Any]]:
    """Each item with its path element. In a live list, items may lack their keys."""
    for at, item in enumerate(items):
        try:
            element = element_of(kind, item)
        except Untypable:
            element = fieldset.index(at)
        yield element, item


def indexed(kind: Keyed | Values, items: Sequence[Any]) -> dict[str, list[Any]]:
    """The items by element, in order."""
    out: dict[str, list[Any]] = {}
    for element, item in _with_elements(kind, items):
        out.setdefault(element, []).append(item)
    return out


# -- the field set of a value -------------------------------------------------------------------------------


def fields_of(kind: Type, value: Any, *, lenient: bool = False) -> FieldSet:
    """The paths in a configuration. Raises Untypable if it does not fit the type.
    `lenient` is for live objects, which may have items without keys, or the same item twice.
    """
    if not lenient:
        check(kind, value)
    node = _node(kind, value)
    return fieldset.below(node) if node else {}


def _node(kind: Type, value: Any) -> FieldSet | None:
    if type(kind) is Leaf:  # `match` is slower
        return {}
    if type(kind) is Map:
        return _map_node(kind, value) if isinstance(value, dict) else None
    if type(kind) is Lazy:
        return _node(kind.make(), value)
    if isinstance(kind, (Keyed, Values)):
        return _list_node(kind, value) if isinstance(value, list) else None
    return _node(of_value(value), value)


def _map_node(kind: Map, value: Mapping[str, Any]) -> FieldSet | None:
    out: FieldSet = {}
    for name, item in value.items():
        known = kind.fields.get(name)
        node = _node(known or kind.element or ANY, item)
        if known is None or item is None or item == {}:
            node = fieldset.node_of(True, node or {})
        if node is not None:
            out["f:" + name] = node
    return out or None


def _list_node(kind: Keyed | Values, value: Sequence[Any]) -> FieldSet | None:
    out: FieldSet = {}
    for element, items in indexed(kind, value).items():
        node = _node(kind.element, items[0]) if len(items) == 1 else None
        out[element] = {SELF: {}, **node} if node else {}
    return out or None


# -- comparison ---------------------------------------------------------------------------------------------

# The nodes of added, modified and removed paths; None if there are none.
Difference = tuple[FieldSet | None, FieldSet | None, FieldSet | None]
Parts = tuple[FieldSet, FieldSet, FieldSet]
_CHANGED: Difference = (None, {}, None)


def compare(kind: Type, old: Any, new: Any) -> Comparison:
    """The added, modified and removed paths between two versions of an object."""
    found = _compare(kind, old, new)
    if found is None:
        return Comparison({}, {}, {})
    added, modified, removed = found
    return Comparison(
        fieldset.below(added or {}), fieldset.below(modified or {}), fieldset.below(removed or {})
    )


def fields_of_new(kind: Type, new: Mapping[str, Any]) -> FieldSet:
    """The paths that a creation adds or modifies. Only fields with a zero value need a comparison."""
    if type(kind) is not Map:
        return compare(kind, {}, new).changed
    out: FieldSet = {}
    for name, item in new.items():
        if name in kind.zero:
            out |= compare(kind, {}, {name: item}).changed
        else:
            out["f:" + name] = _all(kind.fields.get(name) or kind.element or ANY, item)
    return out


def _compare(kind: Type, old: Any, new: Any) -> Difference | None:
    """The difference of two existing values; None if they are equal."""
    if type(kind) is Map and type(old) is dict and type(new) is dict:  # the common case; `match` is slower
        return _compare_maps(kind, old, new)
    match kind:
        case Lazy():
            return None if old == new else _compare(resolve(kind), old, new)
        case Deduced():
            return _compare_deduced(old, new)
        case Leaf():
            return None if same(old, new) else _CHANGED
        case _ if kind.keeps_null and not old and not new:
            return None if same(old, new) else _CHANGED
        case Map():
            return _compare_maps(
                kind, old if isinstance(old, dict) else {}, new if isinstance(new, dict) else {}
            )
        case _:
            return _compare_lists(
                kind, old if isinstance(old, list) else (), new if isinstance(new, list) else ()
            )


def _compare_deduced(old: Any, new: Any) -> Difference | None:
    if isinstance(old, dict | None) and isinstance(new, dict | None):
        return _compare(FREE, old, new)
    before, after = of_value(old), of_value(new)
    if isinstance(before, Leaf) and isinstance(after, Leaf):
        return None if same(old, new) else _CHANGED
    # If a map becomes another type, or the reverse, all old paths are removed and all new ones added.
    return (fieldset.below(_all(after, new)) or None, {}, fieldset.below(_all(before, old)) or None)


def _compare_maps(kind: Map, old: Mapping[str, Any], new: Mapping[str, Any]) -> Difference | None:
    parts: Parts = ({}, {}, {})
    for name, value in new.items():
        before = old.get(name, ABSENT)
        if before is value or (type(value) is str and before == value):
            continue
        _compare_field(kind, name, before, value, parts)
    for name in old.keys() - new.keys():
        _compare_field(kind, name, old[name], ABSENT, parts)
    return _collected(parts)


def _compare_field(kind: Map, name: str, old: Any, new: Any, parts: Parts) -> None:
    known = kind.fields.get(name, kind.element)
    inner = ANY if known is None else known
    if type(inner) is Leaf and name not in kind.zero:
        if old is ABSENT:
            parts[0]["f:" + name] = {}
        elif new is ABSENT:
            parts[2]["f:" + name] = {}
        elif not same(old, new):
            parts[1]["f:" + name] = {}
        return
    old = kind.zero.get(name, ABSENT) if old is ABSENT else old
    new = kind.zero.get(name, ABSENT) if new is ABSENT else new
    _put("f:" + name, _difference(inner, old, new), parts)


def _difference(kind: Type, old: Any, new: Any) -> Difference | None:
    """The difference of two values, one of which may be missing."""
    if old is ABSENT:
        return (_all(kind, new), None, None) if new is not ABSENT else None
    if new is ABSENT:
        return (None, None, _all(kind, old))
    return _compare(kind, old, new)


def _put(element: str, found: Difference | None, parts: Parts) -> None:
    if found is not None:
        for part, node in zip(parts, found, strict=True):
            if node is not None:
                part[element] = node


def _collected(parts: Parts) -> Difference | None:
    added, modified, removed = parts
    return (added or None, modified or None, removed or None) if added or modified or removed else None


def _compare_lists(kind: Keyed | Values, old: Sequence[Any], new: Sequence[Any]) -> Difference | None:
    before, after = indexed(kind, old), indexed(kind, new)
    parts: Parts = ({}, {}, {})
    inner = kind.element
    for element, items in after.items():
        others = before.get(element)
        if others is None:
            parts[0][element] = _all_of_element(inner, items)
        elif len(items) == len(others) == 1:
            _put(element, _compare(inner, others[0], items[0]), parts)
        elif len(items) == 1 or len(others) == 1:  # duplicates replace a single item, or the reverse
            parts[0][element] = _all_of_element(inner, items)
            parts[2][element] = _all_of_element(inner, others)
        elif not same(items, others):
            parts[1][element] = {}
    for element, items in before.items():
        if element not in after:
            parts[2][element] = _all_of_element(inner, items)
    return _collected(parts)


def _all_of_element(kind: Type, items: Sequence[Any]) -> FieldSet:
    return _all(kind, items[0]) if len(items) == 1 else {}


def _all(kind: Type, value: Any) -> FieldSet:
    """The node of a value that is completely new or removed.
    It has every path in the value, containers too.
    """
    match kind:
        case Leaf():
            return {}
        case Lazy():
            return _all(resolve(kind), value)
        case Deduced():
            return _all(of_value(value), value)
        case Map() if isinstance(value, dict) and value:
            below = {
                "f:" + name: _all(kind.fields.get(name) or kind.element or ANY, item)
                for name, item in value.items()
            }
            return {SELF: {}, **below}
        case Keyed() | Values() if isinstance(value, list) and value:
            inner = kind.element
            items = {
                element: _all_of_element(inner, found) for element, found in indexed(kind, value).items()
            }
            return {SELF: {}, **items}
        case _:
            return {}


def same(left: Any, right: Any) -> bool:
    """True if two JSON values are equal. Numbers are compared by value, and `true` is not 1."""
    if left is right:
        return True
    if left != right:
        return False
    if type(left) is type(right) and type(left) is not dict and type(left) is not list:
        return True
    if isinstance(left, dict):
        return all(same(value, right[name]) for name, value in left.items())
    if isinstance(left, list):
        return all(same(one, other) for one, other in zip(left, right, strict=True))
    return isinstance(left, bool) == isinstance(right, bool)


# -- merge --------------------------------------------------------------------------------------------------


def merge(kind: Type, live: Any, config: Any) -> Any:
    """The live value with the configuration merged into it. Lists with keys are merged item by item."""
    match kind:
        case Lazy():
            return merge(resolve(kind), live, config)
        case Deduced():
            return _merge_maps(FREE, live, config) if isinstance(config, dict | None) else config
        case Map():
            return _merge_maps(kind, live, config)
        case Keyed() | Values():
            return _merge_lists(kind, live, config)
        case _:
            return config


def _merge_maps(kind: Map, live: Any, config: Any) -> Any:
    if not isinstance(live, dict) or not live:
        return config
    if not config:
        return live
    out = dict(live)
    for name, value in config.items():
        inner = kind.fields.get(name, kind.element)
        out[name] = value if inner is None or name not in live else merge(inner, live[name], value)
    return out


def _merge_lists(kind: Keyed | Values, live: Any, config: Any) -> Any:
    if not isinstance(live, list) or not live:
        return config
    if not config:
        return live
    ours, theirs = indexed(kind, live), indexed(kind, config)
    live_order = [element for element, _ in _with_elements(kind, live)]
    out: list[Any] = []
    for element in _merged_order(live_order, list(theirs)):
        if element not in theirs:
            out.append(ours[element].pop(0))
        elif len(ours.get(element, ())) == 1:
            out.append(merge(kind.element, ours[element][0], theirs[element][0]))
        else:
            out.append(theirs[element][0])
    return out


def _merged_order(live: list[str], config: list[str]) -> list[str]:
    """The order of a merged list.
    Items of the configuration have its order. Each other item stays before the items that
    follow it in the live list.
    """
    wanted, present = set(config), set(live)
    shared = iter([element for element in config if element in present])
    following = next(shared, None)
    out: list[str] = []
    done: set[str] = set()
    left = right = 0
    while left < len(live) or right < len(config):
        mine = live[left] if left < len(live) else None
        theirs = config[right] if right < len(config) else None
        if mine is not None and theirs is not None and mine in wanted and mine not in (theirs, following):
            left += 1  # shared, but it comes later in the configuration
            continue
        if mine is not None and mine not in wanted:
            out.append(mine)
            left += 1
            continue
        if mine is not None and (mine == theirs or mine in done):
            left += 1
        if theirs is not None:
            out.append(theirs)
            done.add(theirs)
            right += 1
            following = next(shared, None) if theirs == following else following
    return out


# -- removal ------------------------------------------------------------------------------------------------


def remove(kind: Type, value: Any, gone: FieldSet) -> Any:
    """The value without these paths. A map or list that loses all its content becomes null."""
    match kind:
        case Lazy():
            return remove(resolve(kind), value, gone)
        case Deduced():
            return remove(of_value(value), value, gone)
        case Map() if isinstance(value, dict):
            return _remove_fields(kind, value, gone) or None
        case Keyed() | Values() if isinstance(value, list):
            return _remove_items(kind, value, gone) or None
        case Leaf() if isinstance(value, (list, dict)):
            return None  # an atomic value cannot lose only a part
        case _:
            return value


def _remove_fields(kind: Map, value: Mapping[str, Any], gone: FieldSet) -> Any:
    out: dict[str, Any] = {}
    for name, item in value.items():
        node = gone.get("f:" + name)
        if node is None:
            out[name] = item
        elif not fieldset.is_member(node):
            inner = kind.fields.get(name, kind.element)
            out[name] = item if inner is None else remove(inner, item, node)
    return out


def _remove_items(kind: Keyed | Values, value: Sequence[Any], gone: FieldSet) -> Any:
    out: list[Any] = []
    for element, item in _with_elements(kind, value):
        node = gone.get(element)
        if node is None:
            out.append(item)
        elif not fieldset.is_member(node):
            out.append(remove(kind.element, item, node))
    return out


# -- sets by type -------------------------------------------------------------------------------------------


def with_structs(kind: Type, fields: FieldSet) -> FieldSet:
    """The set with every declared struct field on the way to its members added. Removals need them too."""
    out: FieldSet = {}
    kind = resolve(kind)
    for element, node in fields.items():
        if element == SELF or not node:
            out[element] = node
            continue
        inner, declared = _inner(kind, element)
        grown = with_structs(inner, node)
        out[element] = {SELF: {}, **grown} if declared else grown
    return out


def collapsed(kind: Type, fields: FieldSet) -> FieldSet:
    """The set after a type has become atomic: an owner of a part then owns the whole value."""
    kind = resolve(kind)
    out: FieldSet | None = None
    for element, node in fields.items():
        if not node:
            continue
        inner, _ = _inner(kind, element)
        inner = resolve(inner)
        grown = {} if isinstance(inner, Leaf) and inner.shape != "any" else collapsed(inner, node)
        if grown is not node:
            out = dict(fields) if out is None else out
            out[element] = grown
    return fields if out is None else out


def _inner(kind: Type, element: str) -> tuple[Type, bool]:
    """The type of an element, and True if it is a declared field."""
    match kind:
        case Map() if element.startswith("f:"):
            name = element[2:]
            declared = name in kind.fields
            return (kind.fields[name] if declared else kind.element or Deduced()), declared
        case Keyed():
            return kind.element, False
        case _:
            return Deduced(), False
