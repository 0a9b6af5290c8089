"""Run a coroutine with a deadline, on the same event loop as the daemons."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import uvloop

from tests.support.polling import poll_async


def on_loop(test: Callable[[], Awaitable[None]], seconds: float = 30) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(seconds):
            await test()

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(bounded())


async def eventually(condition: Callable[[], bool], seconds: float = 5.0) -> None:
    """Poll until `condition` is true. For events behind a socket, which cannot be awaited."""
    await poll_async(condition, seconds, pause=0.005)
