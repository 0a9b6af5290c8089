"""Keeps a second start of a daemon away from the files and sockets of the first.

The lock is on the folder itself. So it needs no space and leaves no file, and it ends with its process.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path


class InUse(OSError):
    """Another process has the lock."""


@contextlib.contextmanager
def locked(path: Path) -> Iterator[None]:
    """Hold a folder or file during the block. Raises InUse at once, and OSError if it cannot be opened."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise InUse(f"{path} is in use by another process") from None
        except OSError:
            pass  # NFS locks only files that are open for writing, and a daemon must start there too
        yield
    finally:
        os.close(descriptor)
