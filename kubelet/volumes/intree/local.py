"""Local volumes: a directory of the node, which is bound for each pod, or a block device. Blocking."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from componentbase import linux
from kubelet.volumes.intree.tools import Source, ToolError, Use

FLAGS = {
    "ro": linux.MS_RDONLY,
    "nosuid": linux.MS_NOSUID,
    "nodev": linux.MS_NODEV,
    "noexec": linux.MS_NOEXEC,
    "nosymfollow": 1 << 8,
    "noatime": 1 << 10,
    "nodiratime": 1 << 11,
    "relatime": 1 << 21,
    "strictatime": 1 << 24,
}
"""The options of a single mount. As for mount(8), those of a whole file system have no effect on a bind."""
RESTRICTIONS = linux.MS_RDONLY | linux.MS_NOSUID | linux.MS_NODEV | linux.MS_NOEXEC


def device(source: Source, use: Use) -> Path | None:
    """The device of a local volume; None if it is a directory."""
    path = Path(source["path"])
    if not path.exists():
        raise ToolError(f'path "{path}" does not exist')
    if path.is_dir():
        return None
    if not path.is_block_device():
        raise ToolError(f'path "{path}" is neither a directory nor a block device')
    return path.resolve()


def bind(source: Source, path: Path) -> None:
    """Let the directory appear at `path`, without the mounts below it. `set_options` must follow."""
    linux.mount(source["path"], path, flags=linux.MS_BIND)


def set_options(options: Sequence[str], path: Path) -> None:
    """The kernel ignores the options of a new bind mount, so they need a second call."""
    flags = sum(flag for option, flag in FLAGS.items() if option in options)
    if flags:
        # That call would lift the restrictions of the source. statvfs(3) has the same bits for them.
        flags |= os.statvfs(path).f_flag & RESTRICTIONS
        linux.mount("none", path, flags=linux.MS_REMOUNT | linux.MS_BIND | flags)
