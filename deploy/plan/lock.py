"""The lock that lets only one process change a cluster at a time.

The lock is a file that names its holder's process ID and purpose. It exists only while the lock is held, or
if its holder was killed. The kernel releases the lock when the holder exits.
"""

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

from componentbase import interrupts
from deploy import ExpectedError


class Busy(ExpectedError):
    """Another process is changing this cluster. `purpose` is what it has announced, if anything."""

    def __init__(self, message: str, purpose: str = "") -> None:
        super().__init__(message)
        self.purpose = purpose


@contextlib.contextmanager
def held(path: Path, cluster: str, purpose: str = "") -> Iterator[None]:
    """Hold the lock during the block. Raises Busy at once if another process holds it."""
    with contextlib.ExitStack() as stack:
        with interrupts.deferred():
            stack.callback(_release, _locked(path, cluster), path)
        announce(path, purpose)
        yield


def _release(descriptor: int, path: Path) -> None:
    with interrupts.deferred():
        if _is_at(descriptor, path):  # `clean` deletes a lock file that is in the state folder
            path.unlink(missing_ok=True)
        os.close(descriptor)


def announce(path: Path, purpose: str) -> None:
    """Tell other processes what the holder of the lock is doing. Only the holder may call this."""
    # The lock must also work on a full disk. The text is replaced in one write, so no reader sees a part.
    with contextlib.suppress(OSError), path.open("r+b", buffering=0) as file:
        file.write(f"{os.getpid()} {purpose}\n".encode())


def _is_at(descriptor: int, path: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(descriptor), path.stat())
    except FileNotFoundError:
        return False


def _open(path: Path, retries: int = 3) -> int:
    try:
        path.parent.mkdir(mode=0o755, exist_ok=True)
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except FileExistsError, FileNotFoundError:
        # Another cluster's command may have just removed the empty folder, which can fail either call.
        if retries == 0:
            raise
        return _open(path, retries - 1)


def _locked(path: Path, cluster: str) -> int:
    while True:
        descriptor = _open(path)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            line = os.pread(descriptor, 128, 0).decode(errors="replace").partition("\n")[0]
            os.close(descriptor)
            owner, _, purpose = line.partition(" ")
            message = f"cluster {cluster!r} is being changed by process {owner or 'unknown'}"
            raise Busy(message, purpose) from None
        if _is_at(descriptor, path):
            return descriptor
        # The previous holder deleted the file, so this lock is on an unlinked file. Try again.
        os.close(descriptor)
