"""Asks etcd for its current revision on behalf of many reads at once.

A consistent read needs a revision that covers every write which was acknowledged before the read began. One
query for each read would be correct, but slow. So reads share queries, under one rule:

    A read never joins a query that is already in flight.

etcd may have answered that query before a write that this read's client has seen. The read waits for the
next query, together with all others that arrive meanwhile. Raft's ReadIndex is batched in the same way.

Invariant: at most one query is in flight. Upstream: `GetCurrentResourceVersion`, which does not share.
"""

from __future__ import annotations

import asyncio

from apiserver.storage.interface import StorageError, Store, TimedOut, Unavailable


class RevisionQueries:
    """The queries of one server. `run` must be running."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._in_flight = False
        self._waiting_reads: list[asyncio.Future[int]] = []  # they share the next query
        self._next_query_is_due = asyncio.Event()

    async def fetch_current(self) -> int:
        """A revision that covers every write acknowledged before this call. Raises Unavailable.

        The etcd client limits the time of each query, so callers need no timers of their own.
        """
        if self._in_flight or self._waiting_reads:
            answer: asyncio.Future[int] = asyncio.get_running_loop().create_future()
            self._waiting_reads.append(answer)
            return await answer
        # A read that is alone asks by itself, which saves two switches between tasks.
        try:
            return await self._query_etcd()
        finally:
            if self._waiting_reads:
                self._next_query_is_due.set()

    async def run(self) -> None:
        """Make the shared queries. No read does that itself: if its client left, the others would fail."""
        while True:
            await self._next_query_is_due.wait()
            self._next_query_is_due.clear()
            while self._waiting_reads:
                await self._answer_waiting_reads()

    async def _answer_waiting_reads(self) -> None:
        answers = self._waiting_reads
        self._waiting_reads = []
        try:
            revision = await self._query_etcd()
        except Unavailable as error:
            for answer in answers:
                if not answer.cancelled():
                    answer.set_exception(error)
            return
        for answer in answers:
            if not answer.cancelled():
                answer.set_result(revision)

    async def _query_etcd(self) -> int:
        self._in_flight = True
        try:
            return await self._store.current_revision()
        except StorageError as error:
            failure = TimedOut if isinstance(error, TimedOut) else Unavailable
            raise failure(f"etcd did not confirm its revision: {error}") from error
        finally:
            self._in_flight = False
