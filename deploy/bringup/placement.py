"""Uses the scheduler's own filters to find where a node's pods could run once the node is gone.

It uses the default profile and does no I/O. The scheduler's code is slow to import, so commands import this
module only when they have something to move.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, cast

from apimachinery import extendedresources
from apimachinery import objects as o
from apimachinery.api import PersistentVolume, Pod
from apimachinery.objects import Object
from deploy.inventory import objects, volumes, workloads
from scheduler import core
from scheduler.columns import Columns
from scheduler.config import default_profile
from scheduler.framework import PluginError
from scheduler.podinfo import PodInfo, compile_pod

# Controllers remove these taints a moment after a node has become Ready.
TRANSIENT_TAINTS = (
    *(f"node.kubernetes.io/{name}" for name in ("not-ready", "unreachable", "network-unavailable")),
    "node.cloudprovider.kubernetes.io/uninitialized",
)


class Placement:
    """A scheduling simulation of the cluster without the node `source`, including the pods placed so far."""

    def __init__(self, stored: Mapping[str, Any], source: str) -> None:
        self._stored = stored
        self._profile = default_profile()
        self._columns = Columns()
        for node in objects.below(stored, objects.NODES):
            if o.name(node) != source:
                self._columns.set_node(_without_transient_taints(node))
        for namespace in objects.below(stored, objects.NAMESPACES):
            self._columns.set_namespace_labels(o.name(namespace), o.labels(namespace))
        leaving = set()
        for pod in objects.below(stored, volumes.STORED_PODS):
            node = o.spec(pod).get("nodeName")
            if node == source:
                leaving.add(o.uid(pod))
            elif node in self.nodes and not o.is_finished(pod) and not o.is_terminating(pod):
                self._columns.add_pod(compile_pod(pod), node)
        self._add_storage()
        self._add_devices(leaving)

    def _add_storage(self) -> None:
        storage = self._columns.volumes
        for volume in objects.below(self._stored, volumes.STORED_VOLUMES):
            storage.set_volume(volume)
        for claim in objects.below(self._stored, objects.CLAIMS):
            is_lost = o.status(claim).get("phase") == "Lost"  # briefly the case after an interrupted move
            storage.claims[o.key(claim)] = o.with_status(claim, {"phase": "Bound"}) if is_lost else claim
        for storage_class in objects.below(self._stored, objects.STORAGE_CLASSES):
            storage.classes[o.name(storage_class)] = storage_class
        for csi_node in objects.below(self._stored, objects.CSI_NODES):
            storage.csi_nodes[o.name(csi_node)] = csi_node

    def _add_devices(self, leaving: set[str]) -> None:
        """Load the DRA objects. Claims used only by the pod UIDs in `leaving` count as unallocated."""
        devices = self._columns.devices
        for device_class in objects.below(self._stored, objects.DEVICE_CLASSES):
            devices.set_class(device_class)
        for resource_slice in objects.below(self._stored, objects.RESOURCE_SLICES):
            devices.set_slice(resource_slice)
        for rule in objects.below(self._stored, objects.DEVICE_TAINT_RULES):
            devices.set_taint_rule(rule)
        for claim in objects.below(self._stored, objects.RESOURCE_CLAIMS):
            if (extendedresources.owner_of(claim) or {}).get("uid") in leaving:
                continue  # it ends with its pod, and the replacement gets its own
            users = {user["uid"] for user in o.status(claim).get("reservedFor") or ()}
            devices.set_claim(o.with_status(claim, {}) if users <= leaving else claim)

    @property
    def nodes(self) -> list[str]:
        """The names of the nodes that remain in the cluster."""
        return list(self._columns.row_of)

    def place(self, pods: Sequence[Object], moving: Sequence[Object], node: str) -> str:
        """Place all these pods and PersistentVolumes on a node, or none of them.

        Returns the reason why they do not fit, or "" on success.
        """
        if node not in self.nodes:
            return "it has no Node"
        for volume in moving:
            self._columns.volumes.set_volume(cast(PersistentVolume, volumes.moved(volume, node)))
        for pod in map(self._replacement, pods):
            reason = self._refusal(pod, node)
            if reason and not self._fits_by_preemption(pod, node):
                self.take_back(pods, moving)
                return reason
            self._columns.add_pod(pod, node)
        return ""

    def take_back(self, pods: Sequence[Object], moving: Sequence[Object]) -> None:
        """Undo `place`: remove the pods from the simulation and restore the volumes' original nodes."""
        for pod in pods:
            self._columns.remove_pod(o.key(pod))
        for volume in moving:
            self._columns.volumes.set_volume(cast(PersistentVolume, volume))

    def _replacement(self, pod: Object) -> PodInfo:
        """Predict the pod that the controller creates to replace `pod`. Only its template can set a node."""
        workload = workloads.of(pod)
        owner = self._stored.get(f"/registry/{workload.kind.lower()}s/{workload.namespace}/{workload.name}")
        spec: Object = o.spec(pod) | {"nodeName": o.dig(owner, "spec", "template", "spec", "nodeName") or ""}
        # The replacement gets new ephemeral volumes, wherever it runs.
        spec["volumes"] = [each for each in spec.get("volumes") or () if not each.get("ephemeral")]
        status = {
            name: value for name, value in o.status(pod).items() if name != "extendedResourceClaimStatus"
        }
        return compile_pod(cast(Pod, pod | {"spec": spec, "status": status}))

    def _refusal(self, pod: PodInfo, node: str) -> str:
        try:
            _, explanation = core.explain(self._profile, pod, self._columns, Random(0))
        except PluginError as error:
            return str(error)
        return ", ".join(explanation.reasons.get(self._columns.row_of[node], ()))

    def _fits_by_preemption(self, pod: PodInfo, node: str) -> bool:
        row = self._columns.row_of[node]
        there = [placed.info for placed in self._columns.pods.values() if placed.row == row]
        victims = [other for other in there if other.priority < pod.priority]
        if not victims or not pod.preempts:
            return False
        for victim in victims:
            self._columns.remove_pod(victim.key)
        fits = not self._refusal(pod, node)
        for victim in victims:
            self._columns.add_pod(victim, node)
        return fits


def _without_transient_taints(node: Any) -> Any:
    if o.condition_status(node, "Ready") != "True":
        return node
    taints = [taint for taint in o.spec(node).get("taints") or () if taint["key"] not in TRANSIENT_TAINTS]
    return node | {"spec": o.spec(node) | {"taints": taints}}
