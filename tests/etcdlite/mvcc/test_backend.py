"""The database file: batches are atomic, snapshots are exact, and damage is reported by name."""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import lmdb
import pytest

from etcdlite.mvcc.backend import SNAPSHOT_MAGIC, Backend, Batch, Meta
from etcdlite.mvcc.errors import DatabaseDamaged, DatabaseFull, SnapshotAborted
from etcdlite.mvcc.revision import revision


@pytest.fixture
def backend(tmp_path: Path) -> Iterator[Backend]:
    opened = Backend(tmp_path / "db", map_bytes=1 << 26)
    yield opened
    opened.close()


def fill(backend: Backend, count: int = 100) -> Meta:
    batch = Batch()
    for number in range(count):
        batch.puts[revision(2 + number)] = (b"value %d " % number * 100, number % 10 == 9)
    batch.rows["lease", b"\0" * 8] = b"ttl"
    meta = Meta(applied_index=count, applied_term=3, revision=1 + count)
    backend.commit(batch, meta)
    return meta


def content(backend: Backend) -> list[object]:
    return [backend.meta(), list(backend.scan(0)), backend.rows("lease"), backend.rows("alarm")]


def test_a_new_database_is_at_revision_one(backend: Backend) -> None:
    assert backend.meta() == Meta(applied_index=0, applied_term=0, revision=1, compacted=0)
    assert list(backend.scan(0)) == []


def test_commit_and_reopen(backend: Backend) -> None:
    meta = fill(backend)
    before = content(backend)
    backend.close()
    backend._open()
    assert content(backend) == before
    assert backend.meta() == meta
    assert backend.get(revision(2)) == b"value 0 " * 100
    assert backend.get(revision(11)) is None, "a tombstone has no value to be read"


def test_a_stalled_snapshot_reader_is_aborted_when_the_space_is_needed(tmp_path: Path) -> None:
    backend = Backend(tmp_path / "small", map_bytes=1 << 20)
    fill(backend)
    _, chunks = backend.snapshot()
    next(chunks)
    with pytest.raises(DatabaseFull):
        for _ in range(100):
            fill(backend)
    before = content(backend)
    with pytest.raises(SnapshotAborted):
        next(chunks)
    for _ in range(100):
        fill(backend)
    assert content(backend) == before
    backend.close()


def test_a_copy_that_does_not_fit_is_removed(backend: Backend, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(_handle: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    target = backend.path.with_name("copy")
    monkeypatch.setattr("etcdlite.mvcc.backend.os.fsync", full)
    with pytest.raises(DatabaseFull):
        backend.copy_compacted(target)
    assert not target.exists()


@pytest.mark.parametrize(("free", "expected"), [(0, DatabaseFull), (1 << 30, lmdb.Error)])
def test_a_short_write_is_a_full_disk_only_if_it_is_full(
    free: int, expected: type[Exception], backend: Backend, monkeypatch: pytest.MonkeyPatch
) -> None:
    def short_write(*_: object) -> None:
        raise lmdb.Error("mdb_txn_commit: Input/output error")

    monkeypatch.setattr(backend, "_commit", short_write)
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=free))
    with pytest.raises(expected):
        fill(backend)


def test_deletes_and_rows(backend: Backend) -> None:
    fill(backend, 10)
    batch = Batch(deletes=[(revision(2), False), (revision(11), True)])
    batch.rows["lease", b"\0" * 8] = None
    backend.commit(batch, Meta())
    assert len(list(backend.scan(0))) == 8
    assert backend.rows("lease") == []


def test_snapshot_is_of_one_moment(backend: Backend, tmp_path: Path) -> None:
    meta = fill(backend)
    before = content(backend)
    taken, chunks = backend.snapshot()
    first = next(chunks)
    backend.commit(Batch(puts={revision(500): (b"later", False)}), Meta(applied_index=500, revision=500))
    other = Backend(tmp_path / "other", map_bytes=1 << 26)
    other.install(iter([first, *chunks]))
    assert taken == meta
    assert content(other) == before
    other.close()


@pytest.mark.parametrize("damage", ["truncated", "flipped", "padded", "empty", "foreign"])
def test_a_damaged_snapshot_changes_nothing(backend: Backend, damage: str) -> None:
    fill(backend)
    before = content(backend)
    stream = bytearray(b"".join(backend.snapshot()[1]))
    match damage:
        case "truncated":
            del stream[len(stream) // 2 :]
        case "flipped":
            stream[len(stream) // 2] ^= 0x10
        case "padded":
            stream += b"more"
        case "empty":
            stream.clear()
        case "foreign":
            stream[:4] = b"SQLi"
    with pytest.raises(DatabaseDamaged, match=r"snapshot:|checksum"):
        backend.install(iter([bytes(stream)]))
    assert content(backend) == before


def test_a_snapshot_that_does_not_fit_changes_nothing(backend: Backend, tmp_path: Path) -> None:
    fill(backend, 10_000)
    small = Backend(tmp_path / "small", map_bytes=1 << 20)
    fill(small, 10)
    before = content(small)
    with pytest.raises(DatabaseFull):
        small.install(backend.snapshot()[1])
    assert content(small) == before
    assert not small.path.with_name("small.new").exists(), "the rest of the disk needs its space"
    small.close()


def test_a_file_of_something_else_is_refused(tmp_path: Path) -> None:
    (tmp_path / "db").write_bytes(b"not a database" * 1000)
    with pytest.raises(DatabaseDamaged, match="database db"):
        Backend(tmp_path / "db", map_bytes=1 << 24)


def test_defragmented_copy(backend: Backend, tmp_path: Path) -> None:
    fill(backend, 1000)
    backend.commit(Batch(deletes=[(revision(2 + n), n % 10 == 9) for n in range(990)]), Meta(revision=1001))
    before, size = content(backend), backend.size()
    backend.copy_compacted(tmp_path / "copy")
    backend.replace_by(tmp_path / "copy")
    assert content(backend) == before
    assert backend.size() < size / 5


def signed(body: bytes) -> bytes:
    return body + hashlib.sha256(body).digest()


@pytest.mark.parametrize(
    ("stream", "message"),
    [
        (signed(b"x" * 20 + b"\0"), "not a snapshot"),
        (SNAPSHOT_MAGIC, "ends early"),
        (SNAPSHOT_MAGIC + b"\x09", "unknown table 9"),
        (signed(SNAPSHOT_MAGIC + b"\x01\0\x01\0\0\0\x04kcrc!\0"), "checksum mismatch at key 6b"),
        (signed(SNAPSHOT_MAGIC + b"\0\0\x01"), "snapshot: checksum"),
        (signed(SNAPSHOT_MAGIC + bytes(513)), "snapshot: checksum"),
        (SNAPSHOT_MAGIC + bytes(33), "snapshot: checksum"),
    ],
    ids=["magic", "short", "table", "record", "padding", "long", "digest"],
)
def test_each_check_of_a_snapshot_alone(tmp_path: Path, stream: bytes, message: str) -> None:
    with (
        contextlib.closing(Backend(tmp_path / "db", map_bytes=1 << 24)) as opened,
        pytest.raises(DatabaseDamaged, match=message),
    ):
        opened.install(iter([stream]))


def test_a_later_table_is_in_the_snapshot(backend: Backend) -> None:
    assert backend.rows("v2") == []
    backend.commit(Batch(rows={("v2", b"k"): b"v", ("auth_role", b"r"): b""}), Meta())
    (chunk,) = backend.snapshot()[1]
    backend.install(iter([chunk]))
    assert backend.rows("v2") == [(b"k", b"v")]


def test_a_file_that_lacks_a_byte_is_extended_only_by_a_writer(tmp_path: Path) -> None:
    def size(*, readonly: bool) -> int:
        with contextlib.closing(Backend(tmp_path / "db", map_bytes=1 << 24, readonly=readonly)) as opened:
            assert 0 < opened.size_in_use() < opened.size()
            return opened.size()

    with contextlib.closing(Backend(tmp_path / "db", map_bytes=1 << 24)) as opened:
        opened.commit(Batch(), Meta())
    os.utime(tmp_path / "db", (1, 1))
    whole = size(readonly=True)
    assert (tmp_path / "db").stat().st_mtime == 1
    os.truncate(tmp_path / "db", whole - 1)
    with pytest.raises(DatabaseDamaged, match="bytes long, should be"):
        size(readonly=True)
    assert size(readonly=False) == (tmp_path / "db").stat().st_size
