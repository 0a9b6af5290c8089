"""Read your own writes.

A controller reads its informers' stores, which are a little behind its latest writes. If it acted again too
early, it would create objects twice. `Written` records the writes of each work-queue key and reports when the
store shows them:

- A create or update is observed once the store is complete up to the written resourceVersion.
  A watch delivers in the order of revisions, and a list states its revision.
- A delete is observed once the store no longer has that UID, or has it with a deletionTimestamp.

Neither happens if a restore of etcd has undone the write. So a later list ends each wait too.

Upstream: `ControllerExpectations`, which counts the awaited events and gives up after five minutes, and
`pkg/controller/util/consistency`.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from apimachinery import objects
from apimachinery.objects import AnyObject
from kubeclient.informer import Informer, Write


@dataclass(slots=True)
class _Pending:
    """What the store must show before the next sync of one key."""

    writes: list[Write] = field(default_factory=list)  # creates and updates
    deleted: dict[tuple[str, str], Write] = field(default_factory=dict)  # by uid and store key


class Written:
    """Writes of this process to one resource that its informer does not show yet, by work-queue key."""

    def __init__(self, source: Informer[Any]) -> None:
        self._source = source
        self._pending: dict[str, _Pending] = {}

    def wrote(self, key: str, obj: AnyObject) -> None:
        """Record the API's response to a create or update."""
        pending = self._pending.setdefault(key, _Pending())
        pending.writes.append(self._source.expect(obj))

    def deleted(self, key: str, obj: AnyObject) -> None:
        """Record an accepted delete of this cached object."""
        pending = self._pending.setdefault(key, _Pending())
        pending.deleted[objects.uid(obj), objects.key(obj)] = self._source.expect(obj)

    def settled(self, key: str) -> bool:
        """True when the store shows everything written for `key`."""
        pending = self._pending.get(key)
        if pending is None:
            return True
        pending.writes = [write for write in pending.writes if not self._source.has_seen(write)]
        for (uid, store_key), write in list(pending.deleted.items()):
            if not self._looks_alive(uid, store_key) or self._source.has_listed_since(write):
                del pending.deleted[uid, store_key]
        if pending.writes or pending.deleted:
            return False
        del self._pending[key]
        return True

    def pending_keys(self) -> list[str]:
        return list(self._pending)

    def forget(self, key: str) -> None:
        """Drop the record of a key whose object was deleted."""
        self._pending.pop(key, None)

    def _looks_alive(self, uid: str, store_key: str) -> bool:
        """True if the store still shows the object as it was before we deleted it."""
        cached = self._source.store.get(store_key)
        return cached is not None and objects.uid(cached) == uid and not objects.is_terminating(cached)
