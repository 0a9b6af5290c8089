"""Makes `pathlib` report the errors of a file system on every Python, as it does on Python 3.11.

Since Python 3.12, `Path.glob` skips a folder that it cannot list. Since 3.14, `Path.exists` and its relatives
return False for a file that they cannot examine. After an I/O error, or without a free file descriptor, data
would then count as absent: a backup would lack keys, and an etcd member would see an empty log.
"""

from __future__ import annotations

import errno
import fnmatch
import functools
import os
import stat
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.EBADF, errno.ELOOP)
_ANY_DEPTH = "**"
_original_glob = Path.glob


def _mode(path: Path, follow_symlinks: bool) -> int | None:
    """The mode of a file, or None if there is no such file. Raises OSError."""
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except ValueError:  # no file can have this name
        return None
    except OSError as error:
        if error.errno in _ABSENT:
            return None
        raise


def exists(path: Path, *, follow_symlinks: bool = True) -> bool:
    return _mode(path, follow_symlinks) is not None


def is_dir(path: Path, *, follow_symlinks: bool = True) -> bool:
    return stat.S_ISDIR(_mode(path, follow_symlinks) or 0)


def is_file(path: Path, *, follow_symlinks: bool = True) -> bool:
    return stat.S_ISREG(_mode(path, follow_symlinks) or 0)


def is_symlink(path: Path) -> bool:
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def _unless_hidden(look: Callable[[], Any]) -> Any:
    """The result of `look`, or None for a file that is absent or that this user may not see."""
    try:
        return look()
    except OSError as error:
        if isinstance(error, PermissionError) or error.errno in _ABSENT:
            return None
        raise


def _entries(folder: Path) -> list[os.DirEntry[str]]:
    with os.scandir(folder) as entries:
        return list(entries)


def _select(path: Path, parts: Sequence[str]) -> Iterator[Path]:
    """The paths below `path` that match the parts of a pattern."""
    if not parts:
        yield path
        return
    part, rest = parts[0], parts[1:]
    if not any(character in part for character in "*?["):
        if _unless_hidden(functools.partial(is_dir if rest else exists, path / part)):
            yield from _select(path / part, rest)
        return
    if part == _ANY_DEPTH:
        yield from _select(path, rest)
    for entry in _unless_hidden(functools.partial(_entries, path)) or ():
        if part == _ANY_DEPTH:
            if _unless_hidden(functools.partial(entry.is_dir, follow_symlinks=False)):
                yield from _select(path / entry.name, parts)
        elif fnmatch.fnmatchcase(entry.name, part) and (not rest or _unless_hidden(entry.is_dir)):
            yield from _select(path / entry.name, rest)


def glob(path: Path, pattern: str, **options: Any) -> Iterator[Path]:
    """Like `Path.glob`. Options and patterns that we do not use are left to Python, for our libraries."""
    parts = os.fspath(pattern).split("/")
    if options or {"", "."} & set(parts) or parts[-1] == _ANY_DEPTH or parts.count(_ANY_DEPTH) > 1:
        return _original_glob(path, pattern, **options)
    return _select(path, parts)


def rglob(path: Path, pattern: str, **options: Any) -> Iterator[Path]:
    return glob(path, os.path.join(_ANY_DEPTH, pattern), **options)  # noqa: PTH118 - it keeps a final slash


def correct() -> None:
    """Replace the methods of `Path` that hide errors, in this process."""
    replacements: list[Callable[..., object]] = []
    if sys.version_info >= (3, 12):
        replacements += [glob, rglob]
    if sys.version_info >= (3, 14):
        replacements += [exists, is_dir, is_file, is_symlink]
    for replacement in replacements:
        setattr(Path, replacement.__name__, replacement)
