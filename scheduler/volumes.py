"""Claims, volumes, storage classes and CSINodes for the volume plugins.

Objects are stored as the API returns them; only node affinities are compiled. `reserved` and `selected` are
the assume cache: the choices of pods whose binding is in progress. So two claims never get one volume, and
all pods that share a claim follow the first.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.api import (
    CSIDriver,
    CSINode,
    CSIStorageCapacity,
    LabelSelector,
    PersistentVolume,
    PersistentVolumeClaim,
    StorageClass,
    VolumeAttachment,
)
from apimachinery.persistentvolumes import BIND_COMPLETED, SELECTED_NODE, class_of, refers_to
from apimachinery.selectors import label_selector_from
from scheduler.constraints import NodeTerm, compile_exact_labels, compile_expressions, compile_node_selector
from scheduler.podinfo import PodInfo

NO_PROVISIONER = "kubernetes.io/no-provisioner"


def claim_not_found(name: str) -> str:
    return f'persistentvolumeclaim "{name}" not found'


def is_bound(claim: PersistentVolumeClaim) -> bool:
    """True if claim and volume are bound to each other, as the volume controller marks it."""
    annotations = claim["metadata"].get("annotations") or {}
    return bool(claim["spec"].get("volumeName")) and BIND_COMPLETED in annotations


@dataclass(frozen=True, slots=True)
class Plan:
    """The volumes for a pod's claims on its node."""

    static: tuple[tuple[str, str], ...] = ()  # volume name, claim key
    provisioned: tuple[tuple[str, str], ...] = ()  # claim key, node name


@dataclass(frozen=True, slots=True)
class Capacity:
    """The largest volume that a storage class can provide on the nodes of `topology` (CSIStorageCapacity)."""

    storage_class: str
    largest: int
    free: int  # for all new volumes together
    topology: NodeTerm | None  # None: on no node


def compile_capacity(capacity: CSIStorageCapacity) -> Capacity:
    """The driver's own limit for one volume counts more than the free space (KEP-1472)."""
    topology, largest = capacity.get("nodeTopology"), capacity.get("maximumVolumeSize")
    term = None
    if topology is not None:
        labels = compile_exact_labels(topology.get("matchLabels"))
        term = NodeTerm(labels + compile_expressions(topology.get("matchExpressions")), ())
    size = pv.size(largest if largest is not None else capacity.get("capacity") or 0).value()
    free = pv.size(capacity["capacity"]).value() if "capacity" in capacity else size
    return Capacity(capacity["storageClassName"], size, free, term)


@dataclass(slots=True)
class Volumes:
    """The storage objects by key."""

    claims: dict[str, PersistentVolumeClaim] = field(default_factory=dict)
    volumes: dict[str, PersistentVolume] = field(default_factory=dict)
    classes: dict[str, StorageClass] = field(default_factory=dict)
    csi_nodes: dict[str, CSINode] = field(default_factory=dict)
    csi_drivers: dict[str, CSIDriver] = field(default_factory=dict)
    capacities: dict[str, Capacity] = field(default_factory=dict)
    attachments: dict[str, VolumeAttachment] = field(default_factory=dict)
    plans: dict[str, Plan] = field(default_factory=dict)  # pod uid -> plan in progress
    reserved: dict[str, str] = field(default_factory=dict)  # volume name -> claim key
    selected: dict[str, str] = field(default_factory=dict)  # claim key -> node name
    _affinity: dict[str, tuple[NodeTerm, ...] | None] = field(default_factory=dict)

    def set_volume(self, volume: PersistentVolume) -> None:
        name = volume["metadata"]["name"]
        self.volumes[name] = volume
        affinity = (volume["spec"].get("nodeAffinity") or {}).get("required")
        self._affinity[name] = compile_node_selector(affinity)

    def remove_volume(self, volume: PersistentVolume) -> None:
        name = volume["metadata"]["name"]
        self.volumes.pop(name, None)
        self._affinity.pop(name, None)

    def affinity_of(self, volume: str) -> tuple[NodeTerm, ...] | None:
        """The node terms of a volume; None when every node can access it."""
        return self._affinity.get(volume)

    def claims_of(self, pod: PodInfo) -> list[tuple[str, PersistentVolumeClaim | None]]:
        """The pod's claims by key; None for a missing one."""
        keys = [f"{pod.namespace}/{name}" for name in pod.claims]
        return [(key, self.claims.get(key)) for key in keys]

    def missing_claim(self, pod: PodInfo, *, with_ephemeral: bool = False) -> str:
        """The name of the pod's first claim that does not exist; "" if all do."""
        for name in pod.claims:
            counts = with_ephemeral or name not in pod.ephemeral
            if counts and f"{pod.namespace}/{name}" not in self.claims:
                return name
        return ""

    def waits_for_consumer(self, claim: PersistentVolumeClaim) -> bool:
        """True for binding mode WaitForFirstConsumer, unless the claim names a volume."""
        mode = self.classes.get(class_of(claim), {}).get("volumeBindingMode")
        return mode == "WaitForFirstConsumer" and not claim["spec"].get("volumeName")

    def with_capacity(self, claim: PersistentVolumeClaim) -> list[tuple[NodeTerm, int]] | None:
        """The nodes and free bytes of each store with room for the claim; None if the driver reports none."""
        storage_class = self.classes.get(class_of(claim), {})
        driver = self.csi_drivers.get(storage_class.get("provisioner", ""), {})
        if not (driver.get("spec") or {}).get("storageCapacity"):
            return None
        wanted = pv.requested(claim).value()
        return [
            (each.topology, each.free)
            for each in self.capacities.values()
            if each.topology and each.storage_class == class_of(claim) and each.largest >= wanted
        ]

    def delayed(self, pod: PodInfo) -> list[tuple[str, PersistentVolumeClaim]]:
        """The pod's claims that are not bound yet, the largest request last."""
        found = [
            (key, claim) for key, claim in self.claims_of(pod) if claim is not None and not is_bound(claim)
        ]
        return sorted(found, key=lambda item: pv.requested(item[1]).value())

    def selected_node(self, key: str, claim: PersistentVolumeClaim) -> str:
        """The node for which the claim is being provisioned; "" if there is none."""
        return o.annotations_of(claim).get(SELECTED_NODE) or self.selected.get(key, "")

    def prebound(self, key: str, claim: PersistentVolumeClaim) -> str:
        """The volume that is reserved for the claim, here or in the API; "" if there is none."""
        for name, volume in self.volumes.items():
            if (self.reserved.get(name) == key or refers_to(volume, claim)) and _can_hold(volume, claim):
                return name
        return ""

    def available(self, claim: PersistentVolumeClaim) -> list[str]:
        """The free volumes that suit a claim, the smallest first."""
        selector = label_selector_from(claim["spec"].get("selector") or LabelSelector())
        found = [
            (pv.capacity(volume).value(), name)
            for name, volume in self.volumes.items()
            if name not in self.reserved
            and not volume["spec"].get("claimRef")
            and o.status(volume).get("phase", "Available") == "Available"
            and _can_hold(volume, claim)
            and pv.access_modes(claim) <= pv.access_modes(volume)
            and selector.matches(o.labels(volume))
        ]
        return [name for _, name in sorted(found)]

    def reserve(self, pod: PodInfo, plan: Plan) -> None:
        self.plans[pod.uid] = plan
        self.reserved.update(plan.static)
        self.selected.update(plan.provisioned)

    def release(self, pod: PodInfo) -> None:
        """Drop the pod's plan. The choices that another pod shares stay."""
        if self.plans.pop(pod.uid, None) is not None:
            self.reserved = dict(pair for plan in self.plans.values() for pair in plan.static)
            self.selected = dict(pair for plan in self.plans.values() for pair in plan.provisioned)


def _can_hold(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    """The conditions that hold even for a volume that is reserved for the claim."""
    return (
        class_of(volume) == class_of(claim)
        and not o.is_terminating(volume)
        and pv.mode_of(volume) == pv.mode_of(claim)
        and pv.attributes_of(volume) == pv.attributes_of(claim)
        and pv.capacity(volume).value() >= pv.requested(claim).value()
    )
