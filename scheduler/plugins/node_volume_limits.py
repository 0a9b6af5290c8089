"""NodeVolumeLimits: limits the volumes of each CSI driver on a node (CSINode)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import numpy as np

from apimachinery import objects as o
from apimachinery.api import CSINode, PersistentVolume
from scheduler.columns import Columns, Rows
from scheduler.framework import ClusterEvent, FilterResult
from scheduler.podinfo import PodInfo
from scheduler.volumes import Volumes, class_of

_REASON = ("node(s) exceed max volume count",)


def _handles(pods: Iterable[PodInfo], volumes: Volumes) -> set[tuple[str, str]]:
    """The distinct volumes of the pods, each with its driver. An unbound claim counts for its provisioner."""
    out: set[tuple[str, str]] = set()
    for pod in pods:
        for key, claim in volumes.claims_of(pod) if pod.claims else ():
            if claim is None:
                continue
            volume = volumes.volumes.get(claim["spec"].get("volumeName", ""))
            if volume is not None:
                out |= _handle(volume)
            elif storage_class := volumes.classes.get(class_of(claim)):
                out.add((storage_class["provisioner"], key))
    return out


def _handle(volume: PersistentVolume) -> set[tuple[str, str]]:
    csi = volume["spec"].get("csi")
    return {(csi["driver"], csi["volumeHandle"])} if csi else set()


def _attached(volumes: Volumes) -> dict[str, set[tuple[str, str]]]:
    """The volumes of each node's VolumeAttachments, which stay for a while after their pods."""
    out: dict[str, set[tuple[str, str]]] = {}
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
        wanted = _handles([pod], nodes.volumes) if pod.claims else None
        if not wanted:
            return None
        attached = _attached(nodes.volumes)
        passes = []
        for row in np.arange(nodes.top)[rows].tolist():
            limits = _limits(nodes.volumes.csi_nodes.get(nodes.names[row], {}))
            used = _handles(nodes.pods_on[row].values(), nodes.volumes) if limits else set()
            counts = Counter(driver for driver, _ in used | wanted | attached.get(nodes.names[row], set()))
            passes.append(all(counts[name] <= limits[name] for name, _ in wanted - used if name in limits))
        return FilterResult(np.array(passes, dtype=np.bool_), lambda _: _REASON)


def _limits(csi_node: CSINode) -> dict[str, int]:
    counts = {
        each["name"]: o.dig(each, "allocatable", "count") for each in o.spec(csi_node).get("drivers") or ()
    }
    return {name: count for name, count in counts.items() if count is not None}
