"""Finds out if etcd was restored from a snapshot while this server ran.

A restored etcd gives out the revisions after its snapshot a second time, for other writes:

    the cache has seen    ... 40  41  42  43
    etcd now has          ... 40  41' 42' 43' 44'      restored from a snapshot of revision 40

A watch that resumes at 44 gets no error, and the cache would keep 41 to 43 for ever. Nothing in etcd's
protocol announces a restore, but each one breaks the watch. So every new watch looks for three signs:

1. The cluster has another ID. A restore with the old names and addresses keeps the ID.
2. etcd's revision is below the cache's. New writes soon hide that.
3. At the cache's revision, etcd has other values for the keys that changed last. A restore loses the end of
   the history, so these few keys show it, and the check costs the same in a cluster of any size.

Upstream has no such check. Its caches stay stale until a restart, unless the restore had `--mark-compacted`.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Iterable

from apiserver.storage.interface import PREFIX, Change, Page, Store
from componentbase.tasks import all_of

COMPARED_CHANGES = 16  # one is too few: a periodic write may get the same revision and bytes again
EMPTY_PREFIX = f"{PREFIX}health/"


class Restored(Exception):
    """etcd no longer has the history that filled the cache. The text names the sign."""


class RestoreDetector:
    """Remembers the end of the history that one list and the watch after it have brought."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._cluster_id = 0
        self._last_changes: deque[Change] = deque(maxlen=COMPARED_CHANGES)  # the oldest first

    def note_page(self, page: Page) -> None:
        """Keep the newest objects of the list, since a restore may come before the first event."""
        self._cluster_id = page.cluster_id
        changes = [Change(item.key, item.value, item.revision, item.fault) for item in page.items]
        changes += self._last_changes
        newest = heapq.nlargest(COMPARED_CHANGES, changes, key=lambda change: change.revision)
        self._last_changes.clear()
        self._last_changes.extend(reversed(newest))

    def note_changes(self, changes: Iterable[Change]) -> None:
        for change in changes:
            if change.key.startswith(PREFIX):  # the watch leaves out the values of other keys
                self._last_changes.append(change)

    async def check(self, revision: int) -> None:
        """Raises Restored if etcd's history up to `revision` is not the noted one, and StorageError."""
        current = await self._store.list(EMPTY_PREFIX, limit=1)
        if current.cluster_id != self._cluster_id:
            raise Restored(f"its cluster ID changed from {self._cluster_id:x} to {current.cluster_id:x}")
        if current.revision < revision:
            raise Restored(describe_fall(revision, current.revision))
        last_by_key = {change.key: change for change in self._last_changes}
        await all_of(self._check_key(change, revision) for change in last_by_key.values())

    async def _check_key(self, change: Change, revision: int) -> None:
        page = await self._store.list(change.key, limit=1, revision=revision)
        if not _shows_change(page, change):
            raise Restored(f"it has lost the change of {change.key} at revision {change.revision}")


def describe_fall(old_revision: int, new_revision: int) -> str:
    return f"its revision went back from {old_revision} to {new_revision}"


def _shows_change(page: Page, change: Change) -> bool:
    """True if a page that begins at the key of `change` has that key as the change left it."""
    if not page.items or page.items[0].key != change.key:
        return change.value is None
    stored = page.items[0]
    if stored.revision != change.revision:
        return False
    if stored.fault or change.fault:  # without the encryption key, only the revision can be compared
        return True
    return stored.value == change.value
