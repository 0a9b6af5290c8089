"""In a daemon, timeouts work alike with every version of Python."""

from __future__ import annotations

import asyncio

import pytest

from componentbase import tasks


def test_a_timeout_after_a_failed_task_group_is_no_cancellation() -> None:
    async def fail() -> None:
        raise LookupError

    async def main() -> None:
        with pytest.raises(LookupError):
            await tasks.all_of([fail()])
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await asyncio.Event().wait()
        task = asyncio.current_task()
        assert task is not None
        with pytest.raises(asyncio.CancelledError):
            async with asyncio.timeout(0):
                task.cancel()
                await asyncio.Event().wait()

    assert tasks.run(main) == 0
