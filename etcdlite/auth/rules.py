"""Who may call each RPC while authentication is on. Pure.

The member that receives a call checks its rule, for gRPC and for the JSON gateway alike. Applying the log
does not: entries that an older version has accepted must keep their result. Permissions for keys come on
top of the rule (`guard.py`).
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Any, Final

from etcdlite.auth import errors
from etcdlite.auth.store import AuthStore, Caller
from etcdlite.pb import rpc_pb2 as rpc


class Rule(enum.Enum):
    """What a caller needs."""

    NOTHING = enum.auto()
    KEYS = enum.auto()  # only the permission for each key, which the handler checks
    LOGIN = enum.auto()
    ROOT = enum.auto()


RULES: Final[Mapping[str, Rule]] = {
    "KV/Range": Rule.KEYS,
    "KV/RangeStream": Rule.KEYS,
    "KV/Put": Rule.KEYS,
    "KV/DeleteRange": Rule.KEYS,
    "KV/Txn": Rule.KEYS,
    "KV/Compact": Rule.ROOT,
    "Watch/Watch": Rule.KEYS,
    "Lease/LeaseGrant": Rule.LOGIN,
    "Lease/LeaseRevoke": Rule.LOGIN,
    "Lease/LeaseKeepAlive": Rule.LOGIN,
    "Lease/LeaseTimeToLive": Rule.LOGIN,
    "Lease/LeaseLeases": Rule.LOGIN,
    "Cluster/MemberAdd": Rule.ROOT,
    "Cluster/MemberRemove": Rule.ROOT,
    "Cluster/MemberUpdate": Rule.ROOT,
    "Cluster/MemberList": Rule.LOGIN,
    "Cluster/MemberPromote": Rule.ROOT,
    "Maintenance/Alarm": Rule.ROOT,  # a login is enough to list them
    "Maintenance/Status": Rule.LOGIN,
    "Maintenance/Defragment": Rule.ROOT,
    "Maintenance/Hash": Rule.ROOT,
    "Maintenance/HashKV": Rule.ROOT,
    "Maintenance/Snapshot": Rule.ROOT,
    "Maintenance/MoveLeader": Rule.ROOT,
    "Maintenance/Downgrade": Rule.ROOT,
    "Auth/AuthEnable": Rule.ROOT,
    "Auth/AuthDisable": Rule.ROOT,
    "Auth/AuthStatus": Rule.NOTHING,
    "Auth/Authenticate": Rule.NOTHING,
    "Auth/UserAdd": Rule.ROOT,
    "Auth/UserGet": Rule.LOGIN,  # only root sees other users
    "Auth/UserList": Rule.ROOT,
    "Auth/UserDelete": Rule.ROOT,
    "Auth/UserChangePassword": Rule.ROOT,
    "Auth/UserGrantRole": Rule.ROOT,
    "Auth/UserRevokeRole": Rule.ROOT,
    "Auth/RoleAdd": Rule.ROOT,
    "Auth/RoleGet": Rule.LOGIN,  # only root sees others' roles
    "Auth/RoleList": Rule.ROOT,
    "Auth/RoleDelete": Rule.ROOT,
    "Auth/RoleGrantPermission": Rule.ROOT,
    "Auth/RoleRevokePermission": Rule.ROOT,
    "Election/Campaign": Rule.LOGIN,
    "Election/Proclaim": Rule.LOGIN,
    "Election/Leader": Rule.LOGIN,
    "Election/Observe": Rule.LOGIN,
    "Election/Resign": Rule.LOGIN,
    "Lock/Lock": Rule.LOGIN,
    "Lock/Unlock": Rule.LOGIN,
}


def rule_of(method: str, request: Any) -> Rule:
    """The rule for a call of `Service/Method`. Raises PermissionDenied if the method has none."""
    if method not in RULES:
        raise errors.PermissionDenied
    if isinstance(request, rpc.AlarmRequest) and request.action == rpc.AlarmRequest.GET:
        return Rule.LOGIN
    return RULES[method]


def check(auth: AuthStore, caller: Caller, rule: Rule) -> None:
    """Refuse a caller who lacks what the rule needs. Raises UserEmpty, PermissionDenied."""
    if rule is Rule.ROOT:
        auth.check_admin(caller)
    elif rule is Rule.LOGIN and auth.enabled and not caller.name:
        raise errors.UserEmpty
