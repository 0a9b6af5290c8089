"""Checks of v3 requests before they are proposed, so that each one in the log can be carried out. Pure.

Rules and their order follow etcd's api/v3rpc/key.go.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from etcdlite.mvcc import ranges
from etcdlite.mvcc.errors import KeyNotFound, TooDeep
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import errors

_SORT_ORDERS = frozenset(rpc.RangeRequest.SortOrder.values())
_SORT_TARGETS = frozenset(rpc.RangeRequest.SortTarget.values())
_ALARMS = frozenset(rpc.AlarmType.values())
_ALARM_ACTIONS = frozenset(rpc.AlarmRequest.AlarmAction.values())
# Nested transactions. With the log's own message around them, protobuf must still decode them.
_MOST_NESTED = 49


def check_range(request: rpc.RangeRequest) -> None:
    """Raises EmptyKey, InvalidSortOption."""
    if not request.key:
        raise errors.EmptyKey
    if request.sort_order not in _SORT_ORDERS or request.sort_target not in _SORT_TARGETS:
        raise errors.InvalidSortOption


def check_range_stream(request: rpc.RangeRequest) -> None:
    """Raises the errors of `check_range`, and StreamWithOrder, StreamWithFilters."""
    check_range(request)
    if ranges.needs_sorting(request):
        raise errors.StreamWithOrder
    if ranges.has_filters(request):
        raise errors.StreamWithFilters


def check_put(request: rpc.PutRequest) -> None:
    """The rules for every v3 put, alone or in a transaction. Raises EmptyKey, ValueProvided, LeaseProvided.

    A PUT of the v2 API does not come here. `_write` in `v2.py` proposes it.
    """
    if not request.key:
        raise errors.EmptyKey
    if request.ignore_value and request.value:
        raise errors.ValueProvided
    if request.ignore_lease and request.lease:
        raise errors.LeaseProvided


def check_delete(request: rpc.DeleteRangeRequest) -> None:
    """Raises EmptyKey."""
    if not request.key:
        raise errors.EmptyKey


def check_txn(request: rpc.TxnRequest, max_ops: int) -> list[str]:
    """Check a transaction. Returns the kinds of all operations in it, such as "request_put".

    Raises the errors of its operations, and TooManyOps, DuplicateKey, TooDeep.
    """
    kinds: list[str] = []
    _check_shape(request, max_ops, _MOST_NESTED, kinds)
    if len(kinds) - kinds.count("request_range") > 1:
        _written(request.success)
        _written(request.failure)
    return kinds


def _check_shape(request: rpc.TxnRequest, max_ops: int, deeper: int, kinds: list[str]) -> None:
    if deeper < 0:
        raise TooDeep
    compares, success, failure = request.compare[:], request.success[:], request.failure[:]
    count = max(len(compares), len(success), len(failure))
    if count > max_ops:
        raise errors.TooManyOps
    for compare in compares:
        if not compare.key:
            raise errors.EmptyKey
    for op in success + failure:
        kinds.append(_check_op(op, max_ops - count, deeper - 1, kinds))


def _check_op(op: rpc.RequestOp, max_ops: int, deeper: int, kinds: list[str]) -> str:
    """Check an operation and return its kind. Those of nested operations are added to `kinds`."""
    match kind := op.WhichOneof("request"):
        case "request_range":
            check_range(op.request_range)
        case "request_put":
            check_put(op.request_put)
        case "request_delete_range":
            check_delete(op.request_delete_range)
        case "request_txn":
            _check_shape(op.request_txn, max_ops, deeper, kinds)
        case _:
            raise KeyNotFound
    return str(kind)


def check_alarm(request: rpc.AlarmRequest) -> None:
    """Raises UnknownAlarm."""
    if request.alarm not in _ALARMS or request.action not in _ALARM_ACTIONS:
        raise errors.UnknownAlarm


class _Deleted:
    """The ranges that operations delete, in order and without overlaps.

    As in etcd, an end is taken literally here. So "from key" (an end of one zero byte) covers nothing, and a
    put of a key that such a delete touches is accepted. Clients may rely on that. The later operation wins.
    """

    def __init__(self) -> None:
        self._starts: list[bytes] = []
        self._ends: list[bytes] = []

    def __len__(self) -> int:
        return len(self._starts)

    def add(self, start: bytes, end: bytes) -> None:
        """Add a range, and join it with the ranges that it touches."""
        if start >= end:
            return
        first, last = bisect_left(self._ends, start), bisect_right(self._starts, end)
        if first < last:
            start, end = min(start, self._starts[first]), max(end, self._ends[last - 1])
        self._starts[first:last], self._ends[first:last] = [start], [end]

    def update(self, other: _Deleted) -> None:
        """Add all ranges of `other`."""
        for start, end in zip(other._starts, other._ends, strict=True):
            self.add(start, end)

    def __contains__(self, key: object) -> bool:
        assert isinstance(key, bytes)
        place = bisect_right(self._starts, key)
        return place > 0 and key < self._ends[place - 1]


def _written(operations: Sequence[rpc.RequestOp]) -> tuple[set[bytes], _Deleted]:
    """The keys that operations put, and the ranges that they delete.

    Raises DuplicateKey if a key would change twice.

    Both branches of a nested transaction may change the same key, since only one of them runs.
    """
    put, deleted = set[bytes](), _Deleted()
    for op in operations:
        if op.WhichOneof("request") == "request_delete_range":
            key, end = op.request_delete_range.key, op.request_delete_range.range_end
            deleted.add(key, end or key + b"\0")
    for op in operations:
        if op.WhichOneof("request") != "request_txn":
            continue
        then_put, then_deleted = _written(op.request_txn.success)
        else_put, else_deleted = _written(op.request_txn.failure)
        then_put |= else_put
        _refuse_overlap(then_put, put, deleted)
        put |= then_put
        deleted.update(then_deleted)
        deleted.update(else_deleted)
    for op in operations:
        if op.WhichOneof("request") == "request_put":
            _refuse_overlap({op.request_put.key}, put, deleted)
            put.add(op.request_put.key)
    return put, deleted


def _refuse_overlap(keys: set[bytes], put: set[bytes], deleted: _Deleted) -> None:
    if not keys.isdisjoint(put) or (deleted and any(key in deleted for key in keys)):
        raise errors.DuplicateKey
