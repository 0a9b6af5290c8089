"""Compacts etcd's history. Several apiservers share this work.

The method is that of kube-apiserver. The key `compact_rev_key` has the revision at the last turn, and its
version counts the turns. In each turn, one server wins the swap of that key. It compacts up to the revision
that it saw one interval ago, so at least one interval of history remains. The watch cache of every server
forgets events at the same pace.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Protocol

from apiserver.storage.interface import StorageError

logger = logging.getLogger("apiserver.compactor")


class Compactable(Protocol):
    async def claim_compaction_turn(self, seen_turn: int) -> tuple[int, int]: ...
    async def compact(self, revision: int) -> None: ...


async def compact_forever(store: Compactable, interval: float, forget: Callable[[int], None]) -> None:
    """Take a turn every `interval` seconds. Errors are logged; the next turn tries again.

    `forget` gets the revision that this server saw one interval ago, whoever compacts etcd.
    """
    turn, revision = 0, 0
    while True:
        await asyncio.sleep(interval)
        try:
            before, (won, current) = turn, await store.claim_compaction_turn(turn)
            if current < revision:  # etcd was restored, and has lost the revision of the last turn
                revision = 0
            if won == before + 1 and revision:
                await store.compact(revision)
                logger.info("compacted etcd up to revision %d", revision)
            forget(revision)
            turn, revision = won, current
        except StorageError as error:
            logger.warning("compaction turn failed: %s", error)
