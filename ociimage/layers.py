"""Unpacks the layers of an image, one over the other (image-spec v1, "Layer Filesystem Changeset").

The tree is the one that containerd makes, without device files. Files keep their modes, also setuid bits,
because these only take effect in a container. Links are followed as inside the container, so no entry leads
out of the tree. Nobody else may write to it meanwhile. Everything here blocks.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import posixpath
import shutil
import stat
import tarfile
from pathlib import Path
from typing import IO, Any, Self

from apimachinery import strictpath
from ociimage import streams
from ociimage.errors import BadImage
from ociimage.layout import LAYERS, digest_of_file

WHITEOUT = ".wh."
OPAQUE = ".wh..wh..opq"
ATTRIBUTE = "SCHILY.xattr."
# The first belong to the host. The others would instruct the overlay above the tree.
FOREIGN_ATTRIBUTES = ("trusted.", "user.overlay.")
# Of attributes that this user, this kind of file or this file system cannot have.
UNSETTABLE = (errno.EPERM, errno.EACCES, errno.ENOTSUP, errno.EINVAL)
MOST_LINKS = 255
LAST_TIME = (1 << 63) // 10**9


def check_kind(kind: str) -> None:
    """Raises BadImage if layers of this media type cannot be unpacked."""
    if not LAYERS.fullmatch(kind):
        raise BadImage(f"layers of type {kind} are not supported")


def check_digest(raw: IO[bytes], digest: str) -> None:
    """Raises BadImage unless the file has this digest. It is at its start afterwards."""
    with streams.reading(f"layer {digest[:19]}"):
        if digest_of_file(raw) != digest:
            raise BadImage(f"layer {digest[:19]} is damaged: its content has another digest")
    raw.seek(0)


def check_diff_id(digest: str, found: str, expected: str) -> None:
    """Raises BadImage unless the layer `digest` has the diff ID that its image's configuration expects."""
    if found != expected:
        raise BadImage(
            f"layer {digest[:19]} does not belong to this image: its diff ID is {found[:19]}, "
            f"and the configuration names {expected[:19]}"
        )


def diff_id_of(raw: IO[bytes]) -> str:
    """The digest of a layer's uncompressed content. Raises BadImage, OSError."""
    with streams.uncompressed(raw, "a layer") as content:
        return digest_of_file(content)


def unpack(kind: str, raw: IO[bytes], target: Path) -> str:
    """Unpack a layer of this media type over earlier ones. Returns its diff ID. Raises BadImage, OSError."""
    check_kind(kind)
    with streams.uncompressed(raw, "a layer") as content:
        hashed: Any = _Hashed(content)
        extract(hashed, target, whiteouts=True)
    return f"sha256:{hashed.hash.hexdigest()}"


def extract(content: IO[bytes], target: Path, *, whiteouts: bool) -> None:
    """Unpack an uncompressed tar into a directory. Raises BadImage, OSError, and `streams.DAMAGED`.

    With `whiteouts`, a name that begins with `.wh.` deletes what was there before.
    """
    source: Any = _Padded(content)
    target.mkdir(parents=True, exist_ok=True)
    tree = _Tree(target)
    with tarfile.open(fileobj=source, mode="r|", tarinfo=_Header, bufsize=1 << 16) as tar:
        for member in tar:
            folder, base = posixpath.split(_clean(member.name))
            if whiteouts and base.startswith(WHITEOUT):
                tree.hide(folder, base)
            elif base:  # the root itself stays as it is
                tree.add(folder, base, member, tar)
            if member.isreg() and not member.issparse() and member.offset_data + member.size > source.length:
                raise EOFError(f"it ends in {member.name!r}")
    while content.read(streams.CHUNK):  # the checksum of a compressed file is at its end
        pass
    tree.finish()


def _clean(name: str) -> str:
    """A name from the root, without `.` and `..`."""
    return posixpath.normpath("/" + name.lstrip("/"))


class _Hashed:
    """A file with the hash of all that was read from it."""

    def __init__(self, content: IO[bytes]) -> None:
        self._content = content
        self.hash = hashlib.sha256()

    def read(self, size: int) -> bytes:
        data = self._content.read(size)
        self.hash.update(data)
        return data


class _Padded:
    """A tar with the zeros at its end that some writers leave out. `length` counts its own bytes so far."""

    def __init__(self, content: IO[bytes]) -> None:
        self._content, self._ended = content, False
        self.length = 0

    def read(self, size: int) -> bytes:
        data = self._content.read(size)
        self.length += len(data)
        if data or self._ended:
            return data
        self._ended = True
        return bytes(-self.length % tarfile.BLOCKSIZE + tarfile.BLOCKSIZE)


class _Header(tarfile.TarInfo):
    """Refuses a damaged header, which tarfile would take for the end of the archive."""

    @classmethod
    def fromtarfile(cls, tarfile_: tarfile.TarFile, /) -> Self:
        try:
            return super().fromtarfile(tarfile_)
        except tarfile.HeaderError as error:
            if "end of file" in str(error):
                raise
            raise tarfile.ReadError(str(error)) from error


class _Tree:
    """A directory while one layer is unpacked into it."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._folders: dict[str, Path] = {}  # names of directories -> their paths without links
        self._own: set[Path] = {root}  # what this layer has brought, with the directories above it
        self._devices: set[Path] = set()  # those that were skipped, and the hard links to them
        self._times: dict[Path, float] = {}
        self._users, self._groups = (_mapped(Path(f"/proc/self/{name}")) for name in ("uid_map", "gid_map"))

    def add(self, folder: str, base: str, member: tarfile.TarInfo, tar: tarfile.TarFile) -> None:
        """Make one entry. It replaces what is there, but two directories are merged."""
        path = self._folder(folder) / base
        linked = self._linked(member.linkname) if member.islnk() else None
        if linked != path and not (member.isdir() and _is_folder(path)):
            self._remove(path)
            if member.ischr() or member.isblk() or linked in self._devices:
                self._devices.add(path)
                return
            self._devices.discard(path)
            _make(path, member, tar, linked)
        self._describe(path, member)
        while path not in self._own:
            self._own.add(path)
            path = path.parent

    def hide(self, folder: str, base: str) -> None:
        """Obey a whiteout. It hides only what earlier layers have brought."""
        parent, name = self._folder(folder), base.removeprefix(WHITEOUT)
        if name in ("", ".", ".."):
            raise BadImage(f"a layer has the invalid whiteout {posixpath.join(folder, base)!r}")
        waiting = list(parent.iterdir()) if base == OPAQUE else [parent / name]
        while waiting:
            path = waiting.pop()
            if path not in self._own:
                self._remove(path)
            elif _is_folder(path):
                waiting += path.iterdir()

    def finish(self) -> None:
        """Give the directories their times, which their entries have changed."""
        for path, time in self._times.items():
            # A later entry may have replaced it, or a directory above it.
            if all(_is_folder(self._root / each) for each in _ways(path.relative_to(self._root))):
                os.utime(path, (time, time))

    def _folder(self, name: str) -> Path:
        """The directory of this name. Missing ones are made."""
        if name not in self._folders:
            path = self._root
            for part in self._resolved(name).relative_to(self._root).parts:
                path /= part
                if not _is_folder(path):
                    path.mkdir()
                    path.chmod(path.stat().st_mode | 0o755)  # whatever the umask is
            self._folders[name] = path
        return self._folders[name]

    def _linked(self, name: str) -> Path:
        folder, base = posixpath.split(_clean(name))
        return self._resolved(folder) / base

    def _resolved(self, name: str) -> Path:
        """The path of a name, without links. Absolute links begin at the root, and `..` stops there."""
        path, waiting, links = self._root, name.split("/")[::-1], 0
        while waiting:
            part = waiting.pop()
            if part == "..":
                path = path if path == self._root else path.parent
            elif part in ("", "."):
                continue
            elif strictpath.is_symlink(path / part):
                if (links := links + 1) > MOST_LINKS:
                    raise BadImage(f"a layer has too many symbolic links in {name!r}")
                target = os.readlink(path / part)  # noqa: PTH115 - as a text
                waiting += target.split("/")[::-1]
                path = self._root if target.startswith("/") else path
            else:
                path /= part
        return path

    def _remove(self, path: Path) -> None:
        try:
            mode = path.lstat().st_mode
        except FileNotFoundError:
            return
        if stat.S_ISDIR(mode):
            shutil.rmtree(path)
        else:
            path.unlink()
        if not stat.S_ISREG(mode):
            self._folders.clear()

    def _describe(self, path: Path, member: tarfile.TarInfo) -> None:
        """Set owner, attributes, mode and time. The owner is first: its change drops capabilities."""
        with contextlib.suppress(PermissionError):  # a user without a namespace owns everything
            os.lchown(path, _owner(member.uid, self._users), _owner(member.gid, self._groups))
        _set_attributes(path, member)
        if not strictpath.is_symlink(path):
            path.chmod(member.mode & 0o7777)
        time = member.mtime if 0 <= member.mtime < LAST_TIME else 0
        if member.isdir():
            self._times[path] = time
        else:
            os.utime(path, (time, time), follow_symlinks=False)


def _make(path: Path, member: tarfile.TarInfo, tar: tarfile.TarFile, linked: Path | None) -> None:
    if linked is not None:
        os.link(linked, path, follow_symlinks=False)
    elif member.isdir():
        path.mkdir()
    elif member.issym():
        path.symlink_to(member.linkname)
    elif member.isfifo():
        os.mkfifo(path)
    elif member.isreg() and (content := tar.extractfile(member)) is not None:
        with path.open("xb") as file:
            shutil.copyfileobj(content, file, streams.CHUNK)
    else:
        raise BadImage(f"{member.name!r} has the unknown type {member.type!r}")


def _set_attributes(path: Path, member: tarfile.TarInfo) -> None:
    for key, value in member.pax_headers.items():
        name = key.removeprefix(ATTRIBUTE)
        if name != key and not name.startswith(FOREIGN_ATTRIBUTES):
            try:
                os.setxattr(path, name, value.encode(errors="surrogateescape"), follow_symlinks=False)
            except OSError as error:
                if error.errno not in UNSETTABLE:
                    raise


def _ways(path: Path) -> list[Path]:
    """The directories above a path, the highest first, and the path."""
    return [*reversed(path.parents[:-1]), path]


def _is_folder(path: Path) -> bool:
    try:
        return stat.S_ISDIR(path.lstat().st_mode)
    except FileNotFoundError:
        return False


def _mapped(file: Path) -> list[range]:
    """The users or groups that exist in this namespace, from uid_map or gid_map."""
    lines = [[int(number) for number in line.split()] for line in file.read_text().splitlines()]
    return [range(first, first + count) for first, _, count in lines]


def _owner(number: int, existing: list[range]) -> int:
    """The owner of a file. Root takes what belongs to users who do not exist here."""
    return number if any(number in each for each in existing) else 0
