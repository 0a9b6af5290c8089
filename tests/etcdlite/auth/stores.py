"""A store of users and roles with authentication enabled."""

from __future__ import annotations

from etcdlite.auth.store import AuthStore
from etcdlite.pb import auth_pb2
from etcdlite.pb import rpc_pb2 as rpc

Rows = dict[tuple[str, bytes], bytes]


def make(rows: Rows | None = None) -> AuthStore:
    kept: Rows = {} if rows is None else rows

    def save(table: str, row: bytes, value: bytes | None) -> None:
        if value is None:
            kept.pop((table, row), None)
        else:
            kept[table, row] = value

    return AuthStore(save)


def permission(kind: int, key: bytes, end: bytes = b"") -> auth_pb2.Permission:
    return auth_pb2.Permission(permType=kind, key=key, range_end=end)  # type: ignore[arg-type]


def enabled(rows: Rows | None = None) -> AuthStore:
    """Authentication is on. There are root, and ann, who may read [p, q) and may read and write o."""
    auth = make(rows)
    for name in ("root", "ann"):
        auth.user_add(rpc.AuthUserAddRequest(name=name, hashedPassword="x"))
    auth.user_grant_role("root", "root")
    auth.role_add("reader")
    auth.role_grant_permission("reader", permission(auth_pb2.Permission.READ, b"p", b"q"))
    auth.role_grant_permission("reader", permission(auth_pb2.Permission.READWRITE, b"o"))
    auth.user_grant_role("ann", "reader")
    auth.enable()
    return auth
