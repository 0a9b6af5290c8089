"""The frame of a running expression: a list of its cost so far, next check, limit and variables."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from componentbase.cel.timeouts import check_time

COST, CHECK, LIMIT, FIRST = range(4)  # indices in the frame
STRIDE = 64  # the cost between two checks
Frame = list[Any]
Run = Callable[[Frame], Any]


class Exhausted(Exception):
    """The cost limit is exceeded."""


def pay(frame: Frame, cost: int) -> None:
    """Add a cost. Raises Exhausted and OutOfTime."""
    frame[COST] += cost
    if frame[COST] > frame[CHECK]:
        check_limits(frame)


def check_limits(frame: Frame) -> None:
    """Check cost and time, and set the cost at which this happens again."""
    if frame[COST] > frame[LIMIT]:
        raise Exhausted
    check_time()
    frame[CHECK] = min(frame[COST] + STRIDE, frame[LIMIT])
