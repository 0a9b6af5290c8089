"""Frees the space of the images that clients have deleted from the local registry.

A client does not upload a layer that it finds in the registry, so that layer must stay until the client has
sent its manifest. The collector therefore waits for a quiet period, unless `hardway load --prune` asks for a
collection. It blocks new pushes while it works, so a push never loses a layer without failing.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator
from pathlib import Path

from componentbase import filelock
from componentbase.tasks import wait_at_most
from deploy.gateway import garbage

log = logging.getLogger(__name__)

QUIET = 60.0  # seconds without a push before a collection
PERIOD = garbage.ORPHAN_AGE  # seconds between collections if nothing is pushed
PATIENCE = 30.0  # seconds that a requested collection waits for a push or a backup to end
POLL = 0.1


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
    def is_idle(self) -> bool:
        """True if no request is running."""
        return not self._running


class Collector:
    """Collects the garbage in the local registry's `storage` folder.

    `loaded` is the folder of loaded images, which a backup keeps locked while it copies the registry.
    """

    def __init__(self, storage: Path, loaded: Path) -> None:
        self._storage, self._loaded = storage, loaded
        self.pushes = Pushes()

    async def step(self) -> None:
        """Collect garbage after a quiet period, and then wait until the next collection is due."""
        self.pushes.finished.clear()
        await asyncio.sleep(QUIET)
        try:
            if self.pushes.finished.is_set() or not await self.maybe_collect():
                return
        except ValueError as error:
            log.warning("cannot free deleted images in the local registry: %s", error)
        await wait_at_most(PERIOD, self.pushes.finished)

    async def collect_soon(self) -> bool:
        """Call `maybe_collect` until it succeeds. Returns False after PATIENCE seconds."""
        deadline = time.monotonic() + PATIENCE
        while not await self.maybe_collect():
            if time.monotonic() >= deadline:
                return False
            await asyncio.sleep(POLL)
        return True

    async def maybe_collect(self) -> bool:
        """Remove the registry's garbage. Returns False if a push or a backup is in the way.

        Raises OSError, or ValueError if a manifest is damaged.
        """
        async with self.pushes.gate:
            return self.pushes.is_idle and await asyncio.to_thread(self._maybe_remove)

    def _maybe_remove(self) -> bool:
        contents = garbage.scan(self._storage)
        if found := garbage.find(contents, time.time()):
            try:
                with filelock.locked(self._loaded):
                    garbage.remove(self._storage, contents, found)
            except filelock.InUse:
                return False
            log.info("freed deleted images in the local registry", extra={"blobs": len(found.blobs)})
        return True
