"""The images that a node has, in archives and in the layout of pulled ones."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from ociimage import files
from ociimage.layout import Image, read_images

SUBSTITUTES = "basic.tar"  # the cluster's archive with its own busybox
LOADED = "loaded-*.tar"  # the archives of `hardway load`


@dataclass(frozen=True, slots=True)
class LocalImage:
    """One image of a layout. `id` is the digest of its configuration, and `digest` that of its manifest or
    index, as in containerd. `written` is the time of its archive or pull. `is_loaded` is true for an image
    of `hardway load`, which no registry may have."""

    id: str
    digest: str
    references: tuple[str, ...]
    size: int
    config: Mapping[str, Any]
    archive: Path
    layers: tuple[Mapping[str, Any], ...]
    written: int = 0
    is_loaded: bool = False

    @property
    def settings(self) -> Mapping[str, Any]:
        """The image's settings for containers: Entrypoint, Cmd, Env, User, WorkingDir, StopSignal."""
        found: Mapping[str, Any] = self.config.get("config") or {}
        return found

    @staticmethod
    def of(image: Image, archive: Path, written: int) -> LocalImage:
        """An image that was read from `archive`."""
        layers = tuple(layer.descriptor for layer in image.layers)
        return LocalImage(
            id=image.id,
            digest=image.pins[0] if image.pins else image.digest,
            references=image.references,
            size=sum(layer["size"] for layer in layers),
            config=image.config,
            archive=archive,
            layers=layers,
            written=written,
            is_loaded=archive.match(LOADED),
        )


def read_archive(path: Path, node: str = "") -> list[LocalImage]:
    """The images in an archive, unless they were loaded only on other nodes. Raises BadImage, OSError."""
    written = path.stat().st_mtime_ns
    with files.opened(path) as opened:
        images = [image for image in read_images(opened) if not image.nodes or node in image.nodes]
    return with_latest_names(LocalImage.of(image, path, written) for image in images)


def with_latest_names(images: Iterable[LocalImage]) -> list[LocalImage]:
    """Each image once, with all names that mean it. A name means the newest image that is no substitute."""
    taken: set[str] = set()
    found: dict[str, LocalImage] = {}
    for image in sorted(
        images, key=lambda image: (image.archive.name != SUBSTITUTES, image.written), reverse=True
    ):
        names = tuple(name for name in image.references if name not in taken)
        taken.update(names)
        newer = found.get(image.id)
        found[image.id] = (
            replace(image, references=names)
            if newer is None
            else replace(
                newer, references=(*newer.references, *names), is_loaded=newer.is_loaded or image.is_loaded
            )
        )
    return list(found.values())
