"""`hardway load`: copies images from an archive, a folder or a container tool to the workers."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from componentbase import failures
from deploy.access.goals import Reporter
from deploy.advice import hardway
from deploy.images import cleanup, folder, nodes, sources, stored
from deploy.images.cleanup import Workers
from deploy.images.delivery import TIMEOUT, Delivery, Patience, Progress, retry_on_all
from deploy.images.errors import LoadError
from ociimage import layers
from ociimage.errors import BadImage
from ociimage.layout import Image, read_images, standalone
from ociimage.reference import full_name, parse

LATEST = "if they are online, nodes pull this tag from a registry, unless the pod sets imagePullPolicy"


def named(images: Sequence[Image], name: str | None) -> list[Image]:
    """Return the images with their final names. Raises LoadError.

    Each image also gets a name with its digest, which keeps it pinned after its tag has moved.
    """
    if name is not None:
        if len(images) != 1:
            raise LoadError(f"--as: cannot give one name to the {len(images)} images in this source")
        images = [replace(images[0], references=(full_name(name),))]
    for image in images:
        if not image.references:
            raise LoadError("the image has no name: give it one with --as NAME:TAG")
        for reference in image.references:
            try:
                parse(reference)
            except BadImage as error:
                raise LoadError(f"{reference!r} is not a valid image name: {error}") from error
    return [replace(image, pins=image.pins or (image.digest,)) for image in images]


def also_called(image: Image, asked: str) -> Image:
    """Add the name that the user asked for to the image's names.

    For example, podman stores `web:1` as `localhost/web:1`, but pods refer to it as `web:1`.
    """
    name = full_name(asked)
    return (
        image
        if "@" in name or name in image.references
        else replace(image, references=(name, *image.references))
    )


class Loader:
    """Loads images into one cluster, whose archives are in `directory`. `only` limits them to some nodes.

    `turn` locks the cluster, and yields the workers that it has by then, which take the place of `workers`.
    """

    def __init__(
        self,
        directory: Path,
        workers: Workers,
        *,
        only: Collection[str] = (),
        timeout: float = TIMEOUT,
        turn: Callable[[], contextlib.AbstractContextManager[Workers]] | None = None,
    ) -> None:
        self._directory, self._workers = directory, workers
        self._turn = turn or (lambda: contextlib.nullcontext(workers))
        self._only, self._timeout = frozenset(only), timeout
        self._progress = Progress(Reporter())

    def run_command(self, arguments: argparse.Namespace, *, any_tag: bool = False) -> int:
        """Run `hardway load` with the parsed arguments, and return its exit code. Raises LoadError."""
        if arguments.action == "remove":
            return self.remove(arguments.images)
        plan = folder.planned(**{name: getattr(arguments, name) for name in folder.OPTIONS})
        return self.run(arguments.images, arguments.name_as, plan and replace(plan, any_tag=any_tag))

    @contextlib.contextmanager
    def _changing(self, pruned: Collection[str] = ()) -> Iterator[None]:
        """Lock the cluster and the archives during the block, and then call `cleanup.free_loaded`."""
        on_wait = partial(self._progress.step, "waiting for another load to finish")
        with self._turn() as self._workers, stored.alone(self._directory, on_wait):
            yield
            cleanup.free_loaded(self._directory, self._workers, self._progress.step, pruned)

    def remove(self, wanted: Sequence[str], pruned: Collection[str] = ()) -> int:
        """Remove loaded images from the cluster and its workers. Returns 1 if any removal failed, else 0.

        `pruned` has the digests of versions that only the workers have.
        """
        failed = 0
        with self._changing(pruned):
            for name in dict.fromkeys(map(full_name, wanted)):
                try:
                    self._remove(name)
                except (LoadError, BadImage) as error:
                    failed = 1
                    self._progress.step(f"NOT REMOVED  {name}: {error}")
        return failed

    def _remove(self, name: str) -> None:
        """Remove an image name, from the workers first, so that a retry is possible if a worker fails."""
        archives = stored.current(self._directory)
        if not any(name in archive.references for archive in archives):
            raise LoadError(f"it is not loaded; `{hardway('load --list')}` shows the names")
        pins = {pin for archive in archives for pin in archive.pinned}
        pins_in_use = {pin for archive in archives for pin in archive.pins_without(name)}
        remove = partial(nodes.remove_loaded, names={name, *(pins - pins_in_use)})
        retry_on_all(self._patient_workers(), remove)
        stored.remove(self._directory, name)
        self._progress.step(f"{name}: removed")

    def run(self, wanted: Sequence[str], name: str | None, plan: folder.Plan | None = None) -> int:
        """Load the images, or build one from a folder with `plan`. Returns 1 if any load failed, else 0."""
        if name is not None and len(wanted) != 1:
            raise LoadError("--as: cannot give one name to several images")
        failed = 0
        for source in wanted:
            title = "standard input" if source == sources.STDIN else source
            try:
                self._load(source, title, name, plan)
            except (LoadError, BadImage) as error:
                failed = 1
                self._progress.step(f"NOT LOADED  {title}: {failures.explain(error, (LoadError, BadImage))}")
        return failed

    def _load(self, source: str, title: str, name: str | None, plan: folder.Plan | None) -> None:
        def count(number: int) -> None:
            self._progress.count(number, f"reading {title}")

        with contextlib.ExitStack() as locks, contextlib.ExitStack() as reading:
            if plan is not None:
                locks.enter_context(self._changing())  # its base may be a loaded image
                built = folder.built(Path(source), plan, self._directory, self._progress.step)
                found = named([reading.enter_context(built)], name)
            else:
                # Reading a pipe can take long, so other commands may change the cluster until it has ended.
                self._directory.mkdir(parents=True, exist_ok=True)
                files = reading.enter_context(sources.opened(source, self._directory, count))
                found = named(list(map(standalone, read_images(files))), name)
                found = [also_called(image, source) for image in found] if sources.is_name(source) else found
                locks.enter_context(self._changing())
            self._store_and_deliver(found, count, reading.close)

    def _store_and_deliver(
        self, images: Sequence[Image], count: Callable[[int], None], free_source: Callable[[], None]
    ) -> None:
        before = set(self._directory.glob(stored.PATTERN))
        deliveries: list[Delivery] = []
        try:
            for layer in (each for image in images for each in image.layers if self._workers.embedded):
                layers.check_kind(layer.descriptor["mediaType"])
            archives = [
                stored.keep(replace(image, nodes=self._only), self._directory, count) for image in images
            ]
            free_source()  # the workers may need its space
            for archive in archives:
                receivers = [each for each in self._patient_workers() if archive.is_for(each.worker.host)]
                deliveries.append(Delivery(archive, receivers, self._progress))
                self._deliver(deliveries[-1])
        except BaseException:
            # Keep archives that reached a worker, because pods may be running them and a backup needs them.
            in_use = {each.archive.path for each in deliveries if each.holders}
            for path in set(self._directory.glob(stored.PATTERN)) - before - in_use:
                path.unlink(missing_ok=True)
            raise

    def _patient_workers(self) -> list[Patience]:
        return [Patience(worker, self._progress, self._timeout) for worker in self._workers.reached]

    def _deliver(self, delivery: Delivery) -> None:
        """Import an archive on its workers. Raises LoadError if that fails on any of them."""
        title = delivery.archive.references[0]
        if self._workers.embedded:
            holders = f"loaded on {', '.join(sorted(self._only))}" if self._only else "all workers have it"
            self._progress.step(f"{title}: {holders}")
            return
        delivery.run()
        problems = "; ".join(delivery.problems)
        if problems and delivery.holders:
            raise LoadError(
                f"{problems}. The cluster keeps {title}, because it is on {', '.join(delivery.holders)}. "
                "Repeat this command for the other workers, or remove the image with --remove"
            )
        if problems:
            raise LoadError(problems)
        if any(name.endswith(":latest") for name in delivery.archive.references):
            self._progress.step(f"{title}: {LATEST}")
