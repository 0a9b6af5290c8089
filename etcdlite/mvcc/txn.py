"""Evaluation of ranges, puts, deletes and transactions, as functions of a view. Pure.

Results are encoded messages without their header. The server puts the header in front, since protobuf
messages can be joined by concatenation. The rules and their order are those of etcd's server/etcdserver/txn.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, Protocol

from etcdlite.mvcc import wire
from etcdlite.mvcc.errors import KeyNotFound, LeaseNotFound
from etcdlite.mvcc.keyindex import Found
from etcdlite.mvcc.revision import main_of
from etcdlite.mvcc.store import View, Write
from etcdlite.pb import kv_pb2
from etcdlite.pb import rpc_pb2 as rpc

# Field numbers of the messages encoded here.
_HEADER, _HEADER_REVISION = 1, 3
_RANGE_KVS, _RANGE_MORE, _RANGE_COUNT = 2, 3, 4
_PUT_PREV_KV = 2
_DELETE_DELETED, _DELETE_PREV_KVS = 2, 3
_TXN_SUCCEEDED, _TXN_RESPONSES = 2, 3
_OP_RANGE, _OP_PUT, _OP_DELETE, _OP_TXN = 1, 2, 3, 4

_MOST_KEYS = 1 << 62  # more than any range has; one more still fits into 64 bits


class Leases(Protocol):
    """The leases that exist."""

    def exists(self, lease: int) -> bool:
        """True if keys may be attached to this lease."""


# -- range


def evaluate_range(view: View, request: rpc.RangeRequest) -> bytes:
    """A RangeResponse without header. Raises Compacted, FutureRevision."""
    view.record_operation("range")
    view = view.at(request.revision)
    if request.count_only:
        return wire.number(_RANGE_COUNT, view.count(request.key, request.range_end))
    found = view.scan(request.key, request.range_end)
    filtered, limit = _has_filters(request), max(0, request.limit)  # a negative limit means none, like 0
    fetch = 0 if filtered or request.sort_order != rpc.RangeRequest.NONE else min(limit, _MOST_KEYS)
    kept = list(islice(found, fetch + 1)) if fetch else list(found)
    count = view.count(request.key, request.range_end) if fetch else len(kept)
    if filtered:
        kept = [each for each in kept if _passes(each, request)]
    kept = _sorted(view, kept, request)
    more = 0 < limit < len(kept)
    if more:
        kept = kept[:limit]
    kvs = view.values(kept)
    if request.keys_only:
        kvs = [_without_value(encoded) for encoded in kvs]
    return b"".join(
        (wire.chunks(_RANGE_KVS, kvs), wire.number(_RANGE_MORE, more), wire.number(_RANGE_COUNT, count))
    )


def _has_filters(request: rpc.RangeRequest) -> bool:
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def _passes(found: Found, request: rpc.RangeRequest) -> bool:
    modified = main_of(found.modified)
    return (
        modified >= request.min_mod_revision
        and (not request.max_mod_revision or modified <= request.max_mod_revision)
        and found.created >= request.min_create_revision
        and (not request.max_create_revision or found.created <= request.max_create_revision)
    )


def _sorted(view: View, found: list[Found], request: rpc.RangeRequest) -> list[Found]:
    """Sort keys, which arrive in ascending order.

    Without an order, targets other than the key sort ascending. Unknown targets do not sort.
    """
    target, order = request.sort_target, request.sort_order
    descending = order == rpc.RangeRequest.DESCEND
    if target == rpc.RangeRequest.KEY:
        return found[::-1] if descending else found
    if target == rpc.RangeRequest.VALUE:
        values = {kv.key: kv.value for kv in _plain(view, found)}
        return sorted(found, key=lambda each: values[each.key], reverse=descending)
    by: dict[int, Callable[[Found], int]] = {
        rpc.RangeRequest.VERSION: lambda each: each.version,
        rpc.RangeRequest.CREATE: lambda each: each.created,
        rpc.RangeRequest.MOD: lambda each: each.modified,
    }
    return sorted(found, key=by[target], reverse=descending) if target in by else found


def _plain(view: View, found: Sequence[Found]) -> Iterable[kv_pb2.KeyValue]:
    return (kv_pb2.KeyValue.FromString(encoded) for encoded in view.values(found))


def _without_value(encoded: bytes) -> bytes:
    kv = kv_pb2.KeyValue.FromString(encoded)
    kv.ClearField("value")
    return kv.SerializeToString()


# -- put and delete


def require_key_and_lease(view: View, leases: Leases, request: rpc.PutRequest) -> None:
    """The key and the lease that a put refers to must exist. Raises KeyNotFound, LeaseNotFound.

    The rules for every v3 put are in `etcdlite/server/validate.py`.
    """
    if (request.ignore_value or request.ignore_lease) and view.find(request.key) is None:
        raise KeyNotFound
    if request.lease and not leases.exists(request.lease):
        raise LeaseNotFound


def apply_put(write: Write, request: rpc.PutRequest) -> bytes:
    """Carry out a put. Returns a PutResponse without header."""
    value, lease, body = request.value, request.lease, b""
    if request.prev_kv or request.ignore_value or request.ignore_lease:
        write.record_operation("range")
        found = write.find(request.key)
        if found is not None:
            encoded = write.value(found)
            if request.prev_kv:
                body = wire.chunk(_PUT_PREV_KV, encoded)
            before = kv_pb2.KeyValue.FromString(encoded)
            value = before.value if request.ignore_value else value
            lease = before.lease if request.ignore_lease else lease
    write.put(request.key, value, lease)
    return body


def apply_delete(write: Write, request: rpc.DeleteRangeRequest) -> bytes:
    """Carry out a delete. Returns a DeleteRangeResponse without header."""
    found = list(write.scan(request.key, request.range_end))
    previous = []
    if request.prev_kv:
        write.record_operation("range")
        previous = write.values(found)
    write.record_operation("delete")
    for each in found:
        write.delete(each)
    return wire.number(_DELETE_DELETED, len(found)) + wire.chunks(_DELETE_PREV_KVS, previous)


# -- transactions


@dataclass(slots=True)
class Branch:
    """Result of a transaction's comparisons: the operations to run, also of nested transactions."""

    succeeded: bool
    operations: Sequence[rpc.RequestOp]
    nested: Sequence[Branch]


def decide(view: View, request: rpc.TxnRequest) -> Branch:
    """Evaluate all comparisons, including nested ones, on the state before the transaction."""
    succeeded = all(holds(view, compare) for compare in request.compare[:])
    operations = (request.success if succeeded else request.failure)[:]  # a list is faster to walk
    nested = [decide(view, op.request_txn) for op in operations if op.WhichOneof("request") == "request_txn"]
    return Branch(succeeded, operations, nested)


def may_put(request: rpc.TxnRequest) -> bool:
    """True if any operation of either branch is a put, which could need space (the same rule as in etcd)."""
    for op in request.success[:] + request.failure[:]:
        match op.WhichOneof("request"):
            case "request_put":
                return True
            case "request_txn" if may_put(op.request_txn):
                return True
    return False


def check_branch(view: View, leases: Leases, branch: Branch) -> None:
    """Refuse a transaction before any change, if one of its operations would be refused.

    As in etcd, puts are checked before ranges.
    """
    taken = list(_taken(branch)) if branch.nested else branch.operations
    for op in taken:
        if op.WhichOneof("request") == "request_put":
            if op.request_put.ignore_value or op.request_put.ignore_lease:
                view.record_operation("range")
            require_key_and_lease(view, leases, op.request_put)
    for op in taken:
        if op.WhichOneof("request") == "request_range":
            view.check_operation(op.request_range.revision)


def _taken(branch: Branch) -> Iterator[rpc.RequestOp]:
    """The operations in the order in which they run."""
    nested = iter(branch.nested)
    for op in branch.operations:
        if op.WhichOneof("request") == "request_txn":
            yield from _taken(next(nested))
        else:
            yield op


def apply_branch(write: Write, branch: Branch) -> bytes:
    """Run the operations in order. Returns a TxnResponse without header."""
    responses: list[bytes] = []
    nested = iter(branch.nested)
    for op in branch.operations:
        match op.WhichOneof("request"):
            case "request_range":
                responses.append(_response(write, _OP_RANGE, evaluate_range(write, op.request_range)))
            case "request_put":
                responses.append(_response(write, _OP_PUT, apply_put(write, op.request_put)))
            case "request_delete_range":
                responses.append(_response(write, _OP_DELETE, apply_delete(write, op.request_delete_range)))
            case "request_txn":
                responses.append(_response(write, _OP_TXN, apply_branch(write, next(nested))))
    return wire.number(_TXN_SUCCEEDED, branch.succeeded) + wire.chunks(_TXN_RESPONSES, responses)


def _response(write: Write, field: int, body: bytes) -> bytes:
    """A ResponseOp. As in etcd, its header has only the revision, or nothing if it is nested."""
    revision = 0 if field == _OP_TXN else write.visible_revision
    header = wire.chunk(_HEADER, wire.number(_HEADER_REVISION, revision))
    return wire.chunk(field, header + body)


# -- comparisons

_COMPARISONS: dict[int, Callable[[Any, Any], bool]] = {
    rpc.Compare.EQUAL: operator.eq,
    rpc.Compare.NOT_EQUAL: operator.ne,
    rpc.Compare.GREATER: operator.gt,
    rpc.Compare.LESS: operator.lt,
}
_VALUE = rpc.Compare.VALUE
# For each target: the field of the comparison, and the key's value for it.
_TARGETS: dict[int, tuple[str, Callable[[View, Found], int | bytes]]] = {
    rpc.Compare.VERSION: ("version", lambda view, key: key.version),
    rpc.Compare.CREATE: ("create_revision", lambda view, key: key.created),
    rpc.Compare.MOD: ("mod_revision", lambda view, key: main_of(key.modified)),
    rpc.Compare.VALUE: ("value", lambda view, key: kv_pb2.KeyValue.FromString(view.value(key)).value),
    rpc.Compare.LEASE: ("lease", lambda view, key: kv_pb2.KeyValue.FromString(view.value(key)).lease),
}


def holds(view: View, compare: rpc.Compare) -> bool:
    """True if a comparison holds for every key of its range.

    If no key exists, version, revisions and lease compare as 0, and every comparison of the value is false.

    Enums of proto3 are open, so any number can arrive. An unknown target compares as equal, and an unknown
    result is true (as in etcd's apply.go).
    """
    view.record_operation("range")
    found, target = list(view.scan(compare.key, compare.range_end)), compare.target
    if not found and target == _VALUE:
        return False
    relation = _COMPARISONS.get(compare.result)
    if relation is None or target not in _TARGETS:
        return relation is None or relation(0, 0)
    field, read = _TARGETS[target]
    wanted = getattr(compare, field)
    if not found:
        return relation(0, wanted)
    return all(relation(read(view, each), wanted) for each in found)
