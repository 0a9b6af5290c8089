"""Makes two objects comparable whose quantities have different units.

`1Ki` and `1024` are both canonical, and are stored as they were sent. Kubernetes compares their amounts
(`equality.Semantic`), so one may replace the other in an immutable field. Python's `==` compares their texts.
Only the schema tells a quantity from a string that looks like one.
"""

from __future__ import annotations

import contextlib
from typing import Any

from apimachinery import quantity
from apimachinery.schema.table import Type, load

POD_TEMPLATE = "io.k8s.api.core.v1.PodTemplateSpec"


def semantically_equal(one: Any, other: Any, definition: str | None) -> bool:
    """True if two objects differ at most in units. A custom resource has no definition, and no quantities."""
    if one == other:
        return True
    # Nearly every change shows without the schema, so a controller seldom has to load it.
    if definition is None or not _may_have_same_amounts(one, other):
        return False
    return bool(in_units_of(one, other, ["ref", definition]) == one)


def _may_have_same_amounts(one: Any, other: Any) -> bool:
    """True if the values are equal when every string that looks like a quantity counts as one."""
    if one == other:
        return True
    match one, other:
        case dict(), dict() if one.keys() == other.keys():
            return all(_may_have_same_amounts(one[key], other[key]) for key in one)
        case list(), list() if len(one) == len(other):
            return all(map(_may_have_same_amounts, one, other))
        case str(), str():
            with contextlib.suppress(ValueError):
                return quantity.parse(one) == quantity.parse(other)
    return False


def in_units_of(model: Any, value: Any, kind: Type) -> Any:
    """`value` with the text of `model` wherever both have the same amount. Both must be decoded."""
    if model is None or value is None or model == value:
        return value
    match kind:
        case "quantity" if quantity.parse(model) == quantity.parse(value):
            return model
        case ["array", element] if len(model) == len(value):
            return [in_units_of(model[at], item, element) for at, item in enumerate(value)]
        case ["map", element]:
            return {key: in_units_of(model.get(key), item, element) for key, item in value.items()}
        case ["ref", definition]:
            fields = load()[definition].fields  # a newer API server may send others too
            return {
                name: in_units_of(model.get(name), item, fields[name].type) if name in fields else item
                for name, item in value.items()
            }
    return value
