"""Long work shares the event loop: it yields after each slice of time, and other requests go on."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Iterable

SLICE = 0.005  # seconds


async def paced[T](items: Iterable[T]) -> AsyncIterator[T]:
    """The items, with a turn of the loop after each slice. Their collection must not change meanwhile."""
    due = time.perf_counter() + SLICE
    for item in items:
        if time.perf_counter() >= due:
            await asyncio.sleep(0)
            due = time.perf_counter() + SLICE
        yield item
