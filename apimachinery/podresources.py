"""The total requests and limits of a pod (`component-helpers/resource`). Pure.

Validation, quotas, the scheduler and the kubelet all count with this file. If they disagreed, the scheduler
could place a pod that the kubelet then refuses.

A pod needs the most that its containers ever need at the same time (KEP-753). Init containers run one after
another, beside the sidecars that started before them. Then all containers and sidecars run together.
Example: a sidecar of 100m, an init container of 500m after it and a container of 200m need 600m.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

from apimachinery import objects, quantity
from apimachinery.api import Container, ContainerStatus, PodSpec, PodStatus, ResourceRequirements
from apimachinery.objects import AnyObject
from apimachinery.quantity import ZERO, Quantity

Amounts = dict[str, Quantity]
Part = Literal["requests", "limits"]
_PARTS: tuple[Part, ...] = ("requests", "limits")
HUGE_PAGES = "hugepages-"
COMPUTE = ("cpu", "memory")


def pod_requests(spec: AnyObject, *, defaults: Amounts | None = None) -> Amounts:
    """The requests of a PodSpec, with its overhead (`PodRequests`).

    `defaults` stand in for the requests that a container lacks.
    """
    total = sum_of_containers(spec, "requests", defaults=defaults)
    total.update(pod_level(spec, "requests"))
    add_to(total, parse_amounts(spec.get("overhead")))
    return total


def pod_limits(spec: AnyObject) -> Amounts:
    """The limits of a PodSpec, with its overhead (`PodLimits`)."""
    total = sum_of_containers(spec, "limits")
    total.update(pod_level(spec, "limits"))
    for name, overhead in parse_amounts(spec.get("overhead")).items():
        # Zero means no limit. The overhead must not turn that into a small one.
        if total.get(name, ZERO) != ZERO:
            total[name] += overhead
    return total


def sum_of_containers(spec: AnyObject, part: Part, *, defaults: Amounts | None = None) -> Amounts:
    """The most that the containers need at the same time (`AggregateContainerRequests`)."""
    defaults = defaults or {}
    running: Amounts = {}
    for container in spec.get("containers") or ():
        add_to(running, defaults | stated_by(container, part))

    started_sidecars: Amounts = {}
    peak_of_init: Amounts = {}
    for container in spec.get("initContainers") or ():
        needed = defaults | stated_by(container, part)
        if is_sidecar(container):
            add_to(running, needed)
            add_to(started_sidecars, needed)
        else:
            add_to(needed, started_sidecars)
            _raise_to(peak_of_init, needed)

    _raise_to(running, peak_of_init)
    return running


def pod_level(spec: AnyObject, part: Part) -> Amounts:
    """What `spec.resources` states for the whole pod. It replaces the sum of the containers (KEP-2837)."""
    return {name: amount for name, amount in stated_by(spec, part).items() if supported_for_pods(name)}


def supported_for_pods(name: str) -> bool:
    """True if `spec.resources` of a pod supports the resource."""
    return name in COMPUTE or name.startswith(HUGE_PAGES)


def containers_of(spec: AnyObject) -> list[Container]:
    """Init containers, then containers, then ephemeral ones."""
    kinds = ("initContainers", "containers", "ephemeralContainers")
    return [container for kind in kinds for container in spec.get(kind) or ()]


def is_sidecar(init_container: AnyObject) -> bool:
    """True for an init container that keeps running."""
    return init_container.get("restartPolicy") == "Always"


# -- during a resize -----------------------------------------------------------------------------------------


def spec_as_held(pod: AnyObject, *, with_pod_level: bool = True) -> PodSpec:
    """The pod's spec, with the resources that it holds on its node (the option `UseStatusResources`).

    A pod that is asked to shrink keeps its old size until the kubelet has acted. So the largest of the
    wanted, the allocated and the applied totals counts. `with_pod_level` says so of `spec.resources` too.
    """
    spec: PodSpec = pod.get("spec") or {}
    status: PodStatus = pod.get("status") or {}
    reports = [*(status.get("containerStatuses") or ()), *(status.get("initContainerStatuses") or ())]
    report_of = {report["name"]: report for report in reports if report.get("resources") is not None}
    if not report_of and status.get("resources") is None:
        return spec
    pending = objects.condition(pod, "PodResizePending") or {}
    infeasible = pending.get("reason") == "Infeasible"

    resizing = {
        container["name"]: report
        for container in containers_of(spec)
        if (report := report_of.get(container["name"])) and not _is_applied(container, report)
    }
    held = spec.copy()
    if resizing:
        held = _with_amounts(spec, _held_amounts(spec, resizing, infeasible=infeasible))
    if with_pod_level and spec.get("resources") and status.get("resources") is not None:
        # The status also has totals of resources that only containers state. Those stay the containers' sum.
        whole = _held_resources(spec, status, infeasible=infeasible)
        held["resources"] = {
            "requests": {name: whole["requests"].get(name, "0") for name in stated_by(spec, "requests")},
            "limits": {name: whole["limits"].get(name, "0") for name in stated_by(spec, "limits")},
        }
    return held


def _is_applied(container: Container, report: ContainerStatus) -> bool:
    """True if no resize is under way. That holds for nearly all containers, and spares the arithmetic."""
    wanted = container.get("resources") or {}
    return report["resources"] == wanted and report.get("allocatedResources") == wanted.get("requests")


def _held_amounts(
    spec: PodSpec, resizing: Mapping[str, ContainerStatus], *, infeasible: bool
) -> dict[str, ResourceRequirements]:
    """The resources of these containers, each from the stage of the resize in which its total is largest.

    So a pod that moves memory from one container to another never counts as having it twice.
    """
    allocated: dict[str, ResourceRequirements] = {
        name: {"requests": report.get("allocatedResources") or {}} for name, report in resizing.items()
    }
    stages = [{name: report["resources"] for name, report in resizing.items()}, allocated]
    if not infeasible:
        wanted = (each for each in containers_of(spec) if each["name"] in resizing)
        stages.append({each["name"]: each.get("resources") or {} for each in wanted})
    held: dict[str, ResourceRequirements] = {name: {"requests": {}, "limits": {}} for name in resizing}
    for part in _PARTS:
        totals = [(sum_of_containers(_with_amounts(spec, stage), part), stage) for stage in stages]
        for resource in {resource for total, _ in totals for resource in total}:
            _, largest = max(totals, key=lambda each: each[0].get(resource, ZERO))
            for name, resources in largest.items():
                if resource in (resources.get(part) or {}):
                    held[name][part][resource] = resources[part][resource]
    return held


def _with_amounts(spec: PodSpec, of_containers: Mapping[str, ResourceRequirements]) -> PodSpec:
    def changed(container: Container) -> Container:
        resources = of_containers.get(container["name"])
        return container if resources is None else {**container, "resources": resources}

    return {
        **spec,
        "containers": list(map(changed, spec.get("containers") or ())),
        "initContainers": list(map(changed, spec.get("initContainers") or ())),
    }


def _held_resources(wanted: PodSpec, report: PodStatus, *, infeasible: bool) -> ResourceRequirements:
    # The node never grants an infeasible resize, so what that wants does not count.
    requests = {} if infeasible else stated_by(wanted, "requests")
    limits = {} if infeasible else stated_by(wanted, "limits")
    _raise_to(requests, stated_by(report, "requests"))
    _raise_to(requests, parse_amounts(report.get("allocatedResources")))
    _raise_to(limits, stated_by(report, "limits"))
    return {"requests": format_amounts(requests), "limits": format_amounts(limits)}


# -- amounts by resource -------------------------------------------------------------------------------------


def stated_by(holder: AnyObject, part: Part) -> Amounts:
    """The requests or limits in the `resources` of a container, a pod's spec, or the status of either."""
    resources: ResourceRequirements = holder.get("resources") or {}
    return parse_amounts(resources.get(part))


def parse_amounts(texts: Mapping[str, str] | None) -> Amounts:
    return {name: quantity.parse(text) for name, text in (texts or {}).items()}


def format_amounts(amounts: Amounts) -> dict[str, str]:
    return {name: str(amount) for name, amount in amounts.items()}


def add_to(total: Amounts, more: Mapping[str, Quantity]) -> None:
    for name, amount in more.items():
        total[name] = total[name] + amount if name in total else amount


def _raise_to(highest: Amounts, other: Amounts) -> None:
    for name, amount in other.items():
        if name not in highest or amount > highest[name]:
            highest[name] = amount
