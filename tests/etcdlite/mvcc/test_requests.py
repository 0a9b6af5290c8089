"""Ranges, puts, comparisons and compaction on a store with three keys, each at its edges."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from etcdlite.mvcc import txn, wire
from etcdlite.mvcc.backend import Backend, Batch, Meta
from etcdlite.mvcc.errors import Compacted, DatabaseDamaged, FutureRevision, KeyNotFound, LeaseNotFound
from etcdlite.mvcc.revision import revision
from etcdlite.mvcc.store import Store, build_index
from etcdlite.pb import kv_pb2
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.steps import Budget, without_pauses
from tests.etcdlite.mvcc.history import revisions_from

ALL = {"key": b"a", "range_end": b"z"}


class Leases(dict[bytes, int]):
    def attach(self, lease: int, key: bytes) -> None:
        self[key] = lease

    def release(self, key: bytes) -> None:
        self.pop(key, None)

    def exists(self, lease: int) -> bool:
        return lease == 7


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    """a, b and c were created at 2, 3 and 4. At 5, a got a new value and the lease 7."""
    with contextlib.closing(Backend(tmp_path / "db", map_bytes=1 << 24)) as backend:
        made = Store(backend, Leases(), lambda _: None)
        for change in ((b"a", b"0", 0), (b"b", b"3", 0), (b"c", b"1", 0), (b"a", b"2", 7)):
            with made.write() as write:
                write.put(*change)
        yield made


def run(store: Store, *operations: dict[str, Any], **fields: Any) -> rpc.TxnResponse:
    branch = without_pauses(txn.decide(store.view(), rpc.TxnRequest(success=operations, **fields), Budget()))
    txn.check_branch(store.view(), store.leases, branch)
    with store.write() as write:
        return rpc.TxnResponse.FromString(without_pauses(txn.apply_branch(write, branch, Budget())))


def read(store: Store, **fields: Any) -> rpc.RangeResponse:
    return run(store, {"request_range": ALL | fields}).responses[0].response_range


def restart(store: Store) -> None:
    store.backend.commit(*store.begin_flush())
    store.leases.clear()
    store.load(build_index(store.backend, store.leases))


RANGES = [
    ({"limit": -1}, "a2 b3 c1", 3),
    ({"limit": 3, "revision": -1}, "a2 b3 c1", 3),
    ({"limit": 2**63 - 1, "sort_target": 9}, "a2 b3 c1", 3),
    ({"limit": 1}, "a2 more", 3),
    ({"limit": 1, "sort_order": "DESCEND"}, "c1 more", 3),
    ({"limit": 1, "sort_target": "VALUE"}, "a2 more", 3),  # without an order, etcd sorts only the first two
    ({"sort_target": "VALUE"}, "c1 a2 b3", 3),
    ({"sort_target": "MOD", "keys_only": True}, "b c a", 3),
    ({"count_only": True, "revision": 3}, "", 2),
    ({"revision": 1}, "", 0),
    ({"revision": 5, "min_mod_revision": 4}, "a2 c1", 3),
    ({"max_mod_revision": 4}, "b3 c1", 3),
    ({"min_create_revision": 4, "limit": 1}, "c1", 3),
    ({"max_create_revision": 3}, "a2 b3", 3),
]


def test_ranges(store: Store) -> None:
    for fields, expected, count in RANGES:
        found = read(store, **fields)
        shown = [(kv.key + kv.value).decode() for kv in found.kvs] + ["more"] * found.more
        assert (" ".join(shown), found.count, found.header.revision) == (expected, count, 5), fields


COMPARISONS = [
    ([{"key": b"a", "target": "VALUE", "value": b"2"}], True),
    ([{"key": b"no", "target": "VALUE", "result": "NOT_EQUAL"}], False),
    ([{"key": b"no", "version": 1}], False),
    ([{"key": b"no"}, {"key": b"a"}], False),
    ([ALL | {"version": 1}], False),
    ([{"key": b"a", "target": 9}], True),
]


def test_comparisons(store: Store) -> None:
    inner = {"request_txn": {"success": [{"request_range": ALL}]}}
    for compares, holds in COMPARISONS:
        found = run(store, {"request_range": ALL}, inner, compare=compares)
        assert found.succeeded == holds, compares
        assert [len(each.response_txn.responses) for each in found.responses] == [0, 1] * holds


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"prev_kv": True}, (b"2", b"new", 0)),
        ({"ignore_value": True, "lease": 7}, (b"", b"2", 7)),
        ({"ignore_lease": True}, (b"", b"new", 7)),
    ],
)
def test_what_a_put_keeps(store: Store, fields: dict[str, Any], expected: Any) -> None:
    found = run(store, {"request_put": {"key": b"a", "value": b"new", **fields}}).responses[0].response_put
    kv = read(store).kvs[0]
    assert (found.prev_kv.value, kv.value, kv.lease) == expected


@pytest.mark.parametrize(
    ("compacted", "operation", "error"),
    [
        (0, {"request_put": {"key": b"no", "ignore_value": True}}, KeyNotFound),
        (0, {"request_put": {"key": b"no", "ignore_lease": True}}, KeyNotFound),
        (0, {"request_put": {"key": b"a", "lease": 8}}, LeaseNotFound),
        (0, {"request_range": {"revision": 6}}, FutureRevision),
        (0, {"request_range": {"revision": -2}}, Compacted),
        (2, {"request_range": {"revision": -1}}, Compacted),
        (2, {"request_range": {"revision": 1}}, Compacted),
    ],
)
def test_refusals(store: Store, compacted: int, operation: Any, error: Any) -> None:
    store.compacted = compacted
    with pytest.raises(error):
        run(store, {"request_txn": {"success": [operation]}})
    assert read(store).count == 3 and read(store, revision=2).count == 1


def test_a_restart_finds_lives_and_leases(store: Store) -> None:
    found = (
        run(store, {"request_delete_range": {"key": b"a", "range_end": b"c"}})
        .responses[0]
        .response_delete_range
    )
    assert (found.deleted, list(found.prev_kvs)) == (2, [])
    run(store, {"request_put": {"key": b"b", "lease": 7}})
    before = [read(store, revision=at, limit=2) for at in range(8)]
    restart(store)
    assert [read(store, revision=at, limit=2) for at in range(8)] == before and store.leases == {b"b": 7}


def test_a_failed_write_leaves_no_trace(store: Store) -> None:
    run(store, {"request_delete_range": {"key": b"c"}})
    before = read(store)
    with pytest.raises(KeyError), store.write() as write:
        for key in (b"a", b"b", b"c", b"d"):
            write.put(key, b"", 0)
        raise KeyError
    assert (read(store), store.leases, len(store.index)) == (before, {b"a": 7}, 3)
    run(store, {"request_put": {"key": b"e"}})
    assert read(store, count_only=True).count == 3


def test_a_compaction_goes_on_after_a_restart(store: Store) -> None:
    (last,) = revisions_from(store, 5)[0].changes
    store.compact(4)
    assert kv_pb2.KeyValue.FromString(store.previous(last)).value == b"0"
    with pytest.raises(Compacted):
        store.compact(4)
    store.compact(5)
    assert store.previous(last) is None
    restart(store)
    assert store.compact_some(9) and not store.compact_some(9)
    restart(store)
    assert not store.compacting and len(list(store.backend.scan(0))) == 3


def test_reads_during_a_flush_that_is_tried_twice(store: Store) -> None:
    store.begin_flush()
    assert len(read(store).kvs) == 3
    store.backend.commit(*store.begin_flush())
    assert [[len(each.changes) for each in revisions_from(store, start)] for start in (2, 5, 6)] == [
        [1, 1, 1, 1],
        [1],
        [],
    ]


def test_a_database_that_contradicts_the_index(store: Store) -> None:
    restart(store)
    store.backend.commit(Batch(deletes=[(revision(3), False)]), Meta(revision=4))
    for action in (
        lambda: read(store),
        lambda: store.value(revision(3)),
        lambda: build_index(store.backend, store.leases),
    ):
        with pytest.raises(DatabaseDamaged):
            action()


def test_numbers_are_encoded_as_protobuf_does() -> None:
    for value in (edge + step for edge in (0, *(1 << bits for bits in range(63))) for step in (-1, 0)):
        assert wire.number(4, value) == rpc.RangeResponse(count=value).SerializeToString()
        assert wire.varint_bytes(wire.varint(value) + b"\0") == len(wire.varint(value))
