"""The life of a disk on a node, as the attach/detach controller sees it. Pure.

    a pod wants it ─ ATTACH ─> uncertain ─ the attacher reports ─> yes: listed in `volumesAttached`
    no pod wants it ─ WAIT while it may be mounted ─ DETACH ─> uncertain ─ the attacher ends ─> no ─ FORGET

A record is made before the first request, and forgotten after the last. All that time, a disk for one node
goes to no other. A missing PersistentVolume, Node or VolumeAttachment ends no record by itself.

An iSCSI disk has no attacher: the kubelet logs in itself. To attach it only means to list it.

Upstream: attachdetach/cache/actual_state_of_world.go. kubelet/volumes/states.py has the node's half.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import cast

from apimachinery import objects as o
from apimachinery.api import ISCSIPersistentVolumeSource, Node, PersistentVolume, Pod, VolumeAttachment
from componentbase.csi.volumes import (
    CSI,
    ISCSI,
    State,
    attachment_name,
    iscsi_unique_name,
    plugin_of,
    unique_name,
)
from controllers import taints

LONGEST_UNMOUNT = 360.0  # seconds after which a node that is not ready loses an unwanted disk
SHARED_MODES = frozenset({"ReadWriteMany", "ReadOnlyMany"})


class Step(Enum):
    ATTACH = auto()
    WAIT = auto()
    DETACH = auto()
    FORGET = auto()


@dataclass(slots=True)
class Record:
    """One disk on one node. `key` comes from `key_of`."""

    key: str
    disk: str = ""
    """Its unique name. It is "" if a restarted controller finds nothing but the VolumeAttachment."""
    attached: State = State.UNCERTAIN
    mounted: State = State.UNCERTAIN
    attachment: VolumeAttachment | None = None
    volume: PersistentVolume | None = None
    """The PersistentVolume as last seen."""
    pods: set[str] = field(default_factory=set)
    """The uids of the pods that want it."""
    unwanted_since: float | None = None
    attach_deadline: float | None = None
    is_forced: bool = False
    """True if it may be detached although it is mounted."""
    is_detaching: bool = False

    @property
    def has_attacher(self) -> bool:
        return plugin_of(self.disk) != ISCSI


def next_step(record: Record) -> Step | None:
    """None if the disk is where it should be, or if it is the attacher's turn."""
    # A request to detach may be under way, so it is finished even if a pod wants the disk again.
    if not record.is_detaching:
        if record.pods:
            return Step.ATTACH if record.attached is State.NO else None
        if record.mounted is not State.NO and not record.is_forced:
            return Step.WAIT
    if record.attached is State.NO:
        return Step.FORGET
    if record.attachment is not None and o.is_terminating(record.attachment):
        return None
    return Step.DETACH


def is_listed(record: Record) -> bool:
    """True if the disk belongs in `volumesAttached`, which allows the kubelet to mount it."""
    step = next_step(record)
    if not record.has_attacher:
        return step not in (Step.DETACH, Step.FORGET)
    return bool(record.disk) and record.attached is State.YES and step is not Step.DETACH


def observe(record: Record, node: Node | None, now: float) -> None:
    """Bring the states in line with the record's pods and attachment, and with the Node, if that exists."""
    if not record.has_attacher:
        record.attached = State.YES if record.disk in listed(node) else State.NO
    elif record.attachment is None:
        record.attached = State.NO
    elif o.status(record.attachment).get("attached") and not o.is_terminating(record.attachment):
        record.attached = State.YES
    else:
        record.attached = State.UNCERTAIN  # an attacher that reports an error may have attached it too

    if record.pods:
        record.unwanted_since = None
    elif record.unwanted_since is None:
        record.unwanted_since = now
    is_overdue = record.unwanted_since is not None and now - record.unwanted_since >= LONGEST_UNMOUNT

    if node is None:
        # The machine may run on without its Node, and cannot tell us any more.
        record.mounted = State.UNCERTAIN
        record.is_forced = record.is_forced or is_overdue
        return
    record.mounted = State.YES if record.disk in in_use(node) else State.NO
    # With this taint, an administrator promises that the machine is off (KEP-2268).
    is_out_of_service = any(taint.get("key") == taints.OUT_OF_SERVICE for taint in taints.taints(node))
    record.is_forced = is_out_of_service or (is_overdue and o.condition_status(node, "Ready") != "True")


# -- disks in API objects ------------------------------------------------------------------------------------


def disk_of(volume: PersistentVolume) -> str:
    """The unique name of a PersistentVolume's disk; "" for a type of volume that is never attached."""
    spec = o.spec(volume)
    if csi := spec.get("csi"):
        return unique_name(csi["driver"], csi["volumeHandle"])
    return iscsi_unique_name(spec["iscsi"]) if "iscsi" in spec else ""


def key_of(disk: str, node: str) -> str:
    """For CSI, the name of the VolumeAttachment. That hash is all that it says of the handle."""
    return attachment_name(disk, node) if plugin_of(disk) == CSI else disk


def is_shared(volume: PersistentVolume) -> bool:
    return not SHARED_MODES.isdisjoint(o.spec(volume).get("accessModes") or ())


def inline_volumes(pod: Pod) -> list[PersistentVolume]:
    """The pod's own iSCSI volumes in the form of PersistentVolumes. Any number of nodes may have them."""
    volumes = o.spec(pod).get("volumes") or ()
    # The two sources differ only in the namespace of their Secret.
    sources = (cast("ISCSIPersistentVolumeSource | None", volume.get("iscsi")) for volume in volumes)
    return [{"spec": {"iscsi": source, "accessModes": ["ReadWriteMany"]}} for source in sources if source]


def listed(node: Node | None) -> list[str]:
    """The disks in a Node's `volumesAttached`."""
    return [each["name"] for each in o.status(node or {}).get("volumesAttached") or ()]


def in_use(node: Node | None) -> Collection[str]:
    return o.status(node or {}).get("volumesInUse") or ()
