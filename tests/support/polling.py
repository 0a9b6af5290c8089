"""Waits for a condition that no event announces."""

from __future__ import annotations

import asyncio
import inspect
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any


def poll(
    probe: Callable[[], Any],
    timeout: float = 60,
    *,
    what: str = "the condition",
    pause: float = 0.02,
    longest_pause: float = 0,
    ignoring: tuple[type[Exception], ...] = (),
) -> Any:
    """Repeat `probe` until its result is true, and return it. An error in `ignoring` means "not yet".

    With `longest_pause`, the pause grows to a fifth of the time that has passed, up to that limit.
    """
    began = time.monotonic()
    last_error = ""
    while True:
        try:
            if result := probe():
                return result
        except ignoring as error:
            last_error = f"\nlast: {type(error).__name__}: {error}"
        if (waited := time.monotonic() - began) >= timeout:
            raise AssertionError(f"{what}: not within {timeout:g} s{last_error}")
        time.sleep(max(pause, min(waited / 5, longest_pause)))


async def poll_async(probe: Callable[[], Any], timeout: float = 60, *, pause: float = 0.01) -> Any:
    """Poll on an event loop. `probe` may be a coroutine function. Raises TimeoutError."""
    async with asyncio.timeout(timeout):
        while True:
            result = probe()
            if inspect.iscoroutine(result):
                result = await result
            if result:
                return result
            await asyncio.sleep(pause)


def except_for_processes(fake_sleep: Callable[[float], None]) -> Callable[[float], None]:
    """Return a replacement for `time.sleep` with which `subprocess` still waits for its real processes."""
    real_sleep = time.sleep

    def sleep(seconds: float) -> None:
        (real_sleep if sys._getframe(1).f_globals is vars(subprocess) else fake_sleep)(seconds)

    return sleep
