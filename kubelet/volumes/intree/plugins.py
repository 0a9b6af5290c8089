"""The types of volumes that the kubelet mounts without a driver: one row for each."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from componentbase.csi.volumes import iscsi_unique_name
from kubelet.volumes.intree import disks, iscsi, local, nfs
from kubelet.volumes.intree.tools import Source, Use


@dataclass(frozen=True, kw_only=True)
class Plugin:
    """One type of volume. It has either `mount` or `device`. Its functions block, and raise OSError."""

    name: str
    """Its name in Kubernetes, after `kubernetes.io/`."""
    mount: Callable[[Source, Sequence[str], Path], None] | None = None
    """Mounts a file system with these options at a path that exists."""
    device: Callable[[Source, Use], Path | None] | None = None
    """Finds a block device, which is then formatted and mounted, or given to the pod raw.

    It returns None if the source's `path` is a directory, which is then bound.
    """
    unmount: Callable[[Path], None] = disks.unmount
    release: Callable[[Path], None] | None = None
    """Undoes `device`. It gets each file `<Use.directory>/*/<uid>` that `device` made for the pod."""
    unique_name: Callable[[Source], str] | None = None
    """If it has one, a PersistentVolume waits until the Node's status lists this name as attached."""
    inline: bool = True
    """False if only a PersistentVolume can have this source."""
    grows: bool = False
    """True if the kubelet expands its file system when the PersistentVolume has grown."""


PLUGINS: Mapping[str, Plugin] = {
    "nfs": Plugin(name="nfs", mount=nfs.mount, unmount=nfs.unmount),
    "iscsi": Plugin(
        name="iscsi", device=iscsi.device, release=iscsi.disconnect, unique_name=iscsi_unique_name
    ),
    "local": Plugin(name="local-volume", device=local.device, inline=False, grows=True),
}
"""The plugins by the field of their source in a volume."""
