"""Permission checks of each request. Pure.

The same functions check reads when they arrive and writes when they are applied. So a write is checked
against the users and roles at its place in the log (as in etcd's apply_auth.go).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from etcdlite.auth.store import AuthStore, Caller
from etcdlite.pb import internal_pb2
from etcdlite.pb import rpc_pb2 as rpc

KeysOf = Callable[[int], Iterable[bytes]]  # keys attached to a lease


def check_range(auth: AuthStore, caller: Caller, request: rpc.RangeRequest) -> None:
    """Check a read. This and all functions here raise UserEmpty, PermissionDenied, AuthOldRevision."""
    auth.check_read(caller, request.key, request.range_end)


def check_put(auth: AuthStore, caller: Caller, request: rpc.PutRequest, keys_of: KeysOf) -> None:
    """Check a put.

    A key with a lease needs write permission for all keys of that lease, since they are deleted together.
    """
    auth.check_write(caller, request.key)
    if request.lease:
        check_lease(auth, caller, keys_of(request.lease))
    if request.prev_kv:
        auth.check_read(caller, request.key)


def check_delete(auth: AuthStore, caller: Caller, request: rpc.DeleteRangeRequest) -> None:
    """Check a delete. Returning the deleted values also needs read permission."""
    auth.check_write(caller, request.key, request.range_end)
    if request.prev_kv:
        auth.check_read(caller, request.key, request.range_end)


def check_txn(auth: AuthStore, caller: Caller, request: rpc.TxnRequest, keys_of: KeysOf) -> None:
    """Check a transaction. Comparisons need read permission, and both branches must be allowed."""
    for compare in request.compare:
        auth.check_read(caller, compare.key, compare.range_end)
    for op in (*request.success, *request.failure):
        match op.WhichOneof("request"):
            case "request_range":
                check_range(auth, caller, op.request_range)
            case "request_put":
                check_put(auth, caller, op.request_put, keys_of)
            case "request_delete_range":
                check_delete(auth, caller, op.request_delete_range)
            case "request_txn":
                check_txn(auth, caller, op.request_txn, keys_of)


def check_lease(auth: AuthStore, caller: Caller, keys: Iterable[bytes]) -> None:
    """Check the revocation or renewal of a lease, which decides how long its keys live."""
    for key in keys:
        auth.check_write(caller, key)


def check_readable(auth: AuthStore, caller: Caller, keys: Iterable[bytes]) -> None:
    """Check that the caller may read each of the keys."""
    if auth.is_admin(caller):
        return
    for key in keys:
        auth.check_read(caller, key)


def check_applied(
    auth: AuthStore, kind: str | None, request: internal_pb2.InternalRaftRequest, keys_of: KeysOf
) -> None:
    """Check an entry of the log against the permissions of the user who requested it."""
    if not auth.enabled or request.internal:
        return
    caller = Caller(request.username, request.auth_revision)
    match kind:
        case "put":
            check_put(auth, caller, request.put, keys_of)
        case "txn":
            check_txn(auth, caller, request.txn, keys_of)
        case "delete_range":
            check_delete(auth, caller, request.delete_range)
        case "lease_revoke":
            check_lease(auth, caller, keys_of(request.lease_revoke.ID))
        case "v2":  # its keys have no permissions of their own
            auth.check_admin(caller)
        case str() if kind.startswith("auth_"):
            auth.check_admin(caller)
