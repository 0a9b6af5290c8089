"""etcdlite and the real etcd give the same responses to the same requests.

Hypothesis makes requests with few different keys, so that they affect each other. Responses are compared
completely, except ids and terms in headers. Revisions are compared relative to the start of each test.
"""

from __future__ import annotations

import itertools
from typing import Any

import grpc
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from etcdlite.pb import rpc_pb2 as rpc
from tests.etcdlite.server.store import Store, Streamed

pytestmark = pytest.mark.medium

KEYS = [b"a", b"aa", b"ab", b"b", b"c", b"c\0", b"\xff"]
_run = itertools.count()

keys = st.sampled_from(KEYS)
ends = st.sampled_from([b"", b"", b"\0", b"b", b"c", b"\xff\xff"])
values = st.sampled_from([b"", b"1", b"2", b"3"])
small = st.integers(0, 3)

ranges = st.builds(
    rpc.RangeRequest,
    key=keys,
    range_end=ends,
    limit=st.sampled_from([0, 0, 1, 2]),
    sort_order=st.sampled_from([0, 1, 2]),
    sort_target=st.sampled_from([0, 1, 2, 3]),
    keys_only=st.booleans(),
    count_only=st.sampled_from([False, False, True]),
)
streams = st.builds(
    rpc.RangeRequest,
    key=keys,
    range_end=ends,
    limit=st.sampled_from([0, 0, 1, 2, -1]),
    sort_order=st.sampled_from([0, 1]),
    keys_only=st.booleans(),
    count_only=st.sampled_from([False, False, True]),
).map(Streamed)
puts = st.builds(rpc.PutRequest, key=keys, value=values, prev_kv=st.booleans())
keeping = st.builds(rpc.PutRequest, key=keys, ignore_value=st.booleans(), prev_kv=st.booleans())
deletes = st.builds(rpc.DeleteRangeRequest, key=keys, range_end=ends, prev_kv=st.booleans())
compares = st.one_of(
    st.builds(
        rpc.Compare,
        key=keys,
        range_end=ends,
        result=small,
        target=st.just(rpc.Compare.VERSION),
        version=small,
    ),
    st.builds(
        rpc.Compare, key=keys, range_end=ends, result=small, target=st.just(rpc.Compare.VALUE), value=values
    ),
    st.builds(rpc.Compare, key=keys, result=small, target=st.just(rpc.Compare.MOD), mod_revision=small),
    st.builds(rpc.Compare, key=keys, result=small, target=st.just(rpc.Compare.CREATE), create_revision=small),
    st.builds(rpc.Compare, key=keys, result=small, target=st.just(rpc.Compare.LEASE), lease=small),
)
plain_ops = st.one_of(
    st.builds(rpc.RequestOp, request_range=ranges),
    st.builds(rpc.RequestOp, request_put=puts),
    st.builds(rpc.RequestOp, request_delete_range=deletes),
)


def _txns(ops: st.SearchStrategy[rpc.RequestOp]) -> st.SearchStrategy[rpc.TxnRequest]:
    some = st.lists(ops, max_size=3)
    return st.builds(rpc.TxnRequest, compare=st.lists(compares, max_size=2), success=some, failure=some)


ops = st.one_of(plain_ops, plain_ops, st.builds(rpc.RequestOp, request_txn=_txns(plain_ops)))
requests = st.one_of(ranges, streams, puts, puts, keeping, deletes, _txns(ops))


@settings(max_examples=150, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(requests, min_size=1, max_size=12))
def test_same_responses(both: tuple[str, str], sequence: list[Any]) -> None:
    with Store(both[0]) as ours, Store(both[1]) as real:
        for request in sequence:
            assert ours.outcome(request) == real.outcome(request), request
        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0")
        assert ours.outcome(everything) == real.outcome(everything)


def test_same_refusals(both: tuple[str, str]) -> None:
    """One invalid request of every type gets the same code and text as from etcd."""
    op = rpc.RequestOp
    put_a = op(request_put=rpc.PutRequest(key=b"a"))
    bad = [
        rpc.RangeRequest(),
        rpc.PutRequest(),
        rpc.DeleteRangeRequest(),
        rpc.PutRequest(key=b"a", value=b"1", ignore_value=True),
        rpc.PutRequest(key=b"a", lease=1, ignore_lease=True),
        rpc.PutRequest(key=b"nothing here", ignore_value=True),
        rpc.PutRequest(key=b"nothing here", ignore_lease=True),
        rpc.PutRequest(key=b"a", lease=77),
        rpc.RangeRequest(key=b"a", revision=1 << 40),
        Streamed(rpc.RangeRequest()),
        Streamed(rpc.RangeRequest(key=b"a", revision=1 << 40)),
        rpc.TxnRequest(success=[put_a, put_a]),
        rpc.TxnRequest(success=[put_a, op(request_delete_range=rpc.DeleteRangeRequest(key=b"a"))]),
        rpc.TxnRequest(success=[put_a, op(request_txn=rpc.TxnRequest(failure=[put_a]))]),
        rpc.TxnRequest(success=[op()]),
        rpc.TxnRequest(compare=[rpc.Compare()]),
        rpc.TxnRequest(success=[op(request_range=rpc.RangeRequest(key=b"a"))] * 129),
        rpc.TxnRequest(success=[op(request_range=rpc.RangeRequest(key=b"a", revision=1 << 40)), put_a]),
        rpc.TxnRequest(success=[op(request_put=rpc.PutRequest(key=b"a", lease=77))]),
        rpc.CompactionRequest(revision=1 << 40),
        rpc.CompactionRequest(revision=-1),
        rpc.PutRequest(key=b"a", value=bytes(1_600_000)),
    ]
    with Store(both[0]) as ours, Store(both[1]) as real:
        for request in bad:
            wanted = real.outcome(request)
            assert isinstance(wanted, tuple), f"etcd accepts {request}"
            assert ours.outcome(request) == wanted, str(request)[:200]
        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0")
        assert ours.outcome(everything) == real.outcome(everything), "a refused request changed something"


def test_same_history_after_compaction(both: tuple[str, str]) -> None:
    """Every revision has the same content before, at and after a compaction.

    Keys are deleted and created again.
    """
    with Store(both[0]) as ours, Store(both[1]) as real:
        for store in (ours, real):
            for number in range(3):
                store.invoke(rpc.PutRequest(key=b"a", value=b"%d" % number))
                store.invoke(rpc.DeleteRangeRequest(key=b"a"))
            store.invoke(rpc.PutRequest(key=b"b", value=b"x"))
            store.invoke(rpc.CompactionRequest(revision=store._base + 4, physical=True))
        for back in range(8):
            requested = [
                rpc.RangeRequest(key=b"\0", range_end=b"\0", revision=s._base + back) for s in (ours, real)
            ]
            assert ours.outcome(requested[0]) == real.outcome(requested[1]), back
            assert ours.outcome(Streamed(requested[0])) == real.outcome(Streamed(requested[1])), back


@pytest.mark.parametrize("limit", [0, 1, 5, 6, 7, 39, 40, 41])
def test_a_large_stream_has_the_same_keys_and_ends_with_the_header(both: tuple[str, str], limit: int) -> None:
    request = rpc.RangeRequest(key=b"k", range_end=b"l", limit=limit)
    with Store(both[0]) as ours, Store(both[1]) as real:
        for store, number in itertools.product((ours, real), range(40)):
            store.invoke(rpc.PutRequest(key=b"k%02d" % number, value=bytes(100_000)))
        assert ours.outcome(Streamed(request)) == real.outcome(Streamed(request))
        for store in (ours, real) if real.version >= (3, 7) else (ours,):
            *others, last = store.chunks(request)
            assert all(chunk.kvs and chunk == rpc.RangeResponse(kvs=chunk.kvs) for chunk in others)
            assert last.header.member_id and (others or 0 < limit < 39)


@pytest.mark.parametrize(
    ("fields", "unsupported"),
    [
        ({"sort_order": "DESCEND"}, "custom sort orders"),
        ({"sort_order": "ASCEND", "sort_target": "MOD", "min_mod_revision": 1}, "custom sort orders"),
        ({"max_create_revision": 1}, "revision filters"),
    ],
)
def test_a_stream_neither_sorts_nor_filters(both: tuple[str, str], fields: Any, unsupported: str) -> None:
    for url in both:
        with Store(url) as store:
            if store.version >= (3, 7):
                refusal = store.outcome(Streamed(rpc.RangeRequest(key=b"a", **fields)))
                assert refusal == (
                    grpc.StatusCode.UNIMPLEMENTED,
                    f"RangeStream does not support {unsupported}",
                )
