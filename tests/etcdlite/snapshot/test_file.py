"""A snapshot loads whole, or is refused by name."""

from __future__ import annotations

import contextlib
import gzip
import io
import random
import tracemalloc
from collections.abc import Callable
from pathlib import Path

import pytest
from google.protobuf.message import Message

from etcdlite.bbolt import pages, writer
from etcdlite.bbolt.reader import Reader
from etcdlite.etcdutl.app import main as etcdutl
from etcdlite.mvcc.backend import Batch
from etcdlite.mvcc.errors import DatabaseDamaged
from etcdlite.pb.auth_pb2 import Role, User
from etcdlite.pb.etcdfiles_pb2 import Lease
from etcdlite.pb.internal_pb2 import V2Request
from etcdlite.pb.kv_pb2 import KeyValue
from etcdlite.server.statemachine import EtcdStateMachine
from etcdlite.snapshot import buckets, file
from etcdlite.tools import offline
from etcdlite.tools.commands import print_status
from etcdlite.tools.status import status
from etcdlite.v2.tree import Tree
from tests.etcdlite.fuzz.damage import damaged
from tests.etcdlite.snapshot.files import run, write_snapshot
from tests.support.seeds import seeds


def bbolt(**content: list[pages.Row]) -> bytes:
    return b"".join(writer.write(lambda: {name.encode(): rows for name, rows in content.items()}))


def rows_of(snapshot: Path, *, check_hash: bool = True) -> list[tuple[str, bytes, bytes]]:
    with file.opened(snapshot, check_hash=check_hash) as database:
        return list(buckets.from_etcd(database))


def test_trees_of_every_shape_read_back(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "CHILDREN", 3)
    monkeypatch.setattr(writer, "LEAF_BYTES", 1)
    for count in range(60):
        rows = [(b"%03d" % number, bytes(4040 + number)) for number in range(count)]  # around a page's end
        data = bbolt(a=rows, b=[])
        reader = Reader(io.BytesIO(data))
        assert (list(reader.rows(b"a")), list(reader.rows(b"b"))) == (rows, [])
        assert reader.meta.file_bytes == len(data)


@pytest.mark.parametrize(
    ("spoil", "message"),
    [
        (lambda good: b"", "it is empty"),
        (lambda good: b"Snapshot saved\n", "not a snapshot"),
        (gzip.compress, "gzip"),
        (lambda good: good[:100], "cut off"),
        (lambda good: good[:-4096], "cut off"),
        (lambda good: good[:-32], "missing hash"),
        (lambda good: good + b"\n", "missing hash"),
        (lambda good: good.replace(b"vvv", b"vwv"), "expected sha256"),
        (lambda good: good[:4130] + b"\1" + good[4131:], "meta page"),
    ],
)
def test_a_spoiled_file_is_refused_and_leaves_nothing(
    spoil: Callable[[bytes], bytes], message: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    snapshot = write_snapshot(tmp_path / "snapshot")
    snapshot.write_bytes(spoil(snapshot.read_bytes()))
    assert etcdutl(["--data-dir", str(tmp_path / "new"), "snapshot", "restore", str(snapshot)]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ({"v1": []}, "not one of etcd"),
        ({"key": [], "meta": [], "future": [(b"a", b"")]}, "'future' is not supported"),
        ({"key": [(b"short", b"")], "meta": []}, "not a revision"),
        ({"key": [], "meta": [(b"b", b""), (b"a", b"")]}, "out of order"),
        ({"key": [], "meta": [], "auth": [(b"authEnablec", b"\1")]}, "authentication"),
        ({"key": [], "meta": [], "lease": [(b"12345678", b"")]}, "lease"),
    ],
)
def test_foreign_content_is_refused(
    content: dict[str, list[pages.Row]], message: str, tmp_path: Path
) -> None:
    (tmp_path / "db").write_bytes(bbolt(**content))
    with pytest.raises(DatabaseDamaged, match=message):
        rows_of(tmp_path / "db", check_hash=False)


def test_a_branch_that_is_its_own_child_is_refused() -> None:
    data = bytearray(bbolt(a=[(b"1", bytes(9000)), (b"2", bytes(9000))]))
    branch = len(data) // writer.PAGE_BYTES - 2
    pages.BRANCH_ELEMENT.pack_into(data, branch * writer.PAGE_BYTES + pages.HEADER.size, 32, 1, branch)
    with pytest.raises(pages.Malformed, match="used twice"):
        list(Reader(io.BytesIO(data)).rows(b"a"))


@pytest.mark.needs("etcdctl")
@pytest.mark.parametrize("seed", seeds(20, quick=1))
def test_fuzzed_files(seed: int, tmp_path: Path) -> None:
    """The digest finds all damage. Without it, whatever the reader accepts, a member can open."""
    chance = random.Random(seed)
    ours = write_snapshot(tmp_path / "snapshot", keys=400, value_bytes=1)
    run("etcdctl", "snapshot", "restore", ours, "--data-dir", tmp_path / "real")
    spoiled = tmp_path / "spoiled"
    for source in (ours, tmp_path / "real/member/snap/db") * 60:
        good = source.read_bytes()
        bad = damaged(good, chance) if chance.random() < 0.5 else _with_damaged_header(good, chance)
        if bad == good:
            continue
        spoiled.write_bytes(bad)
        with pytest.raises(DatabaseDamaged):
            rows_of(spoiled)
        try:
            changed = rows_of(spoiled, check_hash=False) != rows_of(ours)
        except DatabaseDamaged:
            continue
        if changed:
            with file.loaded(spoiled, tmp_path / "db", check_hash=False):
                pass
            EtcdStateMachine(
                tmp_path / "db", quota_bytes=1, minimum_lease_ttl=1, on_applied=print
            ).backend.close()


def _with_damaged_header(good: bytes, chance: random.Random) -> bytes:
    data = bytearray(good)
    page = chance.randrange(len(good) // writer.PAGE_BYTES)
    data[page * writer.PAGE_BYTES + chance.randrange(64)] = chance.choice(
        (0, 1, 2, 255, chance.randrange(256))
    )
    return bytes(data)


def test_the_old_format_has_the_same_content(tmp_path: Path) -> None:
    old = write_snapshot(tmp_path / "old", old_format=True)
    assert status(old) == status(write_snapshot(tmp_path / "new"))


def test_the_status_as_a_table(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    snapshot = write_snapshot(tmp_path / "snapshot", keys=102, value_bytes=9000)
    print_status(snapshot, "table")
    rule = "+----------+----------+------------+------------+---------+"
    head = "|   HASH   | REVISION | TOTAL KEYS | TOTAL SIZE | VERSION |"
    row = f"| {status(snapshot).hash:8x} |      103 |        102 |     1.3 MB |         |"
    assert capsys.readouterr().out.splitlines() == [rule, head, rule, row, rule]


@pytest.mark.parametrize(
    ("version", "is_known"),
    [(b"", True), (b"3.6.0", True), (b"3.7.0", True), (b"3.8.0", False), (b"3.10.0", False)],
)
def test_a_newer_storage_version_is_refused(version: bytes, is_known: bool) -> None:
    database = Reader(io.BytesIO(bbolt(key=[], meta=[(b"storageVersion", version)])))
    with contextlib.nullcontext() if is_known else pytest.raises(pages.Malformed, match="storage version"):
        assert list(buckets.from_etcd(database))


def test_v2_keys_survive(tmp_path: Path) -> None:
    batch = Batch()
    tree = Tree(lambda row, value: batch.rows.update({("v2", row): value}))
    tree.apply(V2Request(method="PUT", path="/a/b", value="c"))
    with file.loaded(write_snapshot(tmp_path / "snapshot"), tmp_path / "first") as first:
        first.commit(batch, first.meta())
        (tmp_path / "snapshot").write_bytes(b"".join(first.stream(file.encode)[1]))
        with file.loaded(tmp_path / "snapshot", tmp_path / "second") as second:
            assert second.rows("v2") == first.rows("v2") != []


def test_a_conversion_holds_no_copy_of_the_data(tmp_path: Path) -> None:
    snapshot = write_snapshot(tmp_path / "snapshot", keys=2000, value_bytes=10_000)
    tracemalloc.start()
    try:
        offline.convert(snapshot, tmp_path / "again")
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < snapshot.stat().st_size / 10
    assert rows_of(tmp_path / "again") == rows_of(snapshot)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("snapshot restore", "exactly one argument"),
        ("snapshot restore file --endpoints=x", "unknown flag: --endpoints"),
        ("snapshot restore file --skip-hash-check=true", "no such snapshot"),
        ("snapshot restore file --data-dir w/d --wal-dir w", "must be a directory of its own"),
        ("snapshot restore file --initial-advertise-peer-urls http://a:1", "but missing from"),
        ("snapshot restore file --initial-cluster default=a:1", "must be http"),
        ("snapshot restore file --initial-cluster default=http://a:1,b=http://a:1", "duplicate"),
        ("snapshot restore .", "regular file"),
        ("defrag --data-dir d", "'defrag' is not supported"),
    ],
)
def test_mistyped_commands(words: str, message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert etcdutl(words.split()) == 1
    assert message in capsys.readouterr().err


REVISION_5 = (5).to_bytes(8) + b"_" + bytes(8)
CHANGE = {"key": b"a", "version": 1, "create_revision": 5, "mod_revision": 5}


@pytest.mark.parametrize(
    ("bucket", "key", "kind", "good", "damage"),
    [
        ("authUsers", b"ann", User, {"name": b"ann"}, {"name": b"bob"}),
        ("authUsers", b"ann", User, {"name": b"ann", "password": b"$2a$"}, {"password": b"$2\xe1$"}),
        ("authRoles", b"all", Role, {"name": b"all"}, {"name": b"any"}),
        ("lease", (7).to_bytes(8), Lease, {"id": 7, "ttl": 0}, {"ttl": -1}),
        ("lease", (7).to_bytes(8), Lease, {"id": 7, "ttl": 9_000_000_000}, {"ttl": 9_000_000_001}),
        ("key", REVISION_5, KeyValue, CHANGE, {"key": b""}),
        ("key", REVISION_5, KeyValue, CHANGE, {"version": 0}),
        ("key", REVISION_5, KeyValue, CHANGE, {"create_revision": 0}),
        ("key", REVISION_5, KeyValue, CHANGE, {"create_revision": 6}),
        ("key", REVISION_5, KeyValue, CHANGE, {"mod_revision": 6}),
        ("key", REVISION_5 + b"t", KeyValue, {"key": b"a"}, {"key": b"", "value": b"a"}),
    ],
)
def test_one_damaged_field_is_found(
    bucket: str, key: bytes, kind: type[Message], good: dict[str, object], damage: dict[str, object]
) -> None:
    def count_rows(*values: Message) -> int:
        content = {"key": [], "meta": [], bucket: [(key, value.SerializeToString()) for value in values]}
        return len(list(buckets.from_etcd(Reader(io.BytesIO(bbolt(**content))))))

    assert count_rows(kind(**good)) == count_rows() + 1
    with pytest.raises(pages.Malformed, match="is damaged"):
        count_rows(kind(**good | damage))
