"""Requests that are refused before they are proposed: conflicting operations, invalid URLs."""

from __future__ import annotations

import itertools
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdlite.client.ops import compare_mod, op_delete, op_get, op_put
from etcdlite.mvcc.errors import StoreError
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import validate
from etcdlite.server.cluster import _checked
from etcdlite.server.errors import MemberBadURLs
from etcdlite.server.validate import _Deleted

keys = st.binary(max_size=2)


@given(st.lists(st.tuples(keys, keys), max_size=12), st.lists(st.tuples(keys, keys), max_size=6), keys)
def test_a_key_is_deleted_if_any_range_has_it(
    some: list[tuple[bytes, bytes]], others: list[tuple[bytes, bytes]], key: bytes
) -> None:
    deleted, more = _Deleted(), _Deleted()
    for each in some:
        deleted.add(*each)
    for each in others:
        more.add(*each)
    deleted.update(more)
    assert (key in deleted) == any(start <= key < end for start, end in some + others)
    assert len(deleted) <= len(some + others)


@pytest.mark.parametrize(
    "url",
    ["http://a", "http://a:0", "http://a:99999", "http://a:b", "http://[::1:80", "ftp://a:1", "http://a:1/x"],
)
def test_a_member_needs_urls_that_can_be_dialled(url: str) -> None:
    assert _checked(["https://b:2380", "http://a:1/"]) == ("http://a:1/", "https://b:2380")
    with pytest.raises(MemberBadURLs):
        _checked(["http://a:1", url])


def _verdict(request: rpc.TxnRequest, max_ops: int) -> object:
    try:
        return validate.check_txn(request, max_ops)
    except StoreError as error:
        return type(error)


def test_the_shortcut_for_swaps_changes_no_verdict() -> None:
    ops = [op_put(b"k", b"v"), op_put(b"", b""), op_get(b"k"), op_get(b""), op_delete(b"k"), rpc.RequestOp()]
    ops += [
        rpc.RequestOp(request_put=rpc.PutRequest(key=b"k", value=b"v", ignore_value=True)),
        rpc.RequestOp(request_put=rpc.PutRequest(key=b"k", lease=1, ignore_lease=True)),
    ]
    branches = [[], *([op] for op in ops), [ops[0], ops[0]], [ops[2], ops[3]]]
    good, bad = compare_mod(b"k", 1), compare_mod(b"", 1)
    for compare, success, failure, limit in itertools.product(
        ([], [good], [bad], [good, bad]), branches, branches, (0, 1, 128)
    ):
        request = rpc.TxnRequest(compare=compare, success=success, failure=failure)
        with mock.patch.object(validate, "_kinds_of_swap", return_value=None):
            general = _verdict(request, limit)
        assert _verdict(request, limit) == general, request
