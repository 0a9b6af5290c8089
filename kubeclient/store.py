"""An informer's cache: objects by key, and indexes that find them by something else.

An index answers "which pods are on this node?" without a look at every pod. Its function gives the values
under which an object is filed, here the name of its node.

Invariants:

- Each index lists exactly the stored objects. An object is taken out of an index by computing its values
  again, so an index function must depend on nothing but the object.
- Readers get the stored objects themselves, because a copy would cost more than most syncs. So nobody may
  change them. Tests set HARDWAY_CACHE_MUTATION_DETECTOR, which finds a reader that does.

Upstream: client-go's `tools/cache/thread_safe_store.go` and `mutation_detector.go`. This store has no lock,
because it is used on one event loop and never waits.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

import orjson

from apimachinery import objects
from apimachinery.objects import AnyObject, Object

_List = list  # inside Store, the name `list` is the method
type IndexFunc[ObjectT = Object] = Callable[[ObjectT], Iterable[str]]

log = logging.getLogger(__name__)

DETECTOR_VARIABLE = "HARDWAY_CACHE_MUTATION_DETECTOR"


class CacheMutatedError(Exception):
    """A reader changed an object of the cache. That is a bug of the reader, not of the cache."""


class Change[ObjectT: AnyObject = Object](NamedTuple):
    """One change of a store: `old` is None for an addition, `new` is None for a deletion."""

    old: ObjectT | None
    new: ObjectT | None


class Store[ObjectT: AnyObject = Object]:
    """Objects by key, which is `namespace/name`, or `name` for a cluster-scoped object."""

    def __init__(self) -> None:
        self._objects: dict[str, ObjectT] = {}
        self._indexes: dict[str, _Index[ObjectT]] = {}
        self.detects_mutation = bool(os.environ.get(DETECTOR_VARIABLE))
        self._json_when_stored: dict[str, bytes] = {}  # empty without the detector

    # -- reading ---------------------------------------------------------------------------------------------

    def __len__(self) -> int:
        return len(self._objects)

    def __contains__(self, key: str) -> bool:
        return key in self._objects

    def __iter__(self) -> Iterator[ObjectT]:
        return iter(self.list())

    def get(self, key: str) -> ObjectT | None:
        return self._objects.get(key)

    def list(self) -> _List[ObjectT]:
        """All objects. The list is a copy, so a reader can loop over it across an `await`."""
        return list(self._objects.values())

    def keys(self) -> _List[str]:
        return list(self._objects)

    # -- indexes ---------------------------------------------------------------------------------------------

    def has_index(self, name: str) -> bool:
        return name in self._indexes

    def add_index(self, name: str, func: IndexFunc[ObjectT]) -> None:
        """Add an index, also for the objects already stored. The same name cannot be used twice."""
        if name in self._indexes:
            raise ValueError(f"index {name!r} exists already")
        index = _Index(func)
        for key, obj in self._objects.items():
            index.add_object(key, obj)
        self._indexes[name] = index

    def by_index(self, name: str, value: str) -> _List[ObjectT]:
        """The objects for which the index function returned `value`. Raises KeyError for an unknown index."""
        keys = self._indexes[name].keys_by_value.get(value, ())
        return [self._objects[key] for key in keys]

    def count(self, name: str, value: str) -> int:
        """The number of objects that `by_index` would return, without the cost of listing them."""
        return len(self._indexes[name].keys_by_value.get(value, ()))

    # -- writing: only the store's reflector does this -------------------------------------------------------

    def put(self, obj: ObjectT) -> ObjectT | None:
        """Store `obj`, and return the object that it replaced."""
        key = objects.key(obj)
        # The old version may be filed under other values, for example before the pod had a node.
        replaced = self.remove(key)
        self._objects[key] = obj
        for index in self._indexes.values():
            index.add_object(key, obj)
        if self.detects_mutation:
            self._json_when_stored[key] = orjson.dumps(obj)
        return replaced

    def remove(self, key: str) -> ObjectT | None:
        """Remove the object with this key, and return it; None if there is none."""
        obj = self._objects.get(key)
        if obj is None:
            return None
        if self.detects_mutation:
            self._raise_if_mutated(key)  # the periodic check will not see this object again
            del self._json_when_stored[key]
        for index in self._indexes.values():
            index.remove_object(key, obj)
        del self._objects[key]
        return obj

    def replace(self, listed: Iterable[ObjectT]) -> _List[Change[ObjectT]]:
        """Make the store equal to a new list. Returns the changes that the watch missed, deletions first."""
        listed_by_key = {objects.key(obj): obj for obj in listed}
        changes: list[Change[ObjectT]] = []
        for key in self.keys():
            stored = self._objects[key]
            successor = listed_by_key.get(key)
            # Another uid under the same name means that the object was deleted and created again.
            if successor is None or objects.uid(successor) != objects.uid(stored):
                self.remove(key)
                changes.append(Change(old=stored, new=None))
        for key, obj in listed_by_key.items():
            previous = self.get(key)
            # Equal versions would prove nothing: after a restore, etcd uses its revisions a second time.
            if previous != obj:
                self.put(obj)
                changes.append(Change(old=previous, new=obj))
        return changes

    # -- the mutation detector -------------------------------------------------------------------------------

    def check_mutation(self) -> None:
        """Raise CacheMutatedError if any object has changed. Does nothing without the detector."""
        for key in self._json_when_stored:
            self._raise_if_mutated(key)

    def _raise_if_mutated(self, key: str) -> None:
        when_stored = self._json_when_stored[key]
        now = orjson.dumps(self._objects[key])
        if now != when_stored:
            raise CacheMutatedError(
                f"cached object {key} was changed in place:\n  stored {when_stored.decode()}\n"
                f"  found  {now.decode()}"
            )


class _Index[ObjectT: AnyObject = Object]:
    """The keys of the objects, filed under each value that the index function gives for them."""

    def __init__(self, values_of: IndexFunc[ObjectT]) -> None:
        self._index_function = values_of
        # The inner dict is a set that keeps its order. A real set would give each run another one.
        self.keys_by_value: dict[str, dict[str, None]] = {}

    def _values_of(self, obj: ObjectT) -> tuple[str, ...]:
        try:
            return tuple(self._index_function(obj))
        except Exception:
            # One object that the function cannot read must not end the watch of all others.
            log.exception("object not indexed", extra={"key": objects.key(obj)})
            return ()

    def add_object(self, key: str, obj: ObjectT) -> None:
        for value in self._values_of(obj):
            keys = self.keys_by_value.setdefault(value, {})
            keys[key] = None

    def remove_object(self, key: str, obj: ObjectT) -> None:
        for value in self._values_of(obj):
            keys = self.keys_by_value.get(value)
            if keys is None:
                continue  # the function gave this value twice
            keys.pop(key, None)
            if not keys:
                # Values such as UIDs never come back, so their empty entries would pile up.
                del self.keys_by_value[value]
