"""Tracks the ownership of state folders, so that a cluster never takes over or deletes a user's files.

A cluster only uses a folder that is new, empty, or marked as its own by the file MARK. A state folder
without a marker is recognized by its content (`deploy/migration.py`), and gets one when it is claimed.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import shutil
import stat
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

from apimachinery import atomicfile, strictpath
from componentbase import mountinfo, version
from deploy import TOPOLOGY_HEADER, migration

MARK = "hardway-state.json"
FORMAT = 1
VERSION = "hardway-version.json"  # the version of Kubernetes, see versions.py
VERSION_FORMAT = 1
RECOVERED = "hardway-recovered.yaml"  # see deploy/bringup/applied.py
SAVING = "saving"  # the scratch folder of `hardway backup`
HANDOVER = "handover.json"  # see deploy/bringup/journal.py
RESTORED = "restored.json"  # see deploy/bringup/recovery.py
# Every name that a cluster creates directly in its state folder. `clean` removes only these.
OWN = frozenset(
    {
        "addons",
        "bare",
        "chaos",
        "drill-state",
        "environment",
        HANDOVER,
        "hardway-applied.yaml",
        RECOVERED,
        "hosts",
        "images",
        "kept",
        "lock",
        "pki",
        RESTORED,
        "restoring",
        "rootless.lock",
        SAVING,
        "smoke",
        "topology.new",
        "topology.yaml",
        VERSION,
    }
)
LOST_AND_FOUND = "lost+found"  # present on an otherwise empty file system
REMOVERS = 16  # threads that delete the folders of a cluster


class NotOurs(ValueError):
    """A folder or mount does not belong to the cluster, so it must not be changed."""


@dataclass(frozen=True, slots=True)
class Mark:
    """The content of a state folder's marker file.

    `mode` holds the original permissions of a folder that the user created, or None if a cluster created it.
    `foreign` lists the user's paths that have a name in OWN and predate the marker. `machines` is true once
    hosts were installed on machines.
    """

    mode: int | None = None
    foreign: tuple[str, ...] = ()
    machines: bool = False


def _names(path: Path) -> list[str]:
    try:
        return sorted(entry.name for entry in path.iterdir() if entry.name != LOST_AND_FOUND)
    except FileNotFoundError:
        return []


def _unmarked(root: Path) -> Mark | None:
    """Return the marker for a state folder that has none, or None if it is not a state folder."""
    foreign = migration.foreign_paths(root, _names(root), OWN)
    return None if foreign is None else Mark(foreign=foreign, machines=migration.has_machines(root))


def _marked(root: Path) -> Mark | None:
    try:
        found = json.loads((root / MARK).read_bytes())
        if found["format"] != FORMAT:
            raise NotOurs(f"{root} was written by a later version of Hardway (format {found['format']})")
        return Mark(found["mode"], tuple(found["foreign"]), found["machines"])
    except FileNotFoundError:
        return None
    except json.JSONDecodeError, UnicodeDecodeError, KeyError, TypeError:
        raise NotOurs(
            f"{root / MARK} is damaged; delete this file to have Hardway examine the folder again"
        ) from None


def examine(root: Path) -> Mark:
    """Return the marker that a folder has or would get, without changing it. Raises NotOurs or OSError."""
    if not strictpath.exists(root):
        return Mark()
    if not strictpath.is_dir(root):
        raise NotOurs(f"{root} is a file, so it cannot be the state folder")
    if mark := _marked(root):
        return mark
    names = [name for name in _names(root) if not name.startswith(f".{MARK}.")]
    if not names:
        return Mark(mode=stat.S_IMODE(root.stat().st_mode))
    if mark := _unmarked(root):
        return mark
    shown = ", ".join(names[:3]) + (", ..." if names[3:] else "")
    raise NotOurs(
        f"{root} is not the state folder of a cluster, and it is not empty ({shown}). Nothing in it was "
        "changed. Choose a new or empty folder"
    )


def is_state(root: Path) -> bool:
    """Return True if a cluster has used this folder as its state folder."""
    try:
        return strictpath.exists(root / MARK) or (bool(_names(root)) and _unmarked(root) is not None)
    except OSError:
        return False


def has_cluster(root: Path) -> bool:
    """Return True if a state folder already holds a cluster, so that a backup cannot be restored into it."""
    return any(strictpath.exists(root / name) for name in ("pki", "hosts")) and is_state(root)


def claim(root: Path, *, machines: bool = False) -> None:
    """Create or adopt a state folder, mark it, and restrict it to its owner. Raises NotOurs or OSError."""
    mark = examine(root)
    root.mkdir(mode=0o700, parents=True, exist_ok=True)
    root.chmod(0o700)
    _write(root, replace(mark, machines=mark.machines or machines))
    # Several commands can begin a cluster, and one without this record is taken for an earlier release's.
    if not has_cluster(root) and not strictpath.exists(root / VERSION):
        record_version(root, version.NEWEST)


def recorded_version(root: Path) -> str | None:
    """Return the version of Kubernetes that a state folder records, or None. Raises ValueError or OSError."""
    try:
        found = json.loads((root / VERSION).read_bytes())
        number, release = found["format"], str(found.get("kubernetes"))
    except FileNotFoundError:
        return None
    except ValueError, KeyError, TypeError:
        raise ValueError(
            f"{root / VERSION} is damaged; delete this file, and pass the cluster's version with "
            "--kubernetes-version"
        ) from None
    if number != VERSION_FORMAT:
        raise NotOurs(f"{root / VERSION} was written by a later version of Hardway (format {number})")
    try:
        return version.release(release)
    except ValueError as error:
        raise ValueError(f"{root / VERSION}: {error}") from None


def record_version(root: Path, release: str) -> None:
    """Record the version of Kubernetes that the cluster in a state folder runs. Raises OSError."""
    content = json.dumps({"format": VERSION_FORMAT, "kubernetes": release}).encode()
    with contextlib.suppress(FileNotFoundError):
        if (root / VERSION).read_bytes() == content:
            return
    atomicfile.write_for_owner(root / VERSION, content, atomicfile.PUBLIC)


def _write(root: Path, mark: Mark) -> None:
    if mark == _marked(root):
        return
    atomicfile.write(root / MARK, json.dumps({"format": FORMAT, **asdict(mark)}).encode())


def refuse_mounts(*paths: Path) -> None:
    """Raise NotOurs if something is mounted at or below one of these paths.

    A cluster's own mounts are only visible inside its hosts.
    """
    for mount in mountinfo.read():
        if any(mount.place.is_relative_to(path) for path in paths):
            raise NotOurs(
                f"{mount.place} is a mount point, and its files do not belong to the cluster; unmount "
                "it first"
            )


def remove(path: Path) -> None:
    """Delete a file or tree without following links. Raises NotOurs if it contains a mount, or OSError."""
    refuse_mounts(path.parent.resolve() / path.name)
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def _subfolders(path: str) -> list[str]:
    with contextlib.suppress(OSError), os.scandir(path) as entries:
        return [entry.path for entry in entries if entry.is_dir(follow_symlinks=False)]
    return []


def _remove_folders(paths: list[Path]) -> None:
    """Delete the folders among `paths` with several threads, deepest first, and leave whatever fails.

    On a disk that is mounted with `discard`, the kernel may wait for the device whenever it frees a folder
    or a file. These waits take several times as long as the work, unless they overlap.
    """
    levels = [[str(path) for path in paths if path.is_dir() and not path.is_symlink()]]
    while levels[-1]:
        levels.append([inner for path in levels[-1] for inner in _subfolders(path)])
    with ThreadPoolExecutor(REMOVERS) as pool:
        for level in reversed(levels):
            list(pool.map(partial(shutil.rmtree, ignore_errors=True), level))


def _is_kept_topology(path: Path) -> bool:
    return not path.is_symlink() and path.is_file() and path.read_bytes().startswith(TOPOLOGY_HEADER)


def _removable(root: Path, mark: Mark) -> Iterator[Path]:
    for name in _names(root):
        if name == "topology.yaml" and not _is_kept_topology(root / name):
            continue  # the user put it there so that commands find it
        is_leftover = fnmatch(name, f".{MARK}.*") or atomicfile.target_of(name) in OWN
        if is_leftover or (name in OWN and name not in mark.foreign):
            if any(path.startswith(f"{name}/") for path in mark.foreign):
                inner = (f"{name}/{each}" for each in _names(root / name))
                yield from (root / path for path in inner if path not in mark.foreign)
            else:
                yield root / name


def check_empty(root: Path) -> None:
    """Raise NotOurs if `empty` would refuse this folder."""
    refuse_mounts(*_removable(root, examine(root)))


def empty(root: Path) -> list[str]:
    """Delete everything that Hardway created in a state folder, and return the names that remain.

    The folder itself is deleted too if Hardway created it and it is now empty. Raises NotOurs or OSError.
    """
    mark = examine(root)
    if not strictpath.exists(root):
        return []
    paths = list(_removable(root, mark))
    refuse_mounts(*paths)
    # The marker lets an interrupted removal resume. On a full disk, continue without it.
    with contextlib.suppress(OSError):
        _write(root, replace(mark, machines=False))
    _remove_folders(paths)
    for path in paths:
        remove(path)
    if left := [name for name in _names(root) if not name.lstrip(".").startswith(MARK)]:
        return left
    for name in _names(root):
        (root / name).unlink()
    if mark.mode is not None:
        root.chmod(mark.mode)
        return []
    try:
        root.rmdir()
    except OSError as error:  # it is a mount point, or the user cannot write to its parent
        if error.errno not in (errno.EBUSY, errno.ENOTEMPTY, errno.EACCES):
            raise
    return []
