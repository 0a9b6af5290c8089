"""Makes two objects comparable whose quantities have different units.

`1Ki` and `1024` are both canonical, and are stored as they were sent. Kubernetes compares their amounts
(`equality.Semantic`), so one may replace the other in an immutable field. Python's `==` compares their texts.
Only the schema tells a quantity from a string that looks like one.
"""

from __future__ import annotations

from typing import Any

from apimachinery import quantity
from apimachinery.schema.table import Type, load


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
            fields = load()[definition].fields
            return {
                name: in_units_of(model.get(name), item, fields[name].type) for name, item in value.items()
            }
    return value
