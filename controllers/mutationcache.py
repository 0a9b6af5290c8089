"""The objects of an informer, each in the latest version that this process has written.

Some decisions concern all objects of a resource, for example "which volume is free?". Waiting until the store
shows every write, as `kubeclient.manager.written` does, would make each decision wait for the previous one.
So here the API's response to a write replaces the cached object until the store has that version or a later
one.
"""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.objects import AnyObject, Object
from kubeclient.informer import Informer, Write


class MutationCache[ObjectT: AnyObject = Object]:
    """Reads from one informer's store, combined with this process' own updates."""

    def __init__(self, source: Informer[ObjectT]) -> None:
        self._source = source
        self._written: dict[str, tuple[ObjectT, Write]] = {}  # store key -> the response to the last update
        source.add_handler(on_delete=self._forget)

    def wrote(self, obj: ObjectT) -> ObjectT:
        """Record the API's response to an update, and return it."""
        self._written[o.key(obj)] = obj, self._source.expect(obj)
        return obj

    def get(self, key: str) -> ObjectT | None:
        return self._newer(key, self._source.store.get(key))

    def pending(self) -> Iterator[tuple[str, ObjectT]]:
        """Written objects that the store does not show yet."""
        for key in list(self._written):
            cached = self._source.store.get(key)
            current = self._newer(key, cached)
            if current is not None and current is not cached:
                yield key, current

    def _forget(self, deleted: ObjectT) -> None:
        self._written.pop(o.key(deleted), None)

    def _newer(self, key: str, cached: ObjectT | None) -> ObjectT | None:
        if key not in self._written:
            return cached
        written, write = self._written[key]
        if cached is not None and o.uid(cached) == o.uid(written):
            is_behind = o.revision_of(cached) < write.revision
            if is_behind and not self._source.has_listed_since(write):
                return written
        del self._written[key]
        return cached
