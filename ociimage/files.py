"""The files of an image: a directory, or an uncompressed archive. Everything here blocks.

Archives in one directory can share their layers. Such a layer is a file in SHARED_LAYERS beside them, and
has the form of one member of a tar. So `cat` of its layers and an archive gives a complete archive.
"""

from __future__ import annotations

import contextlib
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Protocol

from ociimage.errors import BadImage
from ociimage.streams import DAMAGED

SHARED_LAYERS = "layers-v1"


class Files(Protocol):
    """The files of an archive or a directory."""

    def has(self, name: str) -> bool:
        """True if the file exists."""

    def open(self, name: str) -> IO[bytes]:
        """Open a file. Raises BadImage if it is absent."""


class Folder:
    """The files of a directory."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def has(self, name: str) -> bool:
        """True if the file exists."""
        return (self._path / name).is_file()

    def open(self, name: str) -> IO[bytes]:
        """Open a file. Raises BadImage if it is absent."""
        if not self.has(name):
            raise BadImage(f"{name!r} is missing: the directory is not complete")
        return (self._path / name).open("rb")


class Tar:
    """The files of an uncompressed archive."""

    def __init__(self, file: IO[bytes]) -> None:
        """Raises BadImage if the file is not an archive, or ends too early."""
        try:
            self._tar = tarfile.open(fileobj=file, mode="r:")  # noqa: SIM115 - the caller closes the file
            self._members = {_plain(member.name): member for member in self._tar.getmembers()}
        except DAMAGED as error:
            if "end of data" in str(error):
                raise BadImage("the archive is truncated") from error
            raise BadImage("this is no image archive: it is not in tar format") from error

    def has(self, name: str) -> bool:
        """True if the file exists."""
        return _plain(name) in self._members

    def open(self, name: str) -> IO[bytes]:
        """Open a file. Raises BadImage if it is absent."""
        member = self._members.get(_plain(name))
        try:
            file = self._tar.extractfile(member) if member is not None else None
        except KeyError, RecursionError:  # a link to a missing file, or to itself
            file = None
        if file is None:
            raise BadImage(f"{name!r} is missing: the archive is truncated or damaged")
        return file


class _WithSharedLayers:
    """The files of an archive, and the layers beside it. `stack` closes those that were opened."""

    def __init__(self, own: Tar, directory: Path, stack: contextlib.ExitStack) -> None:
        self._own, self._directory, self._stack = own, directory, stack

    def has(self, name: str) -> bool:
        return self._own.has(name) or shared_layer(self._directory, name).is_file()

    def open(self, name: str) -> IO[bytes]:
        shared = shared_layer(self._directory, name)
        if self._own.has(name) or not shared.is_file():
            return self._own.open(name)
        return Tar(self._stack.enter_context(shared.open("rb"))).open(name)


def shared_layer(directory: Path, name: str) -> Path:
    """The file of the layer that the archives in `directory` know by this path."""
    return directory / SHARED_LAYERS / name.rpartition("/")[2]


def _plain(name: str) -> str:
    return name.removeprefix("./")


@contextlib.contextmanager
def opened(path: Path) -> Iterator[Files]:
    """The files of a directory or an archive. Raises BadImage, OSError."""
    if path.is_dir():
        yield Folder(path)
    else:
        with path.open("rb") as file, contextlib.ExitStack() as stack:
            yield _WithSharedLayers(Tar(file), path.parent, stack)
