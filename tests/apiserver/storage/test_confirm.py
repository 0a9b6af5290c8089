"""Reads that need etcd's revision share queries, but never one that began before them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from apiserver.storage.cacher import Cacher
from apiserver.storage.interface import Unavailable
from tests.apiserver.storage.memory import MemoryStore


class Queried(MemoryStore):
    """A backend whose queries for the revision wait for the test."""

    def __init__(self) -> None:
        super().__init__()
        self.queries: list[asyncio.Future[int]] = []
        self.came = asyncio.Event()

    async def current_revision(self) -> int:
        self.queries.append(asyncio.get_running_loop().create_future())
        self.came.set()
        return await self.queries[-1]

    async def next_query(self) -> asyncio.Future[int]:
        await self.came.wait()
        self.came.clear()
        return self.queries[-1]


@contextlib.asynccontextmanager
async def running(store: Queried) -> AsyncIterator[tuple[Cacher, asyncio.TaskGroup]]:
    """A cacher that runs, and a group for the reads."""
    cacher = Cacher(store, ())
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        task = group.create_task(cacher.run())
        async with asyncio.TaskGroup() as reads:
            yield cacher, reads
        task.cancel()


async def confirmed(cacher: Cacher) -> int:
    """The revision, 0 if etcd gives none."""
    try:
        return await cacher.revisions.fetch_current()
    except Unavailable:
        return 0


def test_reads_during_a_query_share_the_next_one() -> None:
    async def test() -> None:
        store = Queried()
        async with running(store) as (cacher, reads):
            first = reads.create_task(confirmed(cacher))
            query = await store.next_query()
            later = [reads.create_task(confirmed(cacher)) for _ in range(3)]
            await asyncio.sleep(0)
            query.set_result(5)
            (await store.next_query()).set_result(7)
        assert [task.result() for task in (first, *later)] == [5, 7, 7, 7]
        assert len(store.queries) == 2

    asyncio.run(test())


@pytest.mark.parametrize("ends", ["cancelled", "failed"])
def test_a_query_without_a_response_does_not_stop_later_reads(ends: str) -> None:
    async def test() -> None:
        store = Queried()
        async with running(store) as (cacher, reads):
            first = reads.create_task(confirmed(cacher))
            query = await store.next_query()
            later = reads.create_task(confirmed(cacher))
            await asyncio.sleep(0)
            if ends == "cancelled":
                first.cancel()
            else:
                query.set_exception(Unavailable("away"))
            (await store.next_query()).set_result(9)
        assert first.cancelled() or first.result() == 0
        assert later.result() == 9

    asyncio.run(test())


@pytest.mark.parametrize("revision", [7, 0])
def test_a_read_that_gives_up_does_not_harm_those_that_share_its_query(revision: int) -> None:
    async def test() -> None:
        store = Queried()
        async with running(store) as (cacher, reads):
            _, impatient, patient = (reads.create_task(confirmed(cacher)) for _ in range(3))
            (await store.next_query()).set_result(5)
            shared = await store.next_query()
            impatient.cancel()
            if revision:
                shared.set_result(revision)
            else:
                shared.set_exception(Unavailable("away"))
        assert patient.result() == revision

    asyncio.run(test())
