"""Simulates a host's disk as a real directory plus a list of the changes that a power loss could undo.

The real files act as the page cache, so reads need no simulation and a killed process loses no data. No real
fsync is ever issued. A power loss leaves any state that POSIX allows:

- A write is durable once its file is synced. Until then it may be kept, lost, or torn so that only some
  sectors survive.
- A file name is durable once its directory is synced. Until then the directory's latest changes may be lost.

A sync takes time and takes effect only when it completes. Directories themselves are durable immediately.
"""

from __future__ import annotations

import errno
import itertools
import math
import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from hardway.simulation.machine.loop import ProcessClock
from hardway.simulation.machine.tcp import os_error
from hardway.simulation.machine.timeline import Timeline

SECTOR: Final = 512
SYNC_SECONDS: Final = (0.0005, 0.003)

# `patches.py` redirects these `os` functions to the simulation, so this file keeps the originals.
_open, _close, _truncate, _rename, _unlink = os.open, os.close, os.ftruncate, os.rename, os.unlink


@dataclass(slots=True)
class _Change:
    inode: int  # the file or directory whose sync makes the change durable
    clock: ProcessClock  # the clock of the process that made the change
    made_at: float
    durable_at: float = field(default=math.inf, kw_only=True)


@dataclass(slots=True)
class _Write(_Change):
    descriptor: int
    offset: int
    length: int
    old_content: bytes
    old_size: int
    atomic: bool


@dataclass(slots=True)
class _Naming(_Change):
    """A change to a directory entry: `path` was created, removed, or renamed from `source`.

    `backup` is a link to the file that previously had this name.
    """

    path: Path
    source: Path | None
    backup: Path | None


class Disk:
    """A simulated disk that can lose unsynced changes in a power loss.

    Set `full` to reject writes that need more space, and `slow` to add that many seconds to each sync.
    """

    def __init__(self, timeline: Timeline, root: Path) -> None:
        self.root = root
        self.full = False
        self.slow = 0.0
        self._timeline = timeline
        self._chance = timeline.random(f"disk of {root.name}")
        self._changes: list[_Write | _Naming] = []
        # One descriptor per changed inode. It survives renames and prevents reuse of the inode number.
        self._descriptors: dict[int, int] = {}
        self._backups = root / "lost+found"
        self._backups.mkdir(parents=True)
        self._backup_numbers = itertools.count()

    def before_write(
        self, clock: ProcessClock, descriptor: int, offset: int, length: int, *, atomic: bool = False
    ) -> None:
        """Save the data that a write is about to overwrite. Raises OSError if the disk is full."""
        status = os.fstat(descriptor)
        if self.full and offset + length > status.st_size:
            raise os_error(errno.ENOSPC)
        old = os.pread(descriptor, length, offset)
        if status.st_ino not in self._descriptors:
            self._descriptors[status.st_ino] = os.dup(descriptor)
        own, now = self._descriptors[status.st_ino], clock.monotonic()
        self._changes.append(
            _Write(status.st_ino, clock, now, own, offset, length, old, status.st_size, atomic)
        )

    def before_naming(self, clock: ProcessClock, path: Path, source: Path | None = None) -> None:
        """Save the file at `path`, if any, before that name is created, removed or replaced by a rename."""
        folder = path.parent.stat().st_ino
        if folder not in self._descriptors:
            self._descriptors[folder] = _open(path.parent, os.O_RDONLY)
        backup = None
        if path.is_file():
            backup = self._backups / str(next(self._backup_numbers))
            os.link(path, backup)
        self._changes.append(_Naming(folder, clock, clock.monotonic(), path, source, backup))

    def sync(self, clock: ProcessClock, descriptor: int) -> None:
        """Make a file or directory durable, and block the calling process for the duration of the sync."""
        clock.advance(self._chance.uniform(*SYNC_SECONDS) + self.slow)
        self.make_durable(descriptor, clock.monotonic())

    def make_durable(self, descriptor: int, when: float) -> None:
        inode = os.fstat(descriptor).st_ino
        for change in self._changes:
            if change.inode == inode:
                change.durable_at = min(change.durable_at, when)
        self._forget_durable(self._timeline.now)

    def finish_calls(self, clock: ProcessClock) -> None:
        """Complete a killed process's blocking disk calls now, because its successor sees the results."""
        now = self._timeline.now
        for change in self._changes:
            if change.clock is clock:
                change.made_at = min(change.made_at, now)
                if change.durable_at < math.inf:
                    change.durable_at = now

    def sync_all(self) -> None:
        self._forget_durable(math.inf)

    def _forget_durable(self, now: float) -> None:
        pending = []
        for change in self._changes:
            if change.durable_at > now:
                pending.append(change)
            elif isinstance(change, _Naming) and change.backup is not None and change.backup.exists():
                _unlink(change.backup)
        self._changes = pending
        for inode in self._descriptors.keys() - {change.inode for change in pending}:
            _close(self._descriptors.pop(inode))

    def lose_power(self) -> None:
        now = self._timeline.now
        self._forget_durable(now)
        # If a directory change or an atomic write survives, all earlier changes to the same inode survive
        # too.
        settled: set[int] = set()
        for change in reversed(self._changes):
            if change.inode in settled:
                continue
            # A blocked process is ahead of the timeline, so its last changes have not happened yet.
            is_lost = change.made_at > now or self._chance.random() < 0.5
            if is_lost and isinstance(change, _Naming):
                _undo_naming(change)
            elif is_lost and isinstance(change, _Write):
                _undo_write(change)
            elif isinstance(change, _Naming) or change.atomic:
                settled.add(change.inode)
            elif self._chance.random() < 0.5:
                self._tear(change)
        self.sync_all()

    def _tear(self, write: _Write) -> None:
        old = write.old_content.ljust(write.length, b"\0")
        for sector in range(-(write.offset % SECTOR), write.length, SECTOR):
            if self._chance.random() < 0.5:
                start = max(sector, 0)
                os.pwrite(write.descriptor, old[start : sector + SECTOR], write.offset + start)


def _undo_write(write: _Write) -> None:
    os.pwrite(write.descriptor, write.old_content, write.offset)
    if write.offset + write.length > write.old_size:
        _truncate(write.descriptor, write.old_size)


def _undo_naming(naming: _Naming) -> None:
    if naming.path.exists():
        if naming.source is None:
            _unlink(naming.path)
        else:
            _rename(naming.path, naming.source)
    if naming.backup is not None and naming.path.parent.exists():
        _rename(naming.backup, naming.path)
