"""The loop of the API server's small controllers, which look at all objects of a few kinds in each pass."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable

from apimachinery.scheme import Kind
from apiserver.storage.cacher import Cacher
from componentbase.backoff import Backoff
from componentbase.tasks import wait_at_most


async def follow(cacher: Cacher, kinds: Iterable[Kind], run_pass: Callable[[], Awaitable[bool]]) -> None:
    """Run a pass after every change, until cancelled. One that returns False is repeated with a back-off."""
    await cacher.ready.wait()
    changed = asyncio.Event()
    backoff = Backoff(0.1, 5.0)
    with contextlib.ExitStack() as listeners:
        for kind in kinds:
            listeners.callback(cacher.of(kind).on_change(changed.set))
        while True:
            changed.clear()
            is_complete = await run_pass()
            if is_complete:
                backoff.reset()
            # The back-off of one object does not delay the change of another.
            await wait_at_most(None if is_complete else backoff.next(), changed)
