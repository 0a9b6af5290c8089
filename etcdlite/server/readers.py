"""Runs clients' reads in steps (`etcdlite/steps.py`), each at the revision at which it began.

Invariants:

* Reads that have paused take turns. However many there are, a turn of the loop has one step of one of them.
* A compaction deletes nothing that a paused read can still ask for. Newer reads are refused at once, so it
  does not wait for ever.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from etcdlite.mvcc.store import Store, View
from etcdlite.steps import Budget, Steps

_FIRST_STEP: Final = 0.1  # it waits for no turn, and many reads can arrive together


class Readers:
    """The reads that are in progress at one member."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._paused: list[View] = []
        self._turn = asyncio.Lock()
        self._pause_ended = asyncio.Event()

    async def run[T](self, read: Callable[[View, Budget], Steps[T]]) -> T:
        """The result of `read`. If a leader's snapshot replaces the store meanwhile, it begins again."""
        while True:
            view, index = self._store.view(), self._store.index
            steps = read(view, Budget(_FIRST_STEP))
            try:
                while index is self._store.index:
                    next(steps)
                    await self._pause(view)
            except StopIteration as end:
                result: T = end.value
                return result

    async def _pause(self, view: View) -> None:
        self._paused.append(view)
        try:
            async with self._turn:
                await asyncio.sleep(0)
        finally:
            self._paused.remove(view)
            self._pause_ended.set()

    async def wait_for_older(self) -> None:
        """Wait for the end of all reads that began before the last compaction."""
        while any(view.compacted < self._store.compacted for view in self._paused):
            self._pause_ended.clear()
            await self._pause_ended.wait()
