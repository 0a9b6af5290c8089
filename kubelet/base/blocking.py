"""Runs calls that may never return, such as those on a file system whose server is gone.

The event loop's pool has few threads, and a few such calls would stop the whole kubelet.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from componentbase.tasks import deadline


async def in_own_thread[Result](work: Callable[..., Result], *arguments: object) -> Result:
    """Run work that takes minutes, or that leaves its thread in another namespace.

    A few long calls would fill the pool of `asyncio.to_thread`, and stop all others.
    """
    thread = ThreadPoolExecutor(1)
    try:
        return await asyncio.get_running_loop().run_in_executor(thread, work, *arguments)
    finally:
        thread.shutdown(wait=False)


class BlockingCalls:
    """Each call has a thread of its own, which outlives a caller that gives up after `seconds`.

    A pod has one call with each name at a time, so threads do not pile up. A second caller gets its result.
    """

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._running: dict[tuple[str, str], tuple[Future[Any], float]] = {}

    async def call[Result](self, uid: str, name: str, work: Callable[[], Result]) -> Result:
        """The result of `work`. Raises its errors, and TimeoutError."""
        self._running = {key: call for key, call in self._running.items() if not call[0].done()}
        if (uid, name) not in self._running:
            future: Future[Result] = Future()
            future.set_running_or_notify_cancel()
            threading.Thread(target=_fulfil, args=(future, work), name=name, daemon=True).start()
            self._running[uid, name] = future, time.monotonic() + self._seconds
        future, until = self._running[uid, name]
        if time.monotonic() > until:
            raise TimeoutError(f"{name}: no result within {self._seconds:g}s")
        async with deadline(self._seconds, name):
            return await asyncio.wrap_future(future)

    def is_busy(self, uid: str) -> bool:
        """True while a call for this pod runs."""
        return any(owner == uid and not future.done() for (owner, _), (future, _) in self._running.items())


def _fulfil[Result](future: Future[Result], work: Callable[[], Result]) -> None:
    try:
        future.set_result(work())
    except BaseException as error:
        future.set_exception(error)
