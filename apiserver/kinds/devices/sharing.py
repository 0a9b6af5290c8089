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
        yield from common.label(path, name)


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


def _valid_range(
    bounds: CapacityRequestPolicyRange, default: Quantity, total: Quantity, path: str
) -> Iterator[Cause]:
    if "min" not in bounds:
        yield field.required(f"{path}.min", "required when validRange is defined")
        return
    texts = {"min": bounds["min"], "max": bounds.get("max"), "step": bounds.get("step")}
    amounts = {"default": default} | {name: quantity.parse(text) for name, text in texts.items() if text}
    yield from _order_of_range(amounts, total, path)
    if _has_fraction(amounts):
        unusable = list(_beyond_thousandths(amounts, path))
        yield from unusable
        if unusable:
            return
    if "step" in amounts:
        yield from _steps(amounts, total, path)


def _order_of_range(amounts: Mapping[str, Quantity], total: Quantity, path: str) -> Iterator[Cause]:
    default, least, most = amounts["default"], amounts["min"], amounts.get("max")
    if least > total:
        yield field.invalid(f"{path}.min", str(least), f"must not exceed the capacity of {total}")
    if default < least:
        yield field.invalid(f"{path}.default", str(default), f"must be at least the min of {least}")
    if most is None:
        return
    if least > most:
        yield field.invalid(f"{path}.min", str(least), f"must not exceed the max of {most}")
    if most > total:
        yield field.invalid(f"{path}.max", str(most), f"must not exceed the capacity of {total}")
    if default > most:
        yield field.invalid(f"{path}.default", str(default), f"must not exceed the max of {most}")


def _beyond_thousandths(amounts: Mapping[str, Quantity], path: str) -> Iterator[Cause]:
    """Kubernetes computes a range with a fraction in thousandths, with 64 bits."""
    for name, each in amounts.items():
        if abs(each.milli()) > quantity.MAX_INT64 or each.rounded_to_milli() != each:
            yield field.invalid(f"{path}.{name}", str(each), "value cannot be represented as a milli value")


def _steps(amounts: Mapping[str, Quantity], total: Quantity, path: str) -> Iterator[Cause]:
    least, step = amounts["min"], amounts["step"]
    if step <= quantity.ZERO:
        yield field.invalid(f"{path}.step", str(step), "must be greater than zero")
        return
    if least + step > total:
        yield field.invalid(f"{path}.step", str(step), "one step from min must not exceed the capacity")
    is_whole = not _has_fraction(amounts)
    if unusable := [name for name, each in amounts.items() if is_whole and not _fits_64_bits(each)]:
        for name in unusable:
            yield field.invalid(
                f"{path}.{name}", str(amounts[name]), f"must be from 0 to {quantity.MAX_INT64}"
            )
        return
    for name in ("default", "max"):
        if name in amounts and (amounts[name].milli() - least.milli()) % step.milli():
            yield field.invalid(
                f"{path}.step", str(amounts[name]), f"steps of {step} must lead from min to {name}"
            )


def _has_fraction(amounts: Mapping[str, Quantity]) -> bool:
    return any(each.amount != each.amount.to_integral_value() for each in amounts.values())


def _fits_64_bits(amount: Quantity) -> bool:
    return 0 <= amount.amount <= quantity.MAX_INT64
