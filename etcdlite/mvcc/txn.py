"""Puts, deletes and transactions, as functions of a view of the store. Pure.

A transaction is one request of the form "if, then, else". The API server updates an object that it has read
at resourceVersion 7 like this, and needs no lock:

    if    mod_revision("/pods/a") == 7
    then  put("/pods/a", new)
    else  get("/pods/a")                  somebody else was faster

A transaction takes three steps:

1. `decide` evaluates the comparisons, and so chooses the operations.
2. `check_branch` refuses the whole transaction if one of them would fail.
3. `apply_branch` runs them. Each sees the changes of the ones before it.

Invariants:

* A transaction makes one revision, or none if it changes nothing. No client sees a part of it.
* The result depends only on the request and the store, since every member computes it on its own.

Results are encoded messages without their header. The server puts the header in front, since protobuf
messages can be joined by concatenation.

Upstream: `Txn`, `compareToPath`, `checkTxn`, `executeTxn` and `applyCompare` in server/etcdserver/txn.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from etcdlite.mvcc import wire
from etcdlite.mvcc.errors import KeyNotFound, LeaseNotFound
from etcdlite.mvcc.keyindex import Found
from etcdlite.mvcc.ranges import evaluate_range
from etcdlite.mvcc.revision import main_of
from etcdlite.mvcc.store import View, Write
from etcdlite.pb import kv_pb2
from etcdlite.pb import rpc_pb2 as rpc

# Field numbers of the messages encoded here.
_HEADER, _HEADER_REVISION = 1, 3
_PUT_PREV_KV = 2
_DELETE_DELETED, _DELETE_PREV_KVS = 2, 3
_TXN_SUCCEEDED, _TXN_RESPONSES = 2, 3
_OP_RANGE, _OP_PUT, _OP_DELETE, _OP_TXN = 1, 2, 3, 4


class Leases(Protocol):
    """The leases that exist."""

    def exists(self, lease: int) -> bool:
        """True if keys may be attached to this lease."""


# -- put and delete ------------------------------------------------------------------------------------------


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
    value, lease = request.value, request.lease
    response = b""
    # A plain put reads nothing: the index knows the key's create revision and version.
    if request.prev_kv or request.ignore_value or request.ignore_lease:
        write.record_operation("range")
        found = write.find(request.key)
        if found is not None:
            encoded = write.value(found)
            previous = kv_pb2.KeyValue.FromString(encoded)
            if request.prev_kv:
                response = wire.chunk(_PUT_PREV_KV, encoded)
            if request.ignore_value:
                value = previous.value
            if request.ignore_lease:
                lease = previous.lease
    write.put(request.key, value, lease)
    return response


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


# -- transactions --------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Branch:
    """Result of a transaction's comparisons: the operations to run, also of nested transactions."""

    succeeded: bool
    operations: Sequence[rpc.RequestOp]
    nested: Sequence[Branch]


def decide(view: View, request: rpc.TxnRequest) -> Branch:
    """Evaluate all comparisons, including nested ones, on the state before the transaction."""
    # `[:]` turns protobuf's repeated field into a list, which is faster to walk.
    succeeded = all(comparison_holds(view, compare) for compare in request.compare[:])
    operations = request.success[:] if succeeded else request.failure[:]
    nested = [
        decide(view, operation.request_txn)
        for operation in operations
        if operation.WhichOneof("request") == "request_txn"
    ]
    return Branch(succeeded, operations, nested)


def may_put(request: rpc.TxnRequest) -> bool:
    """True if any operation of either branch is a put, which could need space (the same rule as in etcd)."""
    for operation in request.success[:] + request.failure[:]:
        match operation.WhichOneof("request"):
            case "request_put":
                return True
            case "request_txn" if may_put(operation.request_txn):
                return True
    return False


def check_branch(view: View, leases: Leases, branch: Branch) -> None:
    """Refuse a transaction before any change, if one of its operations would be refused.

    As in etcd, puts are checked before ranges.
    """
    operations = list(_flatten_operations(branch)) if branch.nested else branch.operations
    for operation in operations:
        if operation.WhichOneof("request") == "request_put":
            if operation.request_put.ignore_value or operation.request_put.ignore_lease:
                view.record_operation("range")
            require_key_and_lease(view, leases, operation.request_put)
    for operation in operations:
        if operation.WhichOneof("request") == "request_range":
            view.check_operation(operation.request_range.revision)


def _flatten_operations(branch: Branch) -> Iterator[rpc.RequestOp]:
    """The operations in the order in which they run."""
    nested = iter(branch.nested)
    for operation in branch.operations:
        if operation.WhichOneof("request") == "request_txn":
            yield from _flatten_operations(next(nested))
        else:
            yield operation


def apply_branch(write: Write, branch: Branch) -> bytes:
    """Run the operations in order. Returns a TxnResponse without header."""
    responses: list[bytes] = []
    nested = iter(branch.nested)
    for operation in branch.operations:
        match operation.WhichOneof("request"):
            case "request_range":
                field, body = _OP_RANGE, evaluate_range(write, operation.request_range)
            case "request_put":
                field, body = _OP_PUT, apply_put(write, operation.request_put)
            case "request_delete_range":
                field, body = _OP_DELETE, apply_delete(write, operation.request_delete_range)
            case "request_txn":
                field, body = _OP_TXN, apply_branch(write, next(nested))
            case _:
                continue
        responses.append(_encode_response(write, field, body))
    return wire.number(_TXN_SUCCEEDED, branch.succeeded) + wire.chunks(_TXN_RESPONSES, responses)


def _encode_response(write: Write, field: int, body: bytes) -> bytes:
    """A ResponseOp. As in etcd, its header has only the revision, or nothing if it is nested."""
    revision = 0 if field == _OP_TXN else write.visible_revision
    header = wire.chunk(_HEADER, wire.number(_HEADER_REVISION, revision))
    return wire.chunk(field, header + body)


# -- comparisons ---------------------------------------------------------------------------------------------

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


def comparison_holds(view: View, compare: rpc.Compare) -> bool:
    """True if a comparison holds for every key of its range."""
    view.record_operation("range")
    keys = list(view.scan(compare.key, compare.range_end))
    target = compare.target
    if not keys and target == _VALUE:
        return False  # a missing key has no value, not even an empty one
    # Enums of proto3 are open, so any number can arrive. For unknown ones, the results are etcd's.
    relation = _COMPARISONS.get(compare.result)
    if relation is None:
        return True
    if target not in _TARGETS:
        return relation(0, 0)
    operand_field, read_target = _TARGETS[target]
    operand = getattr(compare, operand_field)
    if not keys:
        return relation(0, operand)  # so "mod_revision == 0" asks if the key is missing, as a create must
    return all(relation(read_target(view, key), operand) for key in keys)
