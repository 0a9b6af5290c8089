"""Validation of the two ways to share hardware in a ResourceSlice.

*Counters* are used up by several devices, such as the partitions of one GPU. A *capacity* of one device is
used up by several claims, and its request policy says which amounts a claim can get.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from apimachinery import field, quantity
from apimachinery.api import CapacityRequestPolicyRange, Counter, CounterSet, Device, DeviceCapacity
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.quantity import Quantity
from apiserver.kinds.devices import parts

MAX_COUNTER_SETS, MAX_CONSUMED_SETS, MAX_COUNTERS, MAX_VALID_VALUES = 8, 2, 32, 10


def validate_counter_sets(counter_sets: Sequence[CounterSet], path: str) -> Iterator[Cause]:
    yield from parts.at_most(path, counter_sets, MAX_COUNTER_SETS)
    yield from field.duplicates(path, [each.get("name") for each in counter_sets])
    for at, each in enumerate(counter_sets):
        yield from common.required(f"{path}[{at}].name", each.get("name"), common.label)
        yield from _counters(each.get("counters", {}), f"{path}[{at}].counters")


def validate_device(device: Device, path: str) -> Iterator[Cause]:
    consumed, here = device.get("consumesCounters", []), f"{path}.consumesCounters"
    yield from parts.at_most(here, consumed, MAX_CONSUMED_SETS)
    yield from field.duplicates(here, [each.get("counterSet") for each in consumed])
    for at, each in enumerate(consumed):
        yield from common.required(f"{here}[{at}].counterSet", each.get("counterSet"), common.label)
        yield from _counters(each.get("counters", {}), f"{here}[{at}].counters")
    for name, capacity in device.get("capacity", {}).items():
        here = f"{path}.capacity[{name}].requestPolicy"
        if device.get("allowMultipleAllocations"):
            yield from _request_policy(capacity, here)
        elif "requestPolicy" in capacity:
            yield field.forbidden(here, "allowMultipleAllocations must be true")


def _counters(counters: Mapping[str, Counter], path: str) -> Iterator[Cause]:
    if not counters:
        yield field.required(path)
    yield from parts.at_most(path, counters, MAX_COUNTERS)
    for name in counters:
        yield from common.label(f"{path}[{name}]", name)


def _request_policy(capacity: DeviceCapacity, path: str) -> Iterator[Cause]:
    policy = capacity.get("requestPolicy", {})
    total = quantity.parse(capacity.get("value", "0"))
    if "validValues" not in policy and "validRange" not in policy:
        return
    if "validValues" in policy and "validRange" in policy:
        yield field.forbidden(path, 'cannot have both "validValues" and "validRange"')
    elif "default" not in policy:
        yield field.required(f"{path}.default", "required with validValues or validRange")
    elif "validValues" in policy:
        values = [quantity.parse(text) for text in policy["validValues"]]
        yield from _valid_values(values, quantity.parse(policy["default"]), total, f"{path}.validValues")
    else:
        yield from _valid_range(
            policy["validRange"], quantity.parse(policy["default"]), total, f"{path}.validRange"
        )


def _valid_values(
    values: Sequence[Quantity], default: Quantity, total: Quantity, path: str
) -> Iterator[Cause]:
    yield from parts.at_most(path, values, MAX_VALID_VALUES)
    yield from field.duplicates(path, [str(value.amount) for value in values])
    for at, value in enumerate(values):
        if at > 0 and value < values[at - 1]:
            yield field.invalid(f"{path}[{at}]", str(value), "values must be sorted in ascending order")
        if value > total:
            yield field.invalid(f"{path}[{at}]", str(value), f"must not exceed the capacity of {total}")
    if default not in values:
        yield field.invalid(path, str(default), "must include the default")


def _bounds_beyond_int64(bounds: CapacityRequestPolicyRange, path: str) -> Iterator[Cause]:
    for name, text in (("min", bounds.get("min")), ("max", bounds.get("max")), ("step", bounds.get("step"))):
        if text is not None and quantity.parse(text).amount > quantity.MAX_INT64:
            yield field.invalid(f"{path}.{name}", text, f"must not be larger than {quantity.MAX_INT64}")


def _valid_range(
    bounds: CapacityRequestPolicyRange, default: Quantity, total: Quantity, path: str
) -> Iterator[Cause]:
    if "min" not in bounds:
        yield field.required(f"{path}.min", "required when validRange is defined")
        return
    if too_large := list(_bounds_beyond_int64(bounds, path)):
        yield from too_large
        return
    least = quantity.parse(bounds["min"])
    if least < quantity.ZERO:
        yield field.invalid(f"{path}.min", str(least), "must not be negative")
    if least > min(default, total):
        yield field.invalid(f"{path}.min", str(least), "must not exceed the default or the capacity")
    reachable = [default]
    if "max" in bounds:
        most = quantity.parse(bounds["max"])
        reachable.append(most)
        if not max(least, default) <= most <= total:
            detail = "must be at least min and the default, and at most the capacity"
            yield field.invalid(f"{path}.max", str(most), detail)
    if "step" not in bounds:
        return
    step = quantity.parse(bounds["step"])
    if step < quantity.ZERO:
        yield field.invalid(f"{path}.step", str(step), "must not be negative")
    if least + step > total:
        yield field.invalid(f"{path}.step", str(step), "one step from min must not exceed the capacity")
    if step.value() == 0 or any((each.value() - least.value()) % step.value() for each in reachable):
        yield field.invalid(f"{path}.step", str(step), "must lead from min to the default and to max")
