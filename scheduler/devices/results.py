"""Turns the search's choices into a claim's `status.allocation`, and rates them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import cast

from apimachinery import objects
from apimachinery.api import (
    AllocationResult,
    DeviceAllocationConfiguration,
    DeviceRequestAllocationResult,
    NodeSelector,
    NodeSelectorRequirement,
    NodeSelectorTerm,
    ResourceClaim,
)
from scheduler.devices.allocator import Choice
from scheduler.devices.inventory import Device, allocation_of
from scheduler.devices.requests import Option, applies_to

_MAX_SUBREQUESTS = 8


def allocation_after(claim: ResourceClaim, choices_of_pod: Sequence[Choice]) -> AllocationResult:
    """The allocation that the claim has already, or else the one that these choices give it."""
    allocation = allocation_of(claim)
    if allocation is not None:
        return allocation
    choices = [choice for choice in choices_of_pod if choice.option.claim == objects.key(claim)]
    results = [_build_result(choice.option, device) for choice in choices for device in choice.devices]
    allocation = {"devices": {"results": results}}
    if configs := _collect_configs(claim, [choice.option for choice in choices]):
        allocation["devices"]["config"] = configs
    if selector := _nodes_that_reach([device for choice in choices for device in choice.devices]):
        allocation["nodeSelector"] = selector
    return allocation


def _build_result(option: Option, device: Device) -> DeviceRequestAllocationResult:
    result: DeviceRequestAllocationResult = {
        "request": option.name,
        "driver": device.id.driver,
        "pool": device.id.pool,
        "device": device.id.name,
    }
    if option.admin_access:
        result["adminAccess"] = True
    if option.tolerations:  # the controller that evicts for taints reads them here
        result["tolerations"] = list(option.tolerations)
    return result


def _collect_configs(claim: ResourceClaim, options: Sequence[Option]) -> list[DeviceAllocationConfiguration]:
    """The settings for the drivers. Those of classes are copied, because a class may change later."""
    configs: list[DeviceAllocationConfiguration] = []
    classes = {objects.name(option.device_class): option.device_class for option in options}
    for device_class in classes.values():
        users = [option.name for option in options if option.device_class is device_class]
        for of_class in objects.spec(device_class).get("config") or ():
            opaque = of_class["opaque"]
            configs.append({"source": "FromClass", "requests": users, "opaque": opaque})
    for of_claim in objects.dig(claim, "spec", "devices", "config") or ():
        names = of_claim.get("requests") or []
        if not names or any(applies_to(option.name, names) for option in options):
            configs.append({"source": "FromClaim", "requests": names, "opaque": of_claim["opaque"]})
    for config in configs:
        if all(applies_to(option.name, config["requests"]) for option in options):
            del config["requests"]  # no list means all requests
    return configs


def _nodes_that_reach(devices: Sequence[Device]) -> NodeSelector | None:
    """Where later pods with the same claim can run. None means anywhere."""
    combined: dict[str, list[NodeSelectorRequirement]] = {}
    for device in devices:
        if node := device.slice_spec.get("nodeName"):
            return {
                "nodeSelectorTerms": [
                    {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
                ]
            }
        # The selector of a slice has one term, so a single term can demand them all.
        for term in objects.dig(device.slice_spec, "nodeSelector", "nodeSelectorTerms") or ():
            for part in ("matchExpressions", "matchFields"):
                for requirement in term.get(part) or ():
                    if requirement not in combined.setdefault(part, []):
                        combined[part].append(requirement)
    return {"nodeSelectorTerms": [cast("NodeSelectorTerm", combined)]} if combined else None


def preference_points(claim: ResourceClaim, allocation: AllocationResult) -> int:
    """More points for each request with `firstAvailable`, the earlier its chosen option is listed."""
    chosen = {result["request"] for result in objects.dig(allocation, "devices", "results") or ()}
    points = 0
    for request in objects.dig(claim, "spec", "devices", "requests") or ():
        for position, subrequest in enumerate(request.get("firstAvailable") or ()):
            if f"{request['name']}/{subrequest['name']}" in chosen:
                points += _MAX_SUBREQUESTS - position
    return points
