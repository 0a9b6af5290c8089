"""Moves objects that versions up to 0.2 stored under other keys than Kubernetes does.

With two places, each server would miss the objects of the other. A move creates the new key before it deletes
the old one. So a crash loses nothing, and several servers may move at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import Final

from apiserver.storage.interface import PREFIX, KeyExists, RevisionMismatch, StorageError, Store
from componentbase.backoff import Backoff

logger = logging.getLogger("apiserver.storage")

PREFIXES: Final = {"ingressclass": "ingressclasses"}  # the old one and the new one


async def move_all(store: Store) -> None:
    """Returns once etcd has responded, and all that can be read is moved."""
    backoff = Backoff(0.05, 2.0)
    while True:
        try:
            for old, new in PREFIXES.items():
                await _move(store, f"{PREFIX}{old}/", f"{PREFIX}{new}/")
            return
        except StorageError as error:
            logger.warning("cannot use etcd, trying again", extra={"err": str(error)})
            await asyncio.sleep(backoff.next())


async def _move(store: Store, old: str, new: str) -> None:
    for item in (await store.list(old)).items:
        if item.fault:
            logger.error("cannot move an object to its new key", extra={"err": item.fault})
            continue
        with contextlib.suppress(KeyExists):
            await store.create(new + item.key.removeprefix(old), item.value)
        with contextlib.suppress(RevisionMismatch):
            await store.delete(item.key, item.revision)
