"""Tracks a simulated process's open files, and reports its `os` and LMDB calls to its simulated disk."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Any, Self

import lmdb

from hardway.simulation.machine.disk import Disk
from hardway.simulation.machine.loop import ProcessClock
from hardway.simulation.machine.tcp import os_error

# `patches.py` redirects these functions to this module, so it keeps the originals.
_open, _close, _fdopen, _write, _truncate = os.open, os.close, os.fdopen, os.write, os.ftruncate
_replace, _unlink, _open_lmdb = os.replace, os.unlink, lmdb.open
_UNNAMED = getattr(os, "O_TMPFILE", -1)


class Files:
    """One process's replacements for the `os` file functions of the same names.

    Calls for files outside the host's directory are passed through unchanged.
    """

    def __init__(self, disk: Disk, clock: ProcessClock) -> None:
        self.disk = disk
        self.clock = clock
        self._descriptors: set[int] = set()
        self.databases: list[Database] = []

    def _is_on_disk(self, path: str | Path) -> bool:
        return os.fsdecode(path).startswith(f"{self.disk.root}/")

    def open(self, path: str | Path, flags: int, mode: int = 0o777, **options: Any) -> int:
        if flags & _UNNAMED == _UNNAMED:  # like some real file systems, the simulated disk lacks this feature
            raise os_error(errno.ENOTSUP)
        if not self._is_on_disk(path):
            return _open(path, flags, mode, **options)
        if flags & os.O_CREAT and not Path(path).exists():
            if self.disk.full:
                raise os_error(errno.ENOSPC)
            self.disk.before_naming(self.clock, Path(path))
        if flags & os.O_WRONLY:  # the simulated disk must be able to read the data that a write overwrites
            flags = flags & ~os.O_WRONLY | os.O_RDWR
        descriptor = _open(path, flags & ~os.O_TRUNC, mode)
        self._descriptors.add(descriptor)
        if flags & os.O_TRUNC:
            self.ftruncate(descriptor, 0)
        return descriptor

    def fdopen(self, descriptor: int, *arguments: Any, **options: Any) -> Any:
        self._descriptors.discard(descriptor)  # the file object will close it
        return _fdopen(descriptor, *arguments, **options)

    def close(self, descriptor: int) -> None:
        self._descriptors.discard(descriptor)
        _close(descriptor)

    def write(self, descriptor: int, data: bytes) -> int:
        if descriptor in self._descriptors:
            self.disk.before_write(self.clock, descriptor, os.lseek(descriptor, 0, os.SEEK_CUR), len(data))
        return _write(descriptor, data)

    def ftruncate(self, descriptor: int, size: int) -> None:
        cut = os.fstat(descriptor).st_size - size
        if descriptor in self._descriptors and cut > 0:
            self.disk.before_write(self.clock, descriptor, size, cut, atomic=True)
        _truncate(descriptor, size)

    def fsync(self, descriptor: int) -> None:
        self.disk.sync(self.clock, descriptor)

    fdatasync = fsync

    def replace(self, source: str | Path, target: str | Path, **options: Any) -> None:
        if self._is_on_disk(target) and Path(source).exists():
            self.disk.before_naming(self.clock, Path(target), Path(source))
        _replace(source, target, **options)

    rename = replace

    def unlink(self, path: str | Path, **options: Any) -> None:
        if self._is_on_disk(path) and Path(path).is_file():
            self.disk.before_naming(self.clock, Path(path))
        _unlink(path, **options)

    def close_all(self) -> None:
        while self.databases:
            self.databases[-1].close()
        while self._descriptors:
            _close(self._descriptors.pop())


class Database:
    """Wraps a single-file LMDB environment and reports its commits to the simulated disk.

    LMDB writes from C code, so its individual writes cannot be intercepted. A commit writes to free pages and
    then switches one of the two meta pages at the start of the file, so restoring the old meta pages undoes
    it. Without `sync`, all commits since the last sync may be lost.
    """

    def __init__(self, files: Files, path: str, *, sync: bool = True, **options: Any) -> None:
        self._files = files
        self._syncs = sync
        self._has_unsynced_commits = False
        self._environment = _open_lmdb(path, sync=False, **options)
        self._descriptor = _open(path, os.O_RDWR)
        files.databases.append(self)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._environment, name)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def begin(self, *, write: bool = False, **options: Any) -> Any:
        if write:
            self._before_commit()
        return self._environment.begin(write=write, **options)

    def _before_commit(self) -> None:
        disk, clock = self._files.disk, self._files.clock
        meta_pages = 2 * self._environment.stat()["psize"]  # raises if the environment is closed
        if disk.full:
            raise lmdb.DiskError(os.strerror(errno.ENOSPC))
        if self._syncs:
            disk.make_durable(
                self._descriptor, 0.0
            )  # this commit may reuse the pages that the last one freed
            disk.before_write(clock, self._descriptor, 0, meta_pages, atomic=True)
            disk.sync(clock, self._descriptor)
        elif not self._has_unsynced_commits:
            self._has_unsynced_commits = True
            disk.before_write(clock, self._descriptor, 0, os.fstat(self._descriptor).st_size, atomic=True)

    def sync(self, force: bool = False) -> None:
        if (force or self._syncs) and self in self._files.databases:
            self._has_unsynced_commits = False
            self._files.fsync(self._descriptor)

    def close(self) -> None:
        if self in self._files.databases:
            self._files.databases.remove(self)
            self._environment.close()
            _close(self._descriptor)
