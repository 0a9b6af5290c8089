"""An event loop whose time passes only while it has nothing to do.

It is for tests in which one short timeout must expire and another must not. A busy machine can stop the
process for any time, but no timer fires while a socket is ready. All peers must run on this loop.
"""

from __future__ import annotations

import asyncio
import selectors
from collections.abc import Awaitable, Callable


class _Selector(selectors.DefaultSelector):
    idle = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(timeout)
        if timeout and not ready:
            self.idle += timeout
        return ready


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._counting = _Selector()
        super().__init__(self._counting)

    def time(self) -> float:
        return self._counting.idle


def in_idle_time(test: Callable[[], Awaitable[None]]) -> None:
    """Run a test on such a loop, with a deadline."""
    with asyncio.Runner(loop_factory=_Loop) as runner:
        runner.run(asyncio.wait_for(test(), 60))
