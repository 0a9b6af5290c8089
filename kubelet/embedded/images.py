"""The images of the embedded runtime, unpacked when they are first used.

They come from OCI archives in a directory and from registries (`pulled`). An archive in the directory is an
image that is present. A name that several images have means the newest. The archives have the same format as
for `ctr images import` (image-spec v1, "Image Layout").

An unpacked tree never changes, because it is the lower layer of containers. If its image is removed or loaded
again, it stays until the last of them has gone. Each tree has a lock of its own, so a large image holds up
no other. The methods block. Those that may unpack an image, or wait for that, can take minutes, and so run
`in_own_thread`.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
import os
import shutil
import threading
from collections.abc import Callable
from pathlib import Path
from weakref import WeakValueDictionary

from apimachinery import strictpath
from kubelet.cri.interface import RuntimeFailure
from kubelet.embedded.isolation import ALL_IDS
from kubelet.embedded.local import LocalImage, read_archive, with_latest_names
from kubelet.embedded.pulled import Listed, Pulled
from ociimage import files, layers, layout, ownimages, pullrecords
from ociimage.errors import BadImage
from ociimage.reference import full_name

log = logging.getLogger(__name__)


class ImageStore:
    """The images in the archives of `archives`, and pulled ones. They are unpacked below `root`.

    `in_use` gives the trees that containers need. `ids` is the number of user IDs on the node `node`.
    """

    def __init__(
        self,
        root: Path,
        archives: Path,
        in_use: Callable[[], set[Path]] = set,
        ids: int = ALL_IDS,
        node: str = "",
    ) -> None:
        self.root, self.archives = root, archives
        self._in_use, self._ids, self._node = in_use, ids, node
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.pulled = Pulled(root / "pulled")
        self._making_lock = threading.Lock()  # the methods run in several threads
        self._locks: WeakValueDictionary[Path, threading.Lock] = WeakValueDictionary()
        self._read: dict[Path, tuple[tuple[int, int], list[LocalImage]]] = {}
        self._listed: set[Path] | None = None

    def present(self) -> list[LocalImage]:
        """Every image that is present and not removed, once each."""
        return [image for image in self._all() if not self._is_removed(image)]

    def sweep_and_list(self) -> list[LocalImage]:
        """Return `present()`, after a sweep if an archive was removed or replaced since the last call."""
        images = self.present()
        trees = {self.directory(image) for image in images}
        if self._listed is None or self._listed - trees:
            self.sweep()
        self._listed = trees
        return images

    def find(self, reference: str) -> LocalImage | None:
        """Find an image by its id, the digest of its manifest, or its name."""
        return self._among(self.present(), reference)

    def restore(self, reference: str) -> LocalImage | None:
        """Unpack an image whose archive is present, even after `remove`. None if there is no such archive.

        None also for a private image from a backup, because only its registry can admit another pod.
        """
        image = self._among(with_latest_names(self._archived()), reference)
        if image is None or self._is_private(image):
            return None
        self._removed(image).unlink(missing_ok=True)
        self.tree(image)
        return image

    def _is_private(self, image: LocalImage) -> bool:
        has_record = strictpath.exists(self.archives / pullrecords.DIRECTORY / pullrecords.file_of(image.id))
        return has_record and all("@" in name for name in image.references)

    def remove(self, reference: str) -> None:
        """Remove an image. An archive stays, because other nodes may use it."""
        image = self.find(reference)
        if image is not None:
            self._removed(image).parent.mkdir(parents=True, exist_ok=True)
            self._removed(image).touch()
            # The time of an archive may be ahead of the coarse clock of files.
            stamp = max(each.written for each in (image, *self._archived()) if each.id == image.id)
            if stamp > self._removed(image).stat().st_mtime_ns:
                os.utime(self._removed(image), ns=(stamp, stamp))
            self.pulled.forget(image.id)
            self.sweep()

    def add_pulled(self, listed: Listed) -> None:
        """Unpack a pulled image, and give it its name. Raises `RuntimeFailure`, OSError."""
        path = self.directory(listed.image)
        # This goes on if the pull is cancelled, so it keeps the blobs itself.
        with self.pulled.pulling(), self._lock_of(path):
            if not path.exists():
                self._unpack_all(listed.image, path)
            self.pulled.add(listed)

    def sweep(self) -> None:
        """Remove the trees that nothing needs any more. It does not wait for one that is being unpacked."""
        for tree in self._unused():
            lock = self._lock_of(tree.with_suffix(""))
            if not lock.acquire(blocking=False):
                continue
            try:
                if tree in self._unused():  # a container may have taken it meanwhile
                    with contextlib.suppress(OSError):  # the next sweep tries again
                        shutil.rmtree(tree.rename(_unfinished(tree)))  # half a tree must not look complete
            finally:
                lock.release()

    def _unused(self) -> set[Path]:
        in_use = self._in_use()
        trees = {*self.root.glob("sha256-*"), *self.pulled.root.glob("sha256-*")}
        return trees - in_use - {self.directory(image) for image in self.present()}

    def _lock_of(self, tree: Path) -> threading.Lock:
        """The lock for making or removing one tree. It exists while a thread refers to it."""
        with self._making_lock:
            return self._locks.setdefault(tree, threading.Lock())

    def directory(self, image: LocalImage) -> Path:
        """The place of an image's files.

        The id alone would not do. Any image can claim the configuration of another, so each list of layers
        is checked by itself. And an archive that is loaded again is unpacked again, which repairs its tree.
        """
        is_pulled = image.archive == self.pulled.root
        origin = [layer["digest"] for layer in image.layers]
        if not is_pulled:
            origin.append(str(image.written))
        if self._ids != ALL_IDS:  # files of other users belong to root, until the node has more IDs
            origin.append(f"{self._ids} ids")
        mark = hashlib.sha256(" ".join(origin).encode()).hexdigest()[:32]
        parent = self.pulled.root if is_pulled else self.root
        return parent / f"{_directory_name(image)}_{mark}"

    def tree(self, image: LocalImage) -> Path:
        """The image's files. They appear only when complete and checked. Raises `RuntimeFailure`."""
        path = self.directory(image)
        with self._lock_of(path):
            if not path.exists():
                self._unpack_all(image, path)
            return path

    def _unpack_all(self, image: LocalImage, path: Path) -> None:
        unfinished = _unfinished(path)
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.mkdir(parents=True)
        try:
            diff_ids = layout.diff_ids(image.config, len(image.layers))
            with files.opened(image.archive) as opened:
                for layer, diff_id in zip(image.layers, diff_ids, strict=True):
                    with opened.open(layout.blob_path(layer["digest"])) as raw:
                        layers.check_digest(raw, layer["digest"])
                        found = layers.unpack(str(layer["mediaType"]), raw, unfinished)
                    layers.check_diff_id(layer["digest"], found, diff_id)
            unfinished.rename(path)
        except (OSError, BadImage) as error:
            shutil.rmtree(unfinished, ignore_errors=True)
            if isinstance(error, BadImage) and image.archive == self.pulled.root:
                self.pulled.discard_damaged(layer["digest"] for layer in image.layers)
            raise RuntimeFailure(f"failed to unpack image {image.id}: {error}") from error

    def _removed(self, image: LocalImage) -> Path:
        return self.root / "removed" / _directory_name(image)

    def _is_removed(self, image: LocalImage) -> bool:
        """True if the image was removed, and its archive has not been written again since."""
        try:
            return self._removed(image).stat().st_mtime_ns >= image.written
        except FileNotFoundError:
            return False

    def _all(self) -> list[LocalImage]:
        return with_latest_names([*self._archived(), *self.pulled.images()])

    def _archived(self) -> list[LocalImage]:
        known: dict[Path, tuple[tuple[int, int], list[LocalImage]]] = {}
        for path in sorted(self.archives.glob("*.tar")):
            try:
                about = path.stat()
                mark = (about.st_mtime_ns, about.st_size)
                held = self._read.get(path)
                known[path] = held if held and held[0] == mark else (mark, read_archive(path, self._node))
            except (OSError, BadImage) as error:
                log.warning("image archive %s cannot be read: %s", path, error)
        self._read = known
        return [image for _, images in known.values() for image in images]

    @staticmethod
    def _among(images: list[LocalImage], reference: str) -> LocalImage | None:
        for image in images:
            if reference in (image.id, image.digest) or reference.endswith(f"@{image.digest}"):
                return image
        names = ownimages.lookup_order(full_name(reference))
        return next((image for name in names for image in images if name in image.references), None)


def _directory_name(image: LocalImage) -> str:
    return image.id.replace(":", "-")


def _unfinished(tree: Path) -> Path:
    return tree.with_suffix(".part")
