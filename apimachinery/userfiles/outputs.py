"""Writes a command's output to a path that the user chose, without destroying another file.

A command may replace an earlier output of the same kind, so that a script can run it repeatedly. It may also
fill an empty file, such as one from `mktemp`. Any other file stays, because its path was probably a mistake.
"""

from __future__ import annotations

import contextlib
import errno
import fnmatch
import os
import re
import stat
import tarfile
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from apimachinery import atomicfile, strictpath

HEAD = 65536  # the number of bytes that `starts_like` reads


class ForeignFile(FileExistsError):
    """An output path names something that the command must not overwrite."""


@dataclass(frozen=True)
class Output:
    """A kind of output file. `recognises` reads an existing file, and returns True if it is of this kind."""

    title: str  # with its article, as in "a Hardway backup"
    recognises: Callable[[BinaryIO], bool]

    def check(self, path: Path) -> None:
        """Raise ForeignFile if writing to `path` would destroy another file, or OSError if it is unreadable.

        Call this before any long work. The methods that write check again.
        """
        if strictpath.is_symlink(path) and not strictpath.exists(path):
            raise ForeignFile(f"{path} is a link to a file that does not exist; choose another path")
        if not strictpath.is_file(path):
            return
        with path.open("rb") as file:
            if os.fstat(file.fileno()).st_size and not self.recognises(file):
                raise ForeignFile(
                    f"{path} already exists and is not {self.title}; choose another path, or delete the file"
                )

    def write(self, path: Path, content: bytes) -> None:
        """Write a report completely or not at all, creating its folder. Raises OSError.

        A pipe, a terminal, a link, or a file that cannot be replaced is written in place.
        """
        self.check(path)
        path.parent.mkdir(parents=True, exist_ok=True)
        if not _replace(path, content):
            path.write_bytes(content)

    @contextlib.contextmanager
    def replacing(self, path: Path) -> Iterator[BinaryIO]:
        """Yield a file that only its owner can read, and that replaces `path` if the block succeeds.

        If the path is a symbolic link, the link stays and its target is replaced. Raises OSError.
        """
        self.check(path)
        if strictpath.exists(path) and not strictpath.is_file(path):
            raise ForeignFile(f"{path} is not a regular file, so it cannot be replaced with {self.title}")
        target = path.resolve() if strictpath.is_symlink(path) else path
        atomicfile.remove_leftovers(target)
        with atomicfile.replacing(target, atomicfile.PRIVATE, watched=False) as file:
            yield file
            self.check(path)  # another program may have created the file in the meantime


def _replace(path: Path, content: bytes) -> bool:
    """Write a file atomically, with the mode and owner of a plain write. False if that is impossible."""
    old = path.lstat() if os.path.lexists(path) else None
    if old and (not stat.S_ISREG(old.st_mode) or old.st_nlink > 1 or not os.access(path, os.W_OK)):
        return False
    umask = os.umask(0o077)
    os.umask(umask)
    try:
        with atomicfile.replacing(
            path, stat.S_IMODE(old.st_mode) if old else 0o666 & ~umask, watched=False
        ) as file:
            file.write(content)
            if old:
                os.fchown(file.fileno(), old.st_uid, old.st_gid)
    except OSError as error:
        # The folder may be read-only, or the file may be another user's or a mount point.
        if old and error.errno in (errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY):
            return False
        error.filename = str(path)
        raise
    return True


def starts_like(pattern: bytes) -> Callable[[BinaryIO], bool]:
    """Return a test for files whose beginning matches a regular expression, in which `.` matches any byte."""
    return lambda file: re.match(pattern, file.read(HEAD), re.DOTALL) is not None


def tar_with(*patterns: str) -> Callable[[BinaryIO], bool]:
    """Return a test for tar archives, possibly compressed, that have a member for each shell pattern."""

    def recognises(file: BinaryIO) -> bool:
        try:
            with tarfile.open(fileobj=file) as tar:
                names = [name.removeprefix("./") for name in tar.getnames()]
        except tarfile.TarError, EOFError, zlib.error:
            return False
        return all(fnmatch.filter(names, pattern) for pattern in patterns)

    return recognises
