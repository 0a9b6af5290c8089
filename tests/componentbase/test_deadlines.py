"""Many deadlines share one timer."""

from __future__ import annotations

import asyncio

import pytest

from componentbase.deadlines import Deadlines


def test_only_expired_waits_fail_whatever_their_order() -> None:
    async def test() -> None:
        deadlines = Deadlines(LookupError)
        late, second, first, removed, done = [asyncio.get_running_loop().create_future() for _ in range(5)]
        for future, seconds in ((late, 3600), (second, 0.005), (first, 0), (removed, 0), (done, 0)):
            deadlines.add(future, seconds)
        deadlines.remove(removed)
        done.set_result(1)
        for future in (first, second):
            with pytest.raises(LookupError):
                await asyncio.wait_for(future, 60)
        assert (late.done(), removed.done(), done.result()) == (False, False, 1)

    asyncio.run(test())
