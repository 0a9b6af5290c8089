"""Long work in short steps, so that it does not stop Raft. Pure.

A member has one event loop. While that lists 100,000 keys, no heartbeat leaves, and the followers elect
another leader. So all work that grows with the data is a generator, which yields where it may pause:

    for key in keys:
        ...
        if budget.spend(len(value)):
            yield

Its owner takes one step in each turn of the loop. A small request ends within its first step, and never
waits. The budget counts work and not time, so a simulation can repeat every pause.

etcd needs none of this, because Go interrupts a goroutine that runs for long.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Generator, Iterable, Sequence
from typing import Any, Final

type Steps[T] = Generator[None, None, T]

KEYS_PER_STEP: Final = 500  # a few milliseconds
GLANCE: Final = 0.1  # the cost of looking at a key, compared with reading or changing it
_BYTES_PER_KEY: Final = 4096  # to copy these costs about as much as one key
LARGE_BYTES: Final = 1 << 20  # more is not copied at once


class Budget:
    """The work that is left for the current step. All parts of one job share it."""

    __slots__ = ("_left",)

    def __init__(self, first_step: float = 1.0) -> None:
        """`first_step` is the length of the first step, as a share of a full one."""
        self._left = first_step * KEYS_PER_STEP

    def spend(self, size: int = 0, keys: float = 1.0) -> bool:
        """Count the work on `keys` keys with `size` bytes. True if the step is over: the caller yields."""
        self._left -= keys + size / _BYTES_PER_KEY
        if self._left > 0:
            return False
        self._left = KEYS_PER_STEP
        return True


def take_step(steps: Steps[Any]) -> bool:
    """Run up to the next pause. False if the work has ended instead."""
    for _ in steps:
        return True
    return False


def without_pauses[T](steps: Steps[T]) -> T:
    """Run all steps now, and return the result. This is for a thread, or for a member that starts."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result


def join(parts: Iterable[bytes], budget: Budget) -> Steps[bytes]:
    """Like `b"".join`."""
    joined = io.BytesIO()
    for part in parts:
        for start in range(0, len(part), LARGE_BYTES):
            size = joined.write(part[start : start + LARGE_BYTES])
            if budget.spend(size, GLANCE):
                yield
    return joined.getvalue()  # this makes no copy


def sort[T](
    items: Sequence[T], budget: Budget, key: Callable[[T], Any] | None = None, *, reverse: bool = False
) -> Steps[list[T]]:
    """Like `sorted`, as a merge sort. Python's own sort merges two sorted runs in one fast pass."""
    run: list[Any]
    if len(items) <= KEYS_PER_STEP:
        run = list(items)
    else:
        middle = len(items) // 2
        run = yield from sort(items[:middle], budget, key, reverse=reverse)
        run += yield from sort(items[middle:], budget, key, reverse=reverse)
    run.sort(key=key, reverse=reverse)
    if budget.spend(keys=GLANCE * len(run)):
        yield
    return run
