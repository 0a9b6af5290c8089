"""Stores the archives of loaded images in `<state>/images/`.

Each archive holds one image with all its names, in the same format as the archives that `up` builds. The
embedded runtime reads the archives in place. containerd imports them during the load, and again on each
worker that is added later. If two archives share a tag, the newer one wins. The replaced version stays
until the user deletes it, as an archive whose only names are digest references.

An archive can be limited to some nodes. It then replaces an older version only on those, and the older
archive keeps the tag for as long as it has other nodes.

The archives share their layers, as `ociimage.files` describes. Layers are written before their archive, and
removed after it. An archive from an earlier release contains its own layers until it is loaded again.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import hashlib
import io
import json
import os
import shutil
import tarfile
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO, Any

from apimachinery import atomicfile, strictpath
from deploy.images import retired
from deploy.images.errors import LoadError
from ociimage import files, streams
from ociimage.errors import BadImage
from ociimage.layers import check_diff_id, check_digest, diff_id_of
from ociimage.layout import NAME, NODES, REF_NAME, Blob, Image, blob_path, descriptor, diff_ids, read_images
from ociimage.reference import parse

PATTERN = "loaded-*.tar"
SCRATCH = "building-"  # the name prefix of a load's temporary folders
CHUNK = 1 << 20  # bytes of a layer that are copied at once; tarfile's default is 16 KiB


@dataclass(frozen=True)
class Stored:
    """The archive of one image, with the image's names and the digest of its manifest."""

    references: tuple[str, ...]
    digest: str
    path: Path
    pinned: tuple[str, ...] = ()  # the image's digest references
    nodes: frozenset[str] = frozenset()  # the only nodes that get the image, or empty for all

    def is_for(self, node: str) -> bool:
        """Return True if this node gets the image."""
        return not self.nodes or node in self.nodes

    @property
    def names(self) -> tuple[str, ...]:
        """All names of the image on a worker: its tags and its digest references."""
        return tuple(dict.fromkeys((*self.references, *self.pinned)))

    @property
    def tags(self) -> tuple[str, ...]:
        """The image's names that have a tag. A replaced version has none."""
        return tuple(name for name in self.references if "@" not in name)

    def needs_import(self, present: Mapping[str, str]) -> bool:
        """Return True if a node with the images `present` (name -> digest) needs to import this archive."""
        return any(present.get(name) != self.digest for name in self.names)

    def pins_without(self, name: str) -> set[str]:
        """Return the digest references that remain after `name` is removed.

        The digest references of a repository are removed with its last tag, or if `name` is one of them.
        """
        repository = parse(name).name
        if name not in self.references or any(parse(tag).name == repository for tag in {*self.tags} - {name}):
            return set(self.pinned)
        return {pin for pin in self.pinned if parse(pin).name != repository}


class _Checked:
    """Wraps a file to count the bytes that are read, and to compute their digest."""

    def __init__(self, file: IO[bytes], on_bytes: Callable[[int], None]) -> None:
        self._file, self._on_bytes = file, on_bytes
        self.hash = hashlib.sha256()

    def read(self, size: int = -1) -> bytes:
        data = self._file.read(size)
        self.hash.update(data)
        self._on_bytes(len(data))
        return data


@contextlib.contextmanager
def alone(directory: Path, on_wait: Callable[[], None]) -> Iterator[None]:
    """Lock `directory` for loading images, and remove the temporary files of any load that was killed.

    The kernel releases the lock if the process is killed. After the block, unused layers are removed.
    """
    directory.mkdir(parents=True, exist_ok=True)
    lock = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            on_wait()
            fcntl.flock(lock, fcntl.LOCK_EX)
        for litter in (*directory.glob(f".{PATTERN}.*"), *directory.glob(f".{retired.FILE}.*")):
            litter.unlink(missing_ok=True)
        for litter in directory.glob(f"{SCRATCH}*"):
            shutil.rmtree(litter, ignore_errors=True)
        try:
            yield
        finally:
            _remove_unused_layers(directory)
    finally:
        os.close(lock)


def keep(image: Image, directory: Path, on_bytes: Callable[[int], None], modified_ns: int = 0) -> Stored:
    """Write an image's archive atomically. Raises LoadError, BadImage, OSError.

    The archive becomes the newest one, unless `modified_ns` sets an earlier modification time.
    """
    path = _path(image, directory)
    archive = Stored(image.references, image.digest, path, _pinned(_names(image)), image.nodes)
    if modified_ns and path.exists():  # do not let the archives that it has replaced take its names back
        modified_ns = max(modified_ns, path.stat().st_mtime_ns)
    try:
        for layer in image.layers:
            _share(layer, directory, on_bytes)
        if not modified_ns:  # archives stored by an earlier release are accepted unchecked
            _check_diff_ids(image, directory)
        _write(image, path, on_bytes, modified_ns or time_after_all_archives(directory))
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            size = sum(int(blob.descriptor["size"]) for blob in image.blobs) / 1e6
            raise LoadError(
                f"the disk with {directory} is full: {image.title} needs {size:.0f} MB"
            ) from error
        raise
    return archive


def _path(image: Image, directory: Path) -> Path:
    identity = (image.digest, *_names(image), *sorted(image.nodes))
    mark = hashlib.sha256("\n".join(identity).encode()).hexdigest()[:12]
    return directory / f"loaded-{mark}.tar"


def _names(image: Image) -> list[str]:
    """Return an image's names, followed by the digest references that pods can use for it."""
    pinned = (f"{parse(name).name}@{digest}" for name in image.references for digest in image.pins)
    return list(dict.fromkeys((*image.references, *pinned)))


def _pinned(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(name for name in names if "@" in name)


def time_after_all_archives(directory: Path) -> int:
    """Return a timestamp later than that of every archive, even if the clock is coarse or was set back."""
    just_after = [archive.stat().st_mtime_ns + 1_000_000 for archive in directory.glob(PATTERN)]
    return max([time.time_ns(), *just_after])


def _write(image: Image, path: Path, on_bytes: Callable[[int], None], modified_ns: int) -> None:
    """Write the archive of an image, without its layers."""
    entry = descriptor(image.media_type, image.digest, len(image.manifest))
    manifests = [
        {**entry, "annotations": {NAME: name, REF_NAME: name.rpartition(":")[2]}} for name in _names(image)
    ]
    index: dict[str, Any] = {"schemaVersion": 2, "manifests": manifests}
    if image.nodes:
        index["annotations"] = {NODES: ",".join(sorted(image.nodes))}
    with (
        atomicfile.replacing(path, modified_ns=modified_ns) as file,
        tarfile.open(fileobj=file, mode="w") as tar,
    ):
        _add(tar, "oci-layout", json.dumps({"imageLayoutVersion": "1.0.0"}).encode())
        _add(tar, "index.json", json.dumps(index).encode())
        _add(tar, blob_path(image.digest), image.manifest)
        _copy(tar, image.blobs[0], on_bytes)  # the configuration


def _share(layer: Blob, directory: Path, on_bytes: Callable[[int], None]) -> None:
    """Write a layer to the shared folder, unless an intact copy is already there."""
    name = blob_path(layer.descriptor["digest"])
    path = files.shared_layer(directory, name)
    with contextlib.suppress(FileNotFoundError, BadImage), path.open("rb") as present:
        content = files.Tar(present).open(name)
        check_digest(content, layer.descriptor["digest"])
        if content.seek(0, os.SEEK_END) == layer.descriptor["size"]:
            return
    path.parent.mkdir(exist_ok=True)
    with atomicfile.replacing(path) as file:
        with tarfile.TarFile(fileobj=file, mode="w", copybufsize=CHUNK) as tar:
            _copy(tar, layer, on_bytes)
            end_of_member = file.tell()
        file.truncate(end_of_member)  # a tar's end marker would hide the members that follow


def _check_diff_ids(image: Image, directory: Path) -> None:
    """Raise BadImage if the image's layers do not match the diff IDs in its configuration.

    Runtimes check this too, but only when they unpack the image. By then it has already replaced the previous
    image with the same name.
    """
    unchecked = _digests_and_diff_ids(image)
    for path in directory.glob(PATTERN):  # avoids decompressing a base image on every load
        with contextlib.suppress(BadImage):
            other = _images(path)[0]
            if other.digest != image.digest:
                unchecked -= _digests_and_diff_ids(other)
    for digest, diff_id in sorted(unchecked):
        with files.shared_layer(directory, blob_path(digest)).open("rb") as file:
            raw = files.Tar(file).open(blob_path(digest))
            compression = streams.compression(raw)
            check_diff_id(digest, diff_id_of(raw) if compression else digest, diff_id)


def _digests_and_diff_ids(image: Image) -> set[tuple[str, str]]:
    digests = [layer.descriptor["digest"] for layer in image.layers]
    return set(zip(digests, diff_ids(image.config, len(digests)), strict=True))


def _add(tar: tarfile.TarFile, name: str, content: bytes) -> None:
    info = tarfile.TarInfo(name)
    info.size = len(content)
    tar.addfile(info, io.BytesIO(content))


def _copy(tar: tarfile.TarFile, blob: Blob, on_bytes: Callable[[int], None]) -> None:
    digest = str(blob.descriptor["digest"])
    info = tarfile.TarInfo(blob_path(digest))
    info.size = int(blob.descriptor["size"])
    with blob.open() as file:
        checked: Any = _Checked(file, on_bytes)
        try:
            tar.addfile(info, checked)
        except OSError as error:
            if error.errno is None:  # an error of tarfile itself: the blob is shorter than its size
                raise LoadError(f"layer {digest[:19]} is truncated") from error
            raise
        if f"sha256:{checked.hash.hexdigest()}" != digest or file.read(1):
            raise LoadError(f"layer {digest[:19]} is damaged: its content does not match its digest")


def archives(directory: Path) -> list[Stored]:
    """Return all archives of loaded images, oldest first."""
    found = []
    for path in strictpath.glob(directory, PATTERN):
        # No node can have imported a damaged archive. Without the lock, a concurrent load may delete one.
        with contextlib.suppress(BadImage, FileNotFoundError):
            found.append((path.stat().st_mtime_ns, path.name, _read(path)))
    return [archive for *_, archive in sorted(found)]


def _images(path: Path) -> list[Image]:
    """Read the metadata of an archive's images. The archive is closed, so their blobs cannot be opened."""
    with files.opened(path) as opened:
        return read_images(opened)


def _read(path: Path) -> Stored:
    image = _images(path)[0]
    tags = tuple(name for name in image.references if "@" not in name)
    return Stored(tags or image.references, image.digest, path, _pinned(image.references), image.nodes)


def parts(archive: Stored, without: Collection[str] = ()) -> list[Path]:
    """Return the files that concatenate to a complete archive, omitting the layer digests in `without`."""
    with archive.path.open("rb") as file:
        own = files.Tar(file)
    names = [blob_path(digest) for digest in sorted(layers(archive)) if digest not in without]
    shared = [files.shared_layer(archive.path.parent, name) for name in names if not own.has(name)]
    return [*shared, archive.path]


def layers(archive: Stored) -> set[str]:
    """Return the digests of an image's layers."""
    return {layer.descriptor["digest"] for layer in _images(archive.path)[0].layers}


def identities(archive: Stored) -> set[str]:
    """Return the digests by which an object can refer to an image: its manifest, its index and its ID."""
    return {archive.digest, _images(archive.path)[0].id, *(parse(pin).digest for pin in archive.pinned)}


def _claims(found: Sequence[Stored]) -> list[Stored]:
    """Return the archives, each with only the tags that no newer archive has taken. Pure.

    An archive that has no tag left is named by those of its digest references that no other archive has.
    """
    tags = _not_taken(found, lambda archive: archive.tags)
    tagged_last = sorted(found, key=lambda archive: bool(tags[archive.path]))
    pins = _not_taken(tagged_last, lambda archive: archive.pinned)
    return [replace(archive, references=tags[archive.path] or pins[archive.path]) for archive in found]


def _not_taken(
    found: Sequence[Stored], names_of: Callable[[Stored], Sequence[str]]
) -> dict[Path, tuple[str, ...]]:
    """Map each archive to its names that later ones in `found` leave to it on at least one node. Pure."""
    everywhere: set[str] = set()
    on_nodes: defaultdict[str, set[str]] = defaultdict(set)
    kept = {}
    for archive in reversed(found):
        names = [name for name in names_of(archive) if name not in everywhere]
        kept[archive.path] = tuple(
            name for name in names if not archive.nodes or archive.nodes - on_nodes[name]
        )
        for name in names:
            on_nodes[name] |= archive.nodes
        everywhere.update(() if archive.nodes else names)
    return kept


def current(directory: Path) -> list[Stored]:
    """Return the archives that any node needs, oldest first, without tags that newer archives have taken."""
    return [archive for archive in _claims(archives(directory)) if archive.references]


def on_node(found: Iterable[Stored], node: str) -> list[Stored]:
    """Return the `current` archives that one node needs, with the tags that they have there. Pure."""
    own = [replace(archive, nodes=frozenset()) for archive in found if archive.is_for(node)]
    return [archive for archive in _claims(own) if archive.references]


def outdated(directory: Path) -> list[tuple[Stored, tuple[str, ...]]]:
    """Return the archives that have lost names to newer ones, each with the names that it keeps."""
    found, changes = archives(directory), []
    for archive, claim in zip(found, _claims(found), strict=True):
        if claim.references == archive.references:
            continue
        # An archive from an early release has no digest references yet.
        pins = () if archive.pinned else (f"{parse(tag).name}@{archive.digest}" for tag in archive.tags)
        changes.append((archive, (*(claim.names if claim.tags else claim.references), *pins)))
    return changes


def untag_replaced(directory: Path) -> None:
    """Remove the tags that have moved to a newer archive, so that importing an old one cannot take them back.

    The caller holds the lock. Raises like `keep`.
    """
    for archive, names in outdated(directory):
        _rename(archive, names)


def rename_node(directory: Path, name: str, new_name: str) -> None:
    """Give a renamed node the images that were loaded for its old name. Raises like `keep`."""
    with alone(directory, lambda: None):
        for archive in archives(directory):
            if name in archive.nodes:
                _rename(replace(archive, nodes=archive.nodes - {name} | {new_name}), archive.names)


def _rename(archive: Stored, names: Iterable[str]) -> None:
    """Replace an archive with one of the same age that has these names, or delete it if there are none."""
    directory, modified_ns = archive.path.parent, archive.path.stat().st_mtime_ns
    with files.opened(archive.path) as opened:
        references = tuple(dict.fromkeys(names))
        image = replace(read_images(opened)[0], references=references, pins=(), nodes=archive.nodes)
        is_complete = len(parts(archive)) <= len(layers(archive))  # as an early release stored it
        if image.references and (is_complete or _path(image, directory).exists()):
            keep(image, directory, lambda count: None, modified_ns)
        elif image.references:  # unlike `keep`, this does not read the layers
            _write(image, _path(image, directory), lambda count: None, modified_ns)
    archive.path.unlink()


def take_in(path: Path, directory: Path, modified_ns: int, renamed: Mapping[str, str]) -> Stored:
    """Store the image from a Hardway archive again. `renamed` has new names of nodes. Raises like `keep`."""
    with files.opened(path) as opened:
        image = read_images(opened)[0]
        nodes = frozenset(renamed.get(node, node) for node in image.nodes)
        return keep(replace(image, pins=(), nodes=nodes), directory, lambda count: None, modified_ns)


def remove(directory: Path, name: str) -> None:
    """Remove an image name, and delete the image if it has no other name. Earlier versions of a tag stay.

    The caller holds the lock. Raises like `keep`.
    """
    if "@" not in name:
        untag_replaced(directory)  # or the tag would revert to an older image
    for archive in archives(directory):
        is_named = name in archive.references
        removed = {name, *archive.pinned} - archive.pins_without(name) if is_named else set()
        # A worker that was down during a load may still have the tag on an earlier version.
        is_earlier = "@" not in name and any(parse(pin).name == parse(name).name for pin in archive.pinned)
        with contextlib.suppress(OSError):  # removing an image must still work on a full disk
            if is_named or is_earlier:
                retired.add(directory, removed or {name}, archive.digest)
        if is_named:
            _rename(archive, (other for other in archive.names if other not in removed))


def _remove_unused_layers(directory: Path) -> None:
    """Remove the layers that no archive uses, including partial ones from a load that was killed."""
    used = {part for archive in archives(directory) for part in parts(archive)}
    for path in set(directory.glob(f"{files.SHARED_LAYERS}/*")) - used:
        path.unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # it is not empty
        (directory / files.SHARED_LAYERS).rmdir()
