"""Writes single-layer OCI images without a container tool (image-spec v1.0: layout, index, manifest, config).

The output is an archive for `ctr images import`. It is reproducible, because timestamps, owners and file
order are fixed. The same content therefore always has the same digest, and importing it again has no effect.
"""

from __future__ import annotations

import io
import platform
import tarfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any, BinaryIO, Literal

from apimachinery import atomicfile
from ociimage import platforms
from ociimage.layout import (
    CONFIG,
    LAYER,
    MANIFEST,
    NAME,
    REF_NAME,
    blob_path,
    descriptor,
    digest_of,
    digest_of_file,
    encoded,
)

EPOCH = "1970-01-01T00:00:00Z"
HISTORY = [{"created": EPOCH, "created_by": "hardway"}]  # the same in all releases


@dataclass(frozen=True)
class Entry:
    """One entry of the layer: a file, a link or a directory.

    A file has `source` (a file on this machine) or `content`. A symbolic link has its target in `link`. A
    directory has none of these.
    """

    path: str
    mode: int = 0o755
    source: Path | None = None
    content: bytes | None = None
    link: str | None = None


@dataclass(frozen=True, kw_only=True)
class Image:
    """An image to build: its full references ("docker.io/library/busybox:latest"), files and settings."""

    references: tuple[str, ...]
    entries: Sequence[Entry]
    machine: str = field(default_factory=platform.machine)
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    user: str = ""
    ports: tuple[str, ...] = ()
    stop_signal: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    test: tuple[str, ...] = ("/bin/sh", "-c", ":")  # a command that succeeds if the image is complete


def _info(entry: Entry) -> tarfile.TarInfo:
    info = tarfile.TarInfo(entry.path.lstrip("/"))
    info.mode = entry.mode
    if entry.link is not None:
        info.type, info.linkname, info.mode = tarfile.SYMTYPE, entry.link, 0o777
    elif entry.content is not None:
        info.size = len(entry.content)
    elif entry.source is not None:
        info.size = entry.source.stat().st_size
    else:
        info.type = tarfile.DIRTYPE
    return info


def with_parents(entries: Iterable[Entry]) -> list[Entry]:
    """Add missing directory entries before the first entry below them."""
    known: set[str] = set()
    result: list[Entry] = []
    for entry in entries:
        path = entry.path.strip("/")
        parts = path.split("/")
        for depth in range(1, len(parts)):
            parent = "/".join(parts[:depth])
            if parent not in known:
                known.add(parent)
                result.append(Entry(parent))
        if path not in known:
            known.add(path)
            result.append(entry)
    return result


def write_layer(entries: Iterable[Entry], target: BinaryIO) -> None:
    """Write the layer as an uncompressed tar, because every `up` waits until it is unpacked."""
    write_entries(with_parents(entries), target)


def write_entries(entries: Iterable[Entry], target: IO[bytes], mode: Literal["w", "w|"] = "w") -> None:
    """Write the entries to a tar archive without adding parent directories."""
    with tarfile.open(fileobj=target, mode=mode, format=tarfile.PAX_FORMAT) as archive:
        for entry in entries:
            info = _info(entry)
            if entry.content is not None:
                archive.addfile(info, io.BytesIO(entry.content))
            elif entry.source is not None:
                with entry.source.open("rb") as file:
                    archive.addfile(info, file)
            else:
                archive.addfile(info)


def config_document(image: Image, layer_digest: str) -> dict[str, Any]:
    """Return the OCI image configuration for an image with one layer."""
    settings: dict[str, Any] = {"WorkingDir": "/"}
    if image.entrypoint:
        settings["Entrypoint"] = list(image.entrypoint)
    if image.command:
        settings["Cmd"] = list(image.command)
    if image.environment:
        settings["Env"] = [f"{key}={value}" for key, value in image.environment.items()]
    if image.user:
        settings["User"] = image.user
    if image.ports:
        settings["ExposedPorts"] = {port: {} for port in image.ports}
    if image.stop_signal:
        settings["StopSignal"] = image.stop_signal
    if image.labels:
        settings["Labels"] = dict(image.labels)
    return {
        "created": EPOCH,
        "architecture": platforms.named(image.machine).architecture,
        "os": "linux",
        "config": settings,
        "rootfs": {"type": "layers", "diff_ids": [layer_digest]},
        "history": HISTORY,
    }


def write_archive(images: Sequence[Image], path: Path) -> list[str]:
    """Atomically write the images to one OCI archive at `path`, and return their manifest digests."""
    path.parent.mkdir(parents=True, exist_ok=True)
    layers = [path.with_name(f"{path.name}.layer{number}") for number in range(len(images))]
    atomicfile.remove_leftovers(path)
    manifests: list[dict[str, Any]] = []
    blobs: list[Entry] = []
    try:
        for image, layer in zip(images, layers, strict=True):
            manifest, files = _image_blobs(image, layer)
            manifests += _index_entries(image.references, manifest)
            blobs += files
        index = encoded({"schemaVersion": 2, "manifests": manifests})
        head = [
            Entry("oci-layout", 0o644, content=encoded({"imageLayoutVersion": "1.0.0"})),
            Entry("index.json", 0o644, content=index),
        ]
        with atomicfile.replacing(path) as file:
            write_layer([*head, *blobs], file)
    finally:
        for layer in layers:
            layer.unlink(missing_ok=True)
    return list(dict.fromkeys(manifest["digest"] for manifest in manifests))


def _image_blobs(image: Image, layer: Path) -> tuple[dict[str, Any], list[Entry]]:
    """Write an image's layer to `layer`, and return its manifest descriptor and its blob entries."""
    with layer.open("w+b") as file:
        write_layer(image.entries, file)
        file.seek(0)
        layer_digest = digest_of_file(file)
    config = encoded(config_document(image, layer_digest))
    manifest = encoded(
        {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": descriptor(CONFIG, digest_of(config), len(config)),
            "layers": [descriptor(LAYER, layer_digest, layer.stat().st_size)],
        }
    )
    files = [Entry(blob_path(digest_of(data)), 0o644, content=data) for data in (manifest, config)]
    files.append(Entry(blob_path(layer_digest), 0o644, source=layer))
    return descriptor(MANIFEST, digest_of(manifest), len(manifest)), files


def _index_entries(references: Iterable[str], manifest: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return one OCI index entry per reference, all pointing to the same manifest.

    containerd takes the full name from `io.containerd.image.name`.
    """
    return [
        {
            **manifest,
            "annotations": {
                NAME: reference,
                REF_NAME: reference.rpartition(":")[2],
            },
        }
        for reference in references
    ]
