"""Limits how many pods start at the same time.

Starting a pod takes some hundred milliseconds of CPU. If 200 pods start at once, all of them finish late, and
the first ones exceed the runtime's deadlines. Cleaning up after a timeout costs more than the start. With
only a few at a time, the last pod is ready no later and the first one much earlier.
"""

from __future__ import annotations

import asyncio
import contextlib
import heapq
from collections.abc import AsyncIterator
from enum import IntEnum

LEAST = 4


class Priority(IntEnum):
    """The order of waiting steps.

    Containers go first, so that pods in progress are finished before new ones.
    """

    CONTAINER = 0
    SANDBOX = 1


def starts_at_once(cpus: int) -> int:
    """The number of pods that may start at once: two for each core, at least `LEAST`. Pure.

    With two, a core still has work while one of them waits for the kernel.
    """
    return max(LEAST, 2 * cpus)


class PrioritySemaphore:
    """A semaphore with priorities: at most `limit` holders; others wait by rank, then in order of arrival."""

    def __init__(self, limit: int) -> None:
        if limit < 1:
            raise ValueError("at least one must be let in")
        self._free = limit
        self._closed = False
        self._arrivals = 0
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []

    @contextlib.asynccontextmanager
    async def slot(self, rank: Priority) -> AsyncIterator[None]:
        """Wait for a slot, and hold it during the block."""
        await self._enter(rank)
        try:
            yield
        finally:
            self._leave()

    def close(self) -> None:
        """Give out no more slots."""
        self._closed = True

    async def _enter(self, rank: Priority) -> None:
        if self._free and not self._closed:
            self._free -= 1
            return
        let_in: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._arrivals += 1
        heapq.heappush(self._waiting, (rank, self._arrivals, let_in))
        try:
            await let_in
        except asyncio.CancelledError:
            if let_in.done() and not let_in.cancelled():
                self._leave()  # admitted and cancelled at the same time: pass the slot on
            raise

    def _leave(self) -> None:
        while self._waiting and not self._closed:
            _, _, let_in = heapq.heappop(self._waiting)
            if not let_in.done():
                let_in.set_result(None)
                return
        self._free += 1
