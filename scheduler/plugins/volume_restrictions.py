"""VolumeRestrictions: volumes that pods cannot share.

Only one pod at a time may use a claim with access mode ReadWriteOncePod (KEP-2485). Two pods of a node may
name the same disk in their own volumes only if both read. As in Kubernetes, an iSCSI LUN does not count.
"""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from scheduler.columns import Columns, Rows
from scheduler.framework import ClusterEvent, FilterResult, Refusal
from scheduler.podinfo import PodInfo
from scheduler.volumes import claim_not_found

_REASON = (
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode "
    "already in-use by another pod",
)
_NO_DISK = ("node(s) had no available disk",)


class VolumeRestrictions:
    name = "VolumeRestrictions"
    events = ClusterEvent.POD_REMOVED | ClusterEvent.VOLUMES | ClusterEvent.NODE_ADDED
    local_filter = False

    def pre_filter(self, pod: PodInfo, nodes: Columns) -> Refusal | None:
        if name := nodes.volumes.missing_claim(pod):
            return Refusal(self.name, claim_not_found(name))
        return None

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        for key, claim in nodes.volumes.claims_of(pod):
            if claim is None or "ReadWriteOncePod" not in (claim["spec"].get("accessModes") or ()):
                continue
            if any(user != pod.key for user in nodes.claim_users.get(key, ())):
                return FilterResult(np.zeros_like(nodes.live[rows]), lambda _: _REASON)
        if not pod.disks:
            return None
        among = np.arange(nodes.top)[rows].tolist()
        free = [not _conflicts(pod, nodes.pods_on.get(row, {}).values()) for row in among]
        return FilterResult(np.array(free, dtype=np.bool_), lambda _: _NO_DISK)


def _conflicts(pod: PodInfo, neighbours: Iterable[PodInfo]) -> bool:
    held = (disk for other in neighbours if other.key != pod.key for disk in other.disks)
    return any(
        disk == wanted and not (reads and only_reads)
        for disk, reads in held
        for wanted, only_reads in pod.disks
    )
