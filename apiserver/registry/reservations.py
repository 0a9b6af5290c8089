"""Values that only one object in the cluster may have, such as a Service's cluster IP.

A compare-and-swap guards one key, so it cannot keep two Services from having the same address. The address
is therefore *reserved* by a write of its own, before the object is written.

Invariant: a value is taken before an object has it, and freed only after no object has it. A crash in
between leaks the value, but never gives it out twice. Upstream: `BeginCreate` and its `FinishFunc`.
"""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Protocol

from apimachinery.objects import Object


class Reservation(Protocol):
    """The values that were taken for one write. Exactly one of the methods is called."""

    async def commit(self) -> None:
        """The object was written: free the values that only its old state had."""

    async def rollback(self) -> None:
        """The write has failed: free the values that were taken for it."""


class Allocator(Protocol):
    async def reserve(self, new: Object | None, old: Object | None, dry_run: bool) -> Reservation:
        """Take what `new` needs, and fill it in. `old` is None at a creation, and `new` at a deletion."""


async def commit_or_roll_back(reservation: Reservation, write: Awaitable[Object]) -> Object:
    """Run a write, and end its reservation by the outcome."""
    try:
        written = await write
    except BaseException:  # also if the request is cancelled
        await reservation.rollback()
        raise
    await reservation.commit()
    return written
