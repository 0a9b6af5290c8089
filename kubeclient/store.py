"""The informer's cache: objects by key, with indexes, and a detector of changed objects.

All readers share the cached objects, so nobody may change them. If HARDWAY_CACHE_MUTATION_DETECTOR is set (as
in tests), the store keeps the encoded form of every object and compares. Otherwise the check costs nothing.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from typing import Generic

import orjson

from apimachinery.objects import ObjectT
from apimachinery.objects import key as key_of

# Needed because inside Store the name `list` is the method.
Objects = list[ObjectT]
Keys = list[str]
IndexFunc = Callable[[ObjectT], Iterable[str]]

DETECTOR_VARIABLE = "HARDWAY_CACHE_MUTATION_DETECTOR"


class CacheMutatedError(Exception):
    """A reader changed an object of the cache. That is a bug of the reader, not of the cache."""


class Store(Generic[ObjectT]):
    """Objects by key. Only the informer that owns the store writes to it."""

    def __init__(self) -> None:
        self._objects: dict[str, ObjectT] = {}
        self._indexers: dict[str, IndexFunc[ObjectT]] = {}
        self._indexes: dict[str, dict[str, dict[str, None]]] = {}
        self._encoded: dict[str, bytes] | None = {} if os.environ.get(DETECTOR_VARIABLE) else None

    def __len__(self) -> int:
        return len(self._objects)

    def __contains__(self, key: str) -> bool:
        return key in self._objects

    def __iter__(self) -> Iterator[ObjectT]:
        return iter(self.list())

    def get(self, key: str) -> ObjectT | None:
        """The object with this key (`namespace/name` or `name`). Do not change it."""
        return self._objects.get(key)

    def list(self) -> Objects[ObjectT]:
        """All objects, in no particular order. Do not change them."""
        return list(self._objects.values())

    def keys(self) -> Keys:
        return list(self._objects)

    def by_index(self, name: str, value: str) -> Objects[ObjectT]:
        """The objects for which the index function returned `value`. Raises KeyError for an unknown index."""
        return [self._objects[key] for key in self._indexes[name].get(value, ())]

    def count(self, name: str, value: str) -> int:
        """The number of objects that `by_index` would return. Raises KeyError for an unknown index."""
        return len(self._indexes[name].get(value, ()))

    def index_values(self, name: str) -> Keys:
        return list(self._indexes[name])

    def has_index(self, name: str) -> bool:
        return name in self._indexers

    def add_index(self, name: str, func: IndexFunc[ObjectT]) -> None:
        """Add an index, also for the objects already stored. The same name cannot be used twice."""
        if name in self._indexers:
            raise ValueError(f"index {name!r} exists already")
        self._indexers[name] = func
        self._indexes[name] = {}
        for key, obj in self._objects.items():
            self._insert(name, key, obj)

    def put(self, obj: ObjectT) -> ObjectT | None:
        """Store `obj` and return the object that it replaced."""
        key = key_of(obj)
        old = self._forget(key)
        self._objects[key] = obj
        for name in self._indexers:
            self._insert(name, key, obj)
        if self._encoded is not None:
            self._encoded[key] = orjson.dumps(obj)
        return old

    def remove(self, key: str) -> ObjectT | None:
        """Remove the object and return it."""
        return self._forget(key)

    @property
    def detects_mutation(self) -> bool:
        """True if the detector is on."""
        return self._encoded is not None

    def check_mutation(self) -> None:
        """Raise CacheMutatedError if an object has changed. Does nothing without the detector."""
        for key in list(self._encoded or ()):
            self._check(key)

    def _forget(self, key: str) -> ObjectT | None:
        obj = self._objects.get(key)
        if obj is None:
            return None
        self._check(key)
        for name in self._indexers:
            self._withdraw(name, key, obj)
        del self._objects[key]
        if self._encoded is not None:
            del self._encoded[key]
        return obj

    def _insert(self, name: str, key: str, obj: ObjectT) -> None:
        index = self._indexes[name]
        for value in self._indexers[name](obj):
            index.setdefault(value, {})[key] = None

    def _withdraw(self, name: str, key: str, obj: ObjectT) -> None:
        index = self._indexes[name]
        for value in self._indexers[name](obj):
            keys = index.get(value)
            if keys is not None:
                keys.pop(key, None)
                if not keys:
                    del index[value]

    def _check(self, key: str) -> None:
        if self._encoded is None:
            return
        now = orjson.dumps(self._objects[key])
        if now != self._encoded[key]:
            raise CacheMutatedError(
                f"cached object {key} was changed in place:\n  stored {self._encoded[key].decode()}\n"
                f"  found  {now.decode()}"
            )
