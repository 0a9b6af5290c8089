"""A known difference explains itself, and nothing beside it."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from tests.real.crds import versions

EMPTIES_THE_TAGS = [
    {"verb": "apply", "body": {"spec": {"tags": {"a": "b"}, "size": 1}}},
    {"verb": "apply", "body": {"spec": {"tags": {}, "size": 2}}},
]


def stored(**spec: object) -> Object:
    return {"code": 200, "spec": spec}


def refused(*fields: str) -> Object:
    return {
        "code": 422,
        "causes": [f'FieldValueTypeInvalid {field}: Invalid value: "null"' for field in fields],
    }


@pytest.mark.parametrize(
    ("ours", "real", "is_explained"),
    [
        (stored(tags={}, size=2), stored(size=2), True),
        (stored(tags={}, size=2), stored(tags=None, size=2), True),
        (stored(tags={}, size=2), refused("spec.tags"), True),
        (stored(tags={}, size=999), stored(size=2), False),
        (stored(tags={"a": "b"}, size=2), stored(size=2), False),
        (stored(tags={}, size=2, other=None), stored(size=2), False),
        (stored(tags={}, size=2), refused("spec.tags", "spec.size"), False),
        (refused("spec.size"), stored(size=2), False),
    ],
)
def test_an_emptied_map(ours: Object, real: Object, is_explained: bool) -> None:
    assert bool(versions.explanation(EMPTIES_THE_TAGS, ours, real)) == is_explained


OTHER, SAME = "fields of create example.com/v1alpha1 ", "fields of create example.com/v1 "


@pytest.mark.parametrize(
    ("verb", "ours", "is_explained"),
    [
        ("update status", {OTHER: {"f:spec": {}}}, True),
        ("update", {OTHER: {"f:spec": {}}}, False),
        ("update status", {SAME: {"f:spec": {}}}, False),
        ("update status", {OTHER: {"f:spec": {}, "f:status": {}}}, False),
        ("update status", {OTHER: {"f:spec": {}}, "generation": 2}, False),
    ],
)
def test_the_owner_of_the_spec_after_a_status_write(verb: str, ours: Object, is_explained: bool) -> None:
    explanation = versions.explanation([{"verb": verb}], {"code": 200, **ours}, {"code": 200})
    assert bool(explanation) == is_explained
