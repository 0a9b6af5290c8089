"""Delivers each new event to the watches that it concerns, without waking their tasks.

A cluster has thousands of watches, and most care for few events: each kubelet watches only its own pods. To
wake every task for every event would cost more than the write itself. Two ideas avoid that:

- A watcher that has sent everything goes to *sleep* at the `Dispatcher` of its resource, which then writes
  new events straight to its connection. Only if that fails is the watcher woken, to read the log by itself.
- Sleepers are indexed by their *topic*: one value that their selection demands, such as the name of a node.
  An event costs nothing for the sleepers of other topics.

Invariants:

- Either its task or the dispatcher writes for a watcher, never both. So events stay in order.
- All sleepers of a dispatcher have got the events before its position. One that leaves takes this position
  along, so it misses no event and gets none twice.
- A topic only rules events out. The watcher still applies its whole selection to the others.

Upstream: `dispatchEvent` and `indexedWatchers` in `storage/cacher/cacher.go`.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Container, Iterable, Iterator
from typing import Any, NamedTuple, Protocol

from apimachinery import selectors
from apiserver.request.options import ListOptions
from apiserver.storage.watchcache import Entry, Event, ResourceCache
from componentbase.orderedset import OrderedSet

NAME = "metadata.name"
NAMESPACE = "metadata.namespace"


class Attribute(NamedTuple):
    """A field or a label, by which objects can be selected."""

    name: str
    is_label: bool = False

    def value_in(self, entry: Entry) -> str:
        values = entry.labels if self.is_label else entry.fields
        return values.get(self.name, "")


class Topic(NamedTuple):
    """A value that every object in a watcher's selection has, such as `spec.nodeName` = `worker-0`."""

    attribute: Attribute
    value: str


EVERYTHING = Topic(Attribute(""), "")
"""The topic of all objects: none has a field without a name, so its value is always empty."""

SharedChunks = dict[Any, Any]
"""For one delivery. A sleeper leaves its encoded events here, for others with equal selection and format."""


def choose_topic(namespace: str, options: ListOptions) -> Topic:
    """The topic of a selection that is likely to have the fewest objects. Its selectors must be valid.

    A name is best, then another field, then a label, then the namespace.
    """
    fields = selectors.parse_field_selector(options.field_selector)
    field_names = [requirement.field for requirement in fields.requirements if requirement.field != NAMESPACE]
    for name in (NAME, *field_names):
        value = fields.exact(name)
        if value is not None:
            return Topic(Attribute(name), value)
    for label in selectors.parse_label_selector(options.label_selector).requirements:
        if label.operator == selectors.IN and len(label.values) == 1:  # that is how `app=web` is parsed
            (value,) = label.values
            return Topic(Attribute(label.key, is_label=True), value)
    only_namespace = namespace or fields.exact(NAMESPACE)
    if only_namespace:
        return Topic(Attribute(NAMESPACE), only_namespace)
    return EVERYTHING


class Sleeper(Protocol):
    """What a dispatcher needs of a watcher (watch.py)."""

    topic: Topic
    position: int  # in the log of the cache; out of date during the sleep

    def try_push_events(self, events: list[Event], shared: SharedChunks) -> bool:
        """Write all these events to the client at once. If that is not possible, write none: False."""

    def wake_task(self) -> None: ...


SleepersByValue = dict[str, dict[Sleeper, None]]  # the inner dict is a set that keeps its order


class Dispatcher:
    """The sleeping watchers of one resource."""

    def __init__(self, cache: ResourceCache) -> None:
        self._cache = cache
        self._position = cache.end_position
        self._generation = cache.generation
        self._sleepers: dict[Attribute, SleepersByValue] = {}
        self._delivery_is_scheduled = False
        self.watcher_count = 0  # also of those that are awake
        self.stop_listening = cache.on_change(self._schedule_delivery)

    def add_sleeper(self, watcher: Sleeper) -> None:
        """Take over a watcher that has got all events of the cache."""
        # The others may still be due events that this one has read by itself. Bring them level first.
        self._deliver_new_events()
        by_value = self._sleepers.setdefault(watcher.topic.attribute, {})
        group = by_value.setdefault(watcher.topic.value, {})
        group[watcher] = None

    def remove_sleeper(self, watcher: Sleeper) -> None:
        """Hand a watcher back to its task, and tell it where to go on. A second call changes nothing."""
        attribute, value = watcher.topic
        by_value = self._sleepers.get(attribute, {})
        group = by_value.get(value, {})
        if watcher not in group:
            return
        watcher.position = self._position
        del group[watcher]
        # Clients choose the topics, so empty ones must not pile up.
        if not group:
            del by_value[value]
        if not by_value:
            del self._sleepers[attribute]

    def _schedule_delivery(self) -> None:
        """Deliver in the next turn of the event loop. All changes of one batch then leave in one write."""
        if self._sleepers and not self._delivery_is_scheduled:
            self._delivery_is_scheduled = True
            asyncio.get_running_loop().call_soon(self._deliver_new_events)

    def _deliver_new_events(self) -> None:
        """Bring every sleeper to the end of the log, or wake it."""
        self._delivery_is_scheduled = False
        if self._sleepers:
            # These leave before our position moves, so their tasks start with the events that they missed.
            for watcher in self._push_to_sleepers():
                self.remove_sleeper(watcher)
                watcher.wake_task()
        self._position = self._cache.end_position
        self._generation = self._cache.generation

    def _push_to_sleepers(self) -> list[Sleeper]:
        """Give each sleeper the new events of its topic. Returns the sleepers that did not get them."""
        events = self._cache.events_since(self._position)
        if events is None or self._cache.generation != self._generation:
            return list(self._all_sleepers())  # the history has a gap, and their tasks will close the watches
        left_behind = []
        for attribute, by_value in self._sleepers.items():
            for value, topic_events in _group_by_value(events, attribute, by_value).items():
                left_behind += _push_to_group(by_value[value], topic_events)
        return left_behind

    def _all_sleepers(self) -> Iterator[Sleeper]:
        for by_value in self._sleepers.values():
            for group in by_value.values():
                yield from group


def _group_by_value(
    events: list[Event], attribute: Attribute, watched: Container[str]
) -> dict[str, list[Event]]:
    """The events for each watched value of an attribute.

    An event that changes the value belongs to two topics: the object leaves one and enters the other.
    """
    groups: dict[str, list[Event]] = {}
    for event in events:
        values = set()
        if event.previous is not None:
            values.add(attribute.value_in(event.previous))
        if event.entry is not None:
            values.add(attribute.value_in(event.entry))
        for value in values:
            if value in watched:
                groups.setdefault(value, []).append(event)
    return groups


def _push_to_group(group: Iterable[Sleeper], events: list[Event]) -> list[Sleeper]:
    """Give the events to the sleepers of one topic. Returns those that did not get them."""
    shared: SharedChunks = {}
    left_behind = []
    for watcher in group:
        try:
            pushed = watcher.try_push_events(events, shared)
        except Exception:
            # The others must still get their events. This one's task meets the same error, and reports it.
            pushed = False
        if not pushed:
            left_behind.append(watcher)
    return left_behind


class Watches:
    """All watches of the server, and the dispatchers of the resources that have some."""

    def __init__(self, min_timeout: float = 0) -> None:
        """A watch without a timeout lasts between `min_timeout` and twice that. With 0 it has no end."""
        self.min_timeout = min_timeout or math.inf
        self.stopping = False
        self._watchers: OrderedSet[Sleeper] = OrderedSet()
        self._dispatchers: dict[ResourceCache, Dispatcher] = {}

    def __len__(self) -> int:
        return len(self._watchers)

    def add(self, cache: ResourceCache, watcher: Sleeper) -> Dispatcher:
        """Keep track of a watch until `remove`, and give it the dispatcher of its cache."""
        if cache not in self._dispatchers:
            self._dispatchers[cache] = Dispatcher(cache)
        dispatcher = self._dispatchers[cache]
        dispatcher.watcher_count += 1
        self._watchers.add(watcher)
        return dispatcher

    def remove(self, cache: ResourceCache, watcher: Sleeper) -> None:
        """Forget a watch that has ended."""
        self._watchers.discard(watcher)
        dispatcher = self._dispatchers[cache]
        dispatcher.watcher_count -= 1
        if dispatcher.watcher_count == 0:  # or we would hold the cache of a deleted CRD for ever
            dispatcher.stop_listening()
            del self._dispatchers[cache]

    def stop(self) -> None:
        """At a shutdown, close every watch after its pending events. Its client resumes at another server."""
        self.stopping = True
        for watcher in self._watchers:
            watcher.wake_task()
