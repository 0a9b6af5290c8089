"""Learns from inotify which files have left a directory.

A listing cannot tell a file that was removed and put back from one that was touched or overwritten.
"""

from __future__ import annotations

import contextlib
import os
import struct
from pathlib import Path

from componentbase import linux

IN_MOVED_FROM = 0x40
IN_DELETE = 0x200
_HEADER = struct.Struct("iIII")  # of an event: watch, mask, cookie, and the length of the name that follows
_BUFFER = 65536  # bytes; further events stay in the kernel for the next call


class Removals:
    """It takes one of the machine's few inotify instances, from `watch` until `close`. No method waits."""

    def __init__(self) -> None:
        self._descriptor: int | None = None

    def watch(self, directory: Path) -> None:
        """Watch the directory that has this path now. A repetition does no harm. Raises OSError."""
        if self._descriptor is None:
            self._descriptor = linux.inotify_init()
        linux.inotify_add_watch(self._descriptor, directory, IN_DELETE | IN_MOVED_FROM)

    def take_names(self) -> set[str]:
        """The files that were deleted or moved away since the last call."""
        events = b""
        if self._descriptor is not None:
            with contextlib.suppress(BlockingIOError):
                events = os.read(self._descriptor, _BUFFER)
        names = set()
        while events:
            *_, length = _HEADER.unpack_from(events)
            end = _HEADER.size + length
            names.add(os.fsdecode(events[_HEADER.size : end].rstrip(b"\0")))
            events = events[end:]
        return names

    def close(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None
