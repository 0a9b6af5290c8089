"""Rules for the API objects that represent the simulated CSI driver's disks.

The driver itself checks the CSI calls.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import PersistentVolume, PersistentVolumeClaim, Pod, VolumeAttachment
from apimachinery.objects import AnyObject
from hardway.simulation.judges.history import LAG, History, describe
from hardway.simulation.judges.rules.common import Findings, claim_names, is_finished, is_ready, node_of
from hardway.simulation.judges.rules.nodes import taint_keys
from hardway.simulation.judges.rules.volumes import (
    CLAIM,
    SELECTED_NODE,
    VOLUME,
    is_dynamic,
    waits_for_pod,
)
from hardway.simulation.storage.objects import DRIVER
from hardway.simulation.user.manifests import OUT_OF_SERVICE

ATTACHMENT = "VolumeAttachment"
LONGEST_UNMOUNT = 360.0  # seconds for which Kubernetes waits for a node that is not ready


def is_disk(volume: PersistentVolume | None) -> bool:
    return bool(o.dig(volume, "spec", "csi", "driver") == DRIVER)


def volume_of(attachment: VolumeAttachment) -> str:
    """Return the name of an attachment's PersistentVolume, which is also the disk's volume handle."""
    return attachment["spec"]["source"].get("persistentVolumeName", "")


def attachments_of(volume: str, history: History) -> dict[str, VolumeAttachment]:
    """Return the VolumeAttachments of a PersistentVolume, by node name."""
    return {each["spec"]["nodeName"]: each for each in history.all(ATTACHMENT) if volume_of(each) == volume}


def users_of(attachment: VolumeAttachment, pods: Iterable[Pod], history: History) -> list[Pod]:
    """Return the pods among `pods` that need a VolumeAttachment, even if its claim or volume was deleted."""
    name = volume_of(attachment)
    claims = {o.key(claim) for claim in history.all(CLAIM) if claim["spec"].get("volumeName") == name}
    reference = o.dig(history.get(VOLUME, name), "spec", "claimRef")
    if reference and history.get(CLAIM, reference["name"], reference["namespace"]) is None:
        claims.add(f"{reference['namespace']}/{reference['name']}")
    here = [pod for pod in pods if node_of(pod) == attachment["spec"]["nodeName"] and not is_finished(pod)]
    return [pod for pod in here if any(f"{o.namespace(pod)}/{each}" in claims for each in claim_names(pod))]


def may_be_forced(attachment: VolumeAttachment, history: History) -> bool:
    """Return True if Kubernetes may now force-detach a disk without waiting for the kubelet to unmount it."""
    lag = history.lag_of("controllers")
    nodes = history.recent_namesakes("Node", attachment["spec"]["nodeName"], lag)
    if any(node and OUT_OF_SERVICE in taint_keys(node) for node in nodes):
        return True
    if all(node and is_ready(node) for node in nodes):
        return False
    waited = LONGEST_UNMOUNT - LAG
    is_old_enough = history.now - history.created_at(attachment) > waited
    return is_old_enough and not users_of(attachment, history.recent_objects("Pod", waited), history)


def _disks_of(pod: Pod, history: History) -> Iterator[tuple[PersistentVolumeClaim, PersistentVolume]]:
    for name in claim_names(pod):
        claim = history.get(CLAIM, name, o.namespace(pod))
        if claim is not None and o.status(claim).get("phase") == "Bound":
            volume = history.get(VOLUME, claim["spec"]["volumeName"])
            if is_disk(volume):
                yield claim, volume


def missing_disks(pod: Pod, history: History) -> Iterator[PersistentVolume]:
    """Yield the pod's volumes that are not attached to its node yet, so the kubelet cannot mount them."""
    for _, volume in _disks_of(pod, history):
        attachment = attachments_of(o.name(volume), history).get(node_of(pod), {})
        is_attached = o.status(attachment).get("attached") and not o.is_terminating(attachment)
        listed = o.dig(history.get("Node", node_of(pod)), "status", "volumesAttached") or []
        handle = volume["spec"]["csi"]["volumeHandle"]
        if not is_attached or not any(each["name"].endswith(f"^{handle}") for each in listed):
            yield volume


def _pods_on_nodes(history: History) -> list[Pod]:
    pods = history.living("Pod")
    return [pod for pod in pods if not is_finished(pod) and history.get("Node", node_of(pod))]


def disks_are_provisioned(history: History) -> Findings:
    for claim in history.living(CLAIM):
        is_due = SELECTED_NODE in o.annotations_of(claim) or not waits_for_pod(claim, history)
        if is_due and is_dynamic(claim, history) and not claim["spec"].get("volumeName"):
            yield claim, "has not had a disk provisioned"


def disks_are_attached(history: History) -> Findings:
    for pod in _pods_on_nodes(history):
        for volume in missing_disks(pod, history):
            is_elsewhere = attachments_of(o.name(volume), history).keys() - {node_of(pod)}
            if not is_elsewhere and not o.is_terminating(volume):
                yield pod, f"is waiting for {describe(volume)}, which is not attached to any other node"


def disks_are_detached(history: History) -> Findings:
    for attachment in history.all(ATTACHMENT):
        node = attachment["spec"]["nodeName"]
        is_unused = not users_of(attachment, history.all("Pod"), history)
        # Without its Node, a kubelet cannot report that it has unmounted the disk.
        if o.is_terminating(attachment) or (is_unused and history.get("Node", node)):
            yield attachment, f"keeps {VOLUME} {volume_of(attachment)} on {node}, which does not need it"


def disks_leave_lost_nodes(history: History) -> Findings:
    for attachment in history.living(ATTACHMENT):
        if may_be_forced(attachment, history) and not users_of(attachment, history.all("Pod"), history):
            yield attachment, f"has not been force-detached from {attachment['spec']['nodeName']}"


def unmount_timeout(attachment: AnyObject, history: History) -> float:
    """Return the extra seconds to allow before a forced detach.

    A controller manager restart resets the timeout for unmounting.
    """
    node = history.get("Node", attachment["spec"]["nodeName"])
    return 0.0 if node and OUT_OF_SERVICE in taint_keys(node) else LONGEST_UNMOUNT


def disks_are_expanded(history: History) -> Findings:
    for pod in filter(is_ready, _pods_on_nodes(history)):
        for claim, _ in _disks_of(pod, history):
            wanted = claim["spec"]["resources"]["requests"]["storage"]
            size = claim["status"]["capacity"]["storage"]
            if quantity.parse(size) < quantity.parse(wanted) and not o.is_terminating(claim):
                yield pod, f"has {size} instead of {wanted} for {describe(claim)}"


def is_disposable(volume: PersistentVolume) -> bool:
    is_released = o.status(volume).get("phase") == "Released"
    return is_released and volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete"


def released_disks_go(history: History) -> Findings:
    for volume in filter(is_disk, history.all(VOLUME)):
        is_deleted = o.is_terminating(volume) and o.status(volume).get("phase") != "Bound"
        if (is_disposable(volume) or is_deleted) and not attachments_of(o.name(volume), history):
            yield volume, "is released and detached, but has not been deleted"
