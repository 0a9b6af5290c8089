"""The database file: LMDB, with one write transaction for many revisions.

A batch holds data and the applied log index, and becomes durable as a whole or not at all. LMDB writes new
pages beside the old ones, syncs them, then switches one meta page and syncs again. So the file is consistent
whenever the process or the machine stops, and replaying the log from the stored index gives the exact state.

Each value carries a CRC32C over its key and itself, because LMDB does not notice a page
that the disk has changed.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import shutil
import threading
import time
from collections.abc import Callable, Generator, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final
from weakref import WeakSet

import google_crc32c
import lmdb

from apimachinery import strictpath
from apimachinery.atomicfile import sync_folder
from componentbase import failures
from etcdlite import measures
from etcdlite.mvcc import mapped
from etcdlite.mvcc.errors import DatabaseDamaged, DatabaseFull, DatabaseReplaced, SnapshotAborted
from etcdlite.mvcc.revision import KEY_BYTES, Revision, from_key, to_key

TOMBSTONE: Final = b"t"
# Small tables: read whole at the start, written row by row. Their order is that of the snapshot's format.
TABLES: Final = ("lease", "alarm", "auth", "auth_user", "auth_role")
LATER_TABLES: Final = ("v2",)  # created with their first row, so that other databases stay as they were
_META_FIELDS: Final = ("applied_index", "applied_term", "revision", "compacted", "compacted_physically")
_CHUNK_BYTES: Final = 64 * 1024
_LOAD_BYTES: Final = 4 << 20  # of one transaction that fills a new file; LMDB keeps them in memory
MAX_KEY_BYTES: Final = 511
SNAPSHOT_MAGIC: Final = b"etcdlite-snapshot-1\n"
_SECTOR: Final = 512  # the stream is padded to a multiple of this, and a SHA-256 follows

TableRow = tuple[str, bytes, bytes]  # table, key, value

_DAMAGE: Final = (
    lmdb.CorruptedError,
    lmdb.PageNotFoundError,
    lmdb.PanicError,
    lmdb.InvalidError,
    lmdb.BadTxnError,
)


LOCAL_FAULTS: Final = (DatabaseDamaged, DatabaseReplaced, lmdb.Error, OSError, MemoryError)
"""Errors that one member alone can have while it reads or writes, whatever the request."""
_MAX_READERS = 512
_NEARLY_FULL: Final = 1 << 20  # free bytes; a file system keeps some for its own records


def _reserve_lock_file(database: Path) -> None:
    """Create LMDB's lock file with its space. LMDB maps it sparse, so a full disk would kill the process.

    An existing file is not opened, because closing it would release this process's locks on it.
    """
    path = database.with_name(f"{database.name}-lock")
    try:
        with path.open("xb") as file:
            os.fchmod(file.fileno(), 0o600)
            if hasattr(os, "posix_fallocate"):
                os.posix_fallocate(file.fileno(), 0, 64 * (_MAX_READERS + 2))  # the header has two slots
    except OSError as error:  # LMDB itself reports any other problem
        if failures.is_disk_full(error):
            path.unlink(missing_ok=True)
            raise OSError(error.errno, error.strerror, str(path)) from None


def _is_out_of_space(error: BaseException, path: Path) -> bool:
    """True if LMDB could not write `path` for lack of space."""
    if isinstance(error, lmdb.DiskError | lmdb.MapFullError):
        return True
    # If the disk takes only a part of a write, LMDB reports EIO, as it does for a broken disk.
    if isinstance(error, lmdb.Error) and os.strerror(errno.EIO) in str(error):
        return shutil.disk_usage(path.parent).free < _NEARLY_FULL
    return False


@dataclass(frozen=True, slots=True)
class Meta:
    """Position of the state machine. It is written with the data of the same batch."""

    applied_index: int = 0
    applied_term: int = 0
    revision: int = 1
    compacted: int = 0  # reads below this are refused
    compacted_physically: int = 0  # revisions that only such reads needed are deleted up to here

    def rows(self) -> Iterator[TableRow]:
        for name in _META_FIELDS:
            yield "meta", name.encode(), int(getattr(self, name)).to_bytes(8, "big")


@dataclass(slots=True)
class Batch:
    """Changes that one commit makes durable."""

    puts: dict[int, tuple[bytes, bool]] = field(default_factory=dict)  # revision -> (KeyValue, is tombstone)
    deletes: list[tuple[Revision, bool]] = field(default_factory=list)
    rows: dict[tuple[str, bytes], bytes | None] = field(default_factory=dict)

    def then(self, later: Batch) -> Batch:
        """Both batches as one. The later one wins."""
        return Batch(self.puts | later.puts, self.deletes + later.deletes, self.rows | later.rows)


def _seal(key: bytes, value: bytes) -> bytes:
    crc: int = google_crc32c.extend(google_crc32c.value(key), value)
    return crc.to_bytes(4, "big") + value


def _unseal(key: bytes, sealed: bytes) -> bytes:
    value = sealed[4:]
    if google_crc32c.extend(google_crc32c.value(key), value) != int.from_bytes(sealed[:4], "big"):
        raise DatabaseDamaged(f"database: checksum mismatch at key {key.hex()}")
    return value


@dataclass(frozen=True, slots=True)
class Content:
    """All tables at one moment. Later commits do not change it."""

    meta: Meta
    tables: Mapping[str, Any]
    txn: Any
    path: Path

    def rows(self, table: str) -> Iterator[tuple[bytes, bytes]]:
        """The keys and values of a table, in order. Raises DatabaseDamaged."""
        for key, sealed in mapped.releasing(self.txn.cursor(db=self.tables[table]), self.path):
            yield key, _unseal(key, sealed)


def has_rows(path: Path) -> bool:
    """True if anything was ever committed to this file. It changes nothing. Raises DatabaseDamaged."""
    if not strictpath.exists(path) or path.stat().st_size == 0:
        return False
    try:
        with lmdb.open(str(path), subdir=False, readonly=True, lock=False, max_dbs=16) as env:
            if path.stat().st_size < _full_length(env):
                return True  # a new file is never short, and reading this one could kill the process
            with env.begin() as txn:
                names = [bytes(name) for name, _ in txn.cursor()]
                return any(txn.stat(env.open_db(name, txn=txn, create=False))["entries"] for name in names)
    except lmdb.Error as error:
        raise DatabaseDamaged(f"database {path.name}: {error}") from error


def _full_length(env: Any) -> int:
    return (int(env.info()["last_pgno"]) + 1) * int(env.stat()["psize"])


class Backend:
    """One open database file. `commit` may run in another thread; one writer at a time."""

    def __init__(self, path: Path, *, map_bytes: int, readonly: bool = False, lock: bool = True) -> None:
        """Open or create the file. Raises DatabaseDamaged if it is no database of etcdlite.

        Without `lock`, LMDB makes no lock file, and only one thread may use the database.
        """
        self.path = path
        self.compacted_copy = path.with_name(path.name + ".tmp")
        self._incoming = path.with_name(path.name + ".new")
        self._map_bytes, self._readonly = map_bytes, readonly
        self._lock = lock
        self._snapshots: WeakSet[Snapshot] = WeakSet()
        self._open()
        if not readonly:  # the last process may have left data in the page cache only
            self._env.sync(True)
            sync_folder(path.parent)

    def _open(self) -> None:
        if self._lock:
            _reserve_lock_file(self.path)
        try:
            self._env = lmdb.open(
                str(self.path),
                subdir=False,
                map_size=self._map_bytes,
                max_dbs=16,
                max_readers=_MAX_READERS,
                mode=0o600,
                readonly=self._readonly,
                lock=self._lock,
            )
            self._make_whole()
            create = not self._readonly
            self._revisions = self._env.open_db(b"key", create=create)
            self._meta = self._env.open_db(b"meta", create=create)
            self._tables = {name: self._env.open_db(name.encode(), create=create) for name in TABLES}
            for name in LATER_TABLES:
                with contextlib.suppress(lmdb.NotFoundError):
                    self._tables[name] = self._env.open_db(name.encode(), create=False)
        except lmdb.Error as error:
            if _is_out_of_space(error, self.path):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(self.path)) from error
            raise DatabaseDamaged(f"database {self.path.name}: {error}") from error
        self._env.reader_check()

    def _make_whole(self) -> None:
        """Extend the file to the length in its header: a missing mapped page kills the process.

        A shorter file can be complete. Pages at its end that were used and freed within one transaction were
        never written. If data was cut off, it now reads as zeros and fails its checksum.
        """
        wanted = self.size()
        length = self.path.stat().st_size
        if length < wanted and self._readonly:
            raise DatabaseDamaged(f"database {self.path.name}: {length} bytes long, should be {wanted}")
        if length < wanted:
            os.truncate(self.path, wanted)

    @contextlib.contextmanager
    def _transaction(self, database: Any = None) -> Iterator[Any]:
        """A read transaction. Raises DatabaseDamaged if pages of the file contradict each other."""
        try:
            with self._env.begin(db=database) as txn:
                yield txn
        except _DAMAGE as error:
            raise self._damaged(error) from error

    def _damaged(self, error: Exception) -> DatabaseDamaged:
        return DatabaseDamaged(f"database {self.path.name}: {error}")

    def unmap(self) -> None:
        """Open the file again, which removes its pages from the process's memory.

        They stay in the page cache. Use this after reading everything once, with no transaction open.
        """
        self._env.close()
        self._open()

    def close(self) -> None:
        """Close the file. Data that was not committed is lost."""
        self._env.close()

    # -- reading

    def meta(self) -> Meta:
        """The position that is stored with the data."""
        with self._transaction(self._meta) as txn:
            return self._read_meta(txn)

    def _read_meta(self, txn: Any) -> Meta:
        values: dict[str, int] = {}
        for name in _META_FIELDS:
            stored = txn.get(name.encode(), db=self._meta)
            if stored is not None:
                values[name] = int.from_bytes(_unseal(name.encode(), stored), "big")
        return Meta(**values)

    def get(self, at: int) -> bytes | None:
        """The encoded KeyValue of the put at this revision."""
        key = to_key(at)
        try:  # `_transaction` would double the time, and a list does this for each key
            with self._env.begin(db=self._revisions) as txn:
                sealed = txn.get(key)
        except _DAMAGE as error:
            raise self._damaged(error) from error
        return None if sealed is None else _unseal(key, sealed)

    def scan(self, start: int) -> Iterator[tuple[Revision, bytes, bool]]:
        """All revisions from `start` on: (revision, KeyValue, is tombstone)."""
        with self._transaction(self._revisions) as txn, txn.cursor() as cursor:
            if not cursor.set_range(to_key(start)):
                return
            for key, sealed in mapped.releasing(cursor, self.path):
                yield from_key(key), _unseal(key, sealed), len(key) > KEY_BYTES

    @contextlib.contextmanager
    def reading(self) -> Iterator[tuple[Meta, Iterator[tuple[bytes, bytes]]]]:
        """The position and all revisions with their KeyValues, in order, from one consistent state.

        Later commits do not change it. Raises DatabaseReplaced, DatabaseDamaged.
        """
        try:
            with self._transaction(self._revisions) as txn, txn.cursor() as cursor:
                yield self._read_meta(txn), ((key, _unseal(key, sealed)) for key, sealed in cursor)
        except lmdb.Error as reason:
            raise DatabaseReplaced(str(reason)) from reason

    def rows(self, table: str) -> list[tuple[bytes, bytes]]:
        """All rows of a small table."""
        if table not in self._tables:
            return []
        with self._transaction(self._tables[table]) as txn, txn.cursor() as cursor:
            return [(key, _unseal(key, sealed)) for key, sealed in cursor]

    def size(self) -> int:
        """Size of the file in bytes, free pages included."""
        return _full_length(self._env)

    def size_in_use(self) -> int:
        """Bytes of the file that hold data, without free pages."""
        total = 0
        with self._env.begin() as txn:
            for database in (None, self._revisions, self._meta, *self._tables.values()):
                stat = self._env.stat() if database is None else txn.stat(database)
                total += stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]
        return total * int(self._env.stat()["psize"])

    # -- writing

    def commit(self, batch: Batch, meta: Meta) -> None:
        """Write a batch. When this returns, it survives a power failure.

        Runs in a thread. Raises DatabaseFull.
        """
        try:
            began = time.perf_counter()
            self._commit(batch, meta)
            measures.BACKEND_COMMITS.add(time.perf_counter() - began)
        except lmdb.Error as error:
            if not _is_out_of_space(error, self.path):
                raise
            self._abort_snapshots()  # they keep the pages that were freed since they began
            raise DatabaseFull from error
        if batch.deletes:  # a compaction has touched the page of every revision that it deleted
            mapped.release(self.path)

    def _commit(self, batch: Batch, meta: Meta) -> None:
        for table in {table for table, _ in batch.rows} - {*self._tables}:
            self._tables = {**self._tables, table: self._env.open_db(table.encode())}
        with self._env.begin(write=True) as txn:
            with txn.cursor(db=self._revisions) as cursor:
                for at, (encoded, is_tombstone) in batch.puts.items():
                    key = to_key(at) + TOMBSTONE if is_tombstone else to_key(at)
                    cursor.put(key, _seal(key, encoded), append=False)
            for at, is_tombstone in batch.deletes:
                txn.delete(to_key(at) + TOMBSTONE if is_tombstone else to_key(at), db=self._revisions)
            for (table, row), value in batch.rows.items():
                if value is None:
                    txn.delete(row, db=self._tables[table])
                else:
                    txn.put(row, _seal(row, value), db=self._tables[table])
            for _, name, value in meta.rows():
                txn.put(name, _seal(name, value), db=self._meta)

    def remove_leftovers(self) -> None:
        """Remove the half-written files of a process that was killed. Call it before anything makes one."""
        self.compacted_copy.unlink(missing_ok=True)
        self._incoming.unlink(missing_ok=True)

    def copy_compacted(self, target: Path) -> None:
        """Write a copy without free pages. Runs in a thread, while nothing commits. Raises DatabaseFull."""
        target.unlink(missing_ok=True)
        target.touch(mode=0o600)
        try:
            with target.open("r+b") as copy:
                self._env.copyfd(copy.fileno(), compact=True)
                os.fsync(copy.fileno())
        except (lmdb.Error, OSError) as error:
            target.unlink()
            raise DatabaseFull from error

    def replace_by(self, source: Path) -> None:
        """Replace this database by `source`, atomically: a crash leaves the old file or the new one."""
        source.replace(self.path)
        self._abort_snapshots()
        self._env.close()
        self._open()
        sync_folder(self.path.parent)

    # -- snapshots

    def snapshot(self) -> tuple[Meta, Snapshot]:
        """A consistent copy for another member, with the state of the returned Meta."""
        return self.stream(_snapshot_chunks)

    def stream(self, encode: Callable[[Content], Generator[bytes]]) -> tuple[Meta, Snapshot]:
        """The current state, in the format that `encode` writes."""
        txn = self._env.begin()
        tables = {"key": self._revisions, "meta": self._meta, **self._tables}
        content = Content(self._read_meta(txn), tables, txn, self.path)
        snapshot = Snapshot(txn, encode(content))
        self._snapshots.add(snapshot)
        return content.meta, snapshot

    def _abort_snapshots(self) -> None:
        for snapshot in list(self._snapshots):
            snapshot.end()

    def install(self, chunks: Iterator[bytes]) -> None:
        """Replace everything by a snapshot. It is durable when this returns.

        Raises DatabaseDamaged if the stream is not a complete snapshot, and DatabaseFull if it does not fit.
        Both leave the old state.
        """
        self.install_rows(_snapshot_rows(chunks))

    def install_rows(self, rows: Iterator[TableRow]) -> None:
        """Replace everything by these rows, as `install` does. After an error the old state stays."""
        with self._new_file(rows) as fresh:
            self.replace_by(fresh)

    @contextlib.contextmanager
    def receive(self, chunks: Iterator[bytes]) -> Iterator[Backend]:
        """Write a snapshot beside this database, and open it. After the block it is ready for `replace_by`.

        Runs in a thread. Raises what `install` does.
        """
        with self._new_file(_snapshot_rows(chunks)) as fresh:
            incoming = Backend(fresh, map_bytes=self._map_bytes, lock=False)
            with contextlib.closing(incoming):
                yield incoming

    @contextlib.contextmanager
    def _new_file(self, rows: Iterator[TableRow]) -> Iterator[Path]:
        fresh = self._incoming
        fresh.unlink(missing_ok=True)
        try:
            _write_database(fresh, rows, self._map_bytes)
            yield fresh
        except BaseException as error:
            is_full = _is_out_of_space(error, fresh)
            fresh.unlink(missing_ok=True)  # it holds space that the other files of this disk need
            if is_full:
                raise DatabaseFull from error
            raise


def _write_database(path: Path, rows: Iterator[TableRow], map_bytes: int) -> None:
    """Write a new file. Nobody uses it before it is complete, so one sync at the end is enough."""
    with lmdb.open(
        str(path), subdir=False, map_size=map_bytes, max_dbs=16, lock=False, sync=False, mode=0o600
    ) as env:
        tables = {name: env.open_db(name.encode()) for name in ("key", "meta", *TABLES)}
        while _write_some(env, tables, rows):
            mapped.release(path)
        env.sync(True)


def _write_some(env: Any, tables: dict[str, Any], rows: Iterator[TableRow]) -> bool:
    """Write the next rows in one transaction. False if they were the last."""
    written = 0
    with env.begin(write=True) as txn:
        for table, key, value in rows:
            if table not in tables:
                tables[table] = env.open_db(table.encode(), txn=txn)
            txn.put(key, _seal(key, value), db=tables[table])
            written += len(key) + len(value)
            if written >= _LOAD_BYTES:
                return True
    return False


class Snapshot(Iterator[bytes]):
    """The chunks of a snapshot. A slow reader keeps pages from being used again, so `end` can stop it."""

    def __init__(self, txn: Any, chunks: Generator[bytes]) -> None:
        self._txn, self._chunks = txn, chunks
        self._using = threading.Lock()
        self._ended = False

    def __next__(self) -> bytes:
        """The next chunk. Raises SnapshotAborted."""
        with self._using:
            if self._ended:
                raise SnapshotAborted
            try:
                return next(self._chunks)
            except BaseException:  # also at the end
                self._txn.abort()
                raise

    def close(self) -> None:
        """Release the pages. Safe to repeat."""
        with self._using:
            self._chunks.close()
            self._txn.abort()

    def end(self) -> None:
        """Stop the reader: release the pages, and let its next read raise SnapshotAborted."""
        self._ended = True
        self.close()


def _records(content: Content) -> Iterator[bytes]:
    """Records of the stream: database number, key length, value length, key, value. A zero byte ends them."""
    for number, database in enumerate(content.tables.values(), start=1):
        with content.txn.cursor(db=database) as cursor:
            for key, value in cursor:
                lengths = len(key).to_bytes(2, "big") + len(value).to_bytes(4, "big")
                yield b"".join((bytes((number,)), lengths, key, value))
    yield b"\0"


def _snapshot_chunks(content: Content) -> Generator[bytes]:
    digest, buffer, length = hashlib.sha256(), bytearray(SNAPSHOT_MAGIC), 0
    for record in _records(content):
        buffer += record
        if len(buffer) >= _CHUNK_BYTES:
            digest.update(buffer)
            length += len(buffer)
            yield bytes(buffer)
            buffer.clear()
    buffer += bytes(-(length + len(buffer)) % _SECTOR)
    digest.update(buffer)
    yield bytes(buffer) + digest.digest()


class _Reader:
    """Reads exact numbers of bytes from chunks, and hashes all but the digest at the end."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._buffer = bytearray()
        self._position = 0
        self.digest = hashlib.sha256()

    def take(self, count: int) -> bytes:
        while len(self._buffer) - self._position < count:
            self._refill()
        taken = bytes(self._buffer[self._position : self._position + count])
        self._position += count
        return taken

    def _refill(self) -> None:
        self.digest.update(self._buffer[: self._position])
        del self._buffer[: self._position]
        self._position = 0
        more = next(self._chunks, None)
        if more is None:
            raise DatabaseDamaged("snapshot: the stream ends early")
        self._buffer += more

    def verify(self) -> None:
        """Check the padding and the digest that follow the last record."""
        rest = self._buffer[self._position :] + b"".join(self._chunks)
        size = self.digest.digest_size
        self.digest.update(self._buffer[: self._position])
        self.digest.update(rest[:-size])
        if (
            len(rest) - size not in range(_SECTOR)
            or any(rest[:-size])
            or rest[-size:] != self.digest.digest()
        ):
            raise DatabaseDamaged("snapshot: checksum mismatch")


def _snapshot_rows(chunks: Iterator[bytes]) -> Iterator[TableRow]:
    reader = _Reader(chunks)
    if reader.take(len(SNAPSHOT_MAGIC)) != SNAPSHOT_MAGIC:
        raise DatabaseDamaged("snapshot: not a snapshot of this version")
    tables = ("key", "meta", *TABLES, *LATER_TABLES)
    while number := reader.take(1)[0]:
        if number > len(tables):
            raise DatabaseDamaged(f"snapshot: unknown table {number}")
        lengths = reader.take(6)
        key = reader.take(int.from_bytes(lengths[:2], "big"))
        sealed = reader.take(int.from_bytes(lengths[2:], "big"))
        value = _unseal(key, sealed)
        if not 0 < len(key) <= MAX_KEY_BYTES:  # zeros pass the checksum
            raise DatabaseDamaged(f"snapshot: a key has {len(key)} bytes")
        yield tables[number - 1], key, value
    reader.verify()
