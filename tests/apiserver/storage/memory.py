"""A storage backend in memory that behaves like etcd."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Sequence
from itertools import batched

from sortedcontainers import SortedDict

from apiserver.storage.interface import (
    PREFIX,
    Batch,
    Change,
    Compacted,
    FutureRevision,
    KeyExists,
    Page,
    RevisionMismatch,
    Stored,
    Unavailable,
)


class MemoryStore:
    """A backend that keeps its whole history as a list of changes. A read at a revision replays it."""

    def __init__(self) -> None:
        self.revision = 1
        self.available = True
        self.cluster_id = 1
        self._connection = 0
        self._compacted = 0
        self._history: list[Change] = []
        self._now: SortedDict = SortedDict()
        self._changed = asyncio.Event()

    async def current_revision(self) -> int:
        self._check()
        return self.revision

    async def lack_of_space(self) -> str:
        return ""

    async def get(self, key: str) -> tuple[Stored | None, int]:
        self._check()
        return self._now.get(key), self.revision

    async def value_if_current(self, key: str, revision: int) -> bytes | None:
        self._check()
        stored = self._now.get(key)
        return stored.value if stored and stored.revision == revision else None

    async def list(self, prefix: str, *, start: str = "", limit: int = 0, revision: int = 0) -> Page:
        self._check()
        state = self._at(revision)
        found = [state[key] for key in state.irange(start or prefix) if key.startswith(prefix)]
        return Page(found[:limit] if limit else found, revision or self.revision, len(found), self.cluster_id)

    async def stream(
        self, prefix: str, *, start: str, revision: int, size: int
    ) -> AsyncGenerator[Sequence[Stored]]:
        page = await self.list(prefix, start=start, revision=revision)
        for items in batched(page.items, size, strict=False):
            yield items

    async def create(self, key: str, value: bytes, *, ttl: int = 0) -> Stored:
        self._check()
        if key in self._now:
            raise KeyExists(key)
        return self._write(key, value)

    async def update(self, key: str, value: bytes, expected: int, *, ttl: int = 0) -> Stored:
        self._expect(key, expected)
        return self._write(key, value)

    async def delete(self, key: str, expected: int) -> int:
        self._expect(key, expected)
        self.revision += 1
        del self._now[key]
        self._record(Change(key, None, self.revision))
        return self.revision

    async def watch(self, start: int) -> AsyncGenerator[Batch]:
        if start <= self._compacted:
            raise Compacted(start)
        position = next((i for i, c in enumerate(self._history) if c.revision >= start), len(self._history))
        connection = self._connection
        yield Batch(start - 1)
        while True:
            if connection != self._connection:
                raise Unavailable("the stream was closed")
            fresh = self._history[position:]
            position = len(self._history)
            changed = self._changed
            if fresh:
                yield Batch(fresh[-1].revision, fresh)
            else:
                await changed.wait()

    def copy(self) -> MemoryStore:
        """An independent store with the same content and history."""
        other = MemoryStore()
        other.revision = self.revision
        other._compacted = self._compacted
        other._history = list(self._history)
        other._now = self._now.copy()
        return other

    def compact(self, revision: int) -> None:
        """Drop the history up to `revision`. Reads and watches below it raise Compacted."""
        self._compacted = revision

    def restore(self, revision: int) -> None:
        """Go back to a snapshot of `revision`. Watches notice nothing without `break_watches`."""
        self._now = self._at(revision)
        self._history = [change for change in self._history if change.revision <= revision]
        self.revision = revision

    def break_watches(self) -> None:
        self._connection += 1
        self._wake_watches()

    def bump(self) -> None:
        """Increase the revision, like a write outside the prefix."""
        self.revision += 1
        self._record(Change("/other", b"", self.revision))

    def _check(self) -> None:
        if not self.available:
            raise Unavailable("etcd is not available")

    def _expect(self, key: str, expected: int) -> None:
        self._check()
        current = self._now.get(key)
        if current is None or current.revision != expected:
            raise RevisionMismatch(current)

    def _write(self, key: str, value: bytes) -> Stored:
        self.revision += 1
        stored = Stored(key, value, self.revision)
        self._now[key] = stored
        self._record(Change(key, value, self.revision))
        return stored

    def _record(self, change: Change) -> None:
        self._history.append(change)
        self._wake_watches()

    def _wake_watches(self) -> None:
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()

    def _at(self, revision: int) -> SortedDict:
        if not revision or revision == self.revision:
            return self._now
        if revision > self.revision:
            raise FutureRevision(str(revision))
        if revision < self._compacted:
            raise Compacted(revision)
        state: SortedDict = SortedDict()
        for change in self._history:
            if change.revision > revision:
                break
            if change.value is None:
                state.pop(change.key, None)
            elif change.key.startswith(PREFIX):
                state[change.key] = Stored(change.key, change.value, change.revision)
        return state
