"""Preserves the data of removed hosts in `<state>/kept/`. Only `clean` and the user delete it.

Files known to belong to the node itself are removed, and everything else is kept. Keeping only the known
volumes would miss the hostPath of a deleted pod.
"""

from __future__ import annotations

from pathlib import Path, PurePosixPath

from deploy.hosts.edits import RECORD
from deploy.inventory import places
from deploy.inventory.folders import Inventory
from deploy.inventory.hostfiles import PARTS, HostFiles, is_real_folder
from deploy.plan import folder
from deploy.plan.state import State
from pki.exported import unused_path

KEPT = "kept"
# The runtimes' image copies take up most of a host's space, and can be recreated.
_IMAGES = ("var-lib/containerd", "var-lib/embedded")
_TOPS = {PurePosixPath(part) for part in places.PARTS.values()}
# A host has these in addition to its file tree: overlay work folders, and our commands' marker files.
_SCRATCH = ("etc-work", "root-work", "successor", "cordoned", "old-node.json")


def new_place(state: State, name: str) -> Path:
    """Return an unused path in `kept/` that is based on `name`. Raises OSError."""
    (state.root / KEPT).mkdir(mode=0o700, exist_ok=True)
    return unused_path(state.root / KEPT / name)


def trim_worker(inventory: Inventory, name: str) -> Path:
    """Delete the files that can be regenerated from a stopped worker's folder, and return the folder.

    Raises NotOurs or OSError.
    """
    base = inventory.state.host(name)
    paths = (volume.path for volume in inventory.volumes if volume.path and not volume.is_dispensable)
    whole = {places.folder_of(path) for path in (*paths, places.PROVISIONED)} - _TOPS
    whole |= set(inventory.host_paths(name))
    whole |= {PurePosixPath(each.name) for each in base.iterdir() if each.name not in (*PARTS, *_SCRATCH)}
    written = set(HostFiles(inventory.topology, inventory.state, name).written(whole))
    # Without the record, the next attempt would mistake the files that `up` wrote for the user's.
    record = places.folder_of(RECORD)
    for last in ({record}, set()):
        ways = {parent for each in whole | last for parent in each.parents}
        _remove_others(base, PurePosixPath(), written | ways, whole | last)
    return base


def _remove_others(
    base: Path, top: PurePosixPath, kept: set[PurePosixPath], whole: set[PurePosixPath]
) -> None:
    """Delete everything below `top` except the entries in `kept` and the trees in `whole`."""
    for entry in list((base / top).iterdir()):
        path = top / entry.name
        if path in whole:
            continue
        if path not in kept:
            folder.remove(entry)
        elif is_real_folder(entry):
            _remove_others(base, path, kept, whole)


def keep_worker(inventory: Inventory, name: str) -> Path | None:
    """Move a stopped worker's data to `kept/`, and delete the rest. Returns the new folder, if it had data.

    Raises NotOurs or OSError.
    """
    base = trim_worker(inventory, name)
    if not _has_files(base):
        folder.remove(base)
        return None
    return base.rename(new_place(inventory.state, name))


def _has_files(top: Path) -> bool:
    """Return True if the tree contains any file. Unlike `os.walk`, raise if a folder is unreadable."""
    return any(not is_real_folder(entry) or _has_files(entry) for entry in top.iterdir())


def drop_images(hosts: Path) -> None:
    """Remove the runtimes' images from the folders of a replaced cluster's hosts.

    Raises NotOurs or OSError.
    """
    for part in _IMAGES:
        for path in hosts.glob(f"*/{part}"):
            folder.remove(path)
