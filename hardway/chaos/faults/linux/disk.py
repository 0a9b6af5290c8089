"""Faults that fill a disk or damage a file.

`full` refuses to fill the machine's own filesystem. `small_disk` creates a small in-memory filesystem
(tmpfs), which is visible only in the mount namespace of one process. Other processes reach it under
`/proc/<pid>/root`.
"""

from __future__ import annotations

import errno
import os
from pathlib import Path

from hardway.chaos.faults.fault import Fault, FaultError, run_program

FILLER = ".filler"
SMALLEST = 4096
TIMEOUT = 60.0


def full(directory: str | Path, *, leave: int = 0) -> Fault:
    """Build a fault that fills the filesystem of `directory`, except for `leave` bytes.

    Undoing it removes the filler file. Applying it raises FaultError on the machine's own filesystem.
    """
    filler = Path(directory) / FILLER

    def apply() -> None:
        if Path(directory).stat().st_dev in (Path("/").stat().st_dev, Path("/tmp").stat().st_dev):
            raise FaultError(f"{directory} is on the machine's own disk; put it on a small_disk to fill it")
        with filler.open("wb") as file:
            _fill(file.fileno())
            if leave:
                file.truncate(max(0, file.seek(0, os.SEEK_END) - leave))

    return Fault(apply, lambda: filler.unlink(missing_ok=True))


def _fill(descriptor: int) -> None:
    """Grow a file until the filesystem is full."""
    size, step = 0, 1 << 26
    while step >= SMALLEST:
        try:
            os.posix_fallocate(descriptor, size, step)
            size += step
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            step //= 2


# Every step is idempotent, so no data is lost if the script is interrupted and run again.
_MOVE_BACK = """
if [ -d "$1.small" ]; then umount "$1.small" || true; rmdir "$1.small"; fi
if [ "$(stat -c %d "$1")" != "$(stat -c %d "$1/..")" ]; then
    mkdir -p "$1.back"
    mountpoint -q "$1.back" || mount --bind "$1" "$1.back"
    umount "$1"
fi
if mountpoint -q "$1.back"; then
    find "$1" -mindepth 1 -delete
    cp -a "$1.back/." "$1/"
    umount "$1.back"
fi
[ ! -d "$1.back" ] || rmdir "$1.back"
"""


def is_being_moved(directory: Path) -> bool:
    """Return True if a move of `directory` to or from a small disk is unfinished."""
    return any(directory.with_name(directory.name + suffix).exists() for suffix in (".small", ".back"))


def small_disk(directory: str, megabytes: int, *, pid: int) -> Fault:
    """Build a fault that moves `directory` onto a tmpfs of `megabytes`, in the mount namespace of `pid`.

    Undoing it moves the content back. Programs that use the directory must be stopped while the fault is
    being applied or undone.
    """

    def inside(script: str) -> None:
        # Take a lock, because a script started by a killed command may still be running.
        in_turn = ["flock", str(Path(directory).parent)]
        enter = ["nsenter", f"--mount=/proc/{pid}/ns/mnt", "--"]
        command = [*enter, *in_turn, "sh", "-ec", script, "sh", directory]
        run_program(command, TIMEOUT, f"small disk at {directory}")

    def apply() -> None:
        inside(
            'mkdir "$1.small"\n'
            f'mount -t tmpfs -o size={megabytes}m,mode=700 tmpfs "$1.small"\n'
            'cp -a "$1/." "$1.small/"\n'
            # Bind instead of moving, because a mount under a shared mount cannot be moved.
            'mount --bind "$1.small" "$1"\n'
            'umount "$1.small"\n'
            'rmdir "$1.small"'
        )

    def undo() -> None:
        if Path(f"/proc/{pid}").exists():
            inside(_MOVE_BACK)

    return Fault(apply, undo)


def flip_byte(file: str | Path, offset: int, *, mask: int = 0xFF) -> None:
    """Invert the bits of `mask` in one byte of a file. A negative offset counts from the end."""
    with Path(file).open("r+b") as stream:
        stream.seek(offset, os.SEEK_END if offset < 0 else os.SEEK_SET)
        byte = stream.read(1)
        if not byte:
            raise FaultError(f"{file} has no byte at {offset}")
        stream.seek(-1, os.SEEK_CUR)
        stream.write(bytes([byte[0] ^ mask]))
