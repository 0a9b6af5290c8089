"""Replaces the content of a directory atomically, while processes read it.

The layout is that of Kubernetes. The files are in a directory with a random name. `..data` is a symbolic link
to it, and every visible name is a link through `..data`. So one rename of `..data` changes all files at once.
After a crash the directory has either the old or the new content, and the next write removes leftovers.

Containers may have been able to write here, so the existing content is not trusted. Everything is opened by
descriptor (`kubelet.base.safepaths`), and `..data` is followed only if its target is a plain name.
"""

from __future__ import annotations

import contextlib
import errno
import os
import secrets
import shutil
import stat
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from kubelet.base.safepaths import by_descriptor, opened, resolve

DATA = "..data"
SWAP = "..data_tmp"
_READ = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
_WRITE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC


@dataclass(frozen=True, slots=True)
class File:
    """The content, permissions and owner of one file. -1 is the kubelet's user."""

    content: bytes
    mode: int = 0o644
    owner: int = field(default=-1, compare=False)


def check_path(path: str) -> None:
    """Raise ValueError if the path could lead out of the volume."""
    parts = PurePosixPath(path).parts
    if not parts or path.startswith("/") or ".." in parts or parts[0].startswith(".."):
        raise ValueError(f"invalid path {path!r} in volume")


def write(
    target: Path, files: Mapping[str, File], *, group: int | None = None, mount_points: Collection[str] = ()
) -> bool:
    """Replace the content of `target` with `files`. True if it changed. Raises OSError, ValueError.

    `mount_points` are directories for other volumes. They stay through all changes, because removing one
    would unmount its volume. One whose name is taken by a file is not made.
    """
    for path in files:
        check_path(path)
    target.mkdir(parents=True, exist_ok=True)
    with opened(target) as root:
        before = _current(root)
        _sweep(root, before)
        changed = not before or _read(root, before) != {str(PurePosixPath(p)): f for p, f in files.items()}
        if changed:
            _replace(root, files, -1 if group is None else group)
        _link(root, {_first(path) for path in files}, {_first(path) for path in mount_points})
        _give_links(root, files)
        for path in mount_points:
            if not _leads(root, _first(path)):
                os.close(resolve(root, path, make="directory", mode=0o755))
        if changed and before:
            _remove(root, before)
    return changed


def is_written(target: Path) -> bool:
    """True if `write` has completed a content here."""
    return (target / DATA).is_dir()


def give(descriptor: int, owner: int, group: int) -> None:
    """Change the owner of an open file. An id that this user namespace lacks is left as it is.

    That is so without root, where all containers run as the same user.
    """
    try:
        os.chown(by_descriptor(descriptor), owner, group)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise


def _first(path: str) -> str:
    return PurePosixPath(path).parts[0]


def _replace(root: int, files: Mapping[str, File], group: int) -> None:
    """Write the files to a new directory, then point `..data` to it."""
    fresh = f"..{secrets.token_hex(8)}"
    _make_directory(root, fresh, group)
    with opened(fresh, at=root) as directory:
        for path, file in files.items():
            _put(directory, str(PurePosixPath(path)), file, group)
    os.symlink(fresh, SWAP, dir_fd=root)
    os.rename(SWAP, DATA, src_dir_fd=root, dst_dir_fd=root)


def _make_directory(at: int, name: str, group: int) -> None:
    os.mkdir(name, 0o755, dir_fd=at)
    with opened(name, at=at) as directory:
        give(directory, -1, group)
        os.fchmod(directory, 0o755 if group < 0 else 0o2755)


def _current(root: int) -> str:
    """The directory that `..data` points to; "" if `write` cannot have created it."""
    name = _leads(root, DATA)
    if not name.startswith("..") or "/" in name or name in ("..", DATA, SWAP):
        return ""
    try:
        kind = os.stat(name, dir_fd=root, follow_symlinks=False).st_mode
    except OSError:
        return ""
    return name if stat.S_ISDIR(kind) else ""


def _read(root: int, name: str) -> dict[str, File]:
    """The files in the directory `name`."""
    found: dict[str, File] = {}
    for where, _, names, directory in os.fwalk(name, dir_fd=root):
        for each in names:
            with contextlib.suppress(OSError), opened(each, _READ, directory) as file:
                about = os.fstat(file)
                if stat.S_ISREG(about.st_mode):
                    content = _whole(file)
                    found[str(PurePosixPath(where, each).relative_to(name))] = File(
                        content, stat.S_IMODE(about.st_mode)
                    )
    return found


def _whole(file: int) -> bytes:
    with os.fdopen(os.dup(file), "rb") as reader:
        return reader.read()


def _put(directory: int, path: str, file: File, group: int) -> None:
    """Write one file in a new directory, and create its parent directories."""
    first, _, rest = path.strip("/").partition("/")
    if rest:
        with contextlib.suppress(FileExistsError):
            _make_directory(directory, first, group)
        with opened(first, at=directory) as parent_dir:
            _put(parent_dir, rest, file, group)
        return
    with os.fdopen(os.open(first, _WRITE, 0o600, dir_fd=directory), "wb") as target:
        target.write(file.content)
        give(target.fileno(), file.owner, group)
        os.fchmod(target.fileno(), file.mode)  # after chown, which clears some bits


def _link(root: int, wanted: set[str], kept: set[str]) -> None:
    """Create the links for the visible names. Remove everything else, except the directories in `kept`."""
    for name in os.listdir(root):
        leads = _leads(root, name)
        right = name in wanted and leads == f"{DATA}/{name}"
        if not (name.startswith("..") or right or (name in kept and not leads)):
            _remove(root, name)
    for name in wanted:
        with contextlib.suppress(FileExistsError):
            os.symlink(f"{DATA}/{name}", name, dir_fd=root)


def _give_links(root: int, files: Mapping[str, File]) -> None:
    """Give a file's link its owner. In a sticky directory, the kernel may let only that user follow it."""
    for path, file in files.items():
        if file.owner >= 0:
            with opened(_first(path), os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, root) as link:
                give(link, file.owner, -1)


def _leads(root: int, name: str) -> str:
    """The target of a link; "" if it is not a link."""
    try:
        return os.readlink(name, dir_fd=root)
    except OSError:
        return ""


def _sweep(root: int, current: str) -> None:
    """Remove leftovers of an interrupted write, and a `..data` that `write` did not create."""
    for name in os.listdir(root):
        if name.startswith("..") and not (current and name in (DATA, current)):
            _remove(root, name)


def _remove(root: int, name: str) -> None:
    """Remove one entry of any type without following links."""
    try:
        os.unlink(name, dir_fd=root)
    except FileNotFoundError:
        return
    except IsADirectoryError, PermissionError:
        shutil.rmtree(name, ignore_errors=True, dir_fd=root)
