"""Reads images from a Docker archive, an OCI archive or an OCI layout directory.

The result always has the same form: a manifest for this machine, and the blobs that it names. Blobs are read
and compared with their digests when they are copied (`deploy.images.kept`).
"""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import re
import tarfile
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, Protocol

from deploy.images.oci import CONFIG, LAYER, MANIFEST

NAME = "io.containerd.image.name"
REF_NAME = "org.opencontainers.image.ref.name"
INDEXES = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
)
MANIFESTS = (MANIFEST, "application/vnd.docker.distribution.manifest.v2+json")
DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
# A full name: registry, path, and a tag or digest.
REFERENCE = re.compile(
    r"[A-Za-z0-9.-]+(:[0-9]+)?(/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)+(:\w[\w.-]{0,127})?(@sha256:[0-9a-f]{64})?",
    re.ASCII,
)
GZIP = b"\x1f\x8b"
CHUNK = 1 << 20
Document = dict[str, Any]


class LoadError(Exception):
    """An image cannot be loaded; the message says why."""


class Files(Protocol):
    """The files of an archive or a directory."""

    def has(self, name: str) -> bool:
        """True if the file exists."""

    def open(self, name: str) -> IO[bytes]:
        """Open a file. Raises LoadError if it is absent."""


class Folder:
    """The files of a directory."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def has(self, name: str) -> bool:
        """True if the file exists."""
        return (self._path / name).is_file()

    def open(self, name: str) -> IO[bytes]:
        """Open a file. Raises LoadError if it is absent."""
        if not self.has(name):
            raise LoadError(f"{name} is missing: the directory is not complete")
        return (self._path / name).open("rb")


class Tar:
    """The files of an uncompressed archive."""

    def __init__(self, file: IO[bytes]) -> None:
        """Raises LoadError if the file is not an archive, or ends too early."""
        try:
            self._tar = tarfile.open(fileobj=file, mode="r:")  # noqa: SIM115 - the caller closes the file
            self._members = {_plain(member.name): member for member in self._tar.getmembers()}
        except tarfile.TarError as error:
            if "end of data" in str(error):
                raise LoadError("the archive is truncated") from error
            raise LoadError("this is no image archive: it is not in tar format") from error

    def has(self, name: str) -> bool:
        """True if the file exists."""
        return _plain(name) in self._members

    def open(self, name: str) -> IO[bytes]:
        """Open a file. Raises LoadError if it is absent."""
        member = self._members.get(_plain(name))
        try:
            file = self._tar.extractfile(member) if member is not None else None
        except KeyError:  # a link to a missing file
            file = None
        if file is None:
            raise LoadError(f"{name} is missing: the archive is truncated or damaged")
        return file


def _plain(name: str) -> str:
    return name.removeprefix("./")


@dataclass(frozen=True)
class Blob:
    """A part of an image: its descriptor, and a function that opens it."""

    descriptor: Mapping[str, Any]
    open: Callable[[], IO[bytes]]

    @staticmethod
    def of(media_type: str, content: bytes) -> Blob:
        """A blob that is in memory."""
        return Blob(_descriptor(media_type, digest_of(content), len(content)), lambda: io.BytesIO(content))


@dataclass(frozen=True)
class Found:
    """An image for this machine. `blobs` are its configuration and its layers, in this order."""

    references: tuple[str, ...]
    manifest: bytes
    media_type: str
    config: Mapping[str, Any]
    blobs: tuple[Blob, ...]

    @property
    def digest(self) -> str:
        """The digest of the manifest."""
        return digest_of(self.manifest)

    @property
    def title(self) -> str:
        """The name for messages."""
        return self.references[0] if self.references else self.digest[:19]


def digest_of(data: bytes) -> str:
    """The digest of a blob."""
    return "sha256:" + hashlib.sha256(data).hexdigest()


def check_name(name: str) -> None:
    """Raises LoadError when no image can have this full name."""
    if not REFERENCE.fullmatch(name):
        raise LoadError(f"{name!r} is no name of an image: REGISTRY/NAME:TAG, with the name in lower case")


def full_name(name: str) -> str:
    """The complete name of an image, with registry and tag, as containerd uses it."""
    first, _, rest = name.partition("/")
    if not rest:
        name = f"docker.io/library/{name}"
    elif not ("." in first or ":" in first or first == "localhost"):
        name = f"docker.io/{name}"
    return name if ":" in name.rpartition("/")[2] or "@" in name else f"{name}:latest"


def read_images(files: Files, architecture: str) -> list[Found]:
    """The images for `architecture`. Raises LoadError."""
    try:
        return _read(files, architecture)
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        # Its documents are JSON, but lack a field or have another type in its place.
        raise LoadError(f"the image's documents are damaged: {type(error).__name__}: {error}") from error


def _read(files: Files, architecture: str) -> list[Found]:
    if files.has("index.json"):
        found = list(_of_index(files, architecture))
    elif files.has("manifest.json"):
        found = [_of_docker(files, entry) for entry in _json(files, "manifest.json")]
    else:
        raise LoadError("no image is in there: neither index.json (OCI) nor manifest.json (Docker)")
    if not found:
        raise LoadError("no image is in there: its index is empty")
    for image in found:
        _check_platform(image, architecture)
    return found


def _check_platform(image: Found, architecture: str) -> None:
    system, built_for = image.config.get("os", "linux"), image.config.get("architecture", architecture)
    if (system, built_for) != ("linux", architecture):
        raise LoadError(
            f"{image.title} is for {system}/{built_for}, the nodes are linux/{architecture}: "
            f"build it with --platform linux/{architecture}"
        )


def _json(files: Files, name: str) -> Any:
    with files.open(name) as file:
        data = file.read()
    return _parse(data, name)


def _parse(data: bytes, name: str) -> Any:
    try:
        return json.loads(data)
    except ValueError as error:
        raise LoadError(f"{name} is damaged: {error}") from error


# -- OCI


def _of_index(files: Files, architecture: str) -> Iterator[Found]:
    """The images of an OCI index. It may list an image once per name."""
    names: dict[str, list[str]] = {}
    listed: dict[str, Document] = {}
    for entry in _json(files, "index.json").get("manifests") or ():
        chosen = _for_machine(files, entry, architecture)
        listed[chosen["digest"]] = chosen
        names.setdefault(chosen["digest"], []).extend(_names(entry.get("annotations") or {}))
    for digest, entry in listed.items():
        yield _of_manifest(files, entry, tuple(dict.fromkeys(names[digest])))


def _names(annotations: Mapping[str, str]) -> list[str]:
    """The image's name from its annotations. Many tools write only a tag, which is not a name."""
    name = annotations.get(NAME) or annotations.get(REF_NAME) or ""
    return [full_name(name)] if NAME in annotations or "/" in name or ":" in name else []


def _for_machine(files: Files, entry: Document, architecture: str) -> Document:
    """The manifest itself, or the one for this machine if the entry is an index of several."""
    if entry.get("mediaType") not in INDEXES:
        return entry
    listed = _parse(_blob(files, entry), "an index").get("manifests") or ()
    platforms = []
    for each in listed:
        platform = each.get("platform") or {}
        if (platform.get("os"), platform.get("architecture")) == ("linux", architecture):
            return _for_machine(files, each, architecture)
        if platform.get("os") != "unknown":  # attestations
            platforms.append(f"{platform.get('os')}/{platform.get('architecture')}")
    raise LoadError(
        f"the image is for {', '.join(platforms) or 'no machine'}, the nodes are linux/{architecture}"
    )


def _path(digest: object) -> str:
    if not isinstance(digest, str) or not DIGEST.fullmatch(digest):
        raise LoadError(f"digest {digest!r} is not supported: it must be one of SHA-256")
    return "blobs/" + digest.replace(":", "/")


def _blob(files: Files, descriptor: Mapping[str, Any]) -> bytes:
    """Read a small blob and check its digest."""
    with files.open(_path(descriptor.get("digest"))) as file:
        data = file.read()
    if digest_of(data) != descriptor["digest"]:
        raise LoadError(f"{descriptor['digest'][:19]} is damaged: its content has another digest")
    return data


def _of_manifest(files: Files, entry: Document, names: tuple[str, ...]) -> Found:
    data = _blob(files, entry)
    manifest = _parse(data, "a manifest")
    media_type = entry.get("mediaType") or manifest.get("mediaType")
    if media_type not in MANIFESTS or "config" not in manifest:
        raise LoadError(f"manifests of type {media_type} are not supported")
    config = _parse(_blob(files, manifest["config"]), "a configuration")
    blobs = []
    for descriptor in (manifest["config"], *manifest["layers"]):
        path = _path(descriptor["digest"])
        if type(descriptor["size"]) is not int or descriptor["size"] < 0:
            raise LoadError(f"layer {descriptor['digest'][:19]} has no size")
        if not files.has(path):
            raise LoadError(
                f"layer {descriptor['digest'][:19]} is missing: the archive is truncated or damaged"
            )
        blobs.append(Blob(descriptor, lambda path=path: files.open(path)))  # type: ignore[misc]
    return Found(names, data, media_type, config, tuple(blobs))


# -- Docker


def _of_docker(files: Files, entry: Document) -> Found:
    """An image from an archive without an OCI manifest, which is then built here.

    Such archives come from `docker save` before version 25, podman and others.
    """
    with files.open(entry["Config"]) as file:
        raw = file.read()
    config = _parse(raw, entry["Config"])
    diff_ids = config.get("rootfs", {}).get("diff_ids") or []
    if len(diff_ids) != len(entry["Layers"]):
        raise LoadError("the configuration names other layers than the archive has")
    blobs = [Blob(_descriptor(CONFIG, digest_of(raw), len(raw)), lambda: files.open(entry["Config"]))]
    for name, diff_id in zip(entry["Layers"], diff_ids, strict=True):
        blobs.append(Blob(_layer(files, name, diff_id), lambda name=name: files.open(name)))  # type: ignore[misc]
    descriptors = [dict(blob.descriptor) for blob in blobs]
    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": descriptors[0],
        "layers": descriptors[1:],
    }
    names = tuple(full_name(name) for name in entry.get("RepoTags") or ())
    return Found(names, json.dumps(manifest, separators=(",", ":")).encode(), MANIFEST, config, tuple(blobs))


def _descriptor(media_type: str, digest: str, size: int) -> Document:
    return {"mediaType": media_type, "digest": digest, "size": size}


def _layer(files: Files, name: str, diff_id: str) -> Document:
    """The descriptor of a layer. For an uncompressed layer, the configuration already has the digest."""
    _path(diff_id)  # raises if it is no digest
    with files.open(name) as file:
        packed = file.read(2) == GZIP
        size = file.seek(0, 2)
        if not packed:
            return _descriptor(LAYER, diff_id, size)
        file.seek(0)
        digest = hashlib.file_digest(file, "sha256").hexdigest()  # type: ignore[arg-type]
        file.seek(0)
        try:
            with gzip.open(file) as content:
                inner = hashlib.file_digest(content, "sha256").hexdigest()
        except (EOFError, OSError) as error:
            raise LoadError(f"layer {name} is damaged: {error}") from error
    if f"sha256:{inner}" != diff_id:
        raise LoadError(f"layer {name} is damaged: its content has another digest")
    return _descriptor(f"{LAYER}+gzip", f"sha256:{digest}", size)
