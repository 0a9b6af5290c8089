"""The patterns of scenarios fail when they should."""

from __future__ import annotations

from typing import Any

import pytest

from tests.real.control import paths

READY = [{"type": "Ready", "status": "True"}]
A = {"kind": "Pod", "metadata": {"name": "a", "labels": {"x.y/z": "1"}}, "status": {"conditions": READY}}
B = {"kind": "Pod", "metadata": {"name": "b"}, "spec": {"containers": [{"image": "ok"}], "priority": 2}}


@pytest.mark.parametrize(
    ("body", "found", "wanted"),
    [
        (None, [], True),
        (None, [A], False),
        (2, [A], False),
        (">=1", [A, B], True),
        ({"ready": True}, [], False),
        ({"ready": True}, [A, B], False),
        ({"ready": True, "count": 2}, [A], False),
        ({"labels.x.y/z": "1", "conditions.Ready.status": "True"}, [A], True),
        ({"labels.x.y/z": None}, [A], False),
        ({"conditions": []}, [A], False),
        ({"conditions.Other": {}}, [A], False),
        ({"spec.priority": 0}, [A], True),
        ({"spec.priority": 0}, [B], False),
        ({"spec.priority": "<2"}, [B], False),
        ({"image": "*"}, [A], False),
        ({"image": "o"}, [B], False),
        ({"image": "!o*"}, [B], False),
        (["*", "a"], [A, B], True),
        (["a", "a"], [A, B], False),
        (["a"], [A, B], False),
    ],
)
def test_expectations(body: Any, found: list[Any], wanted: bool) -> None:
    assert paths.satisfied(body, found) is wanted
