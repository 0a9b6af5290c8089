"""The validation and the times of DeviceTaintRules."""

from typing import Any

import pytest

from apimachinery.objects import Object
from apiserver.kinds.devices import taintrules
from tests.apiserver.kinds.helpers import kind_of, made
from tests.apiserver.kinds.writes import refused

TAINT = {"key": "hot", "effect": "None"}


def rule(**spec: Any) -> Object:
    return made(kind_of("resource.k8s.io", "devicetaintrules"), spec={"taint": TAINT, **spec})


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"deviceSelector": {"driver": "gpu.example", "pool": "a/b", "device": "d"}}, ""),
        ({"deviceSelector": {"driver": ""}}, "deviceSelector.driver Required"),
        ({"deviceSelector": {"pool": "A"}}, "deviceSelector.pool Invalid"),
        ({"deviceSelector": {"device": "a.b"}}, "deviceSelector.device Invalid"),
        ({"taint": {}}, "taint.effect Required, taint.key Invalid"),
        ({"taint": TAINT | {"effect": "PreferNoSchedule"}}, "taint.effect NotSupported"),
        ({"taint": TAINT | {"value": "a b"}}, "taint.value Invalid"),
    ],
)
def test_the_spec(spec: Object, expected: str) -> None:
    assert refused(rule(**spec)) == expected


@pytest.mark.parametrize(("count", "expected"), [(8, ""), (9, "conditions TooMany")])
def test_the_conditions(count: int, expected: str) -> None:
    fields = {"status": "True", "reason": "R", "lastTransitionTime": "2026-01-01T00:00:00Z"}
    status = {"conditions": [{"type": f"T{number}", **fields} for number in range(count)]}
    assert refused(rule() | {"status": status}, rule(), below="status", status=True) == expected


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"timeAdded": "then", "value": "v"}, "then"),
        ({"timeAdded": "then", "effect": "NoExecute"}, "now"),
        ({"timeAdded": "chosen", "effect": "NoExecute"}, "chosen"),
        ({}, "now"),
    ],
)
def test_a_new_effect_gets_a_new_time(change: Object, expected: str) -> None:
    new = {"spec": {"taint": TAINT | change}}
    taintrules.stamp(new, {"spec": {"taint": TAINT | {"timeAdded": "then"}}}, "now")
    assert new["spec"]["taint"]["timeAdded"] == expected
