"""The shortcut for swaps gives the responses and the data that the general evaluation gives."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdlite.lease.lessor import Lessor
from etcdlite.mvcc import swap, txn
from etcdlite.mvcc.backend import Backend
from etcdlite.mvcc.errors import StoreError
from etcdlite.mvcc.store import Store
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.steps import Budget, without_pauses
from tests.etcdlite.mvcc.history import revisions_from

KEYS = (b"a", b"b", b"c")


@contextlib.contextmanager
def store_at(path: Path, revision: int) -> Iterator[Store]:
    with contextlib.closing(Backend(path, map_bytes=1 << 24)) as backend:
        store = Store(backend, Lessor(1), lambda changes: None)
        store.revision = revision
        yield store


def in_general(store: Store, request: rpc.TxnRequest) -> bytes | str:
    branch = without_pauses(txn.decide(store.view(), request, Budget()))
    try:
        txn.check_branch(store.view(), Lessor(1), branch)
    except StoreError as error:
        return error.text
    with store.write() as write:
        return without_pauses(txn.apply_branch(write, branch, Budget()))


def almost_a_swap(dice: random.Random, store: Store) -> rpc.TxnRequest:
    """A swap, or a transaction that differs from one in a single detail."""
    key, request = dice.choice(KEYS), rpc.TxnRequest()
    expected = store.index.modified(key)
    compare = request.compare.add(key=key, target=rpc.Compare.MOD, mod_revision=expected)
    put = request.success.add(request_put=rpc.PutRequest(key=key, value=dice.randbytes(2))).request_put
    request.failure.add().request_range.key = key
    changes = [
        (compare, "key", dice.choice(KEYS)),
        (compare, "mod_revision", dice.choice([0, expected - 1, store.revision])),
        (compare, "result", dice.randrange(5)),
        (compare, "target", dice.randrange(6)),
        (compare, "range_end", b"z"),
        (compare, "version", 1),
        (put, "lease", 7),
        (put, dice.choice(["prev_kv", "ignore_value", "ignore_lease"]), True),
        (request.success[0].request_delete_range, "key", key),
    ]
    match dice.randrange(10):
        case 0:
            request.compare.add(key=b"missing", version=1)
        case 1:
            request.success.add().request_delete_range.key = KEYS[KEYS.index(key) - 1]
        case 2 | 3 | 4 | 5 | 6:
            setattr(*dice.choice(changes))
    return request


@pytest.mark.parametrize("revision", [1, (1 << 14) - 50, (1 << 21) - 50, (1 << 28) - 50])
def test_it_agrees_with_the_general_evaluation(revision: int, tmp_path: Path) -> None:
    dice, taken = random.Random(revision), 0
    with store_at(tmp_path / "a", revision) as fast, store_at(tmp_path / "b", revision) as general:
        for _ in range(1000):
            request = almost_a_swap(dice, general)
            response = swap.attempt(fast, request)
            taken += response is not None
            assert (response or in_general(fast, request)) == in_general(general, request), request
        assert revisions_from(fast, 0) == revisions_from(general, 0)
    assert 250 < taken < 600
