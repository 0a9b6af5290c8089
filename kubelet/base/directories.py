"""Inspects directories and files: whether they are empty, and what they hold."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path


def holds_nothing(directory: str | Path) -> bool:
    """True if the directory is empty or absent. This costs the event loop less than waking a thread."""
    try:
        with os.scandir(directory) as entries:
            return next(entries, None) is None
    except OSError as error:
        return isinstance(error, FileNotFoundError)


def tree_size(root: Path) -> int:
    """The bytes on disk at and below `root`. Files that disappear meanwhile are ignored. Blocking."""
    with contextlib.suppress(OSError):
        if root.is_file():
            return root.lstat().st_blocks * 512
    total = 0
    for directory, _, names in os.walk(root):
        for name in names:
            try:
                total += os.lstat(f"{directory}/{name}").st_blocks * 512
            except OSError:
                continue
    return total


def count_inodes(root: Path) -> int:
    """The number of files and directories at and below `root`. Blocking."""
    return sum(1 + len(names) for _, _, names in os.walk(root))


def read_text(path: str | Path) -> str:
    """The text of a small file, such as one of the kernel; "" if it cannot be read. Blocking."""
    try:
        return Path(path).read_text(errors="replace").strip()
    except OSError:  # the cgroup or process is gone, or the kernel lacks the feature
        return ""


def read_tail(path: Path, size: int) -> bytes:
    """The last `size` bytes of a file; none if it cannot be read. Blocking."""
    try:
        with path.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - size))
            return file.read(size)
    except OSError:
        return b""
