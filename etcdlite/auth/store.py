"""Users, roles and permissions, as the log has made them. Pure; `save` stores rows.

Every change of users and roles raises `revision`. A request carries the revision at which its caller was
checked. If a later change comes before it in the log, it is refused (as in etcd's auth/store.go).
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Final

from etcdlite.auth import errors
from etcdlite.auth.ranges import Range, covers
from etcdlite.auth.tokens import Tokens
from etcdlite.pb import auth_pb2
from etcdlite.pb import rpc_pb2 as rpc

ROOT: Final = "root"
REVISION_ROW: Final = b"revision"
ENABLED_ROW: Final = b"enabled"
_ROW_BYTES: Final = 511  # the longest key of the database

Save = Callable[[str, bytes, bytes | None], None]


@dataclass(frozen=True, slots=True)
class Caller:
    """A user, and the auth revision when they authenticated. Anonymous: no name, revision 0."""

    name: str = ""
    revision: int = 0


NOBODY: Final = Caller()


class AuthStore:
    """All users, roles and tokens of a member. Only `apply` calls the methods that change something."""

    def __init__(self, save: Save) -> None:
        self._save = save
        self.tokens = Tokens()
        self.enabled, self.revision = False, 1
        self.users: dict[str, auth_pb2.User] = {}
        self.roles: dict[str, auth_pb2.Role] = {}

    def restore(self, rows: Callable[[str], Iterable[tuple[bytes, bytes]]]) -> None:
        """Load everything from the database."""
        settings = dict(rows("auth"))
        self.enabled = bool(settings.get(ENABLED_ROW))
        self.revision = int.from_bytes(settings.get(REVISION_ROW, b"\x01"), "big")
        users = (auth_pb2.User.FromString(value) for _, value in rows("auth_user"))
        self.users = {user.name.decode(): user for user in users}
        roles = (auth_pb2.Role.FromString(value) for _, value in rows("auth_role"))
        self.roles = {role.name.decode(): role for role in roles}
        self.tokens.invalidate()

    # -- keeping

    def _bump(self) -> None:
        self.revision += 1
        self._save("auth", REVISION_ROW, self.revision.to_bytes(8, "big"))

    def _keep_user(self, user: auth_pb2.User) -> None:
        name = user.name.decode()
        self.users[name] = user
        self._save("auth_user", row_of(name), user.SerializeToString())
        self._bump()

    def _keep_role(self, role: auth_pb2.Role) -> None:
        self.roles[role.name.decode()] = role
        self._save("auth_role", row_of(role.name.decode()), role.SerializeToString())
        self._bump()

    # -- switching

    def enable(self) -> None:
        """Turn authentication on. Raises RootUserNotExist, RootRoleNotExist."""
        if self.enabled:
            return
        root = self.users.get(ROOT)
        if root is None:
            raise errors.RootUserNotExist
        if ROOT not in root.roles:
            raise errors.RootRoleNotExist
        self.enabled = True
        self._save("auth", ENABLED_ROW, b"\x01")
        self.tokens.invalidate()

    def disable(self) -> None:
        """Turn authentication off: everybody may do everything."""
        if not self.enabled:
            return
        self.enabled = False
        self._save("auth", ENABLED_ROW, None)
        self.tokens.invalidate()
        self._bump()

    # -- users

    def user(self, name: str) -> auth_pb2.User:
        """The user with this name. Raises UserNotFound."""
        found = self.users.get(name)
        if found is None:
            raise errors.UserNotFound
        return found

    def user_add(self, request: rpc.AuthUserAddRequest) -> None:
        """Add a user. Raises UserEmpty, UserAlreadyExists."""
        if not request.name:
            raise errors.UserEmpty
        if request.name in self.users:
            raise errors.UserAlreadyExists
        user = auth_pb2.User(name=request.name.encode(), password=request.hashedPassword.encode())
        user.options.no_password = request.options.no_password
        self._keep_user(user)

    def user_delete(self, name: str) -> None:
        """Delete a user. Raises InvalidAuthManagement, UserNotFound."""
        if self.enabled and name == ROOT:
            raise errors.InvalidAuthManagement
        self.user(name)
        del self.users[name]
        self._save("auth_user", row_of(name), None)
        self.tokens.invalidate(name)
        self._bump()

    def user_change_password(self, request: rpc.AuthUserChangePasswordRequest) -> None:
        """Set another password. Raises UserNotFound."""
        user = self.user(request.name)
        user.password = request.hashedPassword.encode()
        self.tokens.invalidate(request.name)
        self._keep_user(user)

    def user_grant_role(self, name: str, role: str) -> None:
        """Grant a role. Granting it twice changes nothing. Raises UserNotFound, RoleNotFound."""
        user = self.user(name)
        if role != ROOT and role not in self.roles:
            raise errors.RoleNotFound
        if role not in user.roles:
            user.roles[:] = sorted([*user.roles, role])
            self._keep_user(user)

    def user_revoke_role(self, name: str, role: str) -> None:
        """Raises InvalidAuthManagement, UserNotFound, RoleNotGranted."""
        if self.enabled and (name, role) == (ROOT, ROOT):
            raise errors.InvalidAuthManagement
        user = self.user(name)
        if role not in user.roles:
            raise errors.RoleNotGranted
        user.roles.remove(role)
        self._keep_user(user)

    # -- roles

    def role(self, name: str) -> auth_pb2.Role:
        """The role with this name. Raises RoleNotFound."""
        found = self.roles.get(name)
        if found is None:
            raise errors.RoleNotFound
        return found

    def role_add(self, name: str) -> None:
        """Add a role. Raises RoleEmpty, RoleAlreadyExists."""
        if not name:
            raise errors.RoleEmpty
        if name in self.roles:
            raise errors.RoleAlreadyExists
        self._keep_role(auth_pb2.Role(name=name.encode()))

    def role_delete(self, name: str) -> None:
        """Delete a role, and take it from all users. Raises InvalidAuthManagement, RoleNotFound."""
        if self.enabled and name == ROOT:
            raise errors.InvalidAuthManagement
        self.role(name)
        del self.roles[name]
        self._save("auth_role", row_of(name), None)
        for user in self.users.values():
            if name in user.roles:
                user.roles.remove(name)
                holder = user.name.decode()
                self._save("auth_user", row_of(holder), user.SerializeToString())
        self._bump()

    def role_grant_permission(self, name: str, permission: auth_pb2.Permission) -> None:
        """Grant a permission. It replaces one for the same range. Raises RoleNotFound."""
        role = self.role(name)
        kept = [each for each in role.keyPermission if _range(each) != _range(permission)]
        kept.append(permission)
        fresh = auth_pb2.Role(name=role.name, keyPermission=sorted(kept, key=_range))
        self._keep_role(fresh)

    def role_revoke_permission(self, request: rpc.AuthRoleRevokePermissionRequest) -> None:
        """Raises RoleNotFound, PermissionNotGranted."""
        role = self.role(request.role)
        kept = [each for each in role.keyPermission if _range(each) != (request.key, request.range_end)]
        if len(kept) == len(role.keyPermission):
            raise errors.PermissionNotGranted
        self._keep_role(auth_pb2.Role(name=role.name, keyPermission=kept))

    # -- permission checks

    def is_admin(self, caller: Caller) -> bool:
        """True if the caller has the role root, or authentication is off."""
        if not self.enabled:
            return True
        user = self.users.get(caller.name)
        return user is not None and ROOT in user.roles

    def check_admin(self, caller: Caller) -> None:
        """Require the role root. Raises UserEmpty, PermissionDenied."""
        if not self.is_admin(caller):
            raise errors.PermissionDenied if caller.name else errors.UserEmpty

    def check_read(self, caller: Caller, key: bytes, end: bytes = b"") -> None:
        """Raises UserEmpty, PermissionDenied, AuthOldRevision."""
        self._check(caller, key, end, auth_pb2.Permission.READ)

    def check_write(self, caller: Caller, key: bytes, end: bytes = b"") -> None:
        """Raises UserEmpty, PermissionDenied, AuthOldRevision."""
        self._check(caller, key, end, auth_pb2.Permission.WRITE)

    def _check(self, caller: Caller, key: bytes, end: bytes, kind: int) -> None:
        if not self.enabled:
            return
        if not caller.revision:
            raise errors.UserEmpty
        if caller.revision < self.revision:
            raise errors.AuthOldRevision
        user = self.users.get(caller.name)
        if user is None:
            raise errors.PermissionDenied
        if ROOT not in user.roles and not covers(self._granted(user, kind), key, end):
            raise errors.PermissionDenied

    def _granted(self, user: auth_pb2.User, kind: int) -> Iterable[Range]:
        for name in user.roles:
            role = self.roles.get(name)
            for each in role.keyPermission if role is not None else ():
                if each.permType in (kind, auth_pb2.Permission.READWRITE):
                    yield _range(each)


def row_of(name: str) -> bytes:
    """Key of a user's or role's row: its name.

    For a name over 511 bytes it is a hash after the byte 0xff, with which no name begins.
    The row also holds the name.
    """
    row = name.encode()
    return row if len(row) <= _ROW_BYTES else b"\xff" + hashlib.sha256(row).digest()


def _range(permission: Any) -> Range:
    return permission.key, permission.range_end
