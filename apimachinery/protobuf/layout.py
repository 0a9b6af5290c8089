"""The protobuf layout of each definition in the schema table, with the types
whose JSON form differs. Pure.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache

from apimachinery.schema import table
from apimachinery.schema.table import Type

# A struct without fields. The schema table has no definition for it.
EMPTY = "empty"
# A named list of strings in Go (`Verbs`, `ExtraValue`). It is a message of its own, whose field 1 repeats.
# Every list in a map is one, because protobuf has no maps of lists.
STRINGS = "strings"
_STRINGS = {("io.k8s.apimachinery.pkg.apis.meta.v1.APIResource", "verbs")}


@dataclass(frozen=True, slots=True)
class Slot:
    """The field with one number."""

    name: str
    type: Type


# Number -> the field, or the layout of an embedded struct.
Layout = dict[int, "Slot | Layout"]


@cache
def of(definition: str) -> Layout:
    """The layout of a definition. Raises KeyError if it is not in the schema table."""
    layout: Layout = {}
    for field in table.load()[definition].fields.values():
        if not field.numbers:
            continue
        parent = layout
        for number in field.numbers[:-1]:
            inner = parent.setdefault(number, {})
            assert isinstance(inner, dict)
            parent = inner
        parent[field.numbers[-1]] = Slot(field.name, _type(definition, field))
    return layout


def _type(definition: str, field: table.Field) -> Type:
    if (definition, field.name) in table.EMPTY_STRUCTS:
        return EMPTY
    if (definition, field.name) in _STRINGS:
        return STRINGS
    if field.type == ["map", ["array", "string"]]:
        return ["map", STRINGS]
    return table.UNIONS.get((definition, field.name), field.type)
