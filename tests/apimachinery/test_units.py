"""Only a field that is a quantity may differ in its unit."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from apimachinery.schema.units import POD_TEMPLATE, semantically_equal


def template(memory: str = "1Ki", argument: str = "1Ki", **unknown: str) -> Object:
    container = {"args": [argument], "resources": {"limits": {"memory": memory}}, **unknown}
    return {"spec": {"containers": [container]}}


@pytest.mark.parametrize(
    ("one", "other", "is_equal"),
    [
        (template(), template(memory="1024"), True),
        (template(), template(memory="1k"), False),
        (template(), template(argument="1024"), False),
        (template(newer="1Ki"), template(memory="1024", newer="1Ki"), True),
        (template(newer="1Ki"), template(newer="1024"), False),
        (template(), template(newer="1Ki"), False),
        (template(), {"spec": {"containers": []}}, False),
        (template(), template(memory="much"), False),
        (template(), {"spec": {"containers": "web"}}, False),
    ],
)
def test_templates(one: Object, other: Object, is_equal: bool) -> None:
    assert semantically_equal(one, other, POD_TEMPLATE) == is_equal
    assert semantically_equal(other, one, POD_TEMPLATE) == is_equal


def test_a_custom_resource_has_no_quantities() -> None:
    assert semantically_equal(template(), template(), None)
    assert not semantically_equal(template(), template(memory="1024"), None)
