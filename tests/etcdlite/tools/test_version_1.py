"""The log, database and snapshot of the first release can still be read completely.

The bytes were written by that release. They have a lease (5), the keys `a` (put twice, then with a lease) and
`b` (deleted), a compaction at revision 3, a role, a user and an alarm.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from pathlib import Path

import lmdb
import pytest

from etcdlite.mvcc.backend import Meta
from etcdlite.pb import kv_pb2
from etcdlite.pb.internal_pb2 import InternalRaftRequest
from etcdlite.raft.types import HardState, Index, NodeId, SnapshotMeta, Term
from etcdlite.server.statemachine import EtcdStateMachine
from etcdlite.wal.codec import Metadata
from etcdlite.wal.disk import PosixDisk
from etcdlite.wal.log import Wal
from tests.etcdlite.mvcc.history import revisions_from

SNAPSHOT = bytes.fromhex(
    "657463646c6974652d736e617073686f742d310a01000c00000012000000000000000300000000ac294b880a01611002"
    "180320022a0132300501000c0000001000000000000000040000000061af06620a01621004180420012a013301000d00"
    "00000900000000000000050000000074672c33b80a0162180502000d0000000c6170706c6965645f696e6465786d3092"
    "cf000000000000000902000c0000000c6170706c6965645f7465726d4d1ea8fb00000000000000010200090000000c63"
    "6f6d7061637465649b5d1d6900000000000000030200140000000c636f6d7061637465645f706879736963616c6c7927"
    "802e9d00000000000000030200080000000c7265766973696f6ee86e56e7000000000000000503000800000014000000"
    "0000000005aaab30fa000000000000003c00000000000000010400090000000400000000000000070133e322e5050008"
    "0000000c7265766973696f6ececfb10f000000000000000306000300000011616e6e3561e7960a03616e6e1204686173"
    "6822000700060000000c72656164657298041d6c0a06726561646572"
)
SNAPSHOT_SHA256 = "6f3e7e217d610836a3d65139f8036006e517d1a9acc24e8fddec22ebb25277a0"
LOG = bytes.fromhex(
    "1400000001552a7ed87517e7260801110b0000000000000019160000000000000000000000042ae1e8824863a8d10000"
    "000003c1852256b54d5e8a100000000211676b2b1d62e43708011001220a080222060a0161120131120000000249b849"
    "5b8f26665108011002220c080322080a01611201321805100000000211676b2be49bfe3f08011003220a080422060a01"
    "621201330d000000034c5f114b04d9b1b9080111050000000000000018020d00000004a73bdb9fb6ecf8c2080110011a"
    "076d656d62657273"
)
TABLES = (b"key", b"meta", b"lease", b"alarm", b"auth", b"auth_user", b"auth_role")


def stream() -> bytes:
    """The snapshot with its padding and checksum."""
    padded = SNAPSHOT + bytes(-len(SNAPSHOT) % 512)
    return padded + hashlib.sha256(padded).digest()


def records() -> Iterator[tuple[int, bytes, bytes]]:
    """The table, key and value of each row."""
    at = len(b"etcdlite-snapshot-1\n")
    while SNAPSHOT[at : at + 1]:
        key = at + 7
        value = key + int.from_bytes(SNAPSHOT[at + 1 : at + 3], "big")
        end = value + int.from_bytes(SNAPSHOT[at + 3 : at + 7], "big")
        yield SNAPSHOT[at] - 1, SNAPSHOT[key:value], SNAPSHOT[value:end]
        at = end


def state_machine(folder: Path) -> EtcdStateMachine:
    return EtcdStateMachine(
        folder / "db", quota_bytes=1 << 26, minimum_lease_ttl=2, on_applied=lambda _id, _outcome: None
    )


def put_database(folder: Path) -> EtcdStateMachine:
    """Write the rows in the file format of the first release."""
    with lmdb.open(str(folder / "db"), subdir=False, max_dbs=16) as file:
        tables = [file.open_db(name) for name in TABLES]
        with file.begin(write=True) as txn:
            for table, key, value in records():
                txn.put(key, value, db=tables[table])
    return state_machine(folder)


def install_snapshot(folder: Path) -> EtcdStateMachine:
    opened = state_machine(folder)
    opened.prepare_snapshot(9, 1, iter([stream()]))()
    return opened


@pytest.mark.parametrize("bring", [put_database, install_snapshot])
def test_the_state_is_complete(tmp_path: Path, bring: object) -> None:
    assert callable(bring)
    opened = bring(tmp_path)
    meta = Meta(applied_index=9, applied_term=1, revision=5, compacted=3, compacted_physically=3)
    assert opened.backend.meta() == meta
    (found,) = filter(None, opened.store.view().scan(b"\0", b"\0"))
    kept = kv_pb2.KeyValue(key=b"a", value=b"2", create_revision=2, mod_revision=3, version=2, lease=5)
    assert kv_pb2.KeyValue.FromString(opened.store.value(found.modified)) == kept
    assert [each.revision for each in revisions_from(opened.store, 3)] == [3, 4, 5]
    assert (opened.lessor.get(5).ttl, opened.lessor.keys_of(5)) == (60, [b"a"])
    assert (opened.alarms, [*opened.auth.users], [*opened.auth.roles]) == ({(7, 1)}, ["ann"], ["reader"])
    assert opened.auth.users["ann"].password == b"hash"
    assert b"".join(opened.backend.snapshot()[1]) == stream(), "a snapshot of now is one of then"
    opened.backend.close()


def test_the_digest_is_that_of_the_first_release() -> None:
    assert stream()[-32:].hex() == SNAPSHOT_SHA256


def test_the_log_is_complete(tmp_path: Path) -> None:
    disk = PosixDisk(tmp_path)
    disk.make_folder("member/wal")
    (tmp_path / "member/wal/0000000000000000.wal").write_bytes(LOG)
    _, recovered = Wal.open(disk, "member/wal", segment_bytes=1 << 20)
    assert recovered.metadata == Metadata(11, 22)
    assert recovered.snapshot == SnapshotMeta(Index(1), Term(1), context=b"members")
    assert recovered.hard_state == HardState(Term(1), NodeId(5), Index(2))
    puts = [InternalRaftRequest.FromString(entry.data).put for entry in recovered.entries]
    assert [(put.key, put.value, put.lease) for put in puts] == [(b"a", b"2", 5), (b"b", b"3", 0)]
