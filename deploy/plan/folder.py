"""Tracks the ownership of state folders, so that a cluster never takes over or deletes a user's files.

A cluster only uses a folder that is new, empty, or marked as its own by the file MARK. Folders from
releases that wrote no marker are recognized by their content, and get a marker on their next use.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import shutil
import stat
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

from apimachinery import atomicfile, strictpath
from componentbase import mountinfo

MARK = "hardway-state.json"
FORMAT = 1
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
    }
)
KEY_NAMES = (
    *("ca", "etcd-ca", "front-proxy-ca", "service-account", "etcd-client", "front-proxy-client"),
    *("apiserver", "apiserver-etcd-client", "apiserver-kubelet-client", "admin", "admin-inside"),
    *("controller-manager", "cloud-controller-manager", "scheduler", "kube-proxy"),
    *("addon-manager", "metrics-server"),
)
# The files that releases without a marker created. Those releases accepted any folder, so a user's files may
# be mixed in.
RELEASED: Mapping[str, tuple[str, ...]] = {
    "addons": (),
    "chaos": (),
    "environment": (),
    "images": ("basic.tar*", "clusterdns-*.tar*", "daemons-*.tar*", "loaded-*.tar*"),
    "pki": (
        *(f"{user}{ending}" for user in KEY_NAMES for ending in (".pem", "-key.pem", ".kubeconfig")),
        "encryption-config.yaml",
        "commands.kubeconfig",  # any command of the current version adds it
    ),
    "smoke": ("unbound.kubeconfig",),
}
KEPT_TOPOLOGY = b"# Written by `hardway`"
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


def _is_host(path: Path) -> bool:
    return (path / "etc-work").is_dir() or (path / "var-lib/etcd/member").is_dir()


def _has_keys(root: Path) -> bool:
    names = ("etcd-ca-key.pem", "front-proxy-ca-key.pem", "admin-inside.kubeconfig", "encryption-config.yaml")
    return all((root / "pki" / name).exists() for name in names)


def _is_doubtful(path: Path) -> bool:
    """Return True if an entry in an unmarked state folder may belong to the user rather than to Hardway."""
    if path.is_symlink():
        return True
    if path.name == "hardway-applied.yaml":
        return False
    if path.parent.name == "hosts":
        return not _is_host(path)
    if path.parent.name == "pki" and path.is_dir():
        return not any((path / name).exists() for name in ("kubelet.kubeconfig", "etcd-peer.pem"))
    if path.name in ("lock", "rootless.lock"):
        return not path.is_file() or path.stat().st_size > 0
    if path.name in ("topology.yaml", "topology.new", RECOVERED):
        return not path.is_file() or not path.read_bytes().startswith(KEPT_TOPOLOGY)
    return not any(fnmatch(path.name, pattern) for pattern in RELEASED.get(path.parent.name, ()))


def _doubtful(root: Path) -> Iterator[str]:
    """Yield the paths that have a name in OWN, or are inside such a folder, but may belong to the user."""
    for path in (root / name for name in _names(root) if name in OWN):
        if path.name in (*RELEASED, "hosts") and path.is_dir() and not path.is_symlink():
            yield from (f"{path.name}/{name}" for name in _names(path) if _is_doubtful(path / name))
        elif _is_doubtful(path):
            yield path.name


def _released(root: Path) -> Mark | None:
    """Infer the marker for an unmarked folder that an older release used. Returns None for other folders."""
    doubtful, others = tuple(_doubtful(root)), set(_names(root)) - OWN
    if not _has_keys(root) and not any(map(_is_host, root.glob("hosts/*"))):
        # For example, only `load` has been run. Keys with these names could belong to anyone.
        return None if doubtful or others or "pki" in _names(root) else Mark()
    mixed = others or any(name.startswith(("hosts", "images")) for name in doubtful)
    return Mark(foreign=doubtful if mixed else (), machines=(root / "environment").is_dir())


def _marked(root: Path) -> Mark | None:
    try:
        found = json.loads((root / MARK).read_bytes())
        if found["format"] != FORMAT:
            raise NotOurs(f"{root} was written by a later version of Hardway (format {found['format']})")
        return Mark(found["mode"], tuple(found["foreign"]), found["machines"])
    except FileNotFoundError:
        return None
    except (json.JSONDecodeError, UnicodeDecodeError, KeyError, TypeError):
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
    if mark := _released(root):
        return mark
    shown = ", ".join(names[:3]) + (", ..." if names[3:] else "")
    raise NotOurs(
        f"{root} is not the state folder of a cluster, and it is not empty ({shown}). Nothing in it was "
        "changed. Choose a new or empty folder"
    )


def is_state(root: Path) -> bool:
    """Return True if a cluster has used this folder as its state folder."""
    try:
        return strictpath.exists(root / MARK) or (bool(_names(root)) and _released(root) is not None)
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


def _removable(root: Path, mark: Mark) -> Iterator[Path]:
    for name in _names(root):
        if name == "topology.yaml" and _is_doubtful(root / name):
            continue  # the user put it there so that commands find it
        is_leftover = fnmatch(name, f".{MARK}.*") or atomicfile.target_of(name) in OWN
        if is_leftover or (name in OWN and name not in mark.foreign):
            if any(path.startswith(f"{name}/") for path in mark.foreign):
                inner = (f"{name}/{each}" for each in _names(root / name))
                yield from (root / path for path in inner if path not in mark.foreign)
            else:
                yield root / name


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
