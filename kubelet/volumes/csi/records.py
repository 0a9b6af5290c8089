"""The directories of CSI volumes on this node, and a small file beside each mount. Blocking.

    <root>/plugins/kubernetes.io/csi/<driver>/<sha256 of the handle>/globalmount    staged, once per node
    <root>/pods/<uid>/volumes/kubernetes.io~csi/<volume>/mount                      published, once per pod

The file `vol_data.json` names the driver and the volume, in the form of the real kubelet. It is written
before the first call to the driver and removed after the last one, so a restarted kubelet finds all that was
begun. Directories are removed only when they are empty: if a driver left its volume mounted, no data is
deleted.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
from pathlib import Path
from typing import NamedTuple

import orjson

from apimachinery import atomicfile, strictpath
from componentbase import mountinfo
from componentbase.csi.volumes import CSI, State, attachment_name, driver_and_handle, unique_name
from kubelet.volumes.csi.model import CsiVolume
from kubelet.volumes.states import Disk, Mount, Target, unidentified_name

log = logging.getLogger(__name__)

FILE = "vol_data.json"
UNFINISHED = "unfinished"
PUBLISHED, STAGED = "mount", "globalmount"


class Record(NamedTuple):
    """What `vol_data.json` tells a restarted kubelet."""

    disk: str
    is_attached: bool = False
    is_finished: bool = False


class Records:
    """The records below the kubelet's root directory."""

    def __init__(self, root: Path, node: str) -> None:
        self._root = root
        self._node = node

    def published(self, uid: str, name: str) -> Path:
        """The directory of a pod's volume."""
        return self._root / "pods" / uid / "volumes" / "kubernetes.io~csi" / name

    def staged(self, disk: str) -> Path:
        """The directory of a disk on this node."""
        driver, handle = driver_and_handle(disk)
        digest = hashlib.sha256(handle.encode()).hexdigest()
        return self._root / "plugins" / "kubernetes.io" / "csi" / driver / digest

    def write(self, directory: Path, volume: CsiVolume, *, attached: bool, finished: bool) -> None:
        """Create the directory with its record. It is `finished` when the files have their owner too."""
        content = {
            "driverName": volume.driver,
            "volumeHandle": volume.handle,
            "specVolID": volume.name,
            "nodeName": self._node,
            "attachmentID": attachment_name(volume.unique_name, self._node) if attached else "",
            "volumeLifecycleMode": "Ephemeral" if volume.inline else "Persistent",
            **({} if finished else {UNFINISHED: "true"}),
        }
        directory.mkdir(mode=0o750, parents=True, exist_ok=True)
        atomicfile.write_if_changed(directory / FILE, orjson.dumps(content))

    def reconstruct(self) -> list[Disk]:
        """The disks that an earlier kubelet has left. Only a finished mount that still exists is certain."""
        disks: dict[str, Disk] = {}
        for directory in sorted(strictpath.glob(self._root, "pods/*/volumes/kubernetes.io~csi/*")):
            record = _read(directory) or Record(unidentified_name(CSI))
            disk = disks.setdefault(record.disk, _uncertain_disk(record.disk))
            is_certain = record.is_finished and is_mounted(directory)
            target = Target(directory.parts[-4], CSI, directory.name)
            disk.mounts[target] = Mount(State.YES if is_certain else State.UNCERTAIN)
            if record.is_attached:
                disk.attached = State.UNCERTAIN
        for file in sorted(strictpath.glob(self._root, f"plugins/kubernetes.io/csi/*/*/{FILE}")):
            if (staging := _read(file.parent)) and staging.disk not in disks:
                disks[staging.disk] = _uncertain_disk(staging.disk)
                # The real kubelet writes only driver and handle here, so the record cannot rule it out.
                disks[staging.disk].attached = State.UNCERTAIN
        return list(disks.values())


def _uncertain_disk(name: str) -> Disk:
    return Disk(name, staged=State.UNCERTAIN, is_reconstructed=True)


def _read(directory: Path) -> Record | None:
    """The record in a directory; None if it is missing or damaged."""
    try:
        content = orjson.loads((directory / FILE).read_bytes())
        disk = unique_name(content["driverName"], content["volumeHandle"])
    except (OSError, ValueError, KeyError, TypeError) as error:
        log.warning("record of a mounted volume not read: %s", error, extra={"path": str(directory)})
        return None
    return Record(disk, bool(content.get("attachmentID")), UNFINISHED not in content)


def is_mounted(directory: Path) -> bool:
    """True if the kernel has a mount in the directory of a record."""
    return bool(mountinfo.mounted_below(directory))


def clear(directory: Path) -> None:
    """Remove an unmounted volume's directory. Raises OSError if the driver left something there."""
    if is_mounted(directory):
        raise OSError(f"{directory}: the driver has left the volume mounted")
    for name in (PUBLISHED, STAGED):
        if (directory / name).is_dir():
            (directory / name).rmdir()
        else:
            (directory / name).unlink(missing_ok=True)  # a raw block volume was mounted on a file
    # A kubelet that was killed in a write has left a temporary file.
    for file in (directory / FILE, *directory.glob(f".{FILE}*")):
        file.unlink(missing_ok=True)
    with contextlib.suppress(FileNotFoundError):
        directory.rmdir()
