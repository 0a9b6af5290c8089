"""Selects the pods that are evicted when the node runs out of a resource. Pure.

Signals, default thresholds, order and messages are those of Kubernetes (node-pressure eviction). Pods that
use more than they requested go first, then those of lower priority, then those that exceed their request
most. Critical pods (system priority, static pods) are never evicted. A condition stays for a transition
period after it was last observed, so that it does not flap.

A hard threshold evicts at once. A soft one sets the node's condition at once, but evicts only after it has
been crossed for its whole grace period. Then the pod gets time to stop.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from apimachinery import quantity
from apimachinery.api import Pod
from apimachinery.podresources import is_sidecar
from apimachinery.qos import BEST_EFFORT, qos_class
from apimachinery.tolerations import tolerates
from kubelet.config.thresholds import ALLOCATABLE_MEMORY, DISK, MEMORY, SIGNALS, amount
from kubelet.node.machine import Free, Machine
from kubelet.pods.resources import (
    binary,
    critical,
    every_container,
    pod_request,
    pod_storage_limit,
    storage_limit,
    whole,
)

MEASURED = ("memory", "ephemeral-storage")  # resources for which the usage of containers is known


@dataclass(frozen=True, slots=True)
class Crossed:
    """A threshold that is crossed: `available` is less than `quantity`, both in the signal's unit."""

    signal: str
    quantity: int
    available: int
    pod_grace: float = 0.0
    """The most seconds that a pod gets to stop, if it is evicted for this."""

    @property
    def condition(self) -> str:
        return SIGNALS[self.signal][0]

    @property
    def resource(self) -> str:
        return SIGNALS[self.signal][1]


@dataclass(frozen=True, slots=True)
class Usage:
    """A pod's usage of the scarce resource: in total, and the share of each container."""

    total: int = 0
    containers: Mapping[str, int] = field(default_factory=dict)


def crossed(
    thresholds: Mapping[str, str], machine: Machine, free: Free, margins: Mapping[str, str] | None = None
) -> list[Crossed]:
    """The thresholds that are crossed at present, memory first. `margins` must be free beyond them."""
    stats = {
        "memory.available": (free.memory, machine.memory),
        ALLOCATABLE_MEMORY: (free.pods_memory, free.pods_memory_limit),
        "nodefs.available": (free.disk, machine.disk),
        "nodefs.inodesFree": (free.inodes, machine.inodes),
        "imagefs.available": (free.image_disk, free.image_capacity),
        "imagefs.inodesFree": (free.image_inodes, free.image_inode_capacity),
        "pid.available": (free.max_pids - free.pids, free.max_pids),
    }
    out = []
    for signal in SIGNALS:
        available, capacity = stats[signal]
        if signal not in thresholds or not capacity:
            continue
        wanted = amount(thresholds[signal], capacity)
        margin = amount((margins or {}).get(signal, "0"), capacity)
        if available < wanted + margin:
            out.append(Crossed(signal, wanted, available))
    return out


@dataclass
class Thresholds:
    """Follows the hard or the soft thresholds over time. All tables are by signal."""

    values: Mapping[str, str]
    minimum_reclaim: Mapping[str, str] = field(default_factory=dict)
    grace_periods: Mapping[str, float] = field(default_factory=dict)
    max_pod_grace: float = 0.0
    met: list[Crossed] = field(default_factory=list)
    """Those that were crossed at the last observation. They set the node's conditions."""
    due: list[Crossed] = field(default_factory=list)
    """Those of `met` whose grace period is over. They evict."""
    _met_since: dict[str, float] = field(default_factory=dict)

    def observe(self, machine: Machine, free: Free, now: float) -> None:
        # Once evictions have begun, they go on beyond the threshold, or it would soon be crossed again.
        margins = {found.signal: self.minimum_reclaim.get(found.signal, "0") for found in self.due}
        self.met = crossed(self.values, machine, free, margins)
        self._met_since = {found.signal: self._met_since.get(found.signal, now) for found in self.met}
        self.due = []
        for found in self.met:
            period = self.grace_periods.get(found.signal, 0.0)
            if now - self._met_since[found.signal] >= period:
                # A soft threshold with a grace period of zero is a hard one.
                self.due.append(replace(found, pod_grace=self.max_pod_grace if period else 0.0))


def most_urgent(due: Iterable[Crossed]) -> Crossed:
    """Memory comes first, because the kernel kills when it runs out. Then hard comes before soft."""
    return min(due, key=lambda found: (found.condition != MEMORY, found.pod_grace))


@dataclass
class Pressures:
    """The node's pressure conditions over time."""

    hold: float
    """Seconds for which a condition stays after it was last observed (evictionPressureTransitionPeriod)."""
    seen: dict[str, float] = field(default_factory=dict)

    def observe(self, found: Iterable[Crossed], now: float) -> frozenset[str]:
        """Add the current observations. Returns the conditions that are true."""
        for threshold in found:
            self.seen[threshold.condition] = now
        return frozenset(name for name, last in self.seen.items() if now - last < self.hold or last == now)


def rank(pods: Iterable[Pod], usage: Mapping[str, Usage], resource: str) -> list[Pod]:
    """The candidates for eviction, in order. `usage` is by uid."""

    def order(pod: Pod) -> tuple[bool, int, int]:
        used = usage.get(pod["metadata"]["uid"], Usage()).total
        priority = int(pod["spec"].get("priority") or 0)
        if resource not in MEASURED:  # no pod can request inodes or processes
            return False, priority, -used
        excess = used - pod_request(pod["spec"], resource) // 1000
        return excess <= 0, priority, -excess

    return sorted((pod for pod in pods if not critical(pod)), key=order)


def reclaims_images(threshold: Crossed, dedicated: bool) -> bool:
    """True if removing images can free this resource.

    This is not the case for the node's file system if images have their own.
    """
    return threshold.condition == DISK and (threshold.signal.startswith("imagefs") or not dedicated)


def reclaims_containers(threshold: Crossed, free: Free) -> bool:
    """True if the file system that is short holds the writable layers of containers."""
    is_of_images = threshold.signal.startswith("imagefs")
    return threshold.condition == DISK and (not free.dedicated or is_of_images != free.split)


def disk_usage(
    threshold: Crossed,
    free: Free,
    layers: Mapping[str, int],
    logs: Mapping[str, int],
    volumes: Mapping[str, int],
) -> Usage:
    """A pod's usage of the file system that is short. The tables have bytes or inodes, by name.

    Logs and volumes are on the node's file system. Writable layers are with the images, unless split.
    """
    on_images, on_node = sum(layers.values()), sum(logs.values()) + sum(volumes.values())
    total = on_images + on_node
    if free.split:
        on_images, on_node = 0, total
    if free.dedicated:
        total = on_images if threshold.signal.startswith("imagefs") else on_node
    return Usage(total, together(layers, logs))


def together(one: Mapping[str, int], other: Mapping[str, int]) -> dict[str, int]:
    """Add two tables by name."""
    return {name: one.get(name, 0) + other.get(name, 0) for name in {**one, **other}}


def eviction_message(threshold: Crossed, pod: Pod, usage: Usage) -> str:
    """The message for the evicted pod's status."""
    resource = threshold.resource
    text = f"The node was low on resource: {resource}. "
    text += f"Threshold quantity: {format_amount(resource, threshold.quantity)}, "
    text += f"available: {format_amount(resource, threshold.available)}. "
    for container in every_container(pod["spec"]) if resource in MEASURED else ():
        used = usage.containers.get(container["name"], 0)
        request = ((container.get("resources") or {}).get("requests") or {}).get(resource, "0")
        if used > whole(request):
            text += f"Container {container['name']} was using {binary(used)}, request is {request}, "
            text += f"has larger consumption of {resource}. "
    return text


def format_amount(resource: str, amount: int) -> str:
    """Format an amount: bytes as binary quantities, inodes and processes as plain numbers."""
    return binary(amount) if resource in MEASURED else quantity.canonical(amount)


def admits(pod: Pod, pressures: frozenset[str]) -> bool:
    """True if the node admits the pod despite these pressure conditions.

    Critical pods are always admitted. Under memory pressure alone, so are all others, but those of the class
    BestEffort only if they tolerate it.
    """
    if not pressures or critical(pod):
        return True
    taint = {"key": "node.kubernetes.io/memory-pressure", "effect": "NoSchedule"}
    willing = any(tolerates(each, taint) for each in pod["spec"].get("tolerations") or ())
    return pressures == {MEMORY} and (willing or qos_class(pod) != BEST_EFFORT)


class Excess(NamedTuple):
    """A storage limit that a pod has exceeded. `signal` names its kind in the metrics."""

    signal: str
    message: str


def storage_excess(pod: Pod, volumes: Mapping[str, int], containers: Mapping[str, int]) -> Excess | None:
    """The reason for evicting a pod that exceeds its storage limits.

    `volumes` has the bytes of its emptyDirs, `containers` those of writable layers and logs, both by name.
    """
    spec = pod["spec"]
    for volume in spec.get("volumes", []):
        limit = (volume.get("emptyDir") or {}).get("sizeLimit")
        if limit is not None and whole(limit) > 0 and volumes.get(volume["name"], 0) > whole(limit):
            message = f'Usage of EmptyDir volume "{volume["name"]}" exceeds the limit "{limit}". '
            return Excess("emptydirfs.limit", message)
    total = pod_storage_limit(spec)
    if total and sum(volumes.values()) + sum(containers.values()) > total:
        message = f"Pod ephemeral local storage usage exceeds the total limit of containers {binary(total)}. "
        return Excess("ephemeralpodfs.limit", message)
    sidecars = filter(is_sidecar, spec.get("initContainers") or ())
    for container in [*spec.get("containers", []), *sidecars]:
        limit = storage_limit(container)
        if containers.get(container["name"], 0) > whole(limit) > 0:
            message = f'Container {container["name"]} exceeded its local ephemeral storage limit "{limit}". '
            return Excess("ephemeralcontainerfs.limit", message)
    return None
