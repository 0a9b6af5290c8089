"""Keeps a large index out of Python's search for garbage cycles.

A full collection visits every list and instance, and cannot pause. The index has four for each key, and no
cycles. `gc.freeze` exempts all objects that exist. They are still freed when their last reference goes, but
not as part of a cycle, as a connection is. So this is done rarely, and never for a small store.
"""

from __future__ import annotations

import contextlib
import gc
from collections.abc import Iterator
from typing import Final

from etcdlite.mvcc.index import TreeIndex
from etcdlite.mvcc.store import Store

_MANY_KEYS: Final = 10_000
_MANY_OBJECTS: Final = 50_000
_OLDEST_GENERATION: Final = 2


def set_thresholds() -> None:
    """Look at new objects rarely, and at all of them before too many have gathered for one collection."""
    gc.set_threshold(10_000, 2, 0)


def freeze_if_large(index: TreeIndex) -> None:
    if len(index) >= _MANY_KEYS:
        gc.freeze()


@contextlib.contextmanager
def short_collections(store: Store) -> Iterator[None]:
    """Freeze whenever many new objects have survived a full collection. There is no garbage just then."""

    def on_collection(phase: str, details: dict[str, int]) -> None:
        was_full = phase == "stop" and details["generation"] == _OLDEST_GENERATION
        if was_full and len(gc.get_objects()) >= _MANY_OBJECTS:
            freeze_if_large(store.index)

    gc.callbacks.append(on_collection)
    try:
        yield
    finally:
        gc.callbacks.remove(on_collection)
