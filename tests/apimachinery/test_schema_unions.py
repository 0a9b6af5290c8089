"""The fields of a CRD's schema that hold a schema or something else are decoded as Go decodes them."""

from __future__ import annotations

import pytest

from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.schema.decode import decode
from apimachinery.schema.table import SCHEMA
from tests.apimachinery.unions import REFUSED

NOISY, CLEAN = {"type": "string", "nullable": False, "unknown": 1}, {"type": "string"}
DECODED: list[tuple[Object, Object]] = [
    ({"items": {"items": NOISY}}, {"items": {"items": CLEAN}}),
    ({"items": [NOISY]}, {"items": [CLEAN]}),
    ({"items": {}}, {"items": {}}),
    ({"items": "string"}, {}),
    ({"items": False}, {}),
    ({"additionalProperties": NOISY}, {"additionalProperties": CLEAN}),
    ({"additionalProperties": False}, {"additionalProperties": False}),
    ({"dependencies": {"a": NOISY, "b": ["c"]}}, {"dependencies": {"a": CLEAN, "b": ["c"]}}),
]


@pytest.mark.parametrize(("given", "expected"), DECODED)
def test_decoded(given: Object, expected: Object) -> None:
    assert decode(SCHEMA, given, strict="Strict") == (expected, [])


@pytest.mark.parametrize(("given", "message"), REFUSED)
def test_refused(given: Object, message: str) -> None:
    with pytest.raises(StatusError, match=message):
        decode(SCHEMA, given)
