"""A write to the log runs on the event loop only while the disk is fast and little waits."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, cast

import pytest

from etcdlite.consensus.diskwriter import FAST, DiskWriter
from etcdlite.consensus.engine import DiskJob
from etcdlite.raft.node import Write
from etcdlite.raft.types import Entry, EntryKind, HardState, Index, SnapshotMeta, Term


class Disk:
    """A log whose writes take `seconds` of a clock that only they move."""

    def __init__(self) -> None:
        self.now = self.seconds = 0.0

    def append(self, *_: Any) -> None:
        self.now += self.seconds

    def purge(self) -> None: ...


def job(disk: Disk, *sizes: int, marker: SnapshotMeta | None = None) -> DiskJob:
    entries = [
        Entry(Term(1), Index(number), EntryKind.NORMAL, bytes(size)) for number, size in enumerate(sizes, 1)
    ]
    return DiskJob(cast(Any, disk), Write(entries, HardState(), None), marker)


def test_where_writes_run() -> None:
    async def test() -> None:
        disk, loop = Disk(), asyncio.get_running_loop()
        with ThreadPoolExecutor(1) as worker:
            pace = DiskWriter(worker, lambda: disk.now)

            async def write(each: DiskJob) -> None:
                done = loop.create_future()

                def finish(finished: DiskJob, outcome: Callable[[], None]) -> None:
                    assert finished is each
                    outcome()
                    done.set_result(None)

                pace.start(each, finish)
                assert not each.is_logged or not pace.may_run_on_loop(each), (
                    "it never runs at once on the loop"
                )
                await done
                assert each.is_logged

            small = job(disk, 100)
            assert not pace.may_run_on_loop(small), "nothing is known of the disk"
            for _ in range(100):
                await write(job(disk, 100))
            assert pace.may_run_on_loop(small)
            assert pace.may_run_on_loop(job(disk))
            for large in (job(disk, 1, 1, 1), job(disk, 1 << 20), job(disk, 1, marker=SnapshotMeta())):
                assert not pace.may_run_on_loop(large)
            disk.seconds = 5 * FAST
            await write(job(disk, 100))
            assert pace.may_run_on_loop(small), "one hiccup does not matter"
            disk.seconds = 100 * FAST
            await write(job(disk, 100))
            assert not pace.may_run_on_loop(small), "a stall does"
            disk.seconds = 0.0
            for _ in range(100):
                await write(job(disk, 100))
            assert pace.may_run_on_loop(small)

    asyncio.run(test())


def test_an_error_reaches_the_caller_either_way() -> None:
    class Broken(Disk):
        def append(self, *_: Any) -> None:
            raise OSError("broken")

    async def test(average: float) -> None:
        heard = asyncio.get_running_loop().create_future()

        def finish(_: DiskJob, outcome: Callable[[], None]) -> None:
            with pytest.raises(OSError, match="broken"):
                outcome()
            heard.set_result(None)

        with ThreadPoolExecutor(1) as worker:
            pace = DiskWriter(worker)
            pace._average_seconds = average
            pace.start(job(Broken(), 1), finish)
            await heard

    for average in (1.0, 0.0):
        asyncio.run(test(average))
