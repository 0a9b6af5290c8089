"""The directories of CSI volumes on this node, and a small file beside each mount. Blocking.

    <root>/plugins/kubernetes.io/csi/<driver>/<sha256 of the handle>/globalmount    staged, once per node
    <root>/pods/<uid>/volumes/kubernetes.io~csi/<volume>/mount                      published, once per pod

The file `vol_data.json` names the driver and the volume. With it, a restarted kubelet can unmount everything.
It is written before the first call to the driver and removed after the last one. Containers see only what is
mounted, never these directories. Directories are removed only when they are empty: if a driver left its
volume mounted, no data is deleted.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import orjson

from apimachinery import atomicfile
from componentbase.mountinfo import mounted_below
from kubelet.volumes.csi.model import CsiVolume

log = logging.getLogger(__name__)

FILE = "vol_data.json"
UNFINISHED = "unfinished"
PUBLISHED, STAGED = "mount", "globalmount"


@dataclass(frozen=True, slots=True)
class Record:
    """The content of `vol_data.json`. `attachment` is "" if the volume needs no attaching."""

    driver: str
    handle: str
    name: str
    inline: bool = False
    attachment: str = ""


def record_of(volume: CsiVolume, attachment: str = "") -> Record:
    return Record(volume.driver, volume.handle, volume.name, volume.inline, attachment)


class Records:
    """The records below the kubelet's root directory."""

    def __init__(self, root: Path, node: str) -> None:
        self._root, self.node = root, node

    def published(self, uid: str, name: str) -> Path:
        """The directory of a pod's volume."""
        return self._root / "pods" / uid / "volumes" / "kubernetes.io~csi" / name

    def staged(self, driver: str, handle: str) -> Path:
        """The directory of a volume on this node."""
        digest = hashlib.sha256(handle.encode()).hexdigest()
        return self._root / "plugins" / "kubernetes.io" / "csi" / driver / digest

    def write(self, directory: Path, record: Record, *, unfinished: bool = False) -> None:
        """Create the directory with its record, as one step for any reader.

        A record is `unfinished` until the last step has succeeded: a failed call can leave a mount.
        """
        message = {
            "driverName": record.driver,
            "volumeHandle": record.handle,
            "specVolID": record.name,
            "nodeName": self.node,
            "attachmentID": record.attachment,
            "volumeLifecycleMode": "Ephemeral" if record.inline else "Persistent",
            **({UNFINISHED: "true"} if unfinished else {}),
        }
        directory.mkdir(mode=0o750, parents=True, exist_ok=True)
        atomicfile.write(directory / FILE, orjson.dumps(message))

    def clear(self, directory: Path) -> None:
        """Remove an unmounted volume's directory. Raises OSError if the driver left something there."""
        for name in (PUBLISHED, STAGED):
            with contextlib.suppress(FileNotFoundError):  # a raw block volume was mounted on a file
                (directory / name).rmdir() if (directory / name).is_dir() else (directory / name).unlink()
        # A kubelet that was killed in a write has left a temporary file.
        for file in (directory / FILE, *directory.glob(f".{FILE}*")):
            file.unlink(missing_ok=True)
        with contextlib.suppress(FileNotFoundError):
            directory.rmdir()

    def of_pods(self, uid: str = "*") -> list[tuple[str, Record]]:
        """The published volumes with the uid of their pod; those of one pod if `uid` is given."""
        found = self._root.glob(f"pods/{uid}/volumes/kubernetes.io~csi/*/{FILE}")
        return [(file.parts[-5], record) for file in found for record in _read(file)]

    def of_node(self) -> list[Record]:
        """The staged volumes."""
        found = self._root.glob(f"plugins/kubernetes.io/csi/*/*/{FILE}")
        return [record for file in found for record in _read(file)]


def is_complete(directory: Path) -> bool:
    """True if the volume was published, also by an earlier kubelet."""
    try:
        finished = UNFINISHED not in orjson.loads((directory / FILE).read_bytes())
    except (FileNotFoundError, ValueError):
        return False
    return finished and str(directory / PUBLISHED) in mounted_below(directory)


def _read(file: Path) -> Iterator[Record]:
    """The record in a file; nothing if it has just been removed, or is damaged."""
    try:
        message = orjson.loads(file.read_bytes())
        yield Record(
            message["driverName"],
            message["volumeHandle"],
            message["specVolID"],
            message.get("volumeLifecycleMode") == "Ephemeral",
            message.get("attachmentID", ""),
        )
    except FileNotFoundError:
        return
    except (ValueError, KeyError) as error:
        log.warning("record of a mounted volume not read: %s", error, extra={"file": str(file)})
