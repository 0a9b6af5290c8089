"""Reads and writes the backup file: a tar archive whose last member lists the checksums of all others.

    about.json           the format, the cluster's version, addresses and images, and the omitted parts
    *.pem, encryption-*  the keys that sign tokens and certificates, and that encrypt Secrets
    pki.json             the other keys and authorities of the state's `pki`: path -> content in base64
    topology.yaml        the applied topology
    snapshot.db          etcd
    addons.json          the user's add-ons: file name -> content in base64
    volumes/HOST.tar     the volumes of the default class on one host
    shared.tar           the volumes of the default class that all nodes share
    hostpaths/HOST.tar   the host's other volumes, with paths relative to the host's folder
    files/HOST.tar       all other files that were written on the host, with the same kind of paths
    images/NAME.tar      loaded images, the oldest first
    pulls.json           the pull records of the private ones among them: path -> content in base64
    registry.tar         the storage of the local registry
    SHA256SUMS           checksums in the format of `sha256sum`

`migration.py` describes the earlier formats.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import json
import os
import re
import tarfile
import time
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path, PurePosixPath
from typing import IO, Any

from apimachinery import strictpath
from apimachinery.userfiles.outputs import ForeignFile, Output, tar_with
from deploy.inventory.keys import ENCRYPTION
from ociimage import streams
from ociimage.errors import BadImage

FORMAT = 6
ABOUT, SNAPSHOT, ADDONS, REGISTRY, SUMS = (
    "about.json",
    "snapshot.db",
    "addons.json",
    "registry.tar",
    "SHA256SUMS",
)
OTHER_KEYS, PKI, TOPOLOGY, PULLS = "keys.json", "pki.json", "topology.yaml", "pulls.json"
SHARED = "shared.tar"
KUBECONFIG = "kubeconfig"  # pki.json never contains a file with this word in its name
VOLUMES, HOST_PATHS, FILES, IMAGES = "volumes", "hostpaths", "files", "images"
SIGNING = ("ca.pem", "ca-key.pem", "service-account.pem", "service-account-key.pem")
KEYS = (*SIGNING, ENCRYPTION)
SINGLE = (ABOUT, SNAPSHOT, ADDONS, REGISTRY, SUMS, OTHER_KEYS, PKI, TOPOLOGY, PULLS, SHARED, *KEYS)
SEVERAL = re.compile(r"(volumes|hostpaths|files)/[a-z0-9][a-z0-9.-]*\.tar|images/loaded-[0-9a-f]+\.tar")


class BackupError(ValueError):
    """A backup cannot be created or restored."""


@dataclass(frozen=True)
class About:
    """The metadata of a backup, stored in about.json.

    `loaded` and `pushed` list the cluster's images, even if they were excluded from the backup. `lacks` has a
    line for each volume or object whose data is missing from the backup. `kubernetes` is the version that the
    cluster ran, and is empty if an earlier release did not save it.
    """

    format: int
    cluster: str
    network: dict[str, str]
    without: list[str] = field(default_factory=list)
    loaded: list[str] = field(default_factory=list)
    pushed: list[str] = field(default_factory=list)
    lacks: list[str] = field(default_factory=list)
    kubernetes: str = ""

    def encoded(self) -> bytes:
        """Serialize the metadata as the content of about.json."""
        return json.dumps(asdict(self), indent=1).encode()


def is_member(name: str) -> bool:
    """Return True if this is a valid name for a member of a backup archive."""
    return name in SINGLE or SEVERAL.fullmatch(name) is not None


class Writer:
    """Streams members into a backup archive, without temporary copies."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._places: dict[str, tuple[int, int]] = {}  # the start and the size of each member's content

    def add(self, name: str, content: bytes) -> None:
        """Add a member whose content is in memory."""
        with self.member(name) as file:
            file.write(content)

    @contextlib.contextmanager
    def member(self, name: str) -> Iterator[IO[bytes]]:
        """Yield a file to write one member's content to. If the block raises, the member is discarded."""
        if not is_member(name):
            raise BackupError(f"a backup cannot contain {name!r}, since `restore` would not read it")
        file, info = self._file, tarfile.TarInfo(name)
        info.mode, info.mtime = 0o600, int(time.time())
        head = file.seek(0, os.SEEK_END)
        file.write(info.tobuf(tarfile.GNU_FORMAT))  # the header's length does not depend on the size
        file.flush()
        start = file.tell()
        try:
            yield file
        except Exception:
            file.truncate(head)
            raise
        file.flush()
        info.size = os.fstat(file.fileno()).st_size - start
        file.seek(head)
        file.write(info.tobuf(tarfile.GNU_FORMAT))
        file.seek(0, os.SEEK_END)
        file.write(bytes(-info.size % tarfile.BLOCKSIZE))
        self._places[name] = start, info.size

    def _checksum(self, start: int, size: int) -> str:
        digest = hashlib.sha256()
        self._file.seek(start)
        for offset in range(0, size, streams.CHUNK):
            digest.update(self._file.read(min(streams.CHUNK, size - offset)))
        return digest.hexdigest()

    def finish(self) -> None:
        """Append the checksums and end the archive."""
        self.add(SUMS, _listed({name: self._checksum(*place) for name, place in self._places.items()}))
        self._file.write(bytes(2 * tarfile.BLOCKSIZE))
        self._file.flush()


def _listed(sums: Mapping[str, str]) -> bytes:
    return "".join(f"{digest}  {name}\n" for name, digest in sums.items()).encode()


def _copy(source: IO[bytes], target: IO[bytes]) -> str:
    """Copy the rest of a file, and return its checksum."""
    digest = hashlib.sha256()
    while piece := source.read(streams.CHUNK):
        digest.update(piece)
        target.write(piece)
    return digest.hexdigest()


BACKUP = Output("a Hardway backup", tar_with(ABOUT, SNAPSHOT))


@contextlib.contextmanager
def writing(path: Path) -> Iterator[Writer]:
    """Yield a Writer that atomically creates a backup readable only by its owner. Raises BackupError."""
    try:
        with BACKUP.replacing(path) as file:
            writer = Writer(file)
            yield writer
            writer.finish()
    except ForeignFile as error:
        raise BackupError(str(error)) from None
    except OSError as error:
        if error.filename == str(path):
            raise BackupError(f"{path}: cannot be written: {error.strerror}") from None
        raise BackupError(f"{error.filename or path}: {error.strerror or error}") from None


@dataclass(frozen=True)
class Content:
    """A verified backup that is unpacked in `folder`. `names` lists its members in order."""

    about: About
    folder: Path
    names: tuple[str, ...]
    addons: Mapping[str, bytes]
    other_keys: Mapping[str, bytes]  # keyed by their path on a controller, without the leading slash
    pki: Mapping[str, bytes]
    pulls: Mapping[str, bytes] = field(default_factory=dict)

    @property
    def topology(self) -> Path | None:
        """The file with the cluster's topology, if the backup has one."""
        return self.folder / TOPOLOGY if TOPOLOGY in self.names else None

    def host_tar(self, part: str, host: str) -> Path | None:
        """Return a host's tar file in the part VOLUMES, HOST_PATHS or FILES, or None if it has none."""
        return next((tar for tar in self.below(part) if tar.stem == host), None)

    @property
    def shared_volumes(self) -> Path | None:
        """The tar file with the volumes that all nodes share, or None if the backup has none."""
        return self.folder / SHARED if SHARED in self.names else None

    @property
    def snapshot(self) -> Path:
        """The path of the etcd snapshot."""
        return self.folder / SNAPSHOT

    def below(self, part: str) -> list[Path]:
        """Return the unpacked files of one part of the backup: VOLUMES, HOST_PATHS, FILES or IMAGES."""
        return [self.folder / name for name in self.names if name.startswith(f"{part}/")]


def read(path: Path, folder: Path) -> Content:
    """Unpack and verify a backup, which may be compressed, in a folder. Raises BackupError or OSError."""
    try:
        with path.open("rb") as file, streams.uncompressed(file, "it") as content:
            sums = _unpack(content, folder)
        about = _about(folder / ABOUT) if ABOUT in sums else None
        if about is None or about.format <= FORMAT:
            _check(sums, folder, has_sums=SUMS in sums or about is None or about.format > 1)
            assert about is not None
            addons, keys, pki, pulls = (_files(folder / name) for name in (ADDONS, OTHER_KEYS, PKI, PULLS))
            return Content(about, folder, tuple(sums), addons, keys, pki, pulls)
    except (BadImage, ValueError, TypeError, AttributeError, RecursionError) as error:
        cause = error.__cause__ if isinstance(error, BadImage) and error.__cause__ else error
        raise BackupError(f"{path} is not a Hardway backup, or it is damaged ({cause})") from None
    raise BackupError(f"{path} has format {about.format}, but only formats up to {FORMAT} are supported")


def _unpack(content: IO[bytes], folder: Path) -> dict[str, str]:
    """Extract the members that have valid names into `folder`, and return their checksums."""
    sums = {}
    with tarfile.open(fileobj=content, mode="r|", bufsize=streams.CHUNK) as tar:
        for member in tar:
            name, source = member.name.removeprefix("./"), tar.extractfile(member) if member.isreg() else None
            if source is not None and is_member(name):
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                with (folder / name).open("wb") as target:
                    sums[name] = _copy(source, target)
    while content.read(streams.CHUNK):  # the checksum of a compressed file is at its end
        pass
    return sums


def _about(path: Path) -> About:
    document: dict[str, Any] = json.loads(path.read_bytes())
    if type(document.get("format")) is not int or document["format"] < 1:
        raise ValueError(f"{ABOUT} does not specify a format")
    if document["format"] > FORMAT:
        return About(document["format"], "", {})
    about = About(**document)
    texts = (*about.network.values(), *about.loaded, *about.pushed, *about.lacks, about.kubernetes)
    if not all(isinstance(each, str) for each in texts):
        raise ValueError(f"{ABOUT} has a field of the wrong type")
    if not all(re.fullmatch(r"localhost(:\d+)?/.+", name) for name in about.pushed):
        raise ValueError(f"{ABOUT} lists a pushed image from another registry")
    return about


def _check(sums: Mapping[str, str], folder: Path, *, has_sums: bool) -> None:
    for name in (ABOUT, *KEYS, SNAPSHOT, *([SUMS] if has_sums else [])):
        if name not in sums:
            raise ValueError(f"{name} is missing")
    if has_sums:
        lines = (folder / SUMS).read_text().splitlines()
        promised = {name: digest for digest, _, name in (line.partition("  ") for line in lines)}
        for name in (*promised, *sums):
            if name != SUMS and promised.get(name) != sums.get(name):
                raise ValueError(
                    f"{name!r} has the wrong checksum" if name in sums else f"{name!r} is missing"
                )


def encoded_files(files: Mapping[str, bytes]) -> bytes:
    """Encode files as a JSON map from name to base64 content, as in addons.json and pki.json."""
    return json.dumps({name: base64.b64encode(data).decode() for name, data in files.items()}).encode()


def _files(path: Path) -> dict[str, bytes]:
    files = json.loads(path.read_bytes()) if strictpath.exists(path) else {}
    if any(PurePosixPath(name).is_absolute() or ".." in PurePosixPath(name).parts for name in files):
        raise ValueError(f"{path.name} refers to a file outside its folder")
    return {name: base64.b64decode(text) for name, text in files.items()}
