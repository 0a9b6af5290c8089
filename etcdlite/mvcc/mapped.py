"""Keeps a walk through the whole database from showing as memory of the process.

LMDB maps its file, and each page that was read counts as resident until the kernel needs it. So a snapshot
or a compaction would seem to double a member's memory. Pages that are released here stay in the page cache.
"""

from __future__ import annotations

import contextlib
import ctypes
import mmap
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

_RESIDENT_BYTES: Final = 16 << 20


def releasing(rows: Iterable[tuple[bytes, bytes]], database: Path) -> Iterator[tuple[bytes, bytes]]:
    """The rows of a cursor. Its transaction keeps the mapping in place meanwhile."""
    read = 0
    for row in rows:
        read += len(row[1])
        if read > _RESIDENT_BYTES:
            release(database)
            read = 0
        yield row


def release(database: Path) -> None:
    """LMDB does not tell the address of its mapping. That is read-only and shared, so no data can be lost."""
    with contextlib.suppress(OSError):
        name = os.fsencode(database.resolve())
        for line in Path("/proc/self/maps").read_bytes().split(b"\n"):
            match line.split(maxsplit=5):
                case [addresses, b"r--s", _, _, _, path] if path == name:
                    start, end = (int(address, 16) for address in addresses.split(b"-"))
                    ctypes.CDLL(None).madvise(
                        ctypes.c_void_p(start), ctypes.c_size_t(end - start), mmap.MADV_DONTNEED
                    )
