"""Reads the images of an OCI layout or a Docker archive (image-spec v1, "Image Layout"). It blocks.

The result always has the same form: a manifest for this machine, and the blobs that it names. Documents are
compared with their digests here, layers by whoever copies or unpacks them.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import io
import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import IO, Any

from ociimage import platforms, streams
from ociimage.errors import BadImage, Missing, OtherPlatform
from ociimage.files import Files
from ociimage.platforms import Platform
from ociimage.reference import full_name

INDEX = "application/vnd.oci.image.index.v1+json"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar"
INDEXES = (INDEX, "application/vnd.docker.distribution.manifest.list.v2+json")
MANIFESTS = (MANIFEST, "application/vnd.docker.distribution.manifest.v2+json")
LAYERS = re.compile(r"application/vnd\.(oci\.image\.layer|docker\.image\.rootfs)\..*tar([+.](gzip|zstd))?")
NAME = "io.containerd.image.name"
REF_NAME = "org.opencontainers.image.ref.name"
NODES = "hardway.dev/nodes-v1"  # on the index of a loaded image: the only nodes that get it, with commas
# An entry with one of these annotations describes another image: an attestation or a signature.
ABOUT_ANOTHER = ("io.containerd.manifest.subject", "vnd.docker.reference.type")
LARGEST_DOCUMENT = 32 << 20
MOST_DOCUMENTS = 256  # that are read to find one image
SETTINGS = {
    "Entrypoint": list,
    "Cmd": list,
    "Env": list,
    "User": str,
    "WorkingDir": str,
    "StopSignal": str,
    "Volumes": dict,
}
Descriptor = Mapping[str, Any]


@dataclass(frozen=True)
class Blob:
    """A part of an image: its descriptor, and a function that opens it."""

    descriptor: Descriptor
    open: Callable[[], IO[bytes]]

    @staticmethod
    def of(media_type: str, content: bytes) -> Blob:
        """A blob that is in memory."""
        return Blob(descriptor(media_type, digest_of(content), len(content)), lambda: io.BytesIO(content))


@dataclass(frozen=True)
class Image:
    """An image for this machine. `blobs` are its configuration and its layers, in this order.

    `pins` are the digests by which others know it: those of its index, if any, and of its manifest.
    `nodes` is empty unless the user has loaded the image on some nodes only.
    """

    references: tuple[str, ...]
    manifest: bytes
    media_type: str
    config: Mapping[str, Any]
    blobs: tuple[Blob, ...]
    pins: tuple[str, ...] = ()
    nodes: frozenset[str] = frozenset()

    @property
    def digest(self) -> str:
        """The digest of the manifest."""
        return digest_of(self.manifest)

    @property
    def id(self) -> str:
        """The digest of the configuration."""
        return str(self.blobs[0].descriptor["digest"])

    @property
    def layers(self) -> tuple[Blob, ...]:
        """The layers, the lowest first."""
        return self.blobs[1:]

    @property
    def title(self) -> str:
        """The name for messages."""
        return self.references[0] if self.references else self.digest[:19]


def digest_of(data: bytes) -> str:
    """The digest of a blob."""
    return "sha256:" + hashlib.sha256(data).hexdigest()


def descriptor(media_type: str, digest: str, size: int) -> dict[str, Any]:
    """The entry for a blob in a manifest or an index."""
    return {"mediaType": media_type, "digest": digest, "size": size}


def blob_path(digest: object) -> str:
    """The path of a blob in a layout. Raises BadImage."""
    if not isinstance(digest, str) or not re.fullmatch("sha256:[0-9a-f]{64}", digest):
        raise BadImage(f"invalid digest {digest!r}: only sha256 is supported")
    return "blobs/" + digest.replace(":", "/")


def diff_ids(config: Mapping[str, Any], layer_count: int) -> list[str]:
    """The digests of the uncompressed layers. They tie the image's id to its files. Raises BadImage."""
    with _well_formed():
        found = list((config.get("rootfs") or {}).get("diff_ids") or ())
    if len(found) != layer_count:
        raise BadImage("the configuration names other layers than the image has")
    for diff_id in found:
        blob_path(diff_id)  # raises if it is no digest
    return found


def encoded(document: Mapping[str, Any]) -> bytes:
    """The bytes of a document that we make."""
    return json.dumps(document, separators=(",", ":")).encode()


def read_images(files: Files, machine: Platform | None = None) -> list[Image]:
    """The images for a machine, by default this one. Raises BadImage, OSError."""
    machine = machine or platforms.ours()
    with _well_formed():
        if not files.has("index.json") and not files.has("manifest.json"):
            raise BadImage("no image is in there: neither index.json (OCI) nor manifest.json (Docker)")
        found = _of_index(files, machine) if files.has("index.json") else []
        if not found and files.has(
            "manifest.json"
        ):  # Docker 25 leaves an image without a tag out of the index
            found = [_of_docker(files, entry, machine) for entry in _json(files, "manifest.json")]
    if not found:
        raise BadImage("no image is in there: its index lists none")
    return found


def read_image(files: Files, entry: Descriptor, machine: Platform | None = None) -> Image:
    """The image of one entry of a layout's index. Raises BadImage, OSError."""
    with _well_formed():
        image = _Search(files, machine or platforms.ours()).image(entry)
        return replace(image, references=_names(entry))


def standalone(image: Image, machine: Platform | None = None) -> Image:
    """The image in a form that runtimes accept without its index.

    If only the index named the right platform, the configuration is corrected. `pins` keeps the old digests.
    """
    machine = machine or platforms.ours()
    if platforms.fits(platforms.described(image.config, machine), machine):
        return image
    config = {key: value for key, value in image.config.items() if key != "variant"}
    config |= {"os": machine.os, "architecture": machine.architecture}
    blob = Blob.of(image.blobs[0].descriptor["mediaType"], encoded(config))
    manifest = encoded({**json.loads(image.manifest), "config": blob.descriptor})
    return replace(image, manifest=manifest, config=config, blobs=(blob, *image.layers))


@contextlib.contextmanager
def _well_formed() -> Iterator[None]:
    """Refuse documents that are JSON, but lack a field or have another type for it."""
    try:
        with streams.reading("the archive"):
            yield
    except (KeyError, TypeError, AttributeError) as error:
        raise BadImage(f"the image's documents are damaged: {type(error).__name__}: {error}") from error


def _bytes(files: Files, name: str) -> bytes:
    with files.open(name) as file:
        data = file.read(LARGEST_DOCUMENT + 1)
    if len(data) > LARGEST_DOCUMENT:
        raise BadImage(f"{name!r} is larger than {LARGEST_DOCUMENT >> 20} MiB, the limit for a document")
    return data


def _json(files: Files, name: str) -> Any:
    return _parse(_bytes(files, name), name)


def _parse(data: bytes, name: str) -> Any:
    try:
        return json.loads(data)
    except (ValueError, RecursionError) as error:
        raise BadImage(f"{name} is damaged: {error}") from error


def _checked(config: Mapping[str, Any], machine: Platform, *, is_listed: bool = False) -> Mapping[str, Any]:
    """A configuration that a runtime on `machine` can use. Raises BadImage.

    If an index lists the image for this machine, the configuration's own platform is ignored, as in
    containerd. Cross-compiled images often name the builder's architecture there.
    """
    built_for = platforms.described(config, machine)
    if not is_listed and not platforms.fits(built_for, machine):
        raise _other_platform([built_for], machine)
    for name, kind in SETTINGS.items():
        value = (config.get("config") or {}).get(name)
        if value is not None and not (isinstance(value, kind) and all(isinstance(one, str) for one in value)):
            raise BadImage(f"the image's configuration is damaged: {name} has a wrong type")
    return config


def _other_platform(offered: Sequence[Platform], machine: Platform) -> OtherPlatform:
    names = ", ".join(str(each) for each in dict.fromkeys(offered) if each.os != "unknown")
    advice = f"build it with --platform {machine}"
    return OtherPlatform(f"the image is for {names or 'no machine'}, the nodes are {machine}: {advice}")


# -- OCI


def _of_index(files: Files, machine: Platform) -> list[Image]:
    """The images of a layout. Its index may list an image for each name, and a name for each platform."""
    by_name: dict[tuple[str, ...], list[Descriptor]] = {}
    index = _json(files, "index.json")
    nodes = frozenset((index.get("annotations") or {}).get(NODES, "").split(",")) - {""}
    for entry in _runnable(index):
        by_name.setdefault(_names(entry), []).append(entry)
    nameless = by_name.pop((), [])
    if any(entry.get("platform") for entry in nameless):
        groups = [((), nameless)]
    else:
        groups = [((), [entry]) for entry in nameless]
    found: dict[str, Image] = {}
    misfit: OtherPlatform | None = None
    for names, entries in (*by_name.items(), *groups):
        try:
            image = _Search(files, machine).best(entries)
        except OtherPlatform as error:
            if names:
                raise
            misfit = error
            continue
        if all(LAYERS.fullmatch(layer.descriptor["mediaType"]) for layer in image.layers):
            earlier = found.get(image.digest, image)
            pins = tuple(dict.fromkeys((*earlier.pins, *image.pins)))
            found[image.digest] = replace(image, references=(*earlier.references, *names), pins=pins)
    if misfit is not None and not found:
        raise misfit
    return [replace(image, nodes=nodes) for image in found.values()]


def _runnable(index: Mapping[str, Any]) -> list[Descriptor]:
    """The entries of an index, without those that are marked as no images."""
    return [
        entry
        for entry in index.get("manifests") or ()
        if not any(name in (entry.get("annotations") or {}) for name in ABOUT_ANOTHER)
    ]


def _names(entry: Descriptor) -> tuple[str, ...]:
    """The image's name from its annotations. Many tools write only a tag, which is not a name."""
    annotations = entry.get("annotations") or {}
    name = annotations.get(NAME) or annotations.get(REF_NAME) or ""
    return (full_name(name),) if annotations.get(NAME) or "/" in name or ":" in name else ()


class _Search:
    """Goes down from the entries of an index to the image for one machine."""

    def __init__(self, files: Files, machine: Platform) -> None:
        self._files, self._machine = files, machine
        self._read = 0

    def best(self, entries: Sequence[Descriptor]) -> Image:
        """The image of the best entry. Only its configuration has the platform of an entry without one."""
        misfit = None
        for entry in platforms.candidates(entries, self._machine):
            try:
                return self.image(entry)
            except OtherPlatform as error:
                misfit = misfit or error
        offered = [
            platforms.described(each["platform"], self._machine) for each in entries if each.get("platform")
        ]
        raise misfit or _other_platform(offered, self._machine)

    def image(self, entry: Descriptor) -> Image:
        """The image of a manifest or an index."""
        data = self._document(entry)
        document = _parse(data, "a manifest")
        if "manifests" in document:
            image = self.best(_runnable(document))
            return replace(image, pins=(entry["digest"], *image.pins))
        media_type = document.get("mediaType") or entry.get("mediaType") or MANIFEST
        if "config" not in document:
            raise BadImage(f"the manifest {entry['digest']} has an old format, which is not supported")
        if media_type not in MANIFESTS:
            raise BadImage(f"manifests of type {media_type!r} are not supported")
        config = _parse(self._document(document["config"]), "a configuration")
        config = _checked(config, self._machine, is_listed=bool(entry.get("platform")))
        blobs = self._blobs([document["config"], *(document["layers"] or ())])
        return Image((), data, media_type, config, blobs, (entry["digest"],))

    def _document(self, entry: Descriptor) -> bytes:
        self._read += 1
        if self._read > MOST_DOCUMENTS:
            raise BadImage(f"no image is among the first {MOST_DOCUMENTS} documents of its indexes")
        if not self._files.has(blob_path(entry["digest"])):
            raise Missing([entry])
        data = _bytes(self._files, blob_path(entry["digest"]))
        if digest_of(data) != entry["digest"]:
            raise BadImage(f"{entry['digest'][:19]} is damaged: its content has another digest")
        return data

    def _blobs(self, entries: Sequence[Descriptor]) -> tuple[Blob, ...]:
        paths = [blob_path(entry["digest"]) for entry in entries]
        for entry in entries:
            if type(entry["size"]) is not int or entry["size"] < 0 or not isinstance(entry["mediaType"], str):
                raise BadImage(f"layer {entry['digest'][:19]} has no size or no type")
        if absent := [entry for entry, path in zip(entries, paths, strict=True) if not self._files.has(path)]:
            raise Missing(absent)
        openers = (functools.partial(self._files.open, path) for path in paths)
        return tuple(Blob(*pair) for pair in zip(entries, openers, strict=True))


# -- Docker


def _of_docker(files: Files, entry: Mapping[str, Any], machine: Platform) -> Image:
    """An image from an archive without an OCI manifest, which is then built here.

    Such archives come from `docker save` before version 25, podman and others.
    """
    raw = _bytes(files, entry["Config"])
    config = _checked(_parse(raw, "a configuration"), machine)
    layers = entry["Layers"] or []
    blobs = [Blob.of(CONFIG, raw)]
    for name, diff_id in zip(layers, diff_ids(config, len(layers)), strict=True):
        blobs.append(Blob(_layer(files, name, diff_id), functools.partial(files.open, name)))
    first, *others = (blob.descriptor for blob in blobs)
    manifest = {"schemaVersion": 2, "mediaType": MANIFEST, "config": first, "layers": others}
    names = tuple(full_name(name) for name in entry.get("RepoTags") or ())
    return Image(names, encoded(manifest), MANIFEST, config, tuple(blobs))


def _layer(files: Files, name: str, diff_id: str) -> Descriptor:
    """The descriptor of a layer. For an uncompressed layer, the configuration already has the digest."""
    with files.open(name) as file:
        size = file.seek(0, io.SEEK_END)
        file.seek(0)
        kind = streams.compression(file)
        if not kind:
            return descriptor(LAYER, diff_id, size)
        if kind not in ("gzip", "zstd"):
            raise BadImage(f"layer {name!r} is compressed with {kind}, which runtimes do not read")
        digest = digest_of_file(file)
        file.seek(0)
        with streams.uncompressed(file, f"layer {name!r}") as content:
            inner = digest_of_file(content)
    if inner != diff_id:
        raise BadImage(f"layer {name!r} is damaged: its content has another digest")
    return descriptor(f"{LAYER}+{kind}", digest, size)


def digest_of_file(file: Any) -> str:
    """The digest of a file that is at its start."""
    return "sha256:" + hashlib.file_digest(file, "sha256").hexdigest()
