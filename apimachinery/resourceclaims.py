"""Which ResourceClaims a pod uses, and which devices a taint rule selects. The daemons must agree on that.

The fields of missing features are here too: the scheduler refuses them, and the API server warns of them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from apimachinery import extendedresources, objects
from apimachinery.objects import AnyObject

FINALIZER = "resource.kubernetes.io/delete-protection"
"""Keeps an allocated claim until no pod uses its devices."""

# The unsupported fields of each part, with their gates. To ignore one could hand out what must not be used.
UNSUPPORTED_IN_REQUEST = {"capacity": "DRAConsumableCapacity"}
UNSUPPORTED_IN_CONSTRAINT = {"distinctAttribute": "DRAConsumableCapacity"}
UNSUPPORTED_IN_SLICE = {
    "perDeviceNodeSelection": "DRAPartitionableDevices",
    "sharedCounters": "DRAPartitionableDevices",
}
UNSUPPORTED_IN_DEVICE = {
    "consumesCounters": "DRAPartitionableDevices",
    "allowMultipleAllocations": "DRAConsumableCapacity",
    "bindingConditions": "DRADeviceBindingConditions",
    "bindsToNode": "DRADeviceBindingConditions",
}


def find_unsupported(part: AnyObject, fields: Mapping[str, str]) -> str:
    """The first of these fields that the part uses, as `name (gate)`; "" if it uses none."""
    for name, gate in fields.items():
        if part.get(name):
            return f"{name} ({gate})"
    return ""


class UnusableClaim(Exception):
    """A pod cannot use one of its claims now. The message is for the pod's owner."""


class Reference(NamedTuple):
    """One claim of a pod, usually from an entry of `spec.resourceClaims`."""

    entry: str  # containers use this name; "" for the claim that provides extended resources
    claim_name: str  # "" until the controller has made the claim from its template
    from_template: bool


def references(pod: AnyObject) -> tuple[Reference, ...]:
    """The pod's entries, without those for which its status says that no claim is needed."""
    statuses = objects.status(pod).get("resourceClaimStatuses") or ()
    generated = {status["name"]: status.get("resourceClaimName") for status in statuses}
    used = []
    for entry in objects.spec(pod).get("resourceClaims") or ():
        name = entry["name"]
        if entry.get("resourceClaimName"):
            used.append(Reference(name, entry["resourceClaimName"], from_template=False))
        elif name not in generated:
            used.append(Reference(name, "", from_template=True))
        elif generated[name]:
            used.append(Reference(name, generated[name], from_template=True))
    return tuple(used)


def all_references(pod: AnyObject) -> tuple[Reference, ...]:
    """The pod's entries, and the claim that the scheduler has generated for its extended resources."""
    generated = extendedresources.claim_name(pod)
    return (*references(pod), Reference("", generated, from_template=False)) if generated else references(pod)


def has_claims(pod: AnyObject) -> bool:
    return bool(objects.spec(pod).get("resourceClaims") or extendedresources.claim_name(pod))


def require_name(pod: AnyObject, reference: Reference) -> str:
    """The name of the claim. Raises UnusableClaim if it has none yet."""
    if not reference.claim_name:
        raise UnusableClaim(f'pod "{objects.key(pod)}": ResourceClaim not created yet')
    return reference.claim_name


def check_owner(pod: AnyObject, reference: Reference, claim: AnyObject) -> None:
    """Raise UnusableClaim if another claim has taken the name of the one that was made for this pod."""
    owner = objects.controller_of(claim) or {}
    if reference.from_template and owner.get("uid") != objects.uid(pod):
        names = f"ResourceClaim {objects.key(claim)} was not created for Pod {objects.key(pod)}"
        raise UnusableClaim(f"{names} (Pod is not owner)")


def rule_selects(rule: AnyObject, driver: str, pool: str, device: str) -> bool:
    """True if a DeviceTaintRule taints this device. An empty selector selects all, and a missing one none."""
    selector = objects.spec(rule).get("deviceSelector")
    if selector is None:
        return False
    wanted = (selector.get("driver", driver), selector.get("pool", pool), selector.get("device", device))
    return wanted == (driver, pool, device)


def consumer_uids(claim: AnyObject) -> set[str]:
    """The uids of the pods and other objects for which the claim is reserved."""
    return {consumer["uid"] for consumer in objects.status(claim).get("reservedFor") or ()}
