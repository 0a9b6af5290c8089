"""Volumes on the host: hostPath with its type checks, local volumes, and emptyDir. Blocking."""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from componentbase import linux
from componentbase.mounted import mounted_below, unmount
from kubelet.base.beneath import by_descriptor, opened
from kubelet.objects.payload import VolumeError
from kubelet.pods.resources import whole

_KINDS = {
    "Directory": (stat.S_ISDIR, "is not a directory"),
    "File": (stat.S_ISREG, "is not a file"),
    "Socket": (stat.S_ISSOCK, "is not a socket"),
    "CharDevice": (stat.S_ISCHR, "is not a character device"),
    "BlockDevice": (stat.S_ISBLK, "is not a block device"),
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
    test, complaint = _KINDS[kind]
    try:
        mode = path.stat().st_mode
    except OSError as error:
        raise VolumeError(f"hostPath type check failed: {path} {complaint}") from error
    if not test(mode):
        raise VolumeError(f"hostPath type check failed: {path} {complaint}")
    return path


def check_local(source: Mapping[str, Any], group: int | None) -> Path:
    """The directory of a local volume. It gets the pod's fsGroup, if any. Raises `VolumeError`."""
    path = Path(source["path"])
    if not path.exists():
        raise VolumeError(f'path "{path}" does not exist')
    if not path.is_dir():
        raise VolumeError(f'path "{path}" is a block device or file, only directories are supported')
    if group is not None and path.stat().st_gid != group:
        hand_to(path, group)
    return path


def hand_to(root: Path, group: int) -> None:
    """Give a directory and its content to a group, with write access. New files inherit the group.

    The directory itself is changed last, so that an interrupted change is repeated. Links are not followed,
    because other pods may write here at the same time.
    """
    with opened(root, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC) as top:
        for _, folders, names, directory in os.fwalk(".", topdown=False, dir_fd=top):
            for name in [*folders, *names]:
                with (
                    contextlib.suppress(FileNotFoundError),
                    opened(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, directory) as place,
                ):
                    _hand_one(place, group)
        _hand_one(top, group)


def _hand_one(place: int, group: int) -> None:
    mode = os.fstat(place).st_mode
    if stat.S_ISLNK(mode):
        return
    extra = 0o2770 if stat.S_ISDIR(mode) else 0o660
    os.chown(by_descriptor(place), -1, group)
    Path(by_descriptor(place)).chmod(stat.S_IMODE(mode) | extra)


def make_empty_dir(path: Path, source: Mapping[str, Any], group: int | None) -> None:
    """Create an emptyDir, as a tmpfs if its medium is Memory. Idempotent. Raises `VolumeError`."""
    medium = source.get("medium", "") or ""
    if medium not in ("", "Memory"):
        raise VolumeError(f"emptyDir medium {medium!r} is not supported")
    path.mkdir(parents=True, exist_ok=True)
    if medium == "Memory" and not os.path.ismount(path):
        limit = source.get("sizeLimit")
        mount_tmpfs(path, whole(limit) if limit is not None else 0)
    path.chmod(0o777 if group is None else 0o2777)
    if group is not None:
        os.chown(path, -1, group)


def mount_tmpfs(path: Path, size: int) -> None:
    """Mount a tmpfs of at most `size` bytes. With 0, the kernel's default applies: half of the memory."""
    linux.mount("tmpfs", path, "tmpfs", data=f"size={size}" if size else "")


def remove_tree(root: Path) -> None:
    """Delete a pod's directory. Everything mounted below it is unmounted first, so that its files stay."""
    if not root.exists():
        return
    for place in mounted_below(root):
        unmount(Path(place))
    if mounted_below(root):
        raise OSError(f"{root}: something is still mounted below")
    shutil.rmtree(root)
