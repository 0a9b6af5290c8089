"""The volumes of one node: `<directory>/<id>/data`, with a description in `<id>/volume.json`. Blocking.

Containers see only `data`, as a mount. So they cannot replace a directory that the driver resolves by its
path, and everything below `data` is read and removed without following links.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from dataclasses import asdict, dataclass
from pathlib import Path

import orjson

from apimachinery import atomicfile, strictpath
from componentbase import linux
from componentbase.mountinfo import mounted_below, unmount

VALID = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9.-]{0,127}")
FILE = "volume.json"


class NoSuchVolume(Exception):
    """There is no volume with this id."""


class Refused(Exception):
    """The volume is in a state that does not allow this."""


class VolumeConflict(Exception):
    """A volume with this name exists, but is not what was requested."""


class Full(Exception):
    """The disk has no space."""


@dataclass(frozen=True, slots=True)
class Volume:
    """A volume, with sizes in bytes.

    `size` is its capacity. `usable` is the capacity that the node already uses; an expansion raises it later.
    """

    size: int
    usable: int
    ephemeral: bool = False


class Store:
    """The volumes in one directory."""

    def __init__(self, directory: Path) -> None:
        self._root = directory
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)

    def data(self, name: str) -> Path:
        return self._folder(name) / "data"

    def _folder(self, name: str) -> Path:
        if not VALID.fullmatch(name):
            raise Refused(f"invalid volume id {name!r}")
        return self._root / name

    def free(self) -> int:
        """The free bytes of the disk."""
        about = os.statvfs(self._root)
        return about.f_bavail * about.f_frsize

    def create(self, name: str, size: int, limit: int = 0, *, ephemeral: bool = False) -> Volume:
        """Create a volume, or return an existing one of the right size. Raises `VolumeConflict`, `Full`."""
        with contextlib.suppress(NoSuchVolume):
            found = self.describe(name)
            if found.size < size or (limit and found.size > limit):
                raise VolumeConflict(f"volume {name} exists with another size, {found.size} bytes")
            return found
        if size > self.free():
            raise Full(f"{size} bytes requested, but the disk has only {self.free()} left")
        place = self.data(name)
        place.mkdir(parents=True, exist_ok=True)
        place.chmod(0o777)  # any user of a pod may write, as long as the pod has no fsGroup
        return self._write(name, Volume(size, size, ephemeral))

    def describe(self, name: str) -> Volume:
        """Raises `NoSuchVolume`."""
        try:
            return Volume(**orjson.loads((self._folder(name) / FILE).read_bytes()))
        except FileNotFoundError as error:
            raise NoSuchVolume(f"volume {name} does not exist") from error

    def _write(self, name: str, about: Volume) -> Volume:
        atomicfile.write(self._folder(name) / FILE, orjson.dumps(asdict(about)))
        return about

    def delete(self, name: str) -> None:
        """Delete a volume with its data. Idempotent. Raises `Refused` while it is mounted."""
        folder = self._folder(name)
        if mounted_below(folder):
            raise Refused(f"volume {name} is mounted")
        if strictpath.exists(folder):
            shutil.rmtree(folder)

    def expand(self, name: str, size: int) -> Volume:
        """Grant a larger size. The node learns of it by `adopt`. Raises `Full`."""
        about = self.describe(name)
        if size - about.size > self.free():
            raise Full(f"{size} bytes requested, but the disk has only {self.free()} left")
        return self._write(name, Volume(max(size, about.size), about.usable, about.ephemeral))

    def adopt(self, name: str) -> Volume:
        """Make the granted size usable."""
        about = self.describe(name)
        return self._write(name, Volume(about.size, about.size, about.ephemeral))

    def usage(self, name: str) -> int:
        """The bytes on the disk. Files that disappear meanwhile are left out."""
        used = 0
        for _, _, names, directory in os.fwalk(self.data(name)):
            for each in names:
                with contextlib.suppress(FileNotFoundError):
                    used += os.stat(each, dir_fd=directory, follow_symlinks=False).st_blocks * 512
        return used


def bind(source: Path, target: Path, *, read_only: bool = False) -> None:
    """Make `source` appear at `target`, once. Idempotent."""
    target.mkdir(mode=0o750, exist_ok=True)
    if not is_mounted(target):
        linux.mount(source, target, flags=linux.MS_BIND)
        if read_only:
            linux.mount("none", target, flags=linux.MS_BIND | linux.MS_REMOUNT | linux.MS_RDONLY)


def release(target: Path) -> None:
    """Unmount `target` and remove its directory. Idempotent."""
    if is_mounted(target):
        unmount(target)
    with contextlib.suppress(FileNotFoundError):
        target.rmdir()


def is_mounted(target: Path) -> bool:
    return str(target) in mounted_below(target.parent)
