"""Opens paths below a directory that others can write to, one path component at a time.

Anyone who can write to a directory can replace a name in it by a symbolic link, even between a check and the
use of the checked path. So no path is resolved twice here: each component is opened relative to the previous
one, and the result is a file descriptor. Standard library only; everything here blocks.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

LINKS = 40  # the kernel's limit (path_resolution(7))
NOT_FOLLOWED = os.O_NOFOLLOW | os.O_CLOEXEC
DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC


class PathEscapes(OSError):
    """The path leads out of the directory that it must stay in."""


def by_descriptor(descriptor: int) -> str:
    """A path for an open descriptor, for calls that accept only paths."""
    return f"/proc/self/fd/{descriptor}"


@contextlib.contextmanager
def opened(path: str | os.PathLike[str], flags: int = DIRECTORY, at: int | None = None) -> Iterator[int]:
    """Open a path and close it at the end of the block."""
    descriptor = os.open(path, flags, dir_fd=at)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def resolve(root: int, path: str, *, as_root: bool = False, make: str = "", mode: int | None = None) -> int:
    """Open `path` below the open directory `root`. The caller closes the returned descriptor.

    With `as_root`, `root` acts like `/` in a container: absolute links start there, and `..` stops there.
    Otherwise a path that leads out of `root` raises `PathEscapes`.

    `make` ("directory" or "file") creates missing parts; it is the type of the last one. New directories get
    `mode`, regardless of the umask.
    """
    held = [os.open(".", os.O_PATH | NOT_FOLLOWED, dir_fd=root)]  # the directories from the root to here
    parts, links = _parts(path), 0
    try:
        while parts:
            part = parts.pop(0)
            if part == "..":
                _up(held, path, as_root=as_root)
                continue
            kind = make and ("directory" if parts else make)
            step = _step(held[-1], part, kind, mode)
            if not stat.S_ISLNK(os.fstat(step).st_mode):
                held.append(step)
                continue
            links += 1
            to = _target(step)
            if links > LINKS:
                raise OSError(errno.ELOOP, f"too many symbolic links in {path}")
            if to.startswith("/"):
                if not as_root:
                    raise PathEscapes(errno.EXDEV, f"{path} leads outside by a link to {to}")
                _back_to_root(held)
            parts = _parts(to) + parts
        return held.pop()
    finally:
        for descriptor in held:
            os.close(descriptor)


@contextlib.contextmanager
def resolved(root: Path, path: str, *, as_root: bool = False) -> Iterator[Path]:
    """Open `path` below the directory `root` like `resolve`. The yielded path leads to that open file."""
    with opened(root) as directory:
        descriptor = resolve(directory, path, as_root=as_root)
    try:
        yield Path(by_descriptor(descriptor))
    finally:
        os.close(descriptor)


def _parts(path: str) -> list[str]:
    return [part for part in path.split("/") if part not in ("", ".")]


def _up(held: list[int], path: str, *, as_root: bool) -> None:
    if len(held) > 1:
        os.close(held.pop())
    elif not as_root:
        raise PathEscapes(errno.EXDEV, f"{path} leads outside")


def _back_to_root(held: list[int]) -> None:
    while len(held) > 1:
        os.close(held.pop())


def _target(link: int) -> str:
    """The target of an open symbolic link."""
    try:
        return os.readlink("", dir_fd=link)
    finally:
        os.close(link)


def _step(at: int, name: str, make: str, mode: int | None) -> int:
    """Open one name without following links. With `make` create it first if it is missing.

    Another process may create it at the same moment; that is no error.
    """
    try:
        return os.open(name, os.O_PATH | NOT_FOLLOWED, dir_fd=at)
    except FileNotFoundError:
        if not make:
            raise
    with contextlib.suppress(FileExistsError):
        if make == "file":
            os.close(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o644, dir_fd=at))
            return os.open(name, os.O_PATH | NOT_FOLLOWED, dir_fd=at)
        os.mkdir(name, 0o755, dir_fd=at)
        if mode is not None:
            with opened(name, at=at) as made:
                os.fchmod(made, mode)
    return os.open(name, os.O_PATH | NOT_FOLLOWED, dir_fd=at)
