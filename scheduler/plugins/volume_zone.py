"""VolumeZone: a volume with a zone or region label is accessible only from nodes there."""

from __future__ import annotations

import numpy as np

from apimachinery.api import PersistentVolumeClaim
from apimachinery.persistentvolumes import class_of
from scheduler.columns import Columns, Rows
from scheduler.framework import ClusterEvent, FilterResult, Refusal
from scheduler.labelcolumn import ABSENT, Mask
from scheduler.podinfo import PodInfo
from scheduler.volumes import Volumes, claim_not_found

_REASON = ("node(s) had no available volume zone",)
# Label -> its stable name; a node may have either.
_TOPOLOGY = {
    "topology.kubernetes.io/zone": "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region": "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone": "topology.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region": "topology.kubernetes.io/region",
}


class VolumeZone:
    name = "VolumeZone"
    events = ClusterEvent.VOLUMES | ClusterEvent.NODE_ADDED | ClusterEvent.NODE_LABELS
    local_filter = False

    def pre_filter(self, pod: PodInfo, nodes: Columns) -> Refusal | None:
        if not pod.claims:
            return None
        if name := nodes.volumes.missing_claim(pod):
            return Refusal(self.name, claim_not_found(name))
        for _, claim in nodes.volumes.claims_of(pod):
            if claim is not None and (reason := _why_zone_is_unknown(claim, nodes.volumes)):
                return Refusal(self.name, reason)
        return None

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        wanted = self._wanted(pod, nodes)
        if not wanted:
            return None
        unzoned: Mask = np.ones_like(nodes.live[rows])
        for key in _TOPOLOGY:
            unzoned &= nodes.label_ids(key, rows) == ABSENT
        passes: Mask = np.ones_like(unzoned)
        for key, values in wanted:
            passes &= _among(key, values, nodes, rows) | (
                (nodes.label_ids(key, rows) == ABSENT) & _among(_TOPOLOGY[key], values, nodes, rows)
            )
        return FilterResult(passes | unzoned, lambda _: _REASON, final=True)

    def _wanted(self, pod: PodInfo, nodes: Columns) -> list[tuple[str, list[str]]]:
        out: list[tuple[str, list[str]]] = []
        for _, claim in nodes.volumes.claims_of(pod):
            name = claim["spec"].get("volumeName") if claim is not None else None
            labels = nodes.volumes.volumes.get(name or "", {}).get("metadata", {}).get("labels") or {}
            out += [(key, labels[key].split("__")) for key in _TOPOLOGY if key in labels]
        return out


def _why_zone_is_unknown(claim: PersistentVolumeClaim, volumes: Volumes) -> str:
    """There is no reason if the claim's volume exists, or will be chosen for the pod's node."""
    if volume := claim["spec"].get("volumeName"):
        return "" if volume in volumes.volumes else f'persistentvolume "{volume}" not found'
    storage_class = class_of(claim)
    if not storage_class:
        return "PersistentVolumeClaim had no pv name and storageClass name"
    if storage_class not in volumes.classes:
        return f'storageclass.storage.k8s.io "{storage_class}" not found'
    return "" if volumes.waits_for_consumer(claim) else "PersistentVolume had no name"


def _among(key: str, values: list[str], nodes: Columns, rows: Rows) -> Mask:
    column = nodes.label_column(key)
    return np.isin(column.ids[rows], [column.id_of(value) for value in values])
