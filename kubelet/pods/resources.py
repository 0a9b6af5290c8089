"""Resource calculations for pods: cgroup values, OOM scores, and whether a pod fits.

The numbers are those of Kubernetes. One core is 1024 CPU shares (minimum 2). A CFS period is 100 ms and a
quota at least 1 ms. The OOM score is -997 for guaranteed pods and 1000 for best effort; burstable pods are in
between, lower with a larger memory request.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, NamedTuple

from apimachinery import extendedresources, quantity
from apimachinery.podresources import (
    HUGE_PAGES,
    Amounts,
    Part,
    add_to,
    is_sidecar,
    pod_limits,
    pod_requests,
    stated_by,
    sum_of_containers,
    supported_for_pods,
)
from apimachinery.qos import BEST_EFFORT, BURSTABLE, GUARANTEED, qos_class
from kubelet.cri.pb import api_pb2 as pb

SYSTEM_PRIORITY = 2_000_000_000
STATIC = ("kubernetes.io/config.source", "kubernetes.io/config.mirror")
CPU_PERIOD = 100_000  # microseconds
MAX_CPU_QUOTA = 2**44 - 1  # microseconds; the kernel refuses more


def milli(amount: object) -> int:
    """The amount in thousandths of a unit, rounded up. CPU is counted this way."""
    return quantity.parse(str(amount)).milli()


def whole(amount: object) -> int:
    """The amount in whole units (bytes, pods), rounded up."""
    return quantity.parse(str(amount)).value()


def binary(amount: int) -> str:
    """Format bytes in the largest binary unit without a fraction, as Kubernetes does: 1048576 is 1Mi."""
    return str(quantity.Quantity(Decimal(amount), quantity.BINARY))


def every_container(spec: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """The init containers, then the others."""
    return [*spec.get("initContainers", []), *spec.get("containers", [])]


def of_pod(spec: Mapping[str, Any], kind: str) -> dict[str, Any]:
    """The pod-level requests or limits (KEP-2837) for CPU, memory and huge pages."""
    held = (spec.get("resources") or {}).get(kind) or {}
    return {name: value for name, value in held.items() if supported_for_pods(name)}


def configuration_mode(spec: Mapping[str, Any]) -> str:
    """Where a pod states its resources, as a label of a metric; "" if it has none."""
    parts: tuple[Part, ...] = ("requests", "limits")
    levels = {
        "pod": any(of_pod(spec, part) for part in parts),
        "container": any(stated_by(each, part) for each in every_container(spec) for part in parts),
    }
    used = "_and_".join(level for level, is_used in levels.items() if is_used)
    return used and f"{used}_level"


def critical(pod: Mapping[str, Any]) -> bool:
    """True if the pod is never evicted, for pressure or for its storage limits, and never swapped."""
    annotations = pod["metadata"].get("annotations") or {}
    static = annotations.get(STATIC[0], "api") != "api" or STATIC[1] in annotations
    return static or int(pod["spec"].get("priority") or 0) >= SYSTEM_PRIORITY


def oom_score(pod: Mapping[str, Any], container: Mapping[str, Any], memory_capacity: int) -> int:
    """The OOM score of a container. The kernel kills those with high scores first."""
    spec = pod["spec"]
    qos = qos_class(pod)
    if qos == GUARANTEED or spec.get("priorityClassName") == "system-node-critical":
        return -997
    if qos == BEST_EFFORT:
        return 1000
    own_request = _request(container, "memory")
    if any(is_sidecar(each) and each["name"] == container["name"] for each in spec.get("initContainers", [])):
        # The other containers need the sidecar, so it must not be the first to be killed.
        own_request = max(own_request, min(_request(each, "memory") for each in spec["containers"]))
    request = own_request // 1000 + _share_of_the_rest(spec)
    score = 1000 - (1000 * request) // max(1, memory_capacity)
    return min(max(score, 3), 999)


def _request(container: Mapping[str, Any], resource: str) -> int:
    """The request of a container in thousandths. If it has only a limit, the limit counts."""
    resources = container.get("resources") or {}
    limit = (resources.get("limits") or {}).get(resource)
    return milli((resources.get("requests") or {}).get(resource, limit) or 0)


def _share_of_the_rest(spec: Mapping[str, Any]) -> int:
    """Each container's equal share of the memory that the pod requests beyond its containers, in bytes."""
    requested = of_pod(spec, "requests").get("memory")
    if requested is None:
        return 0
    containers = every_container(spec)
    rest = milli(requested) - sum_of_containers(spec, "requests").get("memory", quantity.ZERO).milli()
    return max(0, rest) // 1000 // max(1, len(containers))


@dataclass(frozen=True, slots=True)
class Rules:
    """The node's settings for cgroup values."""

    memory_capacity: int = 0
    cpu_quota: bool = True
    """True if CPU limits are enforced (cpuCFSQuota)."""
    cpu_period: int = CPU_PERIOD
    """The CFS period in microseconds (cpuCFSQuotaPeriod)."""
    oom_group: bool = False
    """True if all processes of a container are killed when it runs out of memory (cgroup version 2 only)."""
    swap: int = 0
    """The cgroup version for limiting swap; 0 if it cannot be limited."""
    swap_capacity: int = 0
    """The bytes of swap that containers share (LimitedSwap)."""
    pids: int = -1
    """The maximum number of processes in a pod (podPidsLimit); -1 means no limit."""
    memory_throttling: float = 0.0
    """How far `memory.high` is from the request towards the limit (memoryThrottlingFactor); 0 for none."""
    protects_memory: bool = False
    """True if requested memory is protected from reclaim (memoryReservationPolicy: TieredReservation)."""
    allocatable_memory: int = 0
    page_size: int = 4096


USUAL = Rules()


def linux_resources(
    pod: Mapping[str, Any], container: Mapping[str, Any], rules: Rules
) -> pb.LinuxContainerResources:
    """The cgroup values of one container. If it has no limit of its own, the pod-level limit applies."""
    limits = of_pod(pod["spec"], "limits")
    for name, amount in ((container.get("resources") or {}).get("limits") or {}).items():
        if milli(amount):  # zero means no limit
            limits[name] = amount
    requested = _request({"resources": {**(container.get("resources") or {}), "limits": limits}}, "cpu")
    out = pb.LinuxContainerResources(
        cpu_shares=cpu_shares(requested),
        oom_score_adj=oom_score(pod, container, rules.memory_capacity),
    )
    if rules.cpu_quota and (limit := milli(limits.get("cpu") or 0)):
        out.cpu_period = rules.cpu_period
        out.cpu_quota = cpu_quota(limit, rules.cpu_period)
    if limit := whole(limits.get("memory") or 0):
        out.memory_limit_in_bytes = limit
        if rules.swap == 1:
            out.memory_swap_limit_in_bytes = limit  # the limit for memory and swap together
    if rules.swap == 2:
        out.unified["memory.swap.max"] = str(_swap_limit(pod, container, rules))
    if rules.oom_group:
        out.unified["memory.oom.group"] = "1"
    out.unified.update(_memory_qos(pod, container, rules))
    return out


def _memory_qos(pod: Mapping[str, Any], container: Mapping[str, Any], rules: Rules) -> dict[str, str]:
    """The control files that protect a container's requested memory, and throttle it (KEP-2570).

    A file that the rules use is named also with its default, so that a resize can reset it.
    """
    files, request = {}, _request(container, "memory") // 1000
    if rules.protects_memory:
        files["memory.min" if qos_class(pod) == GUARANTEED else "memory.low"] = str(request)
    if rules.memory_throttling:
        limit = stated_by(container, "limits").get("memory", quantity.ZERO).value()
        # Under a pod-level limit, the pod's cgroup throttles the containers without their own.
        if not limit and not whole(of_pod(pod["spec"], "limits").get("memory", 0)):
            limit = rules.allocatable_memory
        files["memory.high"] = str(memory_high(request, limit, rules) or "max")
    return files


def memory_high(request: int, limit: int, rules: Rules) -> int | None:
    """The bytes from which a cgroup is throttled, in whole pages; None unless that is above the request."""
    high = int(request + (limit - request) * rules.memory_throttling) // rules.page_size * rules.page_size
    return high if high > request else None


def _swap_limit(pod: Mapping[str, Any], container: Mapping[str, Any], rules: Rules) -> int:
    """The bytes of swap that a container may use.

    A container that may burst gets the same fraction of the swap as it requests of the memory.
    """
    request = _request(container, "memory") // 1000
    limit = whole(((container.get("resources") or {}).get("limits") or {}).get("memory") or 0)
    if not rules.swap_capacity or critical(pod) or request == limit or request > rules.memory_capacity:
        return 0
    return request * rules.swap_capacity // rules.memory_capacity


def cpu_quota(milli_cpu: int, period: int) -> int:
    """The CPU quota in microseconds for each period, at least 1000: 500m of 100 ms are 50000."""
    return min(MAX_CPU_QUOTA, max(1000, milli_cpu * period // 1000))


def cpu_shares(milli_cpu: int) -> int:
    """The CPU shares for a request: 1000m are 1024 shares."""
    return min(262_144, max(2, milli_cpu * 1024 // 1000))


def pod_request(spec: Mapping[str, Any], resource: str) -> int:
    """The total request of a pod in thousandths."""
    return pod_requests(spec).get(resource, quantity.ZERO).milli()


def pod_limit(spec: Mapping[str, Any], resource: str) -> int | None:
    """The total limit of a pod in thousandths; None if neither the pod nor every container has one."""
    if resource not in of_pod(spec, "limits"):
        own_limits = [
            stated_by(container, "limits").get(resource, quantity.ZERO) for container in every_container(spec)
        ]
        if not own_limits or quantity.ZERO in own_limits:
            return None
    return pod_limits(spec)[resource].milli()


def storage_limit(container: Mapping[str, Any]) -> str:
    """A container's limit of ephemeral storage; "0" if it has none."""
    return str(((container.get("resources") or {}).get("limits") or {}).get("ephemeral-storage", 0))


def pod_storage_limit(spec: Mapping[str, Any]) -> int:
    """The bytes of ephemeral storage that a pod may use; 0 if none of its containers has a limit."""
    return pod_limits(spec).get("ephemeral-storage", quantity.ZERO).value()


def cgroup_of_pods(root: str, tier: str = "") -> str:
    """The cgroup path of all pods, or of those in one QoS tier."""
    return f"{root.rstrip('/')}/kubepods/{tier}".rstrip("/")


def cgroup_parent(root: str, uid: str, qos: str) -> str:
    """The cgroup path of the pod, below which its containers are."""
    tier = {GUARANTEED: "", BURSTABLE: "burstable", BEST_EFFORT: "besteffort"}[qos]
    return f"{cgroup_of_pods(root, tier)}/pod{uid}"


class Shortage(NamedTuple):
    """A resource that is not sufficient for a pod. CPU is in thousandths, memory in bytes."""

    name: str
    requested: int
    used: int
    capacity: int

    def __str__(self) -> str:
        return f"{self.name}, requested: {self.requested}, used: {self.used}, capacity: {self.capacity}"


def insufficient(
    pod: Mapping[str, Any], others: Iterable[Mapping[str, Any]], allocatable: Mapping[str, str]
) -> Shortage | None:
    """The first resource that is not sufficient for this pod; None if it fits."""
    held = list(others)
    most = whole(allocatable.get("pods", "110"))
    if len(held) + 1 > most:
        return Shortage("pods", 1, len(held), most)
    requested = pod_requests(pod["spec"])
    if not requested:
        return None
    in_use: Amounts = {}
    for other in held:
        add_to(in_use, pod_requests(other["spec"]))
    for name in extendedresources.from_claim(pod):
        requested.pop(name, None)
    # An extended resource that the node does not list may belong to the whole cluster.
    further = sorted(
        name for name in requested if name.startswith(HUGE_PAGES) or ("/" in name and name in allocatable)
    )
    for name in ("cpu", "memory", "ephemeral-storage", *further):
        if not (wanted := requested.get(name, quantity.ZERO).milli()):
            continue
        unit = 1 if name == "cpu" else 1000
        used = in_use.get(name, quantity.ZERO).milli()
        free = milli(allocatable.get(name, "0"))
        if wanted + used > free:
            return Shortage(name, wanted // unit, used // unit, free // unit)
    return None
