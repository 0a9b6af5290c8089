"""Polls for a condition."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from deploy.access.control import HostDown

DEADLINE = 15.0


def eventually(check: Callable[[], Any]) -> Any:
    """Repeat `check` until its result is true, and return it. Fails after a deadline."""
    deadline, last = time.monotonic() + DEADLINE, None
    while time.monotonic() < deadline:
        try:
            if last := check():
                return last
        except (OSError, HostDown) as error:
            last = error
        time.sleep(0.02)
    raise AssertionError(f"did not come true: {last!r}")
