"""The watch cache of one resource: its objects as they are now, and a log of their recent changes.

Gets and lists read the objects. Watches read the log. Both hold encoded bytes, which can be sent to any
number of clients as they are. `cacher.py` fills one `ResourceCache` for each resource from etcd.

The log is a window that slides over the resource's history. Two numbers describe a place in it:

- A *revision* is etcd's, and clients know it as resourceVersion. All resources share one sequence, so the
  revisions in one log have gaps.
- A *position* counts the events of this log, without gaps. A watcher remembers only its position. So a slow
  client costs no memory: it has no queue that could grow.

    position     0    1  |  2    3    4  |  5 = end_position
    revision    11   14  | 15   23   30  |
               forgotten |    window     |       floor = 14, latest = 30

Invariants:

- The log has every event of this resource after the revision `floor`, in the order of revisions.
- An event keeps its position when older events are forgotten.
- The object of an entry never changes; an update replaces the entry. A list that is being sent therefore
  stays consistent without a copy.
- If the entries change in a way that the log does not tell, `generation` rises. Whoever follows the log must
  then start again from the entries.

This module is pure: it uses no clock, tasks or store. Upstream: `storage/cacher/watch_cache.go`.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Any

import orjson
from sortedcontainers import SortedDict

from apimachinery.objects import Object
from componentbase.orderedset import OrderedSet

LOG_CAPACITY = 4096
"""The number of events that a busy log keeps at least. It holds at most twice as many."""
LOG_BYTES, LOG_LEAST = 24 << 20, 100
"""The same for the replaced objects in those events. This limit never removes the last `LOG_LEAST` events."""
NODE = "spec.nodeName"
"""The one indexed field. Every kubelet lists its own pods, and that must not scan all the others."""
NO_LABELS: Mapping[str, str] = {}


@dataclass(slots=True)
class Entry:
    """One version of one object: its JSON, and the values that selectors compare without decoding it."""

    key: str  # `<namespace>/<name>`, or `<name>` for a kind without namespaces
    namespace: str
    name: str
    revision: int
    # The JSON is in two parts, because the items of a list have no kind and apiVersion.
    head: bytes  # `{"kind":"Pod","apiVersion":"v1",`, shared by all objects of a kind
    rest: bytes  # `"metadata":{...},"spec":{...}}`
    labels: Mapping[str, str]
    fields: Mapping[str, str]
    # Other forms of the object. The first reader that wants one makes it, and leaves it here for the next.
    protobuf: bytes | None = field(default=None, compare=False)
    row: tuple[object, Object] | None = field(default=None, compare=False)  # a Table's row, after its key

    @property
    def data(self) -> bytes:
        """The whole object in JSON."""
        return self.head + self.rest

    def decoded(self) -> Object:
        """A new copy of the object, which the caller may change."""
        obj: Object = orjson.loads(self.data)
        return obj


Filter = Callable[[Entry], bool]
"""The namespace and the selectors of a request, as a function."""


class Event:
    """A change of one object. It has both states, because its type depends on who watches (`type_for`)."""

    __slots__ = ("entry", "frames", "previous", "revision")

    def __init__(self, revision: int, entry: Entry | None, previous: Entry | None) -> None:
        self.revision = revision
        self.entry = entry  # None if the object was deleted
        self.previous = previous  # None if the object was created
        # Encodings that took work, by event type and format. All watchers share them (rest/frames.py).
        self.frames: dict[tuple[str, str], bytes] = {}

    @property
    def size(self) -> int:
        """The bytes that the log keeps for this event. The new state is in the entries or a later event."""
        return len(self.previous.rest) if self.previous is not None else 0

    def type_for(self, accepts: Filter | None) -> str:
        """ADDED, MODIFIED or DELETED for a watcher with this filter; "" if it does not get the event.

        The type says what happened to the watcher's selection, not to the object. When a pod is bound, the
        kubelet of its node sees ADDED, and a watcher of unbound pods sees DELETED.
        """
        is_selected = self.entry is not None and (accepts is None or accepts(self.entry))
        was_selected = self.previous is not None and (accepts is None or accepts(self.previous))
        if is_selected and was_selected:
            return "MODIFIED"
        if is_selected:
            return "ADDED"
        if was_selected:
            return "DELETED"
        return ""

    def object_for(self, event_type: str) -> Object:
        """The object that a watcher gets. For DELETED, that is the last state in its selection."""
        entry = self.previous if event_type == "DELETED" else self.entry
        assert entry is not None
        obj = entry.decoded()
        # A client resumes from the last version that it saw. With the old one, it would get this event again.
        obj["metadata"]["resourceVersion"] = str(self.revision)
        return obj


class ResourceCache:
    """The objects of one resource, and the window of its recent events."""

    def __init__(self, capacity: int = LOG_CAPACITY) -> None:
        # Sorted by key as in etcd, so that either of the two can serve the next page of a list.
        self.entries: SortedDict = SortedDict()
        # Key -> why its stored value cannot be read. Reads, writes and admission look here first, and answer
        # with a 500 if such a key may concern them. The cacher removes a key at its next readable change.
        self.unreadable: dict[str, str] = {}
        self.floor = 0  # the oldest revision that a watch may start from
        self.latest = 0  # the revision of the newest change; a paged list that began later is still current
        self.generation = 0  # 0 until the first list; see the invariants
        self.changes = 0  # rises with every change, so that a reader sees cheaply if its results are stale
        self.converter: Any = None  # a CacheConverter (converter.py), if a webhook converts this kind
        self._capacity = capacity
        self._keys_by_node: dict[str, set[str]] = {}
        self._log: list[Event] = []
        self._log_bytes = 0
        self._first_position = 0  # that of `_log[0]`
        self._listeners: OrderedSet[Callable[[], None]] = OrderedSet()

    # Changing the cache. Only the cacher and its converters do that.

    def reset(self, entries: Mapping[str, Entry], revision: int) -> None:
        """Replace all entries with a list that was read at `revision`."""
        self.entries = SortedDict(entries)
        self._keys_by_node = {}
        for key, entry in entries.items():
            self._update_node_index(key, None, entry)
        # Nobody knows which events lead from the old entries to the new ones, so the history starts here.
        self._first_position += len(self._log)
        self._log = []
        self._log_bytes = 0
        self.floor = revision
        self.latest = revision
        self.generation += 1
        self.changes += 1
        self._notify_listeners()

    def apply(self, key: str, revision: int, entry: Entry | None) -> Event | None:
        """Set `key` to `entry`, or delete it if that is None. Returns the event, if anything has changed."""
        previous: Entry | None = self.entries.get(key)
        if entry is not None:
            self.entries[key] = entry
        elif previous is not None:
            del self.entries[key]
        else:
            return None
        self._update_node_index(key, previous, entry)
        if previous is not None:
            # The log keeps the old entry for minutes, but hardly anyone will want its other forms again.
            previous.protobuf = None
            previous.row = None
        event = Event(revision, entry, previous)
        self._log.append(event)
        self._log_bytes += event.size
        self.latest = revision
        self.changes += 1
        # Removing from the front of a list moves all the rest. So we do it seldom, for many events at once.
        if len(self._log) > 2 * self._capacity:
            self._forget_oldest_events(len(self._log) - self._capacity)
        if self._log_bytes > 2 * LOG_BYTES and len(self._log) > LOG_LEAST:
            sizes = list(accumulate(each.size for each in self._log[:-LOG_LEAST]))
            self._forget_oldest_events(max(1, bisect_right(sizes, self._log_bytes - LOG_BYTES)))
        self._notify_listeners()
        return event

    def mark_unreadable(self, key: str, why: str) -> None:
        """Note that the new value of `key` cannot be decrypted or decoded.

        No event can tell this change. Watches must not skip it in silence, so a new generation closes them.
        """
        self.unreadable[key] = why
        self.generation += 1
        self._notify_listeners()

    def forget_events_up_to(self, revision: int) -> None:
        """Shorten the window. Without this, the events of a quiet resource would hold memory for days."""
        count = self.position_after(revision) - self._first_position
        if count:
            self._forget_oldest_events(count)

    def _forget_oldest_events(self, count: int) -> None:
        # A client that has seen the last forgotten event needs only later ones, so it may still resume.
        self.floor = self._log[count - 1].revision
        self._log_bytes -= sum(event.size for event in self._log[:count])
        del self._log[:count]
        self._first_position += count

    def _update_node_index(self, key: str, previous: Entry | None, entry: Entry | None) -> None:
        old_node = previous.fields.get(NODE) if previous is not None else None
        if old_node:
            self._keys_by_node[old_node].discard(key)
            if not self._keys_by_node[old_node]:
                del self._keys_by_node[old_node]
        new_node = entry.fields.get(NODE) if entry is not None else None
        if new_node:
            self._keys_by_node.setdefault(new_node, set()).add(key)

    # Reading the log, for watches.

    @property
    def end_position(self) -> int:
        """The position that the next event will get. A watcher at this position has seen everything."""
        return self._first_position + len(self._log)

    def position_after(self, revision: int) -> int:
        """The position of the first event after `revision`, which must not be below `floor`."""
        return self._first_position + bisect_right(self._log, revision, key=lambda event: event.revision)

    def has_position(self, position: int) -> bool:
        """True if the window still has all events from `position` on."""
        return position >= self._first_position

    def events_since(self, position: int) -> list[Event] | None:
        """The events from `position` on. None if some are forgotten: the reader was too slow."""
        if not self.has_position(position):
            return None
        return self._log[position - self._first_position :]

    def on_change(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Call `listener` at every change, until the returned function is called."""
        self._listeners.add(listener)
        return lambda: self._listeners.discard(listener)

    def _notify_listeners(self) -> None:
        for listener in self._listeners:
            listener()

    # Reading the objects, for gets and lists.

    def get(self, key: str) -> Entry | None:
        entry: Entry | None = self.entries.get(key)
        return entry

    def scan(self, prefix: str = "", start: str = "") -> Iterator[Entry]:
        """The entries whose keys begin with `prefix` (a namespace), from the key `start` on, in order."""
        keys = self.entries
        if prefix or start:
            first, end = self._find_index_range(prefix, start)
            keys = self.entries.islice(first, end)
        return map(self.entries.__getitem__, keys)  # unlike a loop, this runs no Python code for each entry

    def count(self, prefix: str, start: str) -> int:
        """The number of entries that `scan` would give. A page of a list reports it as remainingItemCount."""
        first, end = self._find_index_range(prefix, start)
        return max(end - first, 0)

    def scan_node(self, node: str, prefix: str = "", start: str = "") -> Iterator[Entry]:
        """Like `scan`, for the pods of one node."""
        keys = sorted(self._keys_by_node.get(node, ()))
        return (self.entries[key] for key in keys if key.startswith(prefix) and key >= start)

    def _find_index_range(self, prefix: str, start: str) -> tuple[int, int]:
        """The index of a scan's first key among all keys, and the index after its last."""
        first = self.entries.bisect_left(start or prefix)
        if not prefix:
            return first, len(self.entries)
        after_prefix = prefix[:-1] + chr(ord(prefix[-1]) + 1)  # all keys below "web/" come before "web0"
        return first, self.entries.bisect_left(after_prefix)


class Follower:
    """A reader of the log inside this server. With it, an index such as RBAC's handles only what changed."""

    def __init__(self, cache: ResourceCache) -> None:
        self.cache = cache
        self._position = 0
        # No cache has these values, so the first call asks for a whole new index.
        self._generation = -1
        self._changes = -1

    @property
    def is_behind(self) -> bool:
        """True if the cache has changed since the last call of `take_new_events`."""
        return self.cache.changes != self._changes or self.cache.generation != self._generation

    def take_new_events(self) -> list[Event] | None:
        """The events since the last call; None if the index must be built again from all entries."""
        events = None
        if self.cache.generation == self._generation:
            events = self.cache.events_since(self._position)
        self._position = self.cache.end_position
        self._generation = self.cache.generation
        self._changes = self.cache.changes
        return events


class Derived[T]:
    """A value for each entry, such as its parsed rules. It is computed again only if its entry changes."""

    def __init__(self, cache: ResourceCache, derive: Callable[[Entry], T]) -> None:
        self._follower = Follower(cache)
        self._derive = derive
        self.values: dict[str, T] = {}

    def update(self) -> set[str]:
        """Bring `values` up to date. Returns the keys that were added, changed or removed."""
        changed_keys = self._take_changed_keys()
        for key in changed_keys:
            entry = self._follower.cache.get(key)
            if entry is None:
                self.values.pop(key, None)
            else:
                self.values[key] = self._derive(entry)
        return changed_keys

    def _take_changed_keys(self) -> set[str]:
        events = self._follower.take_new_events()
        if events is None:  # anything may have come or gone
            return {*self.values, *self._follower.cache.entries}
        keys = set()
        for event in events:
            entry = event.entry or event.previous
            assert entry is not None
            keys.add(entry.key)
        return keys
