"""Mount points, as listed by the kernel. Blocking.

The list is needed because a bind mount looks like any other directory.
"""

from __future__ import annotations

import errno
import os
import re
from dataclasses import dataclass
from pathlib import Path

from componentbase import linux

UMOUNT_NOFOLLOW = 8  # umount2(2)
MOUNTS = Path("/proc/self/mountinfo")
_PLACE = 4  # the column of the mount point


@dataclass(frozen=True, slots=True)
class Mount:
    """One mount: the folder `root` of the file system `device` appears at `place`."""

    number: int
    parent: int
    device: str
    root: Path
    place: Path
    kind: str
    writable: bool
    source: str = ""  # the first argument of mount(2)


def read(table: Path = MOUNTS) -> list[Mount]:
    """The mounts of this process, or those of another table. Raises OSError."""
    return parse(table.read_bytes())


def parse(table: bytes) -> list[Mount]:
    """The mounts of a table in the format of proc_pid_mountinfo(5). Pure."""
    return [
        Mount(
            number=int(words[0]),
            parent=int(words[1]),
            device=words[2].decode(),
            root=Path(_unescape(words[3])),
            place=Path(_unescape(words[_PLACE])),
            kind=os.fsdecode(words[words.index(b"-", 6) + 1]),  # a dash ends the optional fields
            writable=words[5].startswith(b"rw"),
            source=_unescape(words[words.index(b"-", 6) + 2]),
        )
        for words in _split_into_words(table)
    ]


def _split_into_words(table: bytes) -> list[list[bytes]]:
    return [line.split(b" ") for line in table.split(b"\n") if line]


def _unescape(path: bytes) -> str:
    """The kernel writes spaces, tabs, line ends and backslashes as octal numbers."""
    return os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda escape: bytes([int(escape[1], 8)]), path))


def propagates(path: Path, table: Path = MOUNTS) -> bool:
    """True if the mount that contains this path is shared, or is the slave of another one."""
    real = Path(os.path.realpath(path))
    above = [
        each for each in _split_into_words(table.read_bytes()) if real.is_relative_to(_unescape(each[_PLACE]))
    ]
    words = max(reversed(above), key=lambda each: len(each[_PLACE]))  # a later mount covers an earlier one
    return any(word.startswith((b"shared:", b"master:")) for word in words[6 : words.index(b"-", 6)])


def unmount(path: Path) -> None:
    """Unmount a path. It is no error if nothing is mounted there."""
    try:
        linux.unmount(path, linux.MNT_DETACH | UMOUNT_NOFOLLOW)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOENT):
            raise


def mounted_below(root: Path) -> list[str]:
    """The mount points below `root`, innermost first.

    They begin with `root` as it is given, while the kernel lists paths without links.
    """
    # The kubelet asks for each volume, and a node has many mounts. So only this column is decoded.
    named = [_unescape(words[_PLACE]) for words in _split_into_words(MOUNTS.read_bytes())]
    real = f"{os.path.realpath(root)}/"
    below = (f"{root}/{point.removeprefix(real)}" for point in named if point.startswith(real))
    return sorted(below, reverse=True)
