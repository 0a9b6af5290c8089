"""The images that came from registries: a directory in the OCI image layout.

Images share their blobs. While no pull runs, each blob belongs to an image, or waits for the next attempt of
a pull that the network has interrupted.
"""

from __future__ import annotations

import json
import logging
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from apimachinery import atomicfile
from kubelet.cri.interface import RuntimeFailure
from kubelet.embedded.local import LocalImage
from ociimage import layers, layout
from ociimage.errors import BadImage
from ociimage.files import Folder

log = logging.getLogger(__name__)

WRITTEN = "hardway.dev/pulled-at"  # in nanoseconds
SPARED = 3600.0  # seconds for which the blobs of an interrupted pull stay
UNREADABLE = (OSError, ValueError, LookupError, TypeError, AttributeError, BadImage)


class Interrupted(RuntimeFailure):
    """A pull has failed for a reason that may pass: the network, or a busy registry."""


@dataclass(frozen=True)
class Listed:
    """An entry of the index, its image, and the files that it needs."""

    entry: Mapping[str, Any]
    image: LocalImage
    needs: frozenset[Path]


class _Recording(Folder):
    """A directory that records which of its files a reader opens."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.opened: set[str] = set()

    def has(self, name: str) -> bool:
        self.opened.add(name)
        return super().has(name)


class Pulled:
    """The layout in `root`. Only one process may use it."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._blobs = root / "blobs/sha256"
        self._blobs.mkdir(parents=True, exist_ok=True)
        self._lock = threading.Lock()
        self._pulls = 0
        self._spared: dict[Path, float] = {}  # until when
        self._images: list[Listed] = []
        for entry in self._saved():
            with suppress(*UNREADABLE):
                self._images.append(self.read(entry))
        self._sweep()

    def images(self) -> list[LocalImage]:
        """One image for each name, also for names that now mean a newer one."""
        return [each.image for each in self._images]

    def blob(self, digest: str) -> Path:
        """The path of a blob. Raises BadImage if it has no proper digest."""
        return self.root / layout.blob_path(digest)

    def read(self, entry: Mapping[str, Any]) -> Listed:
        """The image of an entry. Raises `Missing` with the blobs that it needs next, BadImage, OSError."""
        files = _Recording(self.root)
        image = LocalImage.of(layout.read_image(files, entry), self.root, int(entry["annotations"][WRITTEN]))
        return Listed(entry, image, frozenset(self.root / name for name in files.opened))

    def spare(self, digests: Iterable[str]) -> None:
        """Keep these blobs for a while, although no image needs them."""
        with self._lock:
            self._spared |= dict.fromkeys(map(self.blob, digests), time.monotonic() + SPARED)

    @contextmanager
    def pulling(self) -> Iterator[None]:
        """Within it, blobs may be added. Those that no image needs are removed after the last pull."""
        with self._lock:
            self._pulls += 1
        try:
            yield
        finally:
            with self._lock:
                self._pulls -= 1
                self._sweep()

    def entry(self, name: str, digest: str) -> dict[str, Any]:
        """A new entry of the index: this manifest or index, under this name. Raises ValueError, OSError."""
        data = self.blob(digest).read_bytes()
        document = json.loads(data)
        kind = document.get("mediaType") or (layout.INDEX if "manifests" in document else layout.MANIFEST)
        annotations = {layout.NAME: name, WRITTEN: str(time.time_ns())}
        return {**layout.descriptor(kind, digest, len(data)), "annotations": annotations}

    def add(self, new: Listed) -> None:
        """Give an image its name. Other images keep their files, because containers may use them."""
        with self._lock:
            same = (new.image.digest, new.image.references)
            self._save([*(e for e in self._images if (e.image.digest, e.image.references) != same), new])
            self._spared = {path: until for path, until in self._spared.items() if path not in new.needs}

    def forget(self, identifier: str) -> None:
        """Remove the image with this id."""
        with self._lock:
            kept = [each for each in self._images if each.image.id != identifier]
            if len(kept) != len(self._images):
                self._save(kept)
                self._sweep()

    def discard_damaged(self, digests: Iterable[str]) -> None:
        """Remove those of the blobs that are damaged, and their images. The kubelet then pulls them again."""
        for digest in digests:
            path = self.blob(digest)
            try:
                with path.open("rb") as file:
                    layers.check_digest(file, digest)
            except BadImage, FileNotFoundError:
                with self._lock:
                    path.unlink(missing_ok=True)
                    self._save([each for each in self._images if path not in each.needs])

    def _saved(self) -> list[Mapping[str, Any]]:
        try:
            return list(json.loads((self.root / "index.json").read_text())["manifests"])
        except FileNotFoundError:
            return []
        except UNREADABLE as error:
            log.warning("the index of pulled images cannot be read, they are pulled again: %s", error)
            return []

    def _save(self, images: list[Listed]) -> None:
        """Write the index with one rename. Raises OSError, and then nothing has changed."""
        index = {"schemaVersion": 2, "manifests": [each.entry for each in images]}
        atomicfile.write(self.root / "index.json", json.dumps(index).encode())
        (self.root / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')
        self._images = images

    def _sweep(self) -> None:
        """Remove blobs that no image needs, unless a pull runs."""
        if self._pulls:
            return
        self._spared = {path: until for path, until in self._spared.items() if until > time.monotonic()}
        needed = set(self._spared).union(*(each.needs for each in self._images))
        for path in self._blobs.iterdir():
            if path not in needed:
                path.unlink(missing_ok=True)
