"""Values that only one object in the cluster may have, such as a Service's cluster IP.

A compare-and-swap guards one key, so it cannot keep two Services from having the same address. The address
is therefore *reserved* by a write of its own, before the object is written.

Invariant: a value is taken before an object has it, and freed only after no object has it. A crash in
between leaks the value, but never gives it out twice. Upstream: `BeginCreate` and its `FinishFunc`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from typing import Protocol

from apimachinery.objects import Object
from apiserver.registry.call import Call

_NOTHING_TO_RESERVE = nullcontext()


class Reservation(Protocol):
    """The values that were taken for one write. At most one of the methods is called."""

    async def commit(self) -> None:
        """The object was written: free the values that only its old state had."""

    async def rollback(self) -> None:
        """The write has failed: free the values that were taken for it."""


class Allocator(Protocol):
    async def reserve(self, new: Object | None, old: Object | None, dry_run: bool) -> Reservation:
        """Take what `new` needs, and fill it in. `old` is None at a creation, and `new` at a deletion."""


class Allocators:
    """The allocators of all kinds, by resource. Only Services have one."""

    def __init__(self, by_resource: Mapping[str, Allocator]) -> None:
        self._by_resource = by_resource

    def reserve(self, call: Call, new: Object, old: Object | None) -> AbstractAsyncContextManager[None]:
        """Take what `new` needs, for the write in the body of the `async with`."""
        allocator = self._by_resource.get(call.kind.group_resource)
        if allocator is None or call.subresource:  # no subresource can change an address or a port
            return _NOTHING_TO_RESERVE
        return _reserved(allocator, call, new, old)

    async def release(self, call: Call, deleted: Object) -> None:
        """Free the values of an object that is gone."""
        allocator = self._by_resource.get(call.kind.group_resource)
        if allocator is not None and not call.dry_run:
            reservation = await allocator.reserve(None, deleted, False)
            await reservation.commit()


@asynccontextmanager
async def _reserved(allocator: Allocator, call: Call, new: Object, old: Object | None) -> AsyncIterator[None]:
    reservation = await allocator.reserve(new, old, call.dry_run)
    try:
        yield
    except BaseException:  # also if the request is cancelled
        if not call.may_be_stored:  # otherwise the object may have the values, and the repair decides later
            await reservation.rollback()
        raise
    await reservation.commit()
