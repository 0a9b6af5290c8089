"""Puts, deletes and transactions, as functions of a view of the store. Pure.

A transaction is one request of the form "if, then, else". The API server updates an object that it has read
at resourceVersion 7 like this, and needs no lock:

    if    mod_revision("/pods/a") == 7
    then  put("/pods/a", new)
    else  get("/pods/a")                  somebody else was faster

A transaction has three phases, which `execute` goes through:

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

import io
import operator
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from etcdlite import steps
from etcdlite.mvcc import wire
from etcdlite.mvcc.errors import KeyNotFound, LeaseNotFound
from etcdlite.mvcc.keyindex import Found
from etcdlite.mvcc.ranges import evaluate_range
from etcdlite.mvcc.revision import main_of
from etcdlite.mvcc.store import View, Write
from etcdlite.pb import kv_pb2
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.steps import Budget, Steps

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


def apply_delete(write: Write, request: rpc.DeleteRangeRequest, budget: Budget) -> Steps[bytes]:
    """Carry out a delete. Returns a DeleteRangeResponse without header."""
    wants_previous = request.prev_kv
    if wants_previous:
        write.record_operation("range")
    write.record_operation("delete")
    count = yield from write.count(request.key, request.range_end, budget)
    response = io.BytesIO()
    response.write(wire.number(_DELETE_DELETED, count))
    for found in write.scan(request.key, request.range_end):
        size = 0
        if found is not None:
            if wants_previous:
                size = response.write(wire.chunk(_DELETE_PREV_KVS, write.value(found)))
            write.delete(found)
        if budget.spend(size):
            yield
    return response.getvalue()


# -- transactions --------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Branch:
    """Result of a transaction's comparisons: the operations to run, also of nested transactions."""

    succeeded: bool
    operations: Sequence[rpc.RequestOp]
    nested: Sequence[Branch]


def execute(
    before: View, target: View, leases: Leases, request: rpc.TxnRequest, budget: Budget
) -> Steps[bytes]:
    """Run a transaction. Returns a TxnResponse without header.

    `target` is a `Write`, unless the transaction only reads.
    """
    branch = yield from decide(before, request, budget)
    check_branch(before, leases, branch)
    return (yield from apply_branch(target, branch, budget))


def decide(view: View, request: rpc.TxnRequest, budget: Budget) -> Steps[Branch]:
    """Evaluate all comparisons, including nested ones, on the state before the transaction."""
    succeeded = True
    # `[:]` turns protobuf's repeated field into a list, which is faster to walk.
    for compare in request.compare[:]:
        succeeded = yield from comparison_holds(view, compare, budget)
        if not succeeded:
            break
    operations = request.success[:] if succeeded else request.failure[:]
    nested = []
    for operation in operations:
        if operation.WhichOneof("request") == "request_txn":
            branch = yield from decide(view, operation.request_txn, budget)
            nested.append(branch)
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


def apply_branch(view: View, branch: Branch, budget: Budget) -> Steps[bytes]:
    """Run the operations in order. Returns a TxnResponse without header."""
    parts = [wire.number(_TXN_SUCCEEDED, branch.succeeded)]
    nested = iter(branch.nested)
    for operation in branch.operations:
        match operation.WhichOneof("request"):
            case "request_range":
                field = _OP_RANGE
                body = yield from evaluate_range(view, operation.request_range, budget)
            case "request_put":
                assert isinstance(view, Write)
                field = _OP_PUT
                body = apply_put(view, operation.request_put)
            case "request_delete_range":
                assert isinstance(view, Write)
                field = _OP_DELETE
                body = yield from apply_delete(view, operation.request_delete_range, budget)
            case "request_txn":
                field = _OP_TXN
                body = yield from apply_branch(view, next(nested), budget)
            case _:
                continue
        parts += (_response_prefix(view, field, len(body)), body)
        if budget.spend(len(body)):
            yield
    return (yield from steps.join(parts, budget))


def _response_prefix(view: View, field: int, body_length: int) -> bytes:
    """A ResponseOp up to its body. As in etcd, its header has only the revision, or nothing if nested."""
    revision = 0 if field == _OP_TXN else view.visible_revision
    header = wire.chunk(_HEADER, wire.number(_HEADER_REVISION, revision))
    inner = wire.chunk_prefix(field, len(header) + body_length) + header
    return wire.chunk_prefix(_TXN_RESPONSES, len(inner) + body_length) + inner


# -- comparisons ---------------------------------------------------------------------------------------------

_COMPARISONS: dict[int, Callable[[Any, Any], bool]] = {
    rpc.Compare.EQUAL: operator.eq,
    rpc.Compare.NOT_EQUAL: operator.ne,
    rpc.Compare.GREATER: operator.gt,
    rpc.Compare.LESS: operator.lt,
}
_VALUE = rpc.Compare.VALUE
_IN_THE_DATABASE = (_VALUE, rpc.Compare.LEASE)  # the index has the other targets
# For each target: the field of the comparison, and the key's value for it.
_TARGETS: dict[int, tuple[str, Callable[[Found, bytes], int | bytes]]] = {
    rpc.Compare.VERSION: ("version", lambda key, encoded: key.version),
    rpc.Compare.CREATE: ("create_revision", lambda key, encoded: key.created),
    rpc.Compare.MOD: ("mod_revision", lambda key, encoded: main_of(key.modified)),
    rpc.Compare.VALUE: ("value", lambda key, encoded: kv_pb2.KeyValue.FromString(encoded).value),
    rpc.Compare.LEASE: ("lease", lambda key, encoded: kv_pb2.KeyValue.FromString(encoded).lease),
}


def comparison_holds(view: View, compare: rpc.Compare, budget: Budget) -> Steps[bool]:
    """True if a comparison holds for every key of its range."""
    view.record_operation("range")
    count = yield from view.count(compare.key, compare.range_end, budget)
    target = compare.target
    if not count and target == _VALUE:
        return False  # a missing key has no value, not even an empty one
    # Enums of proto3 are open, so any number can arrive. For unknown ones, the results are etcd's.
    relation = _COMPARISONS.get(compare.result)
    if relation is None:
        return True
    if target not in _TARGETS:
        return relation(0, 0)
    operand_field, read_target = _TARGETS[target]
    operand = getattr(compare, operand_field)
    if not count:
        return relation(0, operand)  # so "mod_revision == 0" asks if the key is missing, as a create must
    for found in view.scan(compare.key, compare.range_end):
        encoded = b""
        if found is not None:
            if target in _IN_THE_DATABASE:
                encoded = view.value(found)
            if not relation(read_target(found, encoded), operand):
                return False
        if budget.spend(len(encoded)):
            yield
    return True
