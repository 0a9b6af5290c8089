"""A set that keeps the order of insertion.

A plain set orders connections, tasks and callbacks by their addresses in memory. A daemon that walks such a
set acts in another order in each run, and a simulated failure would not replay.
"""

from __future__ import annotations


class OrderedSet[T](dict[T, None]):
    """A dict without values, so that `in`, `len` and iteration keep their speed."""

    __slots__ = ()

    def add(self, item: T) -> None:
        self[item] = None

    def discard(self, item: T) -> None:
        self.pop(item, None)
