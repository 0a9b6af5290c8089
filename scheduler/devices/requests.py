"""Finds the claims of a pod, and compiles what they ask for. None of this depends on a node.

A claim has *requests*, and all must be met. A request has *options*, of which the first that fits is taken:
just one with `exactly`, and several with `firstAvailable` (KEP-4816).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from apimachinery import objects, resourceclaims
from apimachinery.api import DeviceClass, DeviceRequest, DeviceSelector, DeviceToleration, ResourceClaim
from apimachinery.objects import AnyObject
from apimachinery.resourceclaims import UnusableClaim
from scheduler.devices.inventory import Inventory, allocation_of
from scheduler.podinfo import PodInfo


class Selector(NamedTuple):
    expression: str  # CEL
    origin: str  # for the message of an error


@dataclass(frozen=True, slots=True, eq=False)
class Option:
    """One way to meet a request."""

    claim: str  # namespace/name
    name: str  # `request`, or `request/subrequest`
    device_class: DeviceClass
    selectors: tuple[Selector, ...]  # a device must pass all: those of the class, and the option's own
    count: int | None  # None asks for all selected devices of the node
    admin_access: bool  # it may have devices that other claims use
    # The attributes in which its devices must agree with others, by the position of the claim's constraint.
    matched_attributes: Mapping[int, str]
    tolerations: Sequence[DeviceToleration]


Request = Sequence[Option]


def claims_of_pod(pod: PodInfo, inventory: Inventory) -> list[ResourceClaim]:
    """The pod's claims, each once. Raises UnusableClaim."""
    claims = {}
    for reference in pod.devices:
        key = f"{pod.namespace}/{resourceclaims.require_name(pod.source, reference)}"
        claim = inventory.claims.get(key)
        if claim is None:
            raise UnusableClaim(f'could not find ResourceClaim "{key}"')
        if objects.is_terminating(claim):
            raise UnusableClaim(f'resourceclaim "{objects.name(claim)}" is being deleted')
        resourceclaims.check_owner(pod.source, reference, claim)
        claims[key] = claim
    return list(claims.values())


def open_requests(claims: Sequence[ResourceClaim], inventory: Inventory) -> list[Request]:
    """The requests of those claims that have no devices yet. Raises UnusableClaim."""
    requests: list[Request] = []
    for claim in claims:
        if allocation_of(claim) is not None:
            continue
        if inventory.is_in_a_binding(claim):
            # Pods that share a claim must follow the first one.
            raise UnusableClaim(f"resource claim {objects.key(claim)} is in the process of being allocated")
        declared = objects.dig(claim, "spec", "devices", "requests") or ()
        requests += [_compile_request(claim, request, inventory) for request in declared]
    return requests


def any_device_of(device_class: DeviceClass) -> Option:
    """An option that selects what the class selects, and belongs to no claim."""
    name = objects.name(device_class)
    return Option("", name, device_class, _selectors_of_class(device_class), 1, False, {}, ())


def applies_to(option_name: str, request_names: Sequence[str] | None) -> bool:
    """True if a constraint or configuration with these `requests` covers the option. None means all."""
    parent = option_name.partition("/")[0]
    return not request_names or option_name in request_names or parent in request_names


def _compile_request(claim: ResourceClaim, request: DeviceRequest, inventory: Inventory) -> Request:
    if exactly := request.get("exactly"):
        return [_compile_option(claim, request["name"], exactly, inventory)]
    return [
        _compile_option(claim, f"{request['name']}/{subrequest['name']}", subrequest, inventory)
        for subrequest in request["firstAvailable"]
    ]


def _compile_option(claim: ResourceClaim, name: str, wanted: AnyObject, inventory: Inventory) -> Option:
    key = objects.key(claim)
    class_name = wanted["deviceClassName"]
    device_class = inventory.classes.get(class_name)
    if device_class is None:
        raise UnusableClaim(f"request {name}: device class {class_name} does not exist")
    _refuse_beta_fields(key, wanted, resourceclaims.UNSUPPORTED_IN_REQUEST)

    matched_attributes = {}
    for position, constraint in enumerate(claim["spec"]["devices"].get("constraints") or ()):
        _refuse_beta_fields(key, constraint, resourceclaims.UNSUPPORTED_IN_CONSTRAINT)
        if applies_to(name, constraint.get("requests")):
            matched_attributes[position] = constraint["matchAttribute"]

    # The class comes first. It picks the driver, so the claim's expressions can rely on its attributes.
    selectors = _selectors_of_class(device_class)
    selectors += _compile_selectors(f"claim {key}", wanted.get("selectors"))
    count = None if wanted.get("allocationMode") == "All" else wanted.get("count", 1)
    admin_access = bool(wanted.get("adminAccess"))
    tolerations = wanted.get("tolerations") or ()
    return Option(key, name, device_class, selectors, count, admin_access, matched_attributes, tolerations)


def _selectors_of_class(device_class: DeviceClass) -> tuple[Selector, ...]:
    owner = f"class {objects.name(device_class)}"
    return _compile_selectors(owner, objects.spec(device_class).get("selectors"))


def _compile_selectors(owner: str, selectors: Sequence[DeviceSelector] | None) -> tuple[Selector, ...]:
    return tuple(
        Selector(selector["cel"]["expression"], f"{owner}: selector #{position}")
        for position, selector in enumerate(selectors or ())
    )


def _refuse_beta_fields(claim: str, part: AnyObject, fields: Mapping[str, str]) -> None:
    if used := resourceclaims.find_unsupported(part, fields):
        raise UnusableClaim(f"claim {claim}: this scheduler does not support {used}")
