"""Keeps the machine's private files from hosts. A file or folder is private if not every user may read it.

An overlay reads its layers with the rights of whoever mounted it. So a `Filter`, which is a read-only overlay
mounted as a user who owns nothing, denies each private file even to a host's root. That costs nothing per
file, and also holds for files that are created later.

The kernel stacks at most two overlays, and a rootless cluster cannot rely on a second user. In those cases
`find` searches the folder when the host starts, and the host covers each result with an empty file or folder.
"""

import contextlib
import os
import re
import stat
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

from componentbase import linux
from componentbase.mountinfo import Mount

STRANGER = 65533  # a user and group ID that no distribution assigns
CODE = re.compile(r"(\.py|\.pth|\.so[.\d]*|/pyvenv\.cfg|\.dist-info/METADATA)$")
STACKED = ("overlay", "ecryptfs")  # file systems that already lie on top of another one


def is_private(path: str | Path) -> bool:
    """Return True if the path exists and not every user may read it. A symbolic link is never private."""
    try:
        mode = os.lstat(path).st_mode
    except OSError:
        return False
    wanted = stat.S_IROTH | (stat.S_IXOTH if stat.S_ISDIR(mode) else 0)
    return mode & wanted != wanted


def on_the_way(path: Path, folders: Collection[Path]) -> Path | None:
    """Return the first private entry between one of `folders` and `path`, which may be `path` itself."""
    steps = [*reversed(path.parents), path]
    start = next((index for index, step in enumerate(steps) if step in folders), len(steps))
    return next(filter(is_private, steps[start:]), None)


def is_reachable(path: Path) -> bool:
    """Return True if every user may read the file or folder that `path` leads to."""
    return not on_the_way(Path(os.path.realpath(path)), [Path("/")])


def has_code(entry: Path) -> bool:
    """Return True if a file is a program, a module or a library, or if a folder contains one."""
    files = (folder / name for folder, _, names in entry.walk() for name in names)
    return any(
        CODE.search(str(file)) or os.access(file, os.X_OK) for file in (files if entry.is_dir() else [entry])
    )


def find(top: Path) -> Iterator[Path]:
    """Yield the outermost private entries of a folder, or the folder itself if it is private."""
    waiting = [str(top)]
    while waiting:
        if is_private(folder := waiting.pop()):
            yield Path(folder)
            continue
        with contextlib.suppress(OSError), os.scandir(folder) as entries:
            for entry in entries:
                if entry.name == "__pycache__":  # has the umask of whoever imported the module
                    continue
                if entry.is_dir(follow_symlinks=False):
                    waiting.append(entry.path)
                elif not entry.is_symlink() and is_private(entry.path):
                    yield Path(entry.path)


@dataclass(frozen=True, slots=True)
class Filter:
    """A mounted filter. `handle` refers to its file system, and `origin` is the machine's mount below it."""

    handle: int
    origin: Mount

    @classmethod
    def mount(cls, folder: Path, origin: Mount, place: Path) -> Filter:
        """Mount the public part of `folder` at the empty folder `place`. Raises OSError."""
        with contextlib.ExitStack() as stack:
            # The stranger may be unable to reach these paths, but can use this process's descriptors.
            descriptors = [os.open(path, os.O_PATH | os.O_CLOEXEC) for path in (folder, place)]
            for descriptor in descriptors:
                stack.callback(os.close, descriptor)
            lower, empty = (f"/proc/self/fd/{descriptor}" for descriptor in descriptors)
            with linux.file_access_as(STRANGER):  # an overlay without an upper layer needs two lower ones
                linux.mount("overlay", empty, "overlay", linux.MS_RDONLY, f"lowerdir={lower}:{empty}")
        return cls(linux.pick_file_system(place), origin)

    def refresh(self) -> None:
        """Drop the names that the overlay has cached. Raises OSError."""
        linux.remount_read_only(self.handle)
