"""Adds the fields that Go's encoder always writes, even if they were never set.

These are the fields without `omitempty` (`disruptionsAllowed: 0`), and structs that are not pointers
(`resources: {}`). Go writes such lists, maps and times as null; here they are left out, except for
the time of a condition, which clients read without asking whether it is there.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache
from typing import Any

from apimachinery.objects import Object
from apimachinery.schema.table import Field, load, ref_of
from apimachinery.scheme import Kind

ZEROS: Mapping[str, Any] = {
    "string": "",
    "int32": 0,
    "int64": 0,
    "number": 0,
    "boolean": False,
    "quantity": "0",
    "int-or-string": 0,
}
# Adds missing fields to an object of one definition, and to all objects in it.
Filler = Callable[[Object], None]


def complete(ref: str | Kind, obj: Object) -> Object:
    """Add to the object, in place, all fields that Go always writes. Returns the object.

    `ref` is a definition name or a served kind. Kinds that are not built in stay unchanged.
    """
    name = ref if isinstance(ref, str) else load().definition_of(ref.group, ref.version, ref.kind)
    if name:
        _filler(name)(obj)
    return obj


def _is_zeroed(field: Field) -> bool:
    """True if an unset field is written as zero, or as null."""
    if field.name == "lastTransitionTime":
        return True
    known = isinstance(field.type, str) and field.type in ZEROS
    return known and field.written


@cache
def _filler(name: str) -> Filler:
    """Builds the function for one definition."""
    fields = load()[name].fields.values()
    scalars = {field.name: ZEROS.get(str(field.type)) for field in fields if _is_zeroed(field)}
    structs = tuple(field.name for field in fields if field.written and field.type[0] == "ref")
    below = {
        field.name: _below(field, ref)
        for field in fields
        if (ref := ref_of(field.type)) and _adds(ref, set())
    }
    find, missing = below.get, scalars.keys()

    def fill(obj: Object) -> None:
        if not missing <= obj.keys():
            for key, zero in scalars.items():
                obj.setdefault(key, zero)
        for key in structs:
            if key not in obj:
                obj[key] = {}
        for key, value in obj.items():
            inside = find(key)
            if inside is not None:
                inside(value)

    return fill


def _adds(name: str, seen: set[str]) -> bool:
    """True if an object of this definition, or one inside it, can have missing fields."""
    if name in seen:
        return False
    seen.add(name)
    return any(
        _is_zeroed(field)
        or (field.written and field.type[0] == "ref")
        or ((ref := ref_of(field.type)) is not None and _adds(ref, seen))
        for field in load()[name].fields.values()
    )


def _below(field: Field, ref: str) -> Callable[[Any], None]:
    """Fills the value of a field: a struct, or a list or map of structs."""
    if field.type[0] == "ref":
        return lambda value: _filler(ref)(value)
    of_map = field.type[0] == "map"

    def fill_all(value: Any) -> None:
        fill = _filler(ref)
        for item in value.values() if of_map else value:
            fill(item)

    return fill_all
