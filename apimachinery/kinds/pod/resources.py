"""Validation of the resources of containers and pods, and of resource claims."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from apimachinery import field, meta, podresources, quantity
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common, resourcenames
from apimachinery.kinds.pod.context import Context, Spec
from apimachinery.podresources import HUGE_PAGES
from apimachinery.quantity import Quantity

NameRule = Callable[[str, str], Iterable[Cause]]


def _pod_resource_name(path: str, name: str) -> Iterator[Cause]:
    problems = list(resourcenames.known(path, name))
    yield from problems
    if not problems and not podresources.supported_for_pods(name):
        yield field.not_supported(path, name, ("cpu", HUGE_PAGES, "memory"))


# -- requirements -------------------------------------------------------------------------------------------


def _amount(path: str, name: str, amount: Quantity) -> Iterator[Cause]:
    yield from resourcenames.amount(path, name, str(amount))
    if name.startswith(HUGE_PAGES) and not _whole_pages(name, amount):
        yield field.invalid(path, str(amount), f"{amount} is not positive integer multiple of {name}")


def _whole_pages(name: str, amount: Quantity) -> bool:
    try:
        size = quantity.parse(name.removeprefix(HUGE_PAGES))
    except ValueError:
        return False
    return size > quantity.ZERO and size.milli() % 1000 == 0 and amount.value() % size.value() == 0


def validate_requirements(
    resources: Spec,
    path: str,
    claims: frozenset[str] = frozenset(),
    name_rule: NameRule = resourcenames.of_container,
) -> Iterator[Cause]:
    """Validate limits, requests and used claims. A request cannot exceed its limit."""
    limits, requests = (
        podresources.parse_amounts(resources.get("limits")),
        podresources.parse_amounts(resources.get("requests")),
    )
    for part, listed in (("limits", limits), ("requests", requests)):
        for name, amount in listed.items():
            here = f"{path}.{part}[{name}]"
            yield from name_rule(here, name)
            yield from _amount(here, name, amount)
    for name, requested in requests.items():
        yield from _within_limit(name, requested, limits.get(name), path)
    named = {*limits, *requests}
    if not named & set(podresources.COMPUTE) and any(name.startswith(HUGE_PAGES) for name in named):
        yield field.forbidden(path, "HugePages require cpu or memory")
    yield from _claims(resources.get("claims") or (), claims, f"{path}.claims")


def _within_limit(name: str, requested: Quantity, limit: Quantity | None, path: str) -> Iterator[Cause]:
    if limit is None:
        if not resourcenames.may_overcommit(name):
            yield field.required(f"{path}.limits", "Limit must be set for non overcommitable resources")
    elif requested != limit and not resourcenames.may_overcommit(name):
        yield field.invalid(f"{path}.requests", str(requested), f"must be equal to {name} limit of {limit}")
    elif requested > limit:
        detail = f"must be less than or equal to {name} limit of {limit}"
        yield field.invalid(f"{path}.requests", str(requested), detail)


def _claims(used: Sequence[Spec], known: frozenset[str], path: str) -> Iterator[Cause]:
    seen: set[str] = set()
    for at, claim in enumerate(used):
        here, name, request = f"{path}[{at}]", claim.get("name", ""), claim.get("request", "")
        if not name:
            yield field.required(here)
            continue
        key = f"{name}/{request}" if request else name
        if request and name not in seen:
            yield from common.label(f"{here}.request", request)
        # A claim without a request includes all requests of that claim.
        overlaps = not request and any(other.startswith(f"{name}/") for other in seen)
        if name in seen or key in seen or overlaps:
            yield field.duplicate(here, name if name in seen or overlaps else key)
        seen.add(key)
        if name not in known:
            rest = f": {', '.join(sorted(known))}" if known else " which is empty"
            detail = f"must be one of the names in pod.spec.resourceClaims{rest}"
            yield field.not_found(here, name, detail)


def validate_resize_policy(policies: Sequence[Spec], path: str, context: Context) -> Iterator[Cause]:
    seen: set[str] = set()
    for at, policy in enumerate(policies):
        name, restart = policy.get("resourceName", ""), policy.get("restartPolicy", "")
        if name in seen:
            yield field.duplicate(f"{path}[{at}]", name)
        seen.add(name)
        yield from common.one_of(path, name, ("cpu", "memory"))
        yield from common.one_of(path, restart, ("NotRequired", "RestartContainer"))
        if context.restart_policy == "Never" and restart != "NotRequired":
            yield field.invalid(path, restart, "must be 'NotRequired' when pod `restartPolicy` is 'Never'")


# -- the pod as a whole -------------------------------------------------------------------------------------


def validate_pod_resources(spec: Spec, path: str, context: Context) -> Iterator[Cause]:
    """Validate `spec.resources`, the resources that all containers share."""
    resources = spec.get("resources")
    if resources is None:
        return
    here = f"{path}.resources"
    if context.os == "windows":
        yield field.forbidden(here, "may not be set for a windows pod")
        return
    if resources.get("claims"):
        yield field.forbidden(f"{here}.claims", "claims may not be set for Resources at pod-level")
    yield from validate_requirements(resources, here, context.claims, _pod_resource_name)
    yield from _consistent(spec, resources, here)


def _consistent(spec: Spec, resources: Spec, path: str) -> Iterator[Cause]:
    """The containers cannot request more than the pod, and their limits cannot exceed the pod's."""
    requests, limits = (
        podresources.parse_amounts(resources.get("requests")),
        podresources.parse_amounts(resources.get("limits")),
    )
    for name, needed in podresources.sum_of_containers(spec, "requests").items():
        if name in requests and needed > requests[name]:
            detail = f"must be greater than or equal to aggregate container requests of {needed}"
            yield field.invalid(f"{path}.requests[{name}]", str(requests[name]), detail)
    for name, needed in podresources.sum_of_containers(spec, "limits").items():
        if name.startswith(HUGE_PAGES) and name in limits and needed > limits[name]:
            detail = f"must be greater than or equal to aggregate container limits of {needed}"
            yield field.invalid(f"{path}.limits[{name}]", str(limits[name]), detail)
    for at, container in enumerate(spec.get("containers") or ()):
        for name, limit in podresources.parse_amounts(
            (container.get("resources") or {}).get("limits")
        ).items():
            if name in limits and limit > limits[name]:
                detail = f"must be less than or equal to pod limits of {limits[name]}"
                yield field.invalid(f"{path}.containers[{at}][{name}].limits", str(limit), detail)


def validate_overhead(overhead: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from validate_requirements({"limits": overhead}, path)


def claim_names(spec: Spec) -> frozenset[str]:
    return frozenset(claim["name"] for claim in spec.get("resourceClaims") or () if claim.get("name"))


def validate_resource_claims(claims: Sequence[Spec], path: str, *, mirror: bool) -> Iterator[Cause]:
    """Validate `spec.resourceClaims`. Each names a ResourceClaim or a template for one."""
    seen: set[str] = set()
    for at, claim in enumerate(claims):
        if mirror:
            yield field.forbidden("", "static pods do not support resource claims")
            continue
        here, name = f"{path}[{at}]", claim.get("name", "")
        if not name:
            yield field.required(f"{here}.name")
        elif name in seen:
            yield field.duplicate(f"{here}.name", name)
        else:
            yield from common.label(f"{here}.name", name)
        seen.add(name)
        sources = [
            key for key in ("resourceClaimName", "resourceClaimTemplateName") if claim.get(key) is not None
        ]
        if len(sources) > 1:
            detail = "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"
            yield field.invalid(here, dict(claim), detail)
        if not sources:
            detail = "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"
            yield field.invalid(here, dict(claim), detail)
        for source in sources:
            yield from checks.each(f"{here}.{source}", claim[source], meta.dns1123_subdomain)
