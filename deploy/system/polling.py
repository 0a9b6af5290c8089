"""Repeats a blocking check or action until it succeeds, or until a timeout."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator


def attempts(timeout: float, interval: float) -> Iterator[None]:
    """Yield at once, and then after each pause of `interval` seconds, until `timeout` seconds have passed."""
    deadline = time.monotonic() + timeout
    yield
    while time.monotonic() < deadline:
        time.sleep(interval)
        yield


def wait(is_done: Callable[[], object], timeout: float, interval: float) -> bool:
    """Wait until `is_done` returns a true value. Returns False after the timeout."""
    return any(is_done() for _ in attempts(timeout, interval))


def retry[T](action: Callable[[], T], error: type[Exception], timeout: float, interval: float) -> T:
    """Retry an action while it raises `error`, and return its result. On timeout, raise the last error."""
    for _ in attempts(timeout, interval):
        try:
            return action()
        except error as raised:
            last = raised
    raise last
