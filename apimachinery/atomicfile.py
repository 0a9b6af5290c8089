"""Replaces a file so that a reader, or a crash, sees the old content or the new one, never a part.

The content goes into a temporary file beside the target, which is synced and then gets the target's name.
Without the sync, a power loss can leave the new name on an empty file. The folder is synced last, because the
new name is a change of the folder.

Until it is complete, the temporary file has no name (O_TMPFILE), so even a killed writer leaves nothing.
Where the file system lacks that feature, it has a hidden name, which `remove_leftovers` recognises.

All functions block, and raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from apimachinery import strictpath

PRIVATE = 0o600
PUBLIC = 0o644

_DESCRIPTORS = "/proc/self/fd"
_TEMPORARY_NAME = re.compile(r"\.(?P<target>.+)\.[0-9a-f]{8}\.tmp")


def write(path: Path, content: bytes, mode: int = PUBLIC, *, durable: bool = True) -> None:
    """Replace the content of `path`. Missing folders are created. `replacing` explains the options."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with replacing(path, mode, durable=durable) as file:
        file.write(content)


def write_if_changed(path: Path, content: bytes, mode: int = PUBLIC) -> bool:
    """Like `write`, but an identical file is only given the right mode. True if it was written."""
    if path.is_file() and path.read_bytes() == content:
        path.chmod(mode)
        return False
    write(path, content, mode)
    return True


def write_for_owner(path: Path, content: bytes, mode: int = PUBLIC) -> bool:
    """Like `write_if_changed`, but the file keeps its owner, also if root writes it.

    A new file gets the owner of its folder.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    before = path.stat() if strictpath.exists(path) else path.parent.stat()
    if path.is_file() and path.read_bytes() == content and stat.S_IMODE(before.st_mode) == mode:
        return False
    with replacing(path, mode) as file:
        file.write(content)
        with contextlib.suppress(OSError):  # only root may, and not on every file system
            os.fchown(file.fileno(), before.st_uid, before.st_gid)
    return True


@contextlib.contextmanager
def replacing(
    path: Path,
    mode: int = PUBLIC,
    *,
    durable: bool = True,
    modified_ns: int | None = None,
    watched: bool = True,
) -> Iterator[BinaryIO]:
    """Yield a new file, which takes the place of `path` if the block raises nothing.

    The file gets `mode` whatever the umask is, and `modified_ns` as its modification time. `durable=False`
    does not wait for the disk. That suits a file which only describes running processes.

    A complete file has a hidden name for an instant, and is then renamed, because containerd does not notice
    a CNI file that is only linked. With `watched=False`, a new file gets its final name at once.
    """
    # Each writer has a name of its own, so that two at once do not mix their content.
    temporary = path.with_name(f".{path.name}.{os.urandom(4).hex()}.tmp")
    try:
        unnamed = _open_unnamed(path.parent)
        descriptor = (
            os.open(temporary, os.O_RDWR | os.O_CREAT | os.O_EXCL, PRIVATE) if unnamed is None else unnamed
        )
    except OSError as error:
        error.filename = str(path)  # the user knows only this name
        raise
    try:
        with os.fdopen(descriptor, "r+b") as file:
            yield file
            file.flush()
            os.fchmod(descriptor, mode)
            if modified_ns is not None:
                os.utime(descriptor, ns=(modified_ns, modified_ns))
            if durable:
                os.fsync(descriptor)
            is_direct = unnamed is not None and not watched and not os.path.lexists(path)
            if unnamed is not None:
                _link(unnamed, path if is_direct else temporary, path)
        if not is_direct:
            temporary.replace(path)
    except BaseException as error:
        temporary.unlink(missing_ok=True)
        if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
            error.filename = error.filename or str(path)  # a failed write names no file
        raise
    if durable:
        sync_folder_if_possible(path.parent)


def _open_unnamed(folder: Path) -> int | None:
    """Create a file without a name. Returns None if that is not possible, or if it could never get a name."""
    if not hasattr(os, "O_TMPFILE") or not os.access(_DESCRIPTORS, os.X_OK, effective_ids=True):
        return None
    try:
        return os.open(folder, os.O_RDWR | os.O_TMPFILE, PRIVATE)
    except OSError:
        return None  # if the cause is not the missing feature, a named file fails in the same way


def _link(descriptor: int, name: Path, target: Path) -> None:
    """Give an unnamed file a name. An error names `target`."""
    try:
        os.link(f"{_DESCRIPTORS}/{descriptor}", name, follow_symlinks=True)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(target)) from None


def sync_folder(folder: Path) -> None:
    """Make the names in a folder durable."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def sync_folder_if_possible(folder: Path) -> None:
    """Like `sync_folder`, but a folder that can never be synced is no error. A database must not use this."""
    try:
        sync_folder(folder)
    except PermissionError:
        pass  # a folder may let us write, but not read
    except OSError as error:
        # The folders that a virtual machine shares with its host often cannot be synced.
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):
            raise


def target_of(name: str) -> str | None:
    """The name that a temporary file was meant to get. None if `name` is not that of a temporary file."""
    found = _TEMPORARY_NAME.fullmatch(name)
    return found["target"] if found else None


def remove_leftovers(path: Path) -> None:
    """Remove the temporary files of writers of `path` that were killed. No other writer may be at work."""
    for candidate in path.parent.glob(".*.tmp"):
        if target_of(candidate.name) == path.name:
            # In a shared folder, it may belong to another user.
            with contextlib.suppress(FileNotFoundError, PermissionError):
                candidate.unlink()
