"""The wording of validation errors, as in Go's package `field`."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from apimachinery import field
from apimachinery.errors import Cause


@pytest.mark.parametrize(
    ("build", "arguments", "message"),
    [
        (field.duplicate, [2.0], "Duplicate value: 2"),
        (field.duplicate, [1e-7], "Duplicate value: 1e-07"),
        (field.duplicate, [True], "Duplicate value: true"),
        (field.duplicate, ["<"], 'Duplicate value: "<"'),
        (field.duplicate, [["<"]], r'Duplicate value: ["\u003c"]'),
        (field.required, [], "Required value"),
        (field.required, ["why"], "Required value: why"),
        (field.not_found, ["x"], 'Not found: "x"'),
        (field.not_found, ["x", "why"], 'Not found: "x": why'),
        (field.too_long, [1], "Too long: may not be more than 1 byte"),
        (field.too_long, [2], "Too long: may not be more than 2 bytes"),
        (field.too_many, [3, 1], "Too many: 3: must have at most 1 item"),
        (field.too_many, [3, 2], "Too many: 3: must have at most 2 items"),
    ],
)
def test_messages(build: Callable[..., Cause], arguments: list[object], message: str) -> None:
    assert build("path", *arguments).message == message


@pytest.mark.parametrize(
    ("items", "indexes"),
    [
        ([], set()),
        (["a", "b", "a", "a"], {2, 3}),
        (["1", 1, None, ""], set()),
        ([{"a": 1, "b": 2}, {"a": 1}, {"b": 2, "a": 1}], {2}),
        ([*range(200_000), 0], {200_000}),
    ],
)
def test_duplicate_indexes(items: list[object], indexes: set[int]) -> None:
    assert field.duplicate_indexes(items) == indexes
