"""The usage of pods, Services and claims, and the scopes of quotas. Pure.

Admission and the quota controller both count with it, so they agree.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from apimachinery import extendedresources, podresources, qos, quantity
from apimachinery import objects as o
from apimachinery.objects import AnyObject, Object
from apimachinery.persistentvolumes import CLASS_ANNOTATION
from apimachinery.quantity import ZERO, Quantity

Usage = dict[str, Quantity]
Scope = Callable[[Object, Object], bool]
"""Returns True if an object meets a requirement of a quota."""
ONE = quantity.parse("1")
_PLAIN = ("cpu", "memory", "ephemeral-storage")
DEVICES_SUFFIX = ".deviceclass.resource.k8s.io/devices"
MAX_DEVICES = 32  # in one ResourceClaim
CLASS_SUFFIX = ".storageclass.storage.k8s.io/"


def add(one: Usage, other: Mapping[str, Quantity]) -> Usage:
    out = dict(one)
    for name, amount in other.items():
        out[name] = out.get(name, ZERO) + amount
    return out


def _largest(one: Usage, other: Usage) -> Usage:
    return {n: max(one.get(n, ZERO), other.get(n, ZERO)) for n in {*one, *other}}


# -- pods ----------------------------------------------------------------------------------------------------


def is_charged(pod: Object, now: float) -> bool:
    """False for finished pods, and for terminating ones after their grace period."""
    if o.is_finished(pod):
        return False
    grace = o.meta(pod).get("deletionGracePeriodSeconds")
    if not o.is_terminating(pod) or grace is None:
        return True
    return now <= o.parse_time(o.meta(pod)["deletionTimestamp"]) + float(grace)


def pod_usage(pod: Object, now: float) -> Usage:
    """`count/pods` includes every existing pod, the other values only charged ones."""
    out: Usage = {"count/pods": ONE}
    if not is_charged(pod, now):
        return out
    out["pods"] = ONE
    held = podresources.spec_as_held(pod, with_pod_level=False)
    requests = podresources.pod_requests(held)
    limits = podresources.pod_limits(held)
    for name, amount in requests.items():
        out[f"requests.{name}"] = amount
        if name in _PLAIN or name.startswith("hugepages-"):
            out[name] = amount
    out |= {f"limits.{name}": amount for name, amount in limits.items() if name in _PLAIN}
    return out


def _crosses_namespaces(pod: Object) -> bool:
    affinity = o.spec(pod).get("affinity") or {}
    for kind in ("podAffinity", "podAntiAffinity"):
        rules = affinity.get(kind) or {}
        terms = [*(rules.get("requiredDuringSchedulingIgnoredDuringExecution") or ())]
        preferred = rules.get("preferredDuringSchedulingIgnoredDuringExecution") or ()
        terms += [weighted.get("podAffinityTerm") or {} for weighted in preferred]
        if any(term.get("namespaces") or term.get("namespaceSelector") is not None for term in terms):
            return True
    return False


def _matches(requirement: Object, names: Collection[str]) -> bool:
    """True if one of the classes that an object names, or the lack of any, meets the requirement."""
    values = requirement.get("values") or ()
    match requirement.get("operator"):
        case "In":
            return any(name in values for name in names)
        case "NotIn":
            return not names or any(name not in values for name in names)
        case "DoesNotExist":
            return not names
        case _:
            return bool(names)


def _matches_priority(pod: Object, requirement: Object) -> bool:
    return _matches(requirement, {o.spec(pod).get("priorityClassName") or ""} - {""})


def _matches_attributes(claim: Object, requirement: Object) -> bool:
    """A claim counts for the class that it has, the one that it is changing to, and the one that it wants."""
    status = o.status(claim)
    names = (
        status.get("currentVolumeAttributesClassName"),
        (status.get("modifyVolumeStatus") or {}).get("targetVolumeAttributesClassName"),
        o.spec(claim).get("volumeAttributesClassName"),
    )
    return _matches(requirement, [name for name in names if name])


_POD_SCOPES: Mapping[str, Scope] = {
    "Terminating": lambda pod, _: o.spec(pod).get("activeDeadlineSeconds") is not None,
    "NotTerminating": lambda pod, _: o.spec(pod).get("activeDeadlineSeconds") is None,
    "BestEffort": lambda pod, _: qos.qos_class(pod) == qos.BEST_EFFORT,
    "NotBestEffort": lambda pod, _: qos.qos_class(pod) != qos.BEST_EFFORT,
    "PriorityClass": _matches_priority,
    "CrossNamespacePodAffinity": lambda pod, _: _crosses_namespaces(pod),
}
_SCOPES: Mapping[str, Mapping[str, Scope]] = {
    "pods": _POD_SCOPES,
    "persistentvolumeclaims": {"VolumeAttributesClass": _matches_attributes},
}


def scopes_of(quota: AnyObject) -> list[Object]:
    """The requirements of a quota. With any, it counts only pods or only claims."""
    spec = o.spec(quota)
    wanted = [{"scopeName": scope, "operator": "Exists"} for scope in spec.get("scopes") or ()]
    return [*wanted, *((spec.get("scopeSelector") or {}).get("matchExpressions") or ())]


def in_scope(quota: AnyObject, obj: Object, resource: str = "pods") -> bool:
    """True if an object of this resource matches every scope of the quota."""
    known = _SCOPES.get(resource, {})
    return all(
        each["scopeName"] in known and known[each["scopeName"]](obj, each) for each in scopes_of(quota)
    )


# -- others --------------------------------------------------------------------------------------------------


def service_usage(service: Object) -> Usage:
    spec = o.spec(service)
    ports, kind = spec.get("ports") or (), spec.get("type", "ClusterIP")
    out = {"count/services": ONE, "services": ONE}
    if kind == "LoadBalancer":
        out["services.loadbalancers"] = ONE
        if spec.get("allocateLoadBalancerNodePorts") is False:
            ports = [port for port in ports if port.get("nodePort")]
    if kind in ("NodePort", "LoadBalancer"):
        out["services.nodeports"] = quantity.parse(len(ports))
    return out


def claim_usage(claim: Object) -> Usage:
    """Storage counts as the requested size, or as the allocated size if that is larger."""
    out = {"count/persistentvolumeclaims": ONE, "persistentvolumeclaims": ONE}
    requested = ((o.spec(claim).get("resources") or {}).get("requests") or {}).get("storage")
    given = (o.status(claim).get("allocatedResources") or {}).get("storage")
    amounts = [quantity.parse(text) for text in (requested, given) if text is not None]
    if amounts:
        out["requests.storage"] = max(amounts)
    name = o.annotations_of(claim).get(CLASS_ANNOTATION) or o.spec(claim).get("storageClassName")
    if name:
        out[f"{name}{CLASS_SUFFIX}persistentvolumeclaims"] = ONE
        if amounts:
            out[f"{name}{CLASS_SUFFIX}requests.storage"] = max(amounts)
    return out


class Related(NamedTuple):
    """Finds the objects that decide what a ResourceClaim adds to the quotas of extended resources."""

    device_class: Callable[[str], AnyObject | None]  # by name
    pod: Callable[[str, str], AnyObject | None]  # by namespace and name
    claims: Callable[[str], Iterable[AnyObject]]  # of a namespace


def device_usage(claim: Object, now: float, related: Related | None) -> Usage:
    """A ResourceClaim counts with the most devices of each class that it can get.

    With `related`, they also count for the extended resources of their class. So the quota of such a resource
    holds whichever way a pod asks for its devices.
    """
    out = {"count/resourceclaims.resource.k8s.io": ONE}
    for request in o.dig(claim, "spec", "devices", "requests") or ():
        most: Usage = {}
        for each in request.get("firstAvailable") or [request.get("exactly") or {}]:
            count = MAX_DEVICES if each.get("allocationMode") == "All" else each.get("count", 1)
            most = _largest(most, {f"{each.get('deviceClassName')}{DEVICES_SUFFIX}": quantity.parse(count)})
        out = add(out, most)
    if related is None:
        return out
    extended: Usage = {}
    for name, amount in out.items():
        device_class = (
            related.device_class(name.removesuffix(DEVICES_SUFFIX)) if name.endswith(DEVICES_SUFFIX) else None
        )
        if device_class is not None and o.spec(device_class).get("extendedResourceName"):
            extended |= {f"requests.{each}": amount for each in extendedresources.provided_by(device_class)}
    paid = _paid_by_pod(claim, now, related) if extended else {}
    return out | {
        name: amount - paid.get(name, ZERO)
        for name, amount in extended.items()
        if amount > paid.get(name, ZERO)
    }


def _paid_by_pod(claim: Object, now: float, related: Related) -> Usage:
    """The usage of the pod for which the claim was generated, so that its devices do not count twice.

    Anybody can mark a claim as generated, so only one claim of each pod gets that discount: the one in the
    pod's status, or else the oldest.
    """
    owner = extendedresources.owner_of(claim)
    pod = None if owner is None else related.pod(o.namespace(claim), owner["name"])
    if owner is None or pod is None or o.uid(pod) != owner["uid"]:
        return {}

    def rank(each: AnyObject) -> tuple[bool, str, str]:
        is_unnamed = o.name(each) != extendedresources.claim_name(pod)
        return is_unnamed, o.meta(each).get("creationTimestamp") or "", o.name(each)

    for other in related.claims(o.namespace(claim)) if rank(claim)[0] else ():
        if (extendedresources.owner_of(other) or {}).get("uid") == owner["uid"] and rank(other) < rank(claim):
            return {}
    return pod_usage(dict(pod), now)


def total(objects: Iterable[Object], usage: Callable[[Object], Usage]) -> Usage:
    out: Usage = {}
    for obj in objects:
        out = add(out, usage(obj))
    return out
