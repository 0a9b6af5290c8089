"""Examines paths without mistaking a file that cannot be read for a missing one.

`Path.glob` skips a folder after any error, and `Path.exists` and its relatives return False. Use these
functions instead wherever an absent file causes data to be left out, replaced or deleted. They raise OSError
unless the file is really absent.
"""

from __future__ import annotations

import errno
import fnmatch
import os
import stat
from pathlib import Path

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except OSError as error:
        if error.errno in _ABSENT:
            return None
        raise


def exists(path: Path, *, follow_symlinks: bool = True) -> bool:
    return _mode(path, follow_symlinks=follow_symlinks) is not None


def is_dir(path: Path) -> bool:
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    return stat.S_ISREG(_mode(path) or 0)


def is_symlink(path: Path) -> bool:
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def _entries(folder: Path) -> list[os.DirEntry[str]]:
    try:
        with os.scandir(folder) as entries:
            return list(entries)
    except OSError as error:
        if error.errno in _ABSENT:
            return []
        raise


def glob(folder: Path, pattern: str) -> list[Path]:
    """Return the paths below `folder` that match a pattern, in any order. `**/` does not follow links."""
    part, _, rest = pattern.partition("/")
    if part == "**":
        inner = (Path(entry) for entry in _entries(folder) if entry.is_dir(follow_symlinks=False))
        return glob(folder, rest) + [path for each in inner for path in glob(each, pattern)]
    if any(character in part for character in "*?["):
        found = [Path(entry) for entry in _entries(folder) if fnmatch.fnmatchcase(entry.name, part)]
    else:
        found = [folder / part] if exists(folder / part) else []
    return [path for each in found for path in glob(each, rest)] if rest else found
