"""Copies objects that versions up to 0.2 stored under other keys than Kubernetes does.

The old keys stay, because older servers still read them during an upgrade, or after its rollback. A marker
is written after each copy. Only what is newer than the marker is copied again, so a deleted object does not
come back. A crash loses nothing, and several servers may copy at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import Final

from apiserver.storage.interface import PREFIX, KeyExists, RevisionMismatch, StorageError, Store, Undecodable
from componentbase.backoff import Backoff

logger = logging.getLogger("apiserver.storage")

PREFIXES: Final = {"ingressclass": "ingressclasses"}  # the old one and the new one


async def copy_all(store: Store) -> None:
    """Returns once etcd has responded, and all that can be read is copied."""
    backoff = Backoff(0.05, 2.0)
    while True:
        try:
            for old, new in PREFIXES.items():
                await _copy(store, PREFIX + old, PREFIX + new)
            return
        except Undecodable as error:  # waiting brings no key, and all other objects must be served
            logger.error("cannot copy an object to its new key", extra={"err": str(error)})
            return
        except StorageError as error:
            logger.warning("cannot use etcd, trying again", extra={"err": str(error)})
            await asyncio.sleep(backoff.next())


async def _copy(store: Store, old: str, new: str) -> None:
    marker_key = f"{old}_copied"
    marker, _ = await store.get(marker_key)
    copied_up_to = marker.revision if marker else 0
    page = await store.list(f"{old}/")
    due = [item for item in page.items if item.revision > copied_up_to]
    for item in due:
        if item.fault:  # a start with the right keys tries again
            logger.error("cannot copy an object to its new key", extra={"err": item.fault})
            return
        await _put_unless_newer(store, new + item.key.removeprefix(old), item.value, item.revision)
    if due:
        await _put_unless_newer(store, marker_key, b"{}", page.revision)


async def _put_unless_newer(store: Store, key: str, value: bytes, revision: int) -> None:
    with contextlib.suppress(KeyExists, RevisionMismatch):  # another server was faster
        current, _ = await store.get(key)
        if current is None:
            await store.create(key, value)
        elif current.revision < revision:
            await store.update(key, value, current.revision)
