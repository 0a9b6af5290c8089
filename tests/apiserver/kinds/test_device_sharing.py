"""Counters, request policies and binding conditions in a ResourceSlice."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import kind_of, made, warned
from tests.apiserver.kinds.writes import refused

COUNTERS = {"memory": {"value": "1"}}


def resource_slice(**spec: Any) -> Object:
    pool = {"name": "a", "resourceSliceCount": 1}
    return made(
        kind_of("resource.k8s.io", "resourceslices"),
        spec={"driver": "a", "nodeName": "a", "pool": pool, **spec},
    )


@pytest.mark.parametrize(
    ("device", "expected"),
    [
        ({"bindingConditions": ["a"], "bindingFailureConditions": ["b"]}, ""),
        ({"bindingConditions": ["a"]}, "bindingFailureConditions Invalid"),
        (
            {"bindingConditions": ["a"], "bindingFailureConditions": ["a"]},
            "bindingFailureConditions[0] Invalid",
        ),
        (
            {"bindingConditions": list("abcde"), "bindingFailureConditions": ["f"]},
            "bindingConditions TooMany",
        ),
        ({"consumesCounters": [{"counters": COUNTERS}]}, "consumesCounters[0].counterSet Required"),
        ({"capacity": {"a": {"value": "1", "requestPolicy": {}}}}, "capacity[a].requestPolicy Forbidden"),
    ],
)
def test_devices(device: Object, expected: str) -> None:
    assert refused(resource_slice(devices=[{"name": "a", **device}]), below="spec.devices[0]") == expected


@pytest.mark.parametrize(
    ("counter_set", "expected"),
    [
        ({"name": "a", "counters": COUNTERS}, ""),
        ({}, "counters Required, name Required"),
        ({"name": "a", "counters": {"A": {"value": "1"}}}, "counters Invalid"),
    ],
)
def test_counter_sets(counter_set: Object, expected: str) -> None:
    assert refused(resource_slice(sharedCounters=[counter_set]), below="spec.sharedCounters[0]") == expected


@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        ({"validValues": [2, 8]}, ""),
        ({"validValues": [2], "default": None}, "default Required"),
        ({"validValues": [4]}, "validValues Invalid"),
        ({"validValues": [2, 1]}, "validValues[1] Invalid"),
        ({"validValues": [2, 9]}, "validValues[1] Invalid"),
        ({"validValues": [2], "validRange": {"min": 1}}, "Forbidden"),
        ({"validRange": {"min": 2, "max": 8, "step": 3}}, ""),
        ({"validRange": {}}, "validRange.min Required"),
        ({"validRange": {"min": -1, "step": 1}}, "validRange.min Invalid"),
        ({"validRange": {"min": 1, "step": 0}}, "validRange.step Invalid"),
        ({"validRange": {"min": "500m", "max": "2750m", "step": "750m"}}, ""),
        ({"validRange": {"min": 1, "step": "300m"}}, "validRange.step Invalid"),
        ({"validRange": {"min": "1u"}}, "validRange.min Invalid"),
        ({"validRange": {"min": 1, "max": "1e99", "step": "500m"}}, "validRange.max Invalid"),
        ({"validRange": {"min": 1, "step": -1}}, "validRange.step Invalid"),
        ({"validRange": {"min": 3}}, "validRange.default Invalid"),
        ({"validRange": {"min": 1, "max": 9}}, "validRange.max Invalid"),
        ({"validRange": {"min": 1, "step": 2}}, "validRange.step Invalid"),
        ({"validRange": {"min": 2, "step": 7}}, "validRange.step Invalid"),
    ],
)
def test_request_policies(policy: Object, expected: str) -> None:
    capacity = {"a": {"value": 8, "requestPolicy": {"default": 2, **policy}}}
    given = resource_slice(devices=[{"name": "a", "allowMultipleAllocations": True, "capacity": capacity}])
    assert refused(given, below="spec.devices[0].capacity[a].requestPolicy") == expected


@pytest.mark.parametrize("bound", ["min", "max", "step"])
@pytest.mark.parametrize("amount", [2**63 - 1, 2**64])
def test_the_bounds_of_a_range_must_fit_into_64_bits(bound: str, amount: int) -> None:
    bounds = {"min": "0", "step": "1", bound: str(amount)}
    capacity = {"a": {"value": "100E", "requestPolicy": {"default": bounds["min"], "validRange": bounds}}}
    given = resource_slice(devices=[{"name": "a", "allowMultipleAllocations": True, "capacity": capacity}])
    expected = f"validRange.{bound} Invalid" if amount == 2**64 else ""
    expected = f"validRange.default Invalid, {expected}" if expected and bound == "min" else expected
    assert refused(given, below="spec.devices[0].capacity[a].requestPolicy") == expected


def test_a_stored_capacity_stays_valid_until_it_changes() -> None:
    def with_value(value: int) -> Object:
        policy = {"default": 2, "validRange": {"min": 1, "step": "300m"}}
        capacity = {"a": {"value": value, "requestPolicy": policy}}
        return resource_slice(devices=[{"name": "a", "allowMultipleAllocations": True, "capacity": capacity}])

    assert refused(with_value(8), with_value(8)) == ""
    assert "step Invalid" in refused(with_value(9), with_value(8))


@pytest.mark.parametrize(("driver", "fields"), [("a", []), ("A", ["spec.driver"])])
def test_a_driver_with_capitals_gets_a_warning(driver: str, fields: list[str]) -> None:
    found = warned(kind_of("resource.k8s.io", "resourceslices"), resource_slice(driver=driver))
    assert [text.partition(":")[0] for text in found] == fields
