"""Read your own writes.

A controller reads its informers' stores, which are a little behind its latest writes. If it acted again too
early, it would create objects twice. `Written` records the writes of each work-queue key and reports when the
store shows them:

- A create or update is observed once the store is complete up to the written resourceVersion.
  A watch delivers in the order of revisions, and a list states its revision.
- A delete is observed once the store no longer has that UID, or has it with a deletionTimestamp.

Both happen as long as the informer makes progress, so no record needs to expire.

Upstream: `ControllerExpectations`, which counts the awaited events and gives up after five minutes, and
`pkg/controller/util/consistency`.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Protocol

from apimachinery import objects
from apimachinery.objects import AnyObject, Object


class Reader(Protocol):
    """The part of an informer's store that this module needs."""

    def get(self, key: str, /) -> Object | None: ...


class Source(Protocol):
    """The part of an informer that this module needs."""

    @property
    def store(self) -> Reader: ...

    @property
    def resource_version(self) -> str:
        """The version up to which the store is complete."""
        ...


@dataclass(slots=True)
class _Pending:
    """What the store must show before the next sync of one key."""

    revision: int = 0  # of the newest create or update
    deleted: dict[str, str] = field(default_factory=dict)  # uid -> store key


class Written:
    """Writes of this process to one resource that its informer does not show yet, by work-queue key."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._pending: dict[str, _Pending] = {}

    def wrote(self, key: str, obj: AnyObject) -> None:
        """Record the API's response to a create or update."""
        pending = self._pending.setdefault(key, _Pending())
        pending.revision = max(pending.revision, objects.revision_of(obj))

    def deleted(self, key: str, obj: AnyObject) -> None:
        """Record an accepted delete of this cached object."""
        pending = self._pending.setdefault(key, _Pending())
        pending.deleted[objects.uid(obj)] = objects.key(obj)

    def settled(self, key: str) -> bool:
        """True when the store shows everything written for `key`."""
        pending = self._pending.get(key)
        if pending is None:
            return True
        pending.deleted = {
            uid: store_key for uid, store_key in pending.deleted.items() if self._looks_alive(uid, store_key)
        }
        if pending.deleted:
            return False
        if pending.revision > int(self._source.resource_version or 0):
            return False
        del self._pending[key]
        return True

    def forget(self, key: str) -> None:
        """Drop the record of a key whose object was deleted."""
        self._pending.pop(key, None)

    def _looks_alive(self, uid: str, store_key: str) -> bool:
        """True if the store still shows the object as it was before we deleted it."""
        cached = self._source.store.get(store_key)
        return cached is not None and objects.uid(cached) == uid and not objects.is_terminating(cached)
