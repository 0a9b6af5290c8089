"""The status of a pod: its initial value, and validation of updates."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from apimachinery import field, meta
from apimachinery.api import Container, Pod, PodCondition, PodResourceClaimStatus, PodSpec, PodStatus
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.addresses import gated_ip, ip_warnings, parse_ip
from apimachinery.kinds.common import spec_of, status_of
from apimachinery.kinds.pod import annotations as marks
from apimachinery.kinds.pod import containerstatus
from apimachinery.kinds.pod.context import Spec

_MAY_BE_UNUSUAL = re.compile(r":|\b0\d")  # without leading zeros, an IPv4 address has only one form
_SYSTEM_CONDITIONS = ("PodScheduled", "Ready", "Initialized")
_GATED: PodCondition = {
    "type": "PodScheduled",
    "status": "False",
    "reason": "SchedulingGated",
    "message": "Scheduling is blocked due to non-empty scheduling gates",
}


def new_status(pod: Pod, qos_class: str) -> PodStatus:
    status: PodStatus = {"phase": "Pending", "qosClass": qos_class}
    if spec_of(pod).get("schedulingGates"):
        created = common.dig(pod, "metadata", "creationTimestamp")
        status["conditions"] = [{**_GATED, "lastTransitionTime": created}]
    return status


def pair_addresses(status: PodStatus) -> None:
    """Make `podIP` the first of `podIPs`.
    If they differ, `podIP` counts, because old kubelets set only that.
    """
    addresses, address = status.get("podIPs") or [], status.get("podIP")
    if address and (not addresses or addresses[0].get("ip") != address):
        status["podIPs"] = [{"ip": address}]
    elif addresses:
        status["podIP"] = addresses[0].get("ip", "")


def validate_status(new: Pod, old: Pod) -> Iterator[Cause]:
    """Upstream: `ValidatePodStatusUpdate`."""
    fresh, stored = status_of(new), status_of(old)
    annotations = [common.dig(pod, "metadata", "annotations") or {} for pod in (new, old)]
    if annotations[0] != annotations[1]:
        yield from marks.validate_changes(annotations[0], annotations[1], "metadata.annotations")
        yield from marks.validate_annotations(annotations[0], spec_of(new), "metadata.annotations")
    yield from _conditions(fresh.get("conditions") or ())
    yield from _nominated(fresh.get("nominatedNodeName"), stored.get("nominatedNodeName"), spec_of(old))
    if fresh.get("observedGeneration", 0) < 0:
        detail = "must be a non-negative integer"
        yield field.invalid("status.observedGeneration", fresh["observedGeneration"], detail)
    yield from common.immutable("status.qosClass", fresh.get("qosClass"), stored.get("qosClass"))
    for kind, listed in (("containerStatuses", "containers"), ("initContainerStatuses", "initContainers")):
        defined = {item.get("name"): item for item in common.dig(old, "spec", listed) or ()}
        yield from _no_revival(kind, fresh, stored, defined, spec_of(old))
    yield from _no_revival("ephemeralContainerStatuses", fresh, stored, {}, {})
    yield from _claims(fresh.get("resourceClaimStatuses") or (), spec_of(new))
    yield from _addresses(fresh, stored, "podIP")
    yield from _addresses(fresh, stored, "hostIP")
    yield from containerstatus.validate_containers(fresh, spec_of(new))


def _conditions(conditions: Sequence[PodCondition]) -> Iterator[Cause]:
    """Upstream: `validatePodConditions`."""
    for at, condition in enumerate(conditions):
        here = f"status.conditions[{at}]"
        if condition.get("observedGeneration", 0) < 0:
            detail = "must be a non-negative integer"
            yield field.invalid(f"{here}.observedGeneration", condition["observedGeneration"], detail)
        if condition.get("type") not in _SYSTEM_CONDITIONS:
            yield from checks.each(f"{here}.Type", condition.get("type", ""), meta.qualified_name)


def _nominated(new: str | None, old: str | None, spec: PodSpec) -> Iterator[Cause]:
    if not new or new == old:
        return
    yield from common.subdomain("status.nominatedNodeName", new)
    if spec.get("nodeName"):
        detail = "may not be set on pods that are already bound to a node"
        yield field.forbidden("status.nominatedNodeName", detail)


def _claims(statuses: Sequence[PodResourceClaimStatus], spec: PodSpec) -> Iterator[Cause]:
    """Upstream: `validatePodResourceClaimStatuses`."""
    known = {claim.get("name") for claim in spec.get("resourceClaims") or ()}
    seen: set[str] = set()
    for at, status in enumerate(statuses):
        here, name = f"status.resourceClaimStatuses[{at}]", status.get("name", "")
        if name not in known:
            detail = "must match the name of an entry in `spec.resourceClaims`"
            yield field.invalid(f"{here}.name", name, detail)
        if name in seen:
            yield field.duplicate(f"{here}.name", name)
        seen.add(name)
        if (claim := status.get("resourceClaimName")) is not None:
            yield from common.subdomain(f"{here}.resourceClaimName", claim)


# -- containers ---------------------------------------------------------------------------------------------


def _no_revival(
    kind: str, new: Spec, old: Spec, defined: Mapping[str, Container], spec: PodSpec
) -> Iterator[Cause]:
    """A container that has terminated cannot run again, unless it may restart.

    Upstream: `ValidateContainerStateTransition`.
    """
    if any(
        rule.get("action") == "RestartAllContainers"
        for listed in ("initContainers", "containers")
        for item in common.dig(spec, listed) or ()
        for rule in item.get("restartPolicyRules") or ()
    ):
        return
    now = {item.get("name"): item for item in new.get(kind) or ()}
    for at, item in enumerate(old.get(kind) or ()):
        terminated, successor = common.dig(item, "state", "terminated"), now.get(item.get("name"))
        if (
            terminated is None
            or successor is None
            or common.dig(successor, "state", "terminated") is not None
        ):
            continue
        container = defined.get(item.get("name"))
        if container is None or not _restarts(container, spec, terminated.get("exitCode", 0)):
            detail = "may not be transitioned to non-terminated state"
            yield field.forbidden(f"status.{kind}[{at}].state", detail)


def _restarts(container: Container, spec: PodSpec, code: int) -> bool:
    """True if a container that terminated with this code restarts."""
    for rule in container.get("restartPolicyRules") or ():
        codes = rule.get("exitCodes") or {}
        if (code in (codes.get("values") or ())) is (codes.get("operator") == "In"):
            return bool(rule.get("action") == "Restart")
    policy = container.get("restartPolicy") or spec.get("restartPolicy")
    return policy == "Always" or (policy == "OnFailure" and code != 0)


# -- addresses ----------------------------------------------------------------------------------------------


def _addresses(new: Spec, old: Spec, one: str) -> Iterator[Cause]:
    """Validate `podIP` and `podIPs`, or `hostIP` and `hostIPs`.

    Upstream: `validatePodIPs` and `validateHostIPs`.
    """
    many, first = f"{one}s", new.get(one, "")
    path, listed = f"status.{many}", [item.get("ip", "") for item in new.get(many) or ()]
    if not listed:
        return
    if first != listed[0]:
        yield field.invalid(f"{path}[0].ip", listed[0], f"must be equal to `{one}`")
    stored = [item.get("ip", "") for item in old.get(many) or ()]
    for at, address in enumerate(listed):
        yield from gated_ip(f"{path}[{at}]", address, stored)
    if len(listed) > 1 and (len(listed) > 2 or len({_family(address) for address in listed}) != 2):
        detail = "may specify no more than one IP for each IP family"
        yield field.invalid(path, [{"IP": address} for address in listed], detail)


def status_warnings(pod: Pod, _old: Pod) -> Iterator[str]:
    for name in ("podIPs", "hostIPs"):
        for at, address in enumerate(common.dig(pod, "status", name) or ()):
            if _MAY_BE_UNUSUAL.search(address.get("ip", "")):
                yield from ip_warnings(f"status.{name}[{at}].ip", address["ip"])


def _family(address: str) -> int:
    parsed = parse_ip(address)
    return parsed.version if parsed else 0
