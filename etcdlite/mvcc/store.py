"""The MVCC store: an index in memory, values in the database, and changes that are not flushed yet.

Writes go to a buffer and are visible at once. `flush` makes them durable in batches, in a thread. Until then
the log keeps acknowledged writes safe: it must hold all entries above `durable_index`.

A read looks into the open buffer, then into the batch being flushed, then into the database. A batch leaves
memory only after its commit, so every value is always in at least one of the three.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import groupby
from types import TracebackType
from typing import Literal, NamedTuple, Protocol, Self

from etcdlite.mvcc.backend import Backend, Batch, Meta
from etcdlite.mvcc.errors import Compacted, DatabaseDamaged, FutureRevision
from etcdlite.mvcc.index import KeyVersion, TreeIndex
from etcdlite.mvcc.keyindex import Found
from etcdlite.mvcc.revision import Revision, last_of, main_of, revision
from etcdlite.pb import kv_pb2


class LeaseAttacher(Protocol):
    """Interface through which the store tells the lessor which keys belong to which lease."""

    def attach(self, lease: int, key: bytes) -> None:
        """The key belongs to this lease from now on."""

    def release(self, key: bytes) -> None:
        """The key belongs to no lease from now on."""


class Change(NamedTuple):
    """One change inside a revision.

    `encoded` is a KeyValue. After a delete it has only key and mod_revision.
    """

    at: Revision
    key: bytes
    encoded: bytes
    is_delete: bool


@dataclass(slots=True)
class Changes:
    """All changes of one main revision, in order."""

    revision: int
    changes: Sequence[Change] = field(repr=False)


class View:
    """The store at one revision, for reading only."""

    def __init__(self, store: Store, main: int) -> None:
        self._store = store
        self.main = main
        self._at = last_of(main)
        self._operations = 0

    def record_operation(self, kind: Literal["range", "put", "delete"]) -> None:
        """Count for the metrics. As in etcd, a view counts as a transaction only with several operations."""
        self._store.operations[kind] += 1
        self._operations += 1
        if self._operations == 2:
            self._store.operations["txn"] += 1

    def find(self, key: bytes) -> Found | None:
        """One key, without its value; None if it does not exist."""
        return self._store.index.get(key, self._at)

    def scan(self, key: bytes, range_end: bytes) -> Iterator[Found]:
        """The keys of a range in order, without their values."""
        return self._store.index.scan(key, range_end, self._at)

    def count(self, key: bytes, range_end: bytes) -> int:
        """Number of keys in a range."""
        return self._store.index.count(key, range_end, self._at)

    def value(self, found: Found) -> bytes:
        """The encoded KeyValue of a key that was found."""
        return self._store.value(found.modified)

    def values(self, found: Sequence[Found]) -> list[bytes]:
        """The encoded KeyValues of keys that were found."""
        return self._store.values([each.modified for each in found])

    def at(self, main: int) -> View:
        """The store at revision `main`. For 0 and below it is this view. Raises Compacted, FutureRevision."""
        if main <= 0:
            return self
        self.check(main)
        return View(self._store, main)

    def check(self, main: int) -> None:
        """Refuse a revision that cannot be read. Raises Compacted, FutureRevision."""
        if main > self._store.revision:
            raise FutureRevision
        if 0 < main < self._store.compacted:
            raise Compacted

    def check_operation(self, main: int) -> None:
        """Refuse a revision that an operation of a transaction cannot read.

        Here a revision below 0 is taken literally (as in etcd's
        checkRequestRange). Raises Compacted, FutureRevision.
        """
        if main < 0 and main < (self._store.compacted or -1):
            raise Compacted
        self.check(main)


class Write(View):
    """A write transaction, which sees its own changes.

    Requests are checked before the first change. If an exception comes later all the same,
    every change is taken back.
    """

    def __init__(self, store: Store) -> None:
        super().__init__(store, store.revision + 1)
        self._leases = store.leases
        self.changes: list[Change] = []

    @property
    def visible_revision(self) -> int:
        """The store's revision after the changes made so far."""
        return self.main if self.changes else self.main - 1

    def put(self, key: bytes, value: bytes, lease: int) -> None:
        """Set a key."""
        self.record_operation("put")
        at = revision(self.main, len(self.changes))
        self._leases.release(key)
        created, version = self._store.index.put(key, at)
        kv = kv_pb2.KeyValue()  # setting fields is faster than passing them
        kv.key, kv.value, kv.lease = key, value, lease
        kv.create_revision, kv.mod_revision, kv.version = created, self.main, version
        self._record(Change(at, key, kv.SerializeToString(), False))
        if lease:
            self._leases.attach(lease, key)

    def delete(self, found: Found) -> None:
        """Delete a key that exists."""
        at = revision(self.main, len(self.changes))
        self._leases.release(found.key)
        self._store.index.tombstone(found.key, at)
        encoded = kv_pb2.KeyValue(key=found.key, mod_revision=self.main).SerializeToString()
        self._record(Change(at, found.key, encoded, True))

    def _record(self, change: Change) -> None:
        self.changes.append(change)
        self._store.record(change)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:
            self._undo()
        elif self.changes:
            self._store.finish(Changes(self.main, tuple(self.changes)))

    def _undo(self) -> None:
        while self.changes:
            change = self.changes.pop()
            self._store.index.undo(change.key)
            self._store.forget(change)
            self._leases.release(change.key)
            found = self.find(change.key)
            lease = 0 if found is None else kv_pb2.KeyValue.FromString(self.value(found)).lease
            if lease:
                self._leases.attach(lease, change.key)


@contextmanager
def _no_collections() -> Iterator[None]:
    """Turn the garbage collector off: while the index is built, no object can be freed."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


class Compaction:
    """A compaction in progress. It has the keys that existed when it began, and takes a few at a time."""

    def __init__(self, main: int, keys: list[bytes]) -> None:
        self.main = main
        self._keys = keys
        self._position = 0

    def next(self, count: int) -> list[bytes]:
        """The next keys; empty at the end."""
        taken = self._keys[self._position : self._position + count]
        self._position += count
        return taken


class Store:
    """The keys of one member. All methods but `backend.commit` run on the loop's thread."""

    def __init__(
        self, backend: Backend, leases: LeaseAttacher, on_changes: Callable[[Changes], None]
    ) -> None:
        """Build the index from the database. Raises DatabaseDamaged."""
        self.backend = backend
        self.leases = leases
        self._on_changes = on_changes
        self.operations = {"range": 0, "put": 0, "delete": 0, "txn": 0}  # since the start
        self.load()

    def load(self) -> None:
        """Build everything in memory from the database, which has just been opened or replaced."""
        meta = self.backend.meta()
        self.index = TreeIndex()
        self.revision, self.compacted = meta.revision, meta.compacted
        self.applied_index, self.applied_term = meta.applied_index, meta.applied_term
        self.durable_index = meta.applied_index
        self._compacted_physically = meta.compacted_physically
        self._open, self._flushing, self._dirty, self._begun = Batch(), Batch(), False, False
        self.pending_bytes = self._flushing_bytes = 0  # of values that are not in the database yet
        with _no_collections():
            self.index.restore(self._stored())
        self.backend.unmap()
        self._compaction: Compaction | None = None
        if self._compacted_physically < self.compacted:
            self._compaction = Compaction(self.compacted, self.index.keys())

    def _stored(self) -> Iterator[tuple[Revision, bytes, KeyVersion | None]]:
        """All changes in the database, for the index. Also attaches keys to their leases."""
        head, leased = last_of(self.revision), set[bytes]()
        for at, encoded, is_tombstone in self.backend.scan(0):
            if at > head:
                raise DatabaseDamaged(f"database: revision {main_of(at)} is above its head {self.revision}")
            kv = kv_pb2.KeyValue.FromString(encoded)
            key = kv.key
            if key in leased:
                self.leases.release(key)
                leased.discard(key)
            if kv.lease:
                self.leases.attach(kv.lease, key)
                leased.add(key)
            yield at, key, None if is_tombstone else KeyVersion(kv.create_revision, kv.version)

    # -- reading

    def view(self) -> View:
        """The store as it is now."""
        return View(self, self.revision)

    def value(self, at: Revision) -> bytes:
        """The encoded KeyValue that was put at a revision of the index."""
        held = self._open.puts.get(at) or self._flushing.puts.get(at)
        encoded = held[0] if held is not None else self.backend.get(at)
        if encoded is None:
            raise DatabaseDamaged(f"database: revision {main_of(at)} of the index has no value")
        return encoded

    def values(self, revisions: Sequence[Revision]) -> list[bytes]:
        """The encoded KeyValues of many revisions, with one transaction in the database."""
        found: dict[int, bytes] = {}
        missing: list[Revision] = []
        for at in revisions:
            held = self._open.puts.get(at) or self._flushing.puts.get(at)
            if held is None:
                missing.append(at)
            else:
                found[at] = held[0]
        for at, encoded in zip(missing, self.backend.get_many(missing), strict=True) if missing else ():
            if encoded is None:
                raise DatabaseDamaged(f"database: revision {main_of(at)} of the index has no value")
            found[at] = encoded
        return [found[at] for at in revisions]

    def history(self, start: int, limit: int) -> list[Changes]:
        """Changes from main revision `start` on, as whole revisions.

        A revision is left out if `limit` changes come before it. `start` must not be below `compacted`.
        """
        out: list[Changes] = []
        count = 0
        for main, group in groupby(self._scan(revision(start)), key=lambda change: main_of(change.at)):
            if count >= limit:
                break
            changes = tuple(group)
            count += len(changes)
            out.append(Changes(main, changes))
        return out

    def _scan(self, start: Revision) -> Iterator[Change]:
        last: int = start - 1
        for at, encoded, is_tombstone in self.backend.scan(start):
            last = at
            yield Change(at, kv_pb2.KeyValue.FromString(encoded).key, encoded, is_tombstone)
        for batch in (self._flushing, self._open):
            for buffered, (encoded, is_tombstone) in batch.puts.items():
                if buffered > last:
                    last = buffered
                    yield Change(
                        Revision(buffered), kv_pb2.KeyValue.FromString(encoded).key, encoded, is_tombstone
                    )

    def previous(self, change: Change) -> bytes | None:
        """The KeyValue that a change replaced. None if there was none, or if it is compacted."""
        before = main_of(change.at) - 1
        if before < self.compacted:
            return None
        found = self.index.get(change.key, last_of(before))
        if found is None:
            return None
        self.operations["range"] += 1
        return self.value(found.modified)

    # -- writing

    def write(self) -> Write:
        """Begin a write transaction. The end of its `with` block makes a revision, if it has changes."""
        return Write(self)

    def record(self, change: Change) -> None:
        """Keep one change for the next flush."""
        self._open.puts[change.at] = (change.encoded, change.is_delete)
        self.pending_bytes += len(change.encoded)

    def forget(self, change: Change) -> None:
        """Take back `record` for the last recorded change."""
        del self._open.puts[change.at]
        self.pending_bytes -= len(change.encoded)

    def finish(self, changes: Changes) -> None:
        """Complete a write transaction."""
        self.revision = changes.revision
        self._dirty = True
        self._on_changes(changes)

    def put_row(self, table: str, row: bytes, value: bytes | None) -> None:
        """Set a row of a small table. The value None deletes it."""
        self._open.rows[table, row] = value
        self._dirty = True

    def applied(self, index: int, term: int) -> None:
        """Record that everything up to this entry of the log is applied."""
        self.applied_index, self.applied_term = index, term
        self._dirty = True

    # -- compaction

    def compact(self, main: int) -> None:
        """Refuse reads below `main` from now on. Raises Compacted, FutureRevision.

        `compact_some` then deletes the revisions that only such reads needed.
        """
        if main <= self.compacted:
            raise Compacted
        if main > self.revision:
            raise FutureRevision
        self.compacted = main
        self._compaction = Compaction(main, self.index.keys())
        self._dirty = True

    def compact_some(self, keys: int) -> bool:
        """Compact up to `keys` keys. True if there may be more to do."""
        run = self._compaction
        if run is None:
            return False
        taken = run.next(keys)
        for key in taken:
            for at, is_tombstone in self.index.compact_key(key, run.main):
                if self._open.puts.pop(at, None) is None:
                    self._open.deletes.append((at, is_tombstone))
        if not taken:
            self._compacted_physically, self._compaction = run.main, None
        self._dirty = True
        return bool(taken)

    @property
    def compacting(self) -> bool:
        """True if `compact_some` has work to do."""
        return self._compaction is not None

    # -- flushing

    @property
    def pending(self) -> int:
        """Number of changes that wait for the next flush."""
        return len(self._open.puts) + len(self._open.deletes) + len(self._open.rows)

    def begin_flush(self) -> tuple[Batch, Meta] | None:
        """The batch for `backend.commit`; None if there is nothing new. One flush at a time.

        If an earlier flush failed, its batch is part of this one. It is unknown whether the file has it, but
        the applied index of this batch claims that it does. Writing the same data twice is harmless.
        """
        if not self._dirty and not self._begun:
            return None
        self._flushing, self._open = self._flushing.then(self._open), Batch()
        self._dirty, self._begun = False, True
        self._flushing_bytes = self.pending_bytes
        return self._flushing, Meta(
            applied_index=self.applied_index,
            applied_term=self.applied_term,
            revision=self.revision,
            compacted=self.compacted,
            compacted_physically=self._compacted_physically,
        )

    def end_flush(self, meta: Meta) -> None:
        """Drop the flushed batch from memory, since its commit has returned."""
        self._flushing, self._begun = Batch(), False
        self.pending_bytes -= self._flushing_bytes
        self.durable_index = meta.applied_index
