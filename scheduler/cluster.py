"""The scheduler's view of the cluster: what the watches have shown, plus its own decisions since.

Each handler does two things. It updates the view, and it wakes the refused pods that the change may help.
A pod that concerns the scheduler is in one of these states:

    pending      it is in the queue, and takes no room
    nominated    the same, but less important pods leave room for it on one node
    assumed      it takes room on a node, although the watch has not shown its binding yet
    bound        it takes room on its `spec.nodeName`, whichever scheduler chose that

Invariants:

* A pod takes room on at most one node, from its assumption until it has terminated or is deleted.
* The watch has the last word: a pod that it shows as bound stays there, even if its binding seemed to fail.

Upstream: eventhandlers.go, backend/cache/cache.go and backend/queue/nominator.go.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container
from dataclasses import replace

from apimachinery import nodefeatures, objects
from apimachinery.api import (
    CSIDriver,
    CSINode,
    CSIStorageCapacity,
    Namespace,
    Node,
    PersistentVolume,
    PersistentVolumeClaim,
    Pod,
    PodDisruptionBudget,
    StorageClass,
    VolumeAttachment,
)
from apimachinery.objects import AnyObject
from scheduler.budgets import compile_budget
from scheduler.columns import Columns
from scheduler.framework import NOTHING, ClusterEvent
from scheduler.podinfo import PodInfo, compile_pod, pod_key
from scheduler.queue import SchedulingQueue
from scheduler.volumes import compile_capacity

# Each event comes with upstream's name for its cause, which is only a label for metrics.
_CAUSE_OF_NODE_CHANGE = {
    ClusterEvent.NODE_ALLOCATABLE: "NodeUpdateNodeAllocatable",
    ClusterEvent.NODE_LABELS: "NodeUpdateNodeLabel",
    ClusterEvent.NODE_ANNOTATIONS: "NodeUpdateNodeAnnotation",
    ClusterEvent.NODE_TAINTS: "NodeUpdateNodeTaint",
    ClusterEvent.NODE_FEATURES: "NodeUpdateNodeDeclaredFeature",
}


def node_change(old: Node, new: Node) -> ClusterEvent:
    """The changes of a node that could matter to a refused pod. A mere heartbeat has none."""
    event = NOTHING
    if objects.status(old).get("allocatable") != objects.status(new).get("allocatable"):
        event |= ClusterEvent.NODE_ALLOCATABLE
    if objects.labels(old) != objects.labels(new):
        event |= ClusterEvent.NODE_LABELS
    if objects.annotations_of(old) != objects.annotations_of(new):
        event |= ClusterEvent.NODE_ANNOTATIONS
    if objects.spec(old).get("taints") != objects.spec(new).get("taints"):
        event |= ClusterEvent.NODE_TAINTS
    if objects.spec(old).get("unschedulable") != objects.spec(new).get("unschedulable"):
        event |= ClusterEvent.NODE_TAINTS  # a cordon acts like a taint
    if nodefeatures.of_node(old) != nodefeatures.of_node(new):
        event |= ClusterEvent.NODE_FEATURES
    return event


def _has_shrunk(old: PodInfo, new: PodInfo) -> bool:
    """True if a resize has freed some of a resource."""
    return any(new.requests.get(resource, 0) < amount for resource, amount in old.requests.items())


def _cause_of_write(kind: str, key: str, known_keys: Container[str]) -> str:
    """Upstream's name for the arrival of an object, such as `PersistentVolumeAdd`."""
    return f"{kind}Update" if key in known_keys else f"{kind}Add"


class Cluster:
    """Keeps columns and queue up to date. No method waits, so a decision never sees half of a change."""

    def __init__(self, columns: Columns, queue: SchedulingQueue, responsible_for: Collection[str]) -> None:
        """`responsible_for` has the values of `spec.schedulerName` that this process serves."""
        self.columns = columns
        self.queue = queue
        self._scheduler_names = responsible_for
        self._assumed_uids: dict[str, str] = {}  # by the pod's key
        self._bound_before_list: dict[str, str] = {}  # those of them whose binding a new list must show
        self._nominations: dict[str, tuple[PodInfo, str]] = {}  # the pod and its node, by the pod's key
        self.on_change: Callable[[ClusterEvent], None] = lambda event: None  # wakes the scheduling loop
        columns.devices.on_change = self._announce_devices
        columns.devices.on_class_change = self._announce_device_class
        columns.devices.on_claim_change = self._announce_resource_claim

    def _announce(self, event: ClusterEvent, cause: str) -> None:
        """Wake the pods that wait for this event, and the loop that schedules them."""
        self.queue.wake_pods(event, cause)
        self.on_change(event)

    def _announce_free_room(self) -> None:
        """A pod no longer takes or claims room. To the waiting pods, each such case is like a deletion."""
        self._announce(ClusterEvent.POD_REMOVED, "AssignedPodDelete")

    def _announce_devices(self, cause: str) -> None:
        """The inventory of devices has its own handlers, and reports here what may help a pod."""
        self._announce(ClusterEvent.DEVICES, f"resource.k8s.io/{cause}")

    def _announce_device_class(self, cause: str) -> None:
        """Cached results end, because a node may now get an extended resource from a class, or no longer."""
        self.columns.journal.note_all()
        self._announce(ClusterEvent.DEVICES | ClusterEvent.DEVICE_CLASSES, f"resource.k8s.io/{cause}")

    def _announce_resource_claim(self, cause: str, key: str) -> None:
        """Wake only the pods of this claim. Others would fail again, and their back-off would grow."""

        def uses_claim(pod: PodInfo) -> bool:
            return any(f"{pod.namespace}/{reference.claim_name}" == key for reference in pod.devices)

        self.queue.wake_pods(ClusterEvent.DEVICES, f"resource.k8s.io/{cause}", only=uses_claim)
        self.on_change(ClusterEvent.DEVICES)

    # -- the scheduler's own decisions -----------------------------------------------------------------------

    def assume_pod(self, pod: PodInfo, node: str) -> None:
        """Count the pod on its node before the API has its binding. That replaces its nomination."""
        self._assumed_uids[pod.key] = pod.uid
        self.columns.add_pod(replace(pod, node_name=node), node)
        self.set_nominated_node(pod, "")

    def is_assumed(self, pod: PodInfo) -> bool:
        """True from the assumption until the pod is forgotten, or the watch shows it bound or deleted."""
        return self._assumed_uids.get(pod.key) == pod.uid

    def forget_pod(self, pod: PodInfo) -> None:
        """Take back the assumption after a failed binding, unless the watch has settled the matter."""
        if self.is_assumed(pod):
            del self._assumed_uids[pod.key]
            self.columns.remove_pod(pod.key)
            self._announce_free_room()

    @property
    def nominated(self) -> list[tuple[PodInfo, str]]:
        """All nominated pods, each with its node."""
        return list(self._nominations.values())

    def nominated_node(self, pod: PodInfo) -> str:
        """The node that keeps room for this pod, also before the API shows it; "" if there is none."""
        if pod.key not in self._nominations:
            return ""
        _, node = self._nominations[pod.key]
        return node

    def set_nominated_node(self, pod: PodInfo, node: str) -> None:
        """Keep room for the pod on `node`, or with "" on none. Room on its earlier node goes to others."""
        earlier_node = self.nominated_node(pod)
        if node:
            self._nominations[pod.key] = (pod, node)
        else:
            self._nominations.pop(pod.key, None)
        if not earlier_node or earlier_node == node:
            return
        placed = self.columns.pods.get(pod.key)
        uses_that_room = placed is not None and placed.info.node_name == earlier_node
        if not uses_that_room:
            self._announce_free_room()

    # -- pods ------------------------------------------------------------------------------------------------

    def add_pod(self, pod: Pod) -> None:
        """Take in a pod that the watch shows for the first time."""
        self._sync_pod(pod, old_nominated_node="")

    def update_pod(self, old: Pod, new: Pod) -> None:
        """Take in a new version of a pod."""
        has_lost_node = objects.spec(old).get("nodeName") and not objects.spec(new).get("nodeName")
        if objects.uid(old) != objects.uid(new) or has_lost_node:
            # The pod was deleted and created again, or a restore of etcd has undone its binding.
            self.delete_pod(old)
            self.add_pod(new)
        else:
            self._sync_pod(new, objects.status(old).get("nominatedNodeName") or "")

    def _sync_pod(self, pod: Pod, old_nominated_node: str) -> None:
        """Put the pod where it belongs now: on a node, into the queue, or nowhere."""
        if objects.is_finished(pod):
            self.delete_pod(pod)
            return
        info = compile_pod(pod)
        if info.node_name:
            self._sync_bound_pod(info)
        elif info.terminating:
            self.delete_pod(pod)  # it will never need a node
        elif self.is_assumed(info):
            self._sync_assumed_pod(info)
        elif info.scheduler_name in self._scheduler_names:
            self._sync_pending_pod(info, old_nominated_node)

    def before_pod_list(self) -> None:
        """Note the assumed pods whose binding has succeeded. They have left the queue."""
        assumed = self._assumed_uids.items()
        self._bound_before_list = {key: uid for key, uid in assumed if self.queue.get(key) is None}

    def after_pod_list(self, listed: Callable[[str], Pod | None]) -> None:
        """Schedule those of them again that the list shows without a node: etcd has been restored."""
        for key, uid in self._bound_before_list.items():
            pod = listed(key)
            if pod is not None and self._assumed_uids.get(key) == uid:
                self.delete_pod(pod)
                self.add_pod(pod)
        self._bound_before_list = {}

    def _sync_pending_pod(self, pod: PodInfo, old_nominated_node: str) -> None:
        """Queue the pod, and adopt a nomination from its status, such as that of an earlier leader."""
        nominated_node = pod.nominated_node
        if nominated_node == old_nominated_node:
            # Only a change is news. This version may be older than a nomination that is being written.
            nominated_node = self.nominated_node(pod)
        self.set_nominated_node(pod, nominated_node)
        self.queue.add(pod)
        self.on_change(NOTHING)  # there is work for the loop, but no hope for other pods

    def _sync_assumed_pod(self, pod: PodInfo) -> None:
        """Keep a version from before the binding, which the next attempt needs if the binding fails."""
        binding_is_running = self.queue.get(pod.key) is not None
        if binding_is_running:  # after its success, the pod must not return to the queue
            self.queue.add(pod)

    def _sync_bound_pod(self, pod: PodInfo) -> None:
        """Count the pod on its node. That ends its assumption, its nomination and its time in the queue."""
        was_assumed = self._assumed_uids.pop(pod.key, None) is not None
        self.set_nominated_node(pod, "")
        self.queue.delete(pod.key)

        placed = self.columns.pods.get(pod.key)
        old = None if placed is None else placed.info
        is_counted_correctly = old == pod  # the comparison ignores the status
        if is_counted_correctly:
            self.columns.note_status(pod)  # preemption ranks its victims by their start times
        else:
            self.columns.add_pod(pod, pod.node_name)
            if old is not None and _has_shrunk(old, pod):
                self._announce(ClusterEvent.POD_REMOVED, "AssignedPodUpdatePodScaleDown")

        # A new pod, or new labels, may satisfy the affinity of a refused pod.
        if old is None or was_assumed:
            self._announce(ClusterEvent.POD_PLACED, "AssignedPodAdd")
        elif not is_counted_correctly:
            self._announce(ClusterEvent.POD_PLACED, "AssignedPodUpdate")

    def delete_pod(self, pod: Pod) -> None:
        """Forget the pod, in whichever state it is."""
        key = pod_key(pod)
        had_room = key in self.columns.pods or key in self._assumed_uids or key in self._nominations
        self.queue.delete(key)
        self._assumed_uids.pop(key, None)
        self._nominations.pop(key, None)
        self.columns.remove_pod(key)  # also if its node has been deleted, since that may come back
        if had_room:
            self._announce_free_room()

    # -- nodes -----------------------------------------------------------------------------------------------

    def add_node(self, node: Node) -> None:
        """Give the node a row. Any refused pod may fit there."""
        self.columns.set_node(node)
        self._announce(ClusterEvent.NODE_ADDED, "NodeAdd")

    def update_node(self, old: Node, new: Node) -> None:
        """Update the node's row, and wake only the pods that wait for what has changed."""
        self.columns.set_node(new)
        for event in node_change(old, new):
            self._announce(event, _CAUSE_OF_NODE_CHANGE[event])

    def delete_node(self, node: Node) -> None:
        """Free the node's row. Its pods no longer count, so they no longer repel others from its zone."""
        self.columns.remove_node(objects.name(node))
        self._announce(ClusterEvent.POD_REMOVED, "NodeDelete")

    # -- namespaces: pod affinity can select them by their labels --------------------------------------------

    def add_namespace(self, namespace: Namespace) -> None:
        self.columns.set_namespace_labels(objects.name(namespace), objects.labels(namespace))
        self._announce(ClusterEvent.NAMESPACE_LABELS, "NamespaceAdd")

    def update_namespace(self, old: Namespace, new: Namespace) -> None:
        if objects.labels(old) != objects.labels(new):
            self.columns.set_namespace_labels(objects.name(new), objects.labels(new))
            self._announce(ClusterEvent.NAMESPACE_LABELS, "NamespaceUpdate")

    def delete_namespace(self, namespace: Namespace) -> None:
        self.columns.set_namespace_labels(objects.name(namespace), None)

    # -- disruption budgets: they only rank the victims of a preemption, and so wake nobody ------------------

    def set_budget(self, budget: PodDisruptionBudget) -> None:
        self.columns.budgets[objects.key(budget)] = compile_budget(budget)

    def delete_budget(self, budget: PodDisruptionBudget) -> None:
        self.columns.budgets.pop(objects.key(budget), None)

    # -- storage, for the volume plugins ---------------------------------------------------------------------
    # A change is announced if it can let a pod fit, or end the wait of a binding cycle.

    def _store_and_announce[ObjectT: AnyObject](
        self, kind: str, stored: dict[str, ObjectT], obj: ObjectT
    ) -> None:
        """Keep an object that the volume plugins read as it is."""
        key = objects.key(obj)
        cause = _cause_of_write(kind, key, stored)
        stored[key] = obj
        self._announce(ClusterEvent.VOLUMES, cause)

    def set_claim(self, claim: PersistentVolumeClaim) -> None:
        self._store_and_announce("PersistentVolumeClaim", self.columns.volumes.claims, claim)

    def delete_claim(self, claim: PersistentVolumeClaim) -> None:
        self.columns.volumes.claims.pop(objects.key(claim), None)
        self._announce(ClusterEvent.VOLUMES, "PersistentVolumeClaimDelete")

    def set_volume(self, volume: PersistentVolume) -> None:
        cause = _cause_of_write("PersistentVolume", objects.name(volume), self.columns.volumes.volumes)
        self.columns.volumes.set_volume(volume)
        self._announce(ClusterEvent.VOLUMES, cause)

    def delete_volume(self, volume: PersistentVolume) -> None:
        self.columns.volumes.remove_volume(volume)
        self._announce(ClusterEvent.VOLUMES, "PersistentVolumeDelete")

    def set_storage_class(self, storage_class: StorageClass) -> None:
        self._store_and_announce("storage.k8s.io/StorageClass", self.columns.volumes.classes, storage_class)

    def delete_storage_class(self, storage_class: StorageClass) -> None:
        self.columns.volumes.classes.pop(objects.name(storage_class), None)

    def set_csi_node(self, csi_node: CSINode) -> None:
        self._store_and_announce("storage.k8s.io/CSINode", self.columns.volumes.csi_nodes, csi_node)

    def delete_csi_node(self, csi_node: CSINode) -> None:
        self.columns.volumes.csi_nodes.pop(objects.name(csi_node), None)
        self._announce(ClusterEvent.VOLUMES, "storage.k8s.io/CSINodeDelete")

    def set_csi_driver(self, driver: CSIDriver) -> None:
        self._store_and_announce("storage.k8s.io/CSIDriver", self.columns.volumes.csi_drivers, driver)

    def delete_csi_driver(self, driver: CSIDriver) -> None:
        self.columns.volumes.csi_drivers.pop(objects.name(driver), None)
        self._announce(ClusterEvent.VOLUMES, "storage.k8s.io/CSIDriverDelete")

    def set_capacity(self, capacity: CSIStorageCapacity) -> None:
        key = objects.key(capacity)
        cause = _cause_of_write("storage.k8s.io/CSIStorageCapacity", key, self.columns.volumes.capacities)
        self.columns.volumes.capacities[key] = compile_capacity(capacity)
        self._announce(ClusterEvent.VOLUMES, cause)

    def delete_capacity(self, capacity: CSIStorageCapacity) -> None:
        self.columns.volumes.capacities.pop(objects.key(capacity), None)

    def set_attachment(self, attachment: VolumeAttachment) -> None:
        self.columns.volumes.attachments[objects.name(attachment)] = attachment

    def delete_attachment(self, attachment: VolumeAttachment) -> None:
        self.columns.volumes.attachments.pop(objects.name(attachment), None)
        self._announce(ClusterEvent.VOLUMES, "storage.k8s.io/VolumeAttachmentDelete")
