"""In-place resize of running pods (KEP-1287): finds differences and the steps to apply them. Pure.

A pod has three sizes. The API's spec has the *wanted* one. The *allocated* one is what the node has granted;
the kubelet works only with this. The *given* one is what the containers have at present.

The given resources of a container are stored in an annotation when it is created, and in a file of the
pod's directory after each change. So they survive a restart of the kubelet.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, cast

import orjson

from apimachinery.api import Pod
from apimachinery.podresources import format_amounts, pod_limits, pod_requests
from kubelet.pods.lifecycle import Refusal
from kubelet.pods.observed import POD_LIMITS, RUNNING, ContainerView, PodView
from kubelet.pods.resources import SYSTEM_PRIORITY, every_container, milli, of_pod, pod_limit
from kubelet.pods.spec import Container

PENDING, IN_PROGRESS = "PodResizePending", "PodResizeInProgress"
Resources = Mapping[str, Any]
_PRIORITY_BUCKETS = (
    (SYSTEM_PRIORITY, "system-critical"),
    (100_000, "high"),
    (1, "medium"),
    (0, "normal"),
    (-999, "low"),
)


@dataclass(frozen=True, slots=True)
class Resize:
    """New resources for one running container, applied in place or by a restart."""

    id: str
    name: str
    resources: Resources
    restart: bool


@dataclass(slots=True)
class ResizeProgress:
    """How far a pod's resize has come. A newer one can be refused while an older one is in progress."""

    refusal: Refusal | None = None
    """Why the node has not allocated the wanted size."""
    in_progress: bool = False
    """True from the allocation until every container has the new size."""
    error: str = ""
    generation: int = 0
    """The pod's generation when the size in progress was allocated; 0 if an earlier kubelet did that."""


def priority_bucket(pod: Pod) -> str:
    """The class of the pod's priority, as a label of the metrics for resizes."""
    priority = pod["spec"].get("priority") or 0
    return next((name for lowest, name in _PRIORITY_BUCKETS if priority >= lowest), "very-low")


def amounts(resources: Resources) -> dict[tuple[str, str], int]:
    """The resources as numbers that can be compared: (limits or requests, name) -> thousandths.

    A missing request equals the limit.
    """
    limits = resources.get("limits") or {}
    requests = {**limits, **(resources.get("requests") or {})}
    return {
        (kind, name): milli(value)
        for kind, held in (("limits", limits), ("requests", requests))
        for name, value in held.items()
    }


def _effective_amounts(own: Resources, of_the_pod: Mapping[str, str]) -> dict[tuple[str, str], int]:
    """The `amounts` that hold for a container. Where it has no limit of its own, it has that of its pod."""
    inherited = {("limits", name): milli(value) for name, value in of_the_pod.items()}
    return inherited | {key: amount for key, amount in amounts(own).items() if amount}


def _needs_restart(
    spec: Mapping[str, Any], container: Container, current: ContainerView, given: Actuated
) -> bool:
    """True if a resource with the resize policy RestartContainer differs from what the container has."""
    policies = container.get("resizePolicy") or ()
    fixed = {policy["resourceName"] for policy in policies if policy["restartPolicy"] == "RestartContainer"}
    if not fixed:
        return False
    # `given.pod` changes only when the whole resize is done. By it alone, a container that has just been
    # restarted would be restarted again.
    annotation = current.annotations.get(POD_LIMITS)
    inherited = orjson.loads(annotation) if annotation else given.pod.get("limits") or {}
    old = _effective_amounts(given.containers[current.id], inherited)
    new = _effective_amounts(container.get("resources") or {}, of_pod(spec, "limits"))
    return any(old.get(key) != new.get(key) for key in {*old, *new} if key[1] in fixed)


@dataclass(frozen=True, slots=True)
class Actuated:
    """The present resources of a pod: those of its running containers by id, and the pod-level ones."""

    containers: Mapping[str, Resources]
    pod: Resources


NOTHING = Actuated({}, {})


def pod_differs(spec: Mapping[str, Any], given: Actuated) -> bool:
    """True if the pod-level resources (KEP-2837) in the spec differ from the present ones."""
    return amounts(spec.get("resources") or {}) != amounts(given.pod)


def compute_resizes(spec: Mapping[str, Any], view: PodView, given: Actuated) -> list[Resize]:
    """The running containers whose resources must be changed to match the spec.

    Containers without stored resources are left alone. A changed pod-level limit also applies to the
    containers that have no limit of their own.
    """
    out, all_of_them = [], pod_differs(spec, given)
    for container in every_container(spec):
        current = view.latest(container["name"])
        if current is None or current.state != RUNNING or current.id not in given.containers:
            continue
        wanted, held = container.get("resources") or {}, given.containers[current.id]
        restart = _needs_restart(spec, container, current, given)
        if all_of_them or restart or amounts(wanted) != amounts(held):
            out.append(Resize(current.id, current.name, wanted, restart))
    return out


def sizes(spec: Mapping[str, Any]) -> dict[str, Resources]:
    """The resources in a spec by container name; "" has those of the pod as a whole."""
    return {part.get("name", ""): part.get("resources") or {} for part in (spec, *every_container(spec))}


def same_sizes(one: Mapping[str, Resources], other: Mapping[str, Resources]) -> bool:
    return one == other or all(amounts(one[name]) == amounts(other.get(name, {})) for name in one)


def with_sizes(pod: Mapping[str, Any], by_name: Mapping[str, Resources]) -> Pod:
    """The pod with these resources. Parts that are not named keep theirs."""

    def sized(part: Mapping[str, Any]) -> dict[str, Any]:
        resources = by_name.get(part.get("name", ""), part.get("resources"))
        if resources:
            return {**part, "resources": resources}
        if part.get("resources"):
            return {field: value for field, value in part.items() if field != "resources"}
        return dict(part)  # an empty `spec.resources` that was not there would change the QoS class

    spec = sized(pod["spec"])
    for kind in ("initContainers", "containers"):
        if kind in spec:
            spec[kind] = [sized(container) for container in spec[kind]]
    return cast(Pod, {**pod, "spec": spec})


def given_sizes(view: PodView, given: Actuated) -> dict[str, Resources]:
    """The present resources of the pod and its running containers, in the format of `sizes`."""
    running = (each for each in view.containers if each.id in given.containers)
    return {"": given.pod} | {each.name: given.containers[each.id] for each in running}


def pod_totals(pod: Mapping[str, Any], view: PodView, given: Actuated) -> dict[str, Any]:
    """The fields `allocatedResources` and `resources` of a pod's status, if it has any resources.

    The first has the allocated requests. The second has the actuated pod-level resources. What these leave
    open is the sum over the containers; a limit counts only if every container has one.
    """
    if not any(sizes(pod["spec"]).values()) and not pod["spec"].get("overhead"):
        return {}
    actuated = with_sizes(pod, given_sizes(view, given))
    limits = {
        name: total
        for name, total in format_amounts(pod_limits(actuated["spec"])).items()
        if _is_limited(actuated, name)
    }
    totals = {"requests": format_amounts(pod_requests(actuated["spec"])), "limits": limits}
    return {
        "allocatedResources": format_amounts(pod_requests(pod["spec"])),
        "resources": {k: v for k, v in totals.items() if v},
    }


def _is_limited(pod: Mapping[str, Any], resource: str) -> bool:
    return pod_limit(pod["spec"], resource) is not None


def reported_sizes(status: Mapping[str, Any]) -> dict[str, Resources]:
    """The resources of containers in a pod's status, in the format of `sizes`."""
    reported = (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ()))
    return {each["name"]: each["resources"] for each in reported if each.get("resources") is not None}


def below_usage(new: Mapping[str, Resources], old: Mapping[str, Resources], usage: Mapping[str, int]) -> str:
    """The error if a memory limit would sink below the bytes in use; "" if none would.

    With cgroup version 2 the kernel would kill the container. All three are by name, as in `sizes`.
    """
    for name, limit in lowered_limits(new, old).items():
        if limit <= usage.get(name, 0):
            what = f'container "{name}"' if name else "pod"
            text = f"attempting to set {what} memory limit ({limit}) below current usage ({usage[name]})"
            return f"cannot decrease memory limits: {text}"
    return ""


def lowered_limits(new: Mapping[str, Resources], old: Mapping[str, Resources]) -> dict[str, int]:
    """The memory limits in bytes that are new or lower than before."""

    def limit(resources: Resources) -> int:
        return amounts(resources).get(("limits", "memory"), 0) // 1000

    pairs = {name: (limit(resources), limit(old.get(name, resources))) for name, resources in new.items()}
    return {name: now for name, (now, before) in pairs.items() if now and (now < before or not before)}
