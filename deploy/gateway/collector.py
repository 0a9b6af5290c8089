"""Runs the local registry's garbage collection while no push is in progress.

A client does not upload a layer that it finds in the registry, so that layer must stay until the client has
sent its manifest. The collector therefore waits for a quiet period, and blocks new pushes while it removes
files.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path

from componentbase import filelock
from deploy.gateway import garbage
from deploy.images.usage import Unknown

log = logging.getLogger(__name__)

QUIET = 60.0  # seconds without a push before a collection
PERIOD = 3600.0  # seconds between collections if nothing is pushed; pods can release an image at any time


class Pushes:
    """Tracks the requests that can be part of a push or a deletion."""

    def __init__(self) -> None:
        self.gate = asyncio.Lock()  # new requests wait while the collector holds this lock
        self.finished = asyncio.Event()
        self._running = 0

    @contextlib.asynccontextmanager
    async def request(self) -> AsyncIterator[None]:
        """Count the block as a running push or delete request."""
        async with self.gate:
            self._running += 1
        try:
            yield
        finally:
            self._running -= 1
            self.finished.set()

    @property
    def is_quiet(self) -> bool:
        """True if no request has run since `finished` was cleared."""
        return not self._running and not self.finished.is_set()


class Collector:
    """Collects the garbage in the local registry's `storage` folder.

    `needed` returns the digests that this cluster's workloads use (`usage.needed`). `loaded` is the folder of
    loaded images, which a backup keeps locked while it copies the registry.
    """

    def __init__(self, storage: Path, loaded: Path, pushes: Pushes, needed: Callable[[], set[str]]) -> None:
        self._storage, self._loaded, self._pushes, self._needed = storage, loaded, pushes, needed

    async def step(self) -> None:
        """Collect garbage after a quiet period, and then wait until the next collection is due."""
        self._pushes.finished.clear()
        await asyncio.sleep(QUIET)
        try:
            if not await self.maybe_collect():
                return
        except (Unknown, ValueError) as error:
            log.warning("cannot remove replaced images from the local registry yet: %s", error)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PERIOD):
                await self._pushes.finished.wait()

    async def maybe_collect(self) -> bool:
        """Remove the registry's garbage. Returns False if a push or a backup is in the way.

        Raises Unknown, OSError, or ValueError if a manifest is damaged.
        """
        if not self._pushes.is_quiet:
            return False
        contents = await asyncio.to_thread(garbage.scan, self._storage)
        if not garbage.find(contents, set(), time.time()):
            return True
        found = garbage.find(contents, await asyncio.to_thread(self._needed), time.time())
        async with self._pushes.gate:
            return self._pushes.is_quiet and await asyncio.to_thread(self._maybe_remove, contents, found)

    def _maybe_remove(self, contents: garbage.Contents, found: garbage.Garbage) -> bool:
        try:
            with filelock.locked(self._loaded):
                garbage.remove(self._storage, contents, found)
        except filelock.InUse:
            return False
        if found:
            log.info("freed replaced images in the local registry", extra={"blobs": len(found.blobs)})
        return True
