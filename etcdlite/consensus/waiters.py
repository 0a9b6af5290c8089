"""Callers that wait for a member: for a change of its state, or for an applied index."""

from __future__ import annotations

import asyncio

from componentbase.deadlines import Deadlines
from etcdlite.consensus.errors import DeadlineExceeded


class Waiters:
    """The waiting callers of one member."""

    def __init__(self) -> None:
        self._for_change: list[asyncio.Future[None]] = []
        self.for_index: dict[asyncio.Future[None], int] = {}
        self._index_deadlines = Deadlines(TimeoutError)
        self._applied_index = 0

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
        future: asyncio.Future[None] = self._index_deadlines.loop.create_future()
        self.for_index[future] = index
        self._index_deadlines.add(future, timeout)
        try:
            await future
        except TimeoutError:
            raise DeadlineExceeded(f"index {index} was not applied in time") from None
        finally:
            self._index_deadlines.remove(future)
            del self.for_index[future]

    def changed(self) -> None:
        """Report a change of leader, term, role or membership."""
        waiting, self._for_change = self._for_change, []
        for future in waiting:
            if not future.done():
                future.set_result(None)

    def applied(self, index: int) -> None:
        """Report that the state machine has applied all entries up to `index`."""
        if index == self._applied_index:
            return
        self._applied_index = index
        for future, wanted_index in self.for_index.items():
            if wanted_index <= index and not future.done():
                future.set_result(None)

    def waiting(self) -> list[asyncio.Future[None]]:
        """The futures of all callers."""
        return [*self._for_change, *self.for_index]
