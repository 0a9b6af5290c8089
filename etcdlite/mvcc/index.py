"""The index: all keys in order, each with its history (`keyindex`). Pure.

The database is sorted by revision, which suits watches. But reads ask by key, so they take two steps:

    "/pods/a" at revision 6  --index-->  the put of revision 3  --database-->  its value

The index has no values, so it fits into memory. It is not stored: each start builds it from the database.

A range is a half-open interval of keys. All keys with the prefix "/pods/" are ["/pods/", "/pods0"), because
"0" is the byte after "/". That is how the API server lists objects.

Invariants:

* A deleted key stays until its tombstone is compacted, because a read of the past still finds it.
* `_deleted` has exactly the keys whose last change is a tombstone.

Upstream: `treeIndex` in server/storage/mvcc/index.go.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from sortedcontainers import SortedDict, SortedSet

from etcdlite import steps
from etcdlite.mvcc.keyindex import Found, KeyIndex
from etcdlite.mvcc.revision import Revision, main_of
from etcdlite.steps import GLANCE, Budget, Steps

_NO_UPPER_BOUND: Final = b"\0"  # as the end of a range
_KEYS_PER_SEARCH: Final = 256


class KeyVersion(NamedTuple):
    """Create revision and version of a key, as stored with a put."""

    created: int
    version: int


class TreeIndex:
    """All keys, sorted.

    Deleted keys are also kept in a set of their own. So counting a range at the newest revision takes two
    binary searches instead of a walk. Every page of a list needs that count.
    """

    def __init__(self) -> None:
        self._keys: SortedDict = SortedDict()
        self._deleted: SortedSet = SortedSet()
        self._newest = Revision(0)

    def __len__(self) -> int:
        return len(self._keys)

    @property
    def existing(self) -> int:
        """Number of keys that are not deleted."""
        return len(self._keys) - len(self._deleted)

    def find(self, key: bytes) -> KeyIndex | None:
        """The index of one key; None if the key never existed or is completely compacted."""
        history: KeyIndex | None = self._keys.get(key)
        return history

    def _history_to_change(self, key: bytes, at: Revision) -> KeyIndex:
        """The history that gets the change `at`. A new key begins with an empty one."""
        self._newest = at
        history: KeyIndex | None = self._keys.get(key)
        if history is None:
            history = self._keys[key] = KeyIndex(key)
        return history

    def put(self, key: bytes, at: Revision) -> tuple[int, int]:
        """Record a put. Returns the key's create revision and its new version. Revisions must ascend."""
        history = self._history_to_change(key, at)
        if history.generations and history.generations[-1].ended:
            self._deleted.discard(key)
        return history.put(at)

    def restore(self, changes: Iterable[tuple[Revision, bytes, KeyVersion | None]]) -> None:
        """Fill an empty index with ascending revisions, their keys, and versions (None for a delete).

        Sorting all keys once at the end costs a third of inserting each one in order.
        """
        histories: dict[bytes, KeyIndex] = {}
        for at, key, stored_version in changes:
            history = histories.get(key)
            if history is None:
                history = histories[key] = KeyIndex(key)
            if stored_version is None:
                history.tombstone(at)
            else:
                history.restore(at, *stored_version)
            self._newest = at
        # One call of `sorted` would keep all other threads waiting, and so the event loop too.
        in_order = steps.without_pauses(steps.sort(list(histories), Budget()))
        self._keys = SortedDict({key: histories[key] for key in in_order})
        self._deleted = SortedSet()
        for key, history in histories.items():
            if history.generations[-1].ended:
                self._deleted.add(key)

    def clear(self) -> None:
        """Free the keys one by one, so that other threads can run meanwhile."""
        while self._keys:
            self._keys.popitem()
        self._deleted.clear()

    def tombstone(self, key: bytes, at: Revision) -> None:
        """Record a delete."""
        self._deleted.add(key)
        self._history_to_change(key, at).tombstone(at)

    def undo(self, key: bytes) -> None:
        """Forget a key's last change, which has just been recorded."""
        history: KeyIndex = self._keys[key]
        history.undo()
        self._deleted.discard(key)
        if history.empty:
            del self._keys[key]
        elif history.generations[-1].ended:
            self._deleted.add(key)

    def get(self, key: bytes, at: Revision) -> Found | None:
        """One key as of `at`; None if it did not exist then."""
        history: KeyIndex | None = self._keys.get(key)
        return None if history is None else history.get(at)

    def modified(self, key: bytes) -> int:
        """The main revision of a key's last put; 0 if the key does not exist now."""
        history: KeyIndex | None = self._keys.get(key)
        if history is None or history.generations[-1].ended:
            return 0
        return main_of(history.generations[-1].revisions[-1])

    def scan(self, key: bytes, range_end: bytes, at: Revision) -> Iterable[Found | None]:
        """The keys of a range as of `at`, in order. `in_range` explains `range_end`.

        A key that did not exist then gives None, so that the caller can also pause among deleted keys.
        """
        if not range_end:
            return (self.get(key, at),)
        return (history.get(at) for group in self._histories_in_range(key, range_end) for history in group)

    def _histories_in_range(self, key: bytes, range_end: bytes) -> Iterator[list[KeyIndex]]:
        """A few at a time. Each group has a search of its own, so keys may come and go in between."""
        stop = None if range_end == _NO_UPPER_BOUND else range_end
        while True:
            keys = islice(self._keys.irange(key, stop, inclusive=(True, False)), _KEYS_PER_SEARCH)
            group: list[KeyIndex] = list(map(self._keys.__getitem__, keys))
            yield group
            if len(group) < _KEYS_PER_SEARCH:
                return
            key = group[-1].key + b"\0"  # the lowest key after that one

    def count(self, key: bytes, range_end: bytes, at: Revision, budget: Budget) -> Steps[int]:
        """Number of keys in a range that existed at `at`."""
        if not range_end:
            return int(self.get(key, at) is not None)
        if at >= self._newest:
            return _count_in_range(self._keys, key, range_end) - _count_in_range(
                self._deleted, key, range_end
            )
        count = 0
        for group in self._histories_in_range(key, range_end):
            for history in group:
                newest = history.generations[-1]
                # Most keys have not changed since `at`, and need no search.
                unchanged = newest.revisions[-1] <= at
                existed = not newest.ended if unchanged else history.get(at) is not None
                if existed:
                    count += 1
            if budget.spend(keys=GLANCE * len(group)):
                yield
        return count

    def keys(self) -> list[bytes]:
        """All keys in order, deleted ones included."""
        return list(self._keys)

    def compact_key(self, key: bytes, main: int) -> list[tuple[Revision, bool]]:
        """Compact one key, and forget it if nothing is left. An unknown key gives an empty list."""
        history: KeyIndex | None = self._keys.get(key)
        if history is None:
            return []
        dropped = history.compact(main)
        if history.empty:
            del self._keys[key]
            self._deleted.discard(key)
        return dropped


def _count_in_range(keys: SortedDict | SortedSet, key: bytes, range_end: bytes) -> int:
    start: int = keys.bisect_left(key)
    stop: int = len(keys) if range_end == _NO_UPPER_BOUND else keys.bisect_left(range_end)
    return max(stop - start, 0)  # a client may send an end that is below the start


def in_range(candidate: bytes, key: bytes, range_end: bytes) -> bool:
    """True if a key is in [key, range_end).

    An empty end means the key alone; one zero byte means no upper bound.
    """
    if not range_end:
        return candidate == key
    return key <= candidate and (range_end == _NO_UPPER_BOUND or candidate < range_end)
