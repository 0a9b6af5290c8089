"""Annotations that hold a part of the API as JSON, such as the tolerations of a pod before they were a field.

Kubernetes reads them with Go's standard decoder, not with that of request bodies. So the case of a field's
name does not count, and unknown fields are dropped without a warning.
"""

from __future__ import annotations

from typing import Any

import orjson

from apimachinery.schema.decode import decode_value
from apimachinery.schema.table import Type, load


def decode_annotation(text: str, expected: Type) -> Any:
    """The value of an annotation, or None for `null`. Raises ValueError if it is no JSON of that type."""
    return decode_ignoring_case(orjson.loads(text), expected)


def decode_ignoring_case(value: Any, expected: Type) -> Any:
    return None if value is None else decode_value(expected, _with_exact_names(value, expected))


def _with_exact_names(value: Any, expected: Type) -> Any:
    """Spell each field's name as the schema does. A value of another type is left for the decoder."""
    if expected[0] == "array" and isinstance(value, list):
        return [_with_exact_names(item, expected[1]) for item in value]
    if expected[0] != "ref" or not isinstance(value, dict):
        return value
    fields = {name.lower(): field for name, field in load()[expected[1]].fields.items()}
    renamed = {}
    for name, member in value.items():
        if field := fields.get(name.lower()):
            renamed[field.name] = _with_exact_names(member, field.type)
    return renamed
