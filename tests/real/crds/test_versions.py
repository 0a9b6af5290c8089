"""A known difference explains itself, and nothing beside it."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from tests.real.crds import versions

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
