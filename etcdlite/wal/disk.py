"""The disk interface of the log, and its implementation on a real file system.

Paths are relative to the interface's root and use `/`. Only those below `--wal-dir` are absolute.
These are durable:

* a file's content after `File.sync`;
* a file's name (creation, renaming, removal) after `sync_dir` of the folder that holds it.

Anything else may or may not survive a crash, in part or whole. If only the process exits, everything that it
wrote stays in the page cache. The next process reads it there as if it were durable. `settle` makes it
durable, or shows that it is not.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

from apimachinery.atomicfile import sync_folder
from componentbase import portable


class File(Protocol):
    """A file open for appending."""

    def write(self, data: bytes | bytearray) -> None:
        """Write all of `data` after the last write."""

    def seek(self, offset: int) -> None:
        """Let the next write begin at `offset`. From there on, the file may hold only zeros."""

    def sync(self) -> None:
        """Make everything written durable."""

    def close(self) -> None:
        """Close the file without a sync."""


class Disk(Protocol):
    """A folder. Errors are OSError. Every one is fatal to the log, except a full disk."""

    def make_folder(self, path: str) -> None:
        """Create `path` and its missing parents, durably."""

    def list(self, path: str) -> list[str]:
        """Names in the folder, sorted. A missing folder has none."""

    def read(self, path: str) -> bytes:
        """The whole content."""

    def read_chunks(self, path: str, size: int) -> Iterator[bytes]:
        """The content in pieces of at most `size` bytes."""

    def settle(self, path: str) -> None:
        """Make the content durable, and read it from the disk afterwards.

        After a failed sync, the page cache may call pages clean that were never written.
        """

    def create(self, path: str) -> File:
        """Create an empty file for appending. A file of that name is emptied."""

    def append_to(self, path: str) -> File:
        """Open an existing file for appending."""

    def truncate(self, path: str, size: int) -> None:
        """Cut the file to `size` bytes, durably."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file. A file that has the new name is replaced."""

    def remove(self, path: str) -> None:
        """Remove the file."""

    def sync_dir(self, path: str) -> None:
        """Make the names in the folder durable."""


class PosixFile:
    """A `File` on a file descriptor."""

    __slots__ = ("_fd",)

    def __init__(self, fd: int) -> None:
        self._fd = fd

    def write(self, data: bytes | bytearray) -> None:
        view = memoryview(data)
        while view:
            view = view[os.write(self._fd, view) :]

    def seek(self, offset: int) -> None:
        os.lseek(self._fd, offset, os.SEEK_SET)

    def sync(self) -> None:
        """Call fdatasync: it syncs the data, and as much of the inode as reading the data needs."""
        portable.sync_data(self._fd)

    def close(self) -> None:
        os.close(self._fd)


class PosixDisk:
    """A `Disk` on a folder of the file system. Files are 0600 and folders 0700, as in etcd."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._made: set[str] = set()

    def make_folder(self, path: str) -> None:
        """Create the folder and its missing parents, and sync each into its parent.

        Existing folders are synced too: the process that made them may have died before its sync.
        """
        if path in self._made:
            return
        target = self.root / path
        missing = [p for p in (target, *target.parents) if not p.exists()]
        for folder in reversed(missing):
            folder.mkdir(mode=0o700, exist_ok=True)  # members that start together may share a parent
            sync_folder(folder.parent)
        for folder in (target, *target.parents):
            if folder not in missing and folder.is_relative_to(self.root):
                # The parent of the data directory may be unreadable, or on a file system without syncs.
                with contextlib.suppress(OSError) if folder == self.root else contextlib.nullcontext():
                    sync_folder(folder.parent)
        self._made.add(path)

    def list(self, path: str) -> list[str]:
        try:
            return sorted(entry.name for entry in (self.root / path).iterdir())
        except FileNotFoundError:
            return []

    def read(self, path: str) -> bytes:
        return (self.root / path).read_bytes()

    def read_chunks(self, path: str, size: int) -> Iterator[bytes]:
        with (self.root / path).open("rb") as file:
            while chunk := file.read(size):
                yield chunk

    def settle(self, path: str) -> None:
        """Sync, then drop the file from the page cache."""
        fd = os.open(self.root / path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            os.fsync(fd)
            portable.drop_from_page_cache(fd)
        finally:
            os.close(fd)

    def create(self, path: str) -> PosixFile:
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
        return PosixFile(os.open(self.root / path, flags, 0o600))

    def append_to(self, path: str) -> PosixFile:
        fd = os.open(self.root / path, os.O_WRONLY | os.O_CLOEXEC)
        os.lseek(fd, 0, os.SEEK_END)
        return PosixFile(fd)

    def truncate(self, path: str, size: int) -> None:
        fd = os.open(self.root / path, os.O_WRONLY | os.O_CLOEXEC)
        try:
            os.ftruncate(fd, size)
            os.fsync(fd)
        finally:
            os.close(fd)

    def rename(self, old: str, new: str) -> None:
        (self.root / old).replace(self.root / new)

    def remove(self, path: str) -> None:
        (self.root / path).unlink()

    def sync_dir(self, path: str) -> None:
        sync_folder(self.root / path)
