"""Loops that wake together."""

from __future__ import annotations

import asyncio
import inspect

import pytest

from componentbase import virtualtime
from componentbase.clock import until_beat
from componentbase.tasks import Background, forever
from componentbase.virtualtime import VirtualClock


@pytest.mark.parametrize(("now", "seconds"), [(0.0, 2.0), (4.5, 1.5), (5.9, 0.1), (5.999, 2.001)])
def test_the_time_until_the_next_beat(now: float, seconds: float) -> None:
    assert until_beat(now, 2.0) == pytest.approx(seconds)


def test_a_loop_joins_the_beat_after_its_first_step() -> None:
    clock, steps = VirtualClock(), list[float]()

    async def step() -> None:
        steps.append(clock.monotonic())

    async def scenario() -> None:
        async with Background("test") as tasks:
            tasks.spawn("loop", forever("step", step, 1.0, on_beat=True, clock=clock))
            for _ in range(8):
                clock.advance(0.25)
                await clock.settle()

    virtualtime.run(scenario(), clock)
    assert steps == [0.25, 1.0, 2.0]


@pytest.mark.parametrize("late", [False, True])
def test_work_that_never_begins_is_closed(late: bool) -> None:
    """It is cancelled before its first step, or it comes when its owner has stopped."""
    work = asyncio.sleep(0)

    async def main() -> None:
        async with Background("owner") as background:
            if not late:
                background.spawn("work", work)
        if late:
            with pytest.raises(RuntimeError):
                background.spawn("work", work)

    asyncio.run(main())
    assert inspect.getcoroutinestate(work) == inspect.CORO_CLOSED
