"""NodeVolumeLimits: limits the volumes of each CSI driver on a node (CSINode).

A driver with `preventPodSchedulingIfMissing` also keeps pods away from nodes where it has not registered yet,
because their limit is still unknown (KEP-5030).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import numpy as np

from apimachinery import objects as o
from apimachinery.api import CSINode, PersistentVolume
from apimachinery.persistentvolumes import class_of
from componentbase import features
from scheduler.columns import Columns, Rows
from scheduler.framework import ClusterEvent, FilterResult
from scheduler.intree import Disk, driver_of, migrated_disk
from scheduler.podinfo import PodInfo
from scheduler.volumes import Volumes, claim_not_found

_REASON = ("node(s) exceed max volume count",)


def _handles(pods: Iterable[PodInfo], volumes: Volumes) -> set[Disk]:
    """The distinct volumes of the pods, each with its driver. An unbound claim counts for its provisioner."""
    out: set[Disk] = set()
    for pod in pods:
        out.update(pod.migrated_disks)
        for key, claim in volumes.claims_of(pod) if pod.claims else ():
            if claim is None:
                continue
            volume = volumes.volumes.get(claim["spec"].get("volumeName", ""))
            if volume is not None:
                out |= _handle(volume)
            elif storage_class := volumes.classes.get(class_of(claim)):
                out.add((driver_of(storage_class["provisioner"]), key))
    return out


def _handle(volume: PersistentVolume) -> set[Disk]:
    csi = volume["spec"].get("csi")
    disk = (csi["driver"], csi["volumeHandle"]) if csi else migrated_disk(volume["spec"])
    return {disk} if disk else set()


def _attached(volumes: Volumes) -> dict[str, set[Disk]]:
    """The volumes of each node's VolumeAttachments, which stay for a while after their pods."""
    out: dict[str, set[Disk]] = {}
    for attachment in volumes.attachments.values():
        spec = attachment["spec"]
        if volume := volumes.volumes.get(spec["source"].get("persistentVolumeName", "")):
            out.setdefault(spec["nodeName"], set()).update(_handle(volume))
    return out


class NodeVolumeLimits:
    name = "NodeVolumeLimits"
    events = ClusterEvent.POD_REMOVED | ClusterEvent.VOLUMES | ClusterEvent.NODE_ADDED
    local_filter = False

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        if not pod.claims and not pod.migrated_disks:
            return None
        if missing := nodes.volumes.missing_claim(pod, with_ephemeral=True):
            reason = f"looking up PVC {pod.namespace}/{missing}: {claim_not_found(missing)}"
            return FilterResult(np.zeros_like(nodes.live[rows]), lambda _: (reason,), final=True)
        wanted = _handles([pod], nodes.volumes)
        if not wanted:
            return None
        attached = _attached(nodes.volumes)
        required = _required_drivers(wanted, nodes.volumes)
        reasons = [_REASON, *((f"{name} CSI driver is not installed on the node",) for name in required)]
        passes, causes = [], []  # a cause is an index into `reasons`
        for row in np.arange(nodes.top)[rows].tolist():
            csi_node = nodes.volumes.csi_nodes.get(nodes.names[row], {})
            installed = [each["name"] for each in o.spec(csi_node).get("drivers") or ()]
            causes.append(next((cause for cause, name in enumerate(required, 1) if name not in installed), 0))
            limits = _limits(csi_node)
            used = _handles(nodes.pods_on[row].values(), nodes.volumes) if limits else set()
            counts = Counter(driver for driver, _ in used | wanted | attached.get(nodes.names[row], set()))
            passes.append(all(counts[name] <= limits[name] for name, _ in wanted - used if name in limits))
        kinds = np.array(causes, dtype=np.int64)
        return FilterResult(
            np.array(passes, dtype=np.bool_) & (kinds == 0),
            lambda position: reasons[causes[position]],
            kinds=lambda refused: kinds[refused],
        )


def _required_drivers(wanted: set[Disk], volumes: Volumes) -> list[str]:
    """The drivers of these volumes that a node must have before it gets the pod."""
    if not features.enabled("VolumeLimitScaling"):
        return []
    drivers = {name: o.spec(volumes.csi_drivers.get(name, {})) for name, _ in wanted}
    return sorted(name for name, spec in drivers.items() if spec.get("preventPodSchedulingIfMissing"))


def _limits(csi_node: CSINode) -> dict[str, int]:
    counts = {
        each["name"]: o.dig(each, "allocatable", "count") for each in o.spec(csi_node).get("drivers") or ()
    }
    return {name: count for name, count in counts.items() if count is not None}
