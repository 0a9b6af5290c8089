"""The total resources of a pod, and its QoS class."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apimachinery import quantity
from apimachinery.kinds.common import spec_of
from apimachinery.kinds.pod.context import Spec, is_sidecar
from apimachinery.quantity import Quantity

Amounts = dict[str, Quantity]
HUGE_PAGES = "hugepages-"
COMPUTE = ("cpu", "memory")


def supported_for_pods(name: str) -> bool:
    """True if `spec.resources` of a pod supports the resource."""
    return name in COMPUTE or name.startswith(HUGE_PAGES)


def parsed(resources: Mapping[str, Any] | None) -> Amounts:
    return {name: quantity.parse(value) for name, value in (resources or {}).items()}


def sum_of_containers(spec: Spec, part: str) -> Amounts:
    """The total requests or limits of the containers.
    It is the sum of containers and sidecars, or the largest init container with the sidecars that run
    beside it if that is more.
    """
    total: Amounts = {}
    sidecars: Amounts = {}
    highest: Amounts = {}
    for container in spec.get("containers") or ():
        _add(total, parsed((container.get("resources") or {}).get(part)))
    for container in spec.get("initContainers") or ():
        needed = parsed((container.get("resources") or {}).get(part))
        if is_sidecar(container):
            _add(total, needed)
            _add(sidecars, needed)
            needed = dict(sidecars)
        else:
            _add(needed, sidecars)
        _raise(highest, needed)
    _raise(total, highest)
    return total


def _add(total: Amounts, more: Amounts) -> None:
    for name, amount in more.items():
        total[name] = total[name] + amount if name in total else amount


def _raise(highest: Amounts, other: Amounts) -> None:
    for name, amount in other.items():
        highest[name] = max(highest[name], amount) if name in highest else amount


def qos_class(pod: Mapping[str, Any]) -> str:
    """The QoS class: Guaranteed, Burstable or BestEffort.
    It depends on the cpu and memory in the pod's own resources. Without them, all containers
    and init containers count.
    """
    spec = spec_of(pod)
    if spec.get("resources") is not None:
        owners = [spec]
    else:
        owners = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    requested: Amounts = {}
    limited: Amounts = {}
    guaranteed = True
    for owner in owners:
        resources = owner.get("resources") or {}
        limits = _compute(resources.get("limits"))
        _add(requested, _compute(resources.get("requests")))
        _add(limited, limits)
        guaranteed &= set(limits) == set(COMPUTE)
    if not requested and not limited:
        return "BestEffort"
    return "Guaranteed" if guaranteed and requested == limited else "Burstable"


def _compute(resources: Mapping[str, Any] | None) -> Amounts:
    return {
        name: amount
        for name, amount in parsed(resources).items()
        if name in COMPUTE and amount > quantity.ZERO
    }
