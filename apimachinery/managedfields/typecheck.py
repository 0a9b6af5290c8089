"""Checks that a value fits its type, which merging and ownership rely on (`typed/validate.go`). Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery import gotext
from apimachinery.managedfields import fieldset
from apimachinery.managedfields.types import Keyed, Lazy, Leaf, Map, Type, Values

Faults = Sequence[tuple[str, str]]  # the path below a value, and what is wrong there

_SHAPES: Mapping[str, tuple[type, ...]] = {
    "string": (str,),
    "numeric": (int, float),
    "boolean": (bool,),
    "any scalar": (str, int, float, bool),
    "list": (list,),
    "map": (dict,),
}
_NOT_IN_SETS = {
    dict: "associative list without keys has an element that's a map type",
    list: "not supported: associative list with lists as elements",
    type(None): "associative list without keys has an element that's an explicit null",
}


class Untypable(Exception):
    """A value does not fit its type."""


def element_of(kind: Keyed | Values, item: Any) -> str:
    """The path element of a list item. Raises Untypable if nothing identifies the item."""
    if isinstance(kind, Values):
        if type(item) in _NOT_IN_SETS:
            raise Untypable(_NOT_IN_SETS[type(item)])
        return fieldset.value(item)
    if not isinstance(item, dict):
        what = "a null element" if item is None else "non-map elements"
        raise Untypable(f"associative list with keys may not have {what}")
    key = {}
    for name in kind.keys:
        if name in item:
            key[name] = item[name]
        elif name in kind.defaults:
            key[name] = kind.defaults[name]
    if not key:
        names = " ".join(f'"{name}"' for name in kind.keys)
        raise Untypable(
            f"associative list with keys has an element that omits all key fields [{names}] "
            "(and doesn't have default values for any key fields)"
        )
    return fieldset.key(key)


def check(kind: Type, value: Any, *, allow_duplicates: bool = False) -> None:
    """Raise Untypable with all faults of a value. A null fits every type."""
    texts = [f"{path}: {why}" if path else why for path, why in _faults(kind, value, allow_duplicates)]
    if len(texts) > 1:
        raise Untypable("\n  ".join(["errors:", *texts]))
    if texts:
        raise Untypable(texts[0])


def _faults(kind: Type, value: Any, allow_duplicates: bool) -> Faults:
    if value is None:
        return ()
    if type(kind) is Leaf:
        if kind.shape != "any" and type(value) not in _SHAPES[kind.shape]:
            return _wrong_shape(kind.shape, value)
        if kind.content is None:
            return ()
        if kind.shape == "map":
            return _map_faults(kind.content, value, allow_duplicates)
        return [
            (f"[{index}]{path}", why)
            for index, item in enumerate(value)
            for path, why in _faults(kind.content, item, allow_duplicates)
        ]
    if type(kind) is Lazy:
        return _faults(kind.make(), value, allow_duplicates)
    if type(kind) is Map:
        return _map_faults(kind, value, allow_duplicates)
    if isinstance(kind, (Keyed, Values)):
        return _list_faults(kind, value, allow_duplicates)
    return ()


def _map_faults(kind: Map, value: Any, allow_duplicates: bool) -> Faults:
    if not isinstance(value, dict):
        return _wrong_shape("map", value)
    faults: list[tuple[str, str]] = []
    for name, item in value.items():
        inner = kind.fields.get(name, kind.element)
        if inner is None:
            return [*faults, (f".{name}", "field not declared in schema")]
        for path, why in _faults(inner, item, allow_duplicates):
            faults.append((f".{name}{path}", why))
    return faults


def _list_faults(kind: Keyed | Values, value: Any, allow_duplicates: bool) -> Faults:
    if not isinstance(value, list):
        return _wrong_shape("list", value)
    faults: list[tuple[str, str]] = []
    seen = set()
    for index, item in enumerate(value):
        try:
            element = element_of(kind, item)
        except Untypable as error:
            return [*faults, ("", f"element {index}: {error}")]
        if element in seen and not allow_duplicates:
            faults.append(("", f"duplicate entries for key {fieldset.show((element,))}"))
        seen.add(element)
        for path, why in _faults(kind.element, item, allow_duplicates):
            faults.append((fieldset.show((element,)) + path, why))
    return faults


def _wrong_shape(shape: str, value: Any) -> Faults:
    if shape == "numeric":
        return [("", f"expected numeric (int or float), got {gotext.type_name(value)}")]
    if shape == "string":
        return [("", f"expected string, got &value.valueUnstructured{{Value:{gotext.literal(value)}}}")]
    return [("", f"expected {shape}, got &{{{gotext.plain(value)}}}")]
