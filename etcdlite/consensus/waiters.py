"""Callers that wait for a member: for a change of its state, or for an applied index."""

from __future__ import annotations

import asyncio
import heapq
import itertools

from etcdlite.consensus.errors import DeadlineExceeded


class Waiters:
    """The waiting callers of one member."""

    def __init__(self) -> None:
        self._for_change: list[asyncio.Future[None]] = []
        self._for_index: list[tuple[int, int, asyncio.Future[None]]] = []  # heap by index
        self._order = itertools.count()

    async def change(self, deadline: float | None) -> None:
        """Wait for the next call of `changed`. Raises DeadlineExceeded at `deadline`."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._for_change.append(future)
        try:
            async with asyncio.timeout_at(deadline):
                await future
        except TimeoutError:
            raise DeadlineExceeded("no change in time") from None

    async def index(self, index: int, timeout: float) -> None:
        """Wait until `applied` reports `index`. Raises DeadlineExceeded."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        heapq.heappush(self._for_index, (index, next(self._order), future))
        try:
            async with asyncio.timeout(timeout):
                await future
        except TimeoutError:
            raise DeadlineExceeded(f"index {index} was not applied in time") from None

    def changed(self) -> None:
        """Report a change of leader, term, role or membership."""
        waiting, self._for_change = self._for_change, []
        for future in waiting:
            if not future.done():
                future.set_result(None)

    def applied(self, index: int) -> None:
        """Report that the state machine has applied all entries up to `index`."""
        while self._for_index and self._for_index[0][0] <= index:
            _, _, future = heapq.heappop(self._for_index)
            if not future.done():
                future.set_result(None)

    def waiting(self) -> list[asyncio.Future[None]]:
        """The futures of all callers."""
        return [*self._for_change, *(future for _, _, future in self._for_index)]
