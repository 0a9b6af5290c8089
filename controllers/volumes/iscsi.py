"""The iSCSI volumes that a node may use. Pure.

They have no attacher: the kubelet logs in itself, once the node's status lists the volume. The list keeps two
nodes from mounting one disk.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import cast

from apimachinery import objects as o
from apimachinery.api import ISCSIPersistentVolumeSource, Node, PersistentVolume, Pod

PREFIX = "kubernetes.io/iscsi/"
SHARED = frozenset({"ReadWriteMany", "ReadOnlyMany"})


def unique_name(volume: PersistentVolume) -> str:
    """The name of a PersistentVolume in a node's status."""
    source = o.spec(volume)["iscsi"]
    return f"{PREFIX}{source.get('targetPortal')}:{source.get('iqn')}:{source.get('lun', 0)}"


def inline(pod: Pod) -> list[PersistentVolume]:
    """The pod's own iSCSI volumes in the form of PersistentVolumes. Any number of nodes may have them."""
    volumes = o.spec(pod).get("volumes") or ()
    # The two sources differ only in the namespace of their Secret.
    sources = (cast("ISCSIPersistentVolumeSource | None", volume.get("iscsi")) for volume in volumes)
    return [{"spec": {"iscsi": source, "accessModes": ["ReadWriteMany"]}} for source in sources if source]


def listed(node: Node) -> set[str]:
    """The iSCSI volumes in a node's `volumesAttached`."""
    names = (str(each.get("name")) for each in o.status(node).get("volumesAttached") or ())
    return {name for name in names if name.startswith(PREFIX)}


def compute_attached(
    has: Collection[str],
    in_use: Collection[str],
    wanted: Iterable[PersistentVolume],
    elsewhere: Collection[str],
) -> tuple[set[str], list[PersistentVolume]]:
    """The names for the node's status, and the wanted volumes that another node has to give up first."""
    attached, blocked = {name for name in has if name in in_use}, []
    for volume in wanted:
        name = unique_name(volume)
        if name in has or name not in elsewhere or SHARED & set(o.spec(volume)["accessModes"]):
            attached.add(name)
        else:
            blocked.append(volume)
    return attached, blocked
