"""Volumes on the host: hostPath, and a pod's own directories. Blocking."""

from __future__ import annotations

import errno
import logging
import os
import shutil
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from apimachinery import strictpath
from componentbase import linux
from componentbase.mountinfo import mounted_below, unmount
from kubelet.base.directories import count_inodes, tree_size
from kubelet.base.safepaths import opened
from kubelet.linux.atomicwriter import give
from kubelet.objects.payload import VolumeError

log = logging.getLogger(__name__)

DEVICES = "volumeDevices"
"""The directory of a pod with a link to each of its raw block volumes."""
UNFINISHED = 0o1700  # the mode of a tmpfs between its mount and its set-up
_KINDS = {
    "Directory": (stat.S_ISDIR, "directory"),
    "File": (stat.S_ISREG, "file"),
    "Socket": (stat.S_ISSOCK, "socket file"),
    "CharDevice": (stat.S_ISCHR, "character device"),
    "BlockDevice": (stat.S_ISBLK, "block device"),
}


def check_host_path(source: Mapping[str, Any]) -> Path:
    """The path of a hostPath volume. It is created if the type says so. Raises `VolumeError`."""
    path, kind = Path(source["path"]), source.get("type", "") or ""
    if kind == "":
        return path
    if kind == "DirectoryOrCreate":
        path.mkdir(mode=0o755, parents=True, exist_ok=True)
        kind = "Directory"
    elif kind == "FileOrCreate":
        if not path.exists():
            path.touch(mode=0o644)
        kind = "File"
    if kind not in _KINDS:
        raise VolumeError(f"hostPath type {kind!r} is not supported")
    test, expected = _KINDS[kind]
    try:
        mode = path.stat().st_mode
    except OSError as error:
        cause = f'path "{path}" does not exist' if isinstance(error, FileNotFoundError) else error.strerror
        raise VolumeError(
            f"hostPath type check failed, {path} is not a {expected}, unable to determine its type: {cause}"
        ) from error
    if not test(mode):
        found = next((name for name, (has_type, _) in _KINDS.items() if has_type(mode)), "named pipe")
        raise VolumeError(f"hostPath type check failed: {path} is not a {expected}, it's a {found}")
    return path


def link_device(device: Path, link: Path, pod_dir: Path) -> None:
    """Let `link` lead to the device of a raw block volume.

    Within the pod's directory the link is relative, because agents mount that directory at another path.
    """
    link.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
    link.unlink(missing_ok=True)
    link.symlink_to(device.relative_to(link.parent, walk_up=True) if pod_dir in device.parents else device)


def make_directory(path: Path, group: int | None) -> None:
    """Create the directory of a volume, once: later its mode belongs to the pod.

    It gets its name last, so that an interrupted attempt is repeated.
    """
    if path.is_dir():
        return
    fresh = path.with_name(f".{path.name}")
    fresh.mkdir(parents=True, exist_ok=True)
    _open_to_all(fresh, 0o777, group)
    fresh.rename(path)


def _open_to_all(path: Path, mode: int, group: int | None) -> None:
    with opened(path) as directory:
        if group is not None:
            give(directory, -1, group)
        os.fchmod(directory, mode if group is None else mode | stat.S_ISGID)


def make_in_memory(path: Path, size: int, group: int | None) -> None:
    """Create a volume as a tmpfs of at most `size` bytes, once. Files that were on disk there are deleted."""
    if not os.path.ismount(path):
        if path.is_dir():
            shutil.rmtree(path)
        make_directory(path, group)
        mount_tmpfs(path, size)
    if stat.S_IMODE(path.stat().st_mode) == UNFINISHED:
        _open_to_all(path, 0o1777, group)


def make_for_secrets(path: Path, size: int, group: int | None) -> None:
    """Create a volume in memory. A kubelet that may not mount anything uses the disk, and logs that."""
    try:
        make_in_memory(path, size, group)
    except PermissionError as error:
        log.warning(
            "volume is on disk, because no tmpfs can be mounted: %s", error, extra={"path": str(path)}
        )


def mount_tmpfs(path: Path, size: int) -> None:
    """Mount a tmpfs, which is never swapped to disk if the kernel can promise that."""
    options = f"size={size},mode={UNFINISHED:o}"
    try:
        linux.mount("tmpfs", path, "tmpfs", data=f"{options},noswap")
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        linux.mount("tmpfs", path, "tmpfs", data=options)


def remove_tree(root: Path) -> None:
    """Delete a pod's directory. Everything mounted below it is unmounted first, so that its files stay."""
    if not strictpath.exists(root):
        return
    for path in mounted_below(root):
        unmount(Path(path))
    if mounted_below(root):
        raise OSError(f"{root}: something is still mounted below")
    shutil.rmtree(root)


def usage(path: Path, *, walk: bool = False) -> dict[str, int]:
    """The usage of the file system at `path`; none if it is gone. With `walk`, only its own files count."""
    try:
        found = os.statvfs(path)
    except OSError:
        return {}
    return {
        "capacityBytes": found.f_blocks * found.f_frsize,
        "availableBytes": found.f_bavail * found.f_frsize,
        "usedBytes": tree_size(path) if walk else (found.f_blocks - found.f_bfree) * found.f_frsize,
        "inodes": found.f_files,
        "inodesFree": found.f_ffree,
        "inodesUsed": count_inodes(path) if walk else found.f_files - found.f_ffree,
    }
