"""Makes two objects comparable whose quantities have different units.

`1Ki` and `1024` are both canonical, and are stored as they were sent. Kubernetes compares their amounts
(`equality.Semantic`), so one may replace the other in an immutable field. Python's `==` compares their texts.
Only the schema tells a quantity from a string that looks like one.
"""

from __future__ import annotations

from typing import Any

from apimachinery import quantity
from apimachinery.schema.table import Type, load

POD_TEMPLATE = "io.k8s.api.core.v1.PodTemplateSpec"


def semantically_equal(one: Any, other: Any, definition: str | None) -> bool:
    """True if two objects differ at most in units. A custom resource has no definition, and no quantities."""
    if definition is not None:
        other = in_units_of(one, other, ["ref", definition])
    return bool(one == other)


def in_units_of(model: Any, value: Any, kind: Type) -> Any:
    """`value` with the text of `model` wherever both have the same amount. Both must be decoded."""
    if type(model) is not type(value) or model == value:
        return value
    match kind:
        case "quantity" if _have_same_amount(model, value):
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


def _have_same_amount(one: str, other: str) -> bool:
    try:
        return quantity.parse(one) == quantity.parse(other)
    except ValueError:  # others can write to etcd too
        return False
