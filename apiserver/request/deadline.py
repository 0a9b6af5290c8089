"""The deadline of the running request, for the servers that it calls. `rest/chain.py` enforces it."""

from __future__ import annotations

import math
import time
from contextvars import ContextVar

DEADLINE: ContextVar[float] = ContextVar("deadline", default=math.inf)  # monotonic time


def at_most(seconds: int) -> int:
    """`seconds`, or the request's remaining time if that is less. It is rounded up."""
    return max(math.ceil(min(seconds, DEADLINE.get() - time.monotonic())), 1)


def is_ahead() -> bool:
    """True if a request with a deadline is running, and has time left."""
    return time.monotonic() < DEADLINE.get() < math.inf
