"""The objects of the fake API by their paths, the history of their changes, and watches of that history."""

from __future__ import annotations

import asyncio
import functools
import re
from collections.abc import AsyncGenerator, Iterator
from dataclasses import dataclass, field

import orjson

from apimachinery import errors, selectors
from apimachinery.objects import Object, dig, labels, revision_of
from kubeclient import resources
from kubeclient.resources import GVR

KINDS = {gvr[:3]: gvr for gvr in vars(resources).values() if isinstance(gvr, GVR) and gvr.kind}

Change = tuple[str, str, Object]  # the type of the event, the path, the object


@functools.lru_cache(1024)
def collection_of(gvr: GVR, namespace: str) -> str:
    """All versions of a resource have the same objects. They are stored under the paths of v1."""
    return gvr._replace(version="v1").path(namespace)


def path_of(gvr: GVR, namespace: str, name: str) -> str:
    return f"{collection_of(gvr, namespace)}/{name}"


@functools.lru_cache(16384)
def _collections_with(path: str) -> tuple[str, str]:
    """The collection of an object in its namespace, and the one of all namespaces."""
    parent = path.rpartition("/")[0]
    return parent, re.sub("/namespaces/[^/]+/", "/", parent)


class Selection:
    """A list or a watch selects objects by their collection, labels and fields."""

    def __init__(self, gvr: GVR, namespace: str, query: dict[str, str]) -> None:
        self.gvr = gvr
        self._collection = collection_of(gvr, namespace)
        self._labels = selectors.parse_label_selector(query.get("labelSelector", ""))
        self._fields = selectors.parse_field_selector(query.get("fieldSelector", ""))

    def matches(self, path: str, obj: Object) -> bool:
        if self._collection not in _collections_with(path):
            return False
        names = [requirement.field for requirement in self._fields.requirements]
        fields = {name: selectors.scalar(dig(obj, *name.split("."))) for name in names}
        return self._fields.matches(fields) and self._labels.matches(labels(obj))


@dataclass(eq=False)
class Watch:
    """One reader of a history."""

    selection: Selection
    since: int
    history: list[Change]
    is_open: bool = True
    _position: int = 0
    _selected: set[str] = field(default_factory=set)

    def read(self) -> Iterator[Object]:
        """The new events. An object that leaves the selection is reported as deleted."""
        while self._position < len(self.history):
            event, path, obj = self.history[self._position]
            self._position += 1
            if self.selection.matches(path, obj):
                self._selected.add(path)
            elif path in self._selected:
                self._selected.remove(path)
                event = "DELETED"
            else:
                continue
            if revision_of(obj) > self.since:
                yield {"type": event, "object": obj}


class Store:
    """It has no rules. The history shares the stored objects, so a change makes a new object."""

    def __init__(self) -> None:
        self.kinds = dict(KINDS)
        self.objects: dict[str, Object] = {}
        self.history: list[Change] = []
        self.revision = 10
        self.compacted = 0  # no watch or page starts before this revision
        self.open_watches: list[Watch] = []
        self._changed = asyncio.Event()

    def record(self, path: str, obj: Object, event: str = "") -> Object:
        """Store an object under the next revision, or remove it if the event is DELETED."""
        event = event or ("MODIFIED" if path in self.objects else "ADDED")
        self.revision += 1
        obj = {**obj, "metadata": {**obj["metadata"], "resourceVersion": str(self.revision)}}
        self.objects[path] = obj
        if event == "DELETED":
            del self.objects[path]
        self.history.append((event, path, obj))
        self.wake_watches()
        return obj

    def remove(self, path: str) -> None:
        self.record(path, self.objects[path], "DELETED")

    def select(self, selection: Selection) -> dict[str, Object]:
        """The objects of a selection, in the order of their paths."""
        paths = [path for path, obj in self.objects.items() if selection.matches(path, obj)]
        return {path: self.objects[path] for path in sorted(paths)}

    def forget_history(self) -> None:
        """The open watches end with the error 410."""
        self.history = []
        self.wake_watches()

    def wake_watches(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    def _require_history(self, revision: int) -> None:
        if revision < self.compacted:
            raise errors.gone(f"too old resource version: {revision} ({self.compacted})")

    async def _stream(self, watch: Watch) -> AsyncGenerator[bytes]:
        self.open_watches.append(watch)
        try:
            while watch.is_open and watch.selection.gvr[:3] in self.kinds:
                changed = self._changed
                for event in self._new_events(watch):
                    yield orjson.dumps(event) + b"\n"
                    if event["type"] == "ERROR":
                        return
                await changed.wait()
        finally:
            self.open_watches.remove(watch)

    def _new_events(self, watch: Watch) -> Iterator[Object]:
        if watch.history is self.history:
            yield from watch.read()
        else:
            yield {"type": "ERROR", "object": errors.gone("too old resource version").status}
