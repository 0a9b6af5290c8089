"""The table of mounts, in the format of /proc/<pid>/mountinfo (proc(5))."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from pathlib import Path

OWN = Path("/proc/self/mountinfo")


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


def _path(field: bytes) -> Path:
    """The kernel writes spaces, tabs, line ends and backslashes as octal numbers."""
    return Path(os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda found: bytes([int(found[1], 8)]), field)))


def parse(table: bytes) -> list[Mount]:
    """The mounts of a table. Pure."""
    found = []
    for line in filter(None, table.split(b"\n")):
        words = line.split(b" ")
        kind = os.fsdecode(words[words.index(b"-", 6) + 1])
        places = _path(words[3]), _path(words[4])
        writable = words[5].startswith(b"rw")
        found.append(Mount(int(words[0]), int(words[1]), words[2].decode(), *places, kind, writable))
    return found


def read(table: Path = OWN) -> list[Mount]:
    """The mounts of this process, or those of another table. Raises OSError."""
    return parse(table.read_bytes())
