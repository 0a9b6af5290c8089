"""Values that the union types of the schema refuse."""

from __future__ import annotations

from apimachinery.objects import Object

REFUSED: list[tuple[Object, str]] = [
    ({"additionalProperties": "true"}, "boolean or JSON schema expected"),
    ({"additionalProperties": [{}]}, "boolean or JSON schema expected"),
    ({"additionalItems": 0}, "boolean or JSON schema expected"),
    ({"items": [1]}, "cannot unmarshal number"),
    ({"items": {"description": 5}}, "cannot unmarshal number"),
]
