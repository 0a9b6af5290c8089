"""Faults that fill a disk or damage a file.

`small_disk` creates a small in-memory filesystem (tmpfs), which is visible only in the mount namespace of one
process. Other processes reach it under `/proc/<pid>/root`. `full` fills only such a disk, because any other
filesystem may belong to the user.
"""

from __future__ import annotations

import errno
import os
import shutil
from pathlib import Path

from componentbase import mountinfo
from deploy.bringup import pressure
from hardway.chaos.faults.fault import Fault, FaultError, run_program

FILLER = ".filler"
SOURCE = "hardway-small-disk"  # identifies a small disk in the mount table
SMALLEST = 4096
TIMEOUT = 60.0


def is_small(directory: str | Path, *, pid: int) -> bool:
    """Return True if a small disk is mounted at `directory` in the mount namespace of `pid`.

    Raises OSError if the process has exited.
    """
    table = mountinfo.read(Path(f"/proc/{pid}/mountinfo"))
    return [mount.source for mount in table if mount.place == Path(directory)][-1:] == [SOURCE]


def full(directory: str | Path, *, pid: int, leave: int = 0) -> Fault:
    """Build a fault that fills the small disk at `directory` of process `pid`, except for `leave` bytes.

    Undoing it removes the filler file. Applying it raises FaultError if `directory` is not a small disk, or
    if the machine would run short of memory.
    """
    filler = Path(f"/proc/{pid}/root{directory}") / FILLER

    def apply() -> None:
        if not is_small(directory, pid=pid):
            raise FaultError(f"{directory} is not on a small-disk, and no other disk is ever filled")
        needed, available = shutil.disk_usage(filler.parent).free, pressure.available_memory()
        if available is not None and available - needed < pressure.LOW_MEMORY:
            raise FaultError(
                f"filling {directory} takes {needed >> 20} MiB of memory, "
                f"and only {available / 2**20:.0f} MiB are available"
            )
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


# Every step is idempotent, so no data is lost if the script is interrupted and run again. Its standard
# input is the mount table. A share can be mounted below the small disk, and must stay mounted.
_MOVE_BACK = f"""
if [ -d "$1.small" ]; then umount "$1.small" || true; rmdir "$1.small"; fi
if grep -F " $1 " | grep -qF " - tmpfs {SOURCE} "; then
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
        # The table is opened first, because the other namespace may have its own /proc.
        with_table = ["sh", "-c", f'exec "$@" < /proc/{pid}/mountinfo', "sh"]
        command = [*with_table, *enter, *in_turn, "sh", "-ec", script, "sh", directory]
        run_program(command, TIMEOUT, f"small disk at {directory}")

    def apply() -> None:
        inside(
            'mkdir "$1.small"\n'
            f'mount -t tmpfs -o size={megabytes}m,mode=700 {SOURCE} "$1.small"\n'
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
