"""Identifies the user who ran `sudo`, and hands them the files that root creates in their folders."""

from __future__ import annotations

import contextlib
import os
import pwd
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any


@dataclass(frozen=True)
class Account:
    """A local user account. A UID that is not in the user database has its number as name, and no home."""

    uid: int
    gid: int
    name: str
    home: Path | None

    @property
    def groups(self) -> list[int]:
        return os.getgrouplist(self.name, self.gid)

    @property
    def variables(self) -> dict[str, str]:
        """The USER, LOGNAME and HOME environment variables for this account."""
        return {"USER": self.name, "LOGNAME": self.name, "HOME": str(self.home or "/")}


def account(uid: int) -> Account:
    """Look up the account with this UID."""
    try:
        entry = pwd.getpwuid(uid)
    except KeyError:
        return Account(uid, uid, str(uid), None)
    return Account(uid, entry.pw_gid, entry.pw_name, Path(entry.pw_dir))


def sudoer() -> Account | None:
    """Return the user who started this process with sudo, or None."""
    number = os.environ.get("SUDO_UID", "")
    if os.geteuid() != 0 or not number.isdecimal() or int(number) == 0 or not _has_id(int(number)):
        return None
    return account(int(number))


def _has_id(uid: int) -> bool:
    """Return True if the current user namespace maps this UID to itself."""
    rows = (map(int, line.split()) for line in Path("/proc/self/uid_map").read_text().splitlines())
    return any(inner == outer and inner <= uid < inner + count for inner, outer, count in rows)


def home() -> Path:
    """Return the home directory of the invoking user, even under sudo.

    If the user has no home directory, the returned path is relative.
    """
    user = sudoer()
    return user.home if user and user.home else Path(os.path.expanduser("~"))  # noqa: PTH111 - never raises


@contextlib.contextmanager
def acting() -> Iterator[None]:
    """Under sudo, switch the effective user to the invoking user during the block. Affects all threads."""
    user, gid, groups = sudoer(), os.getegid(), os.getgroups()
    if user is None:
        yield
        return
    os.setgroups(user.groups)
    os.setegid(user.gid)
    os.seteuid(user.uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(gid)
        os.setgroups(groups)


def become(user: Account) -> None:
    """Drop root privileges permanently and switch to this user."""
    os.setgroups(user.groups)
    os.setgid(user.gid)
    os.setuid(user.uid)
    os.environ.update(user.variables)


def running_as(user: Account) -> dict[str, Any]:
    """Return the `subprocess` keyword arguments that let root run a program as this user."""
    session = Path(f"/run/user/{user.uid}")
    variables = os.environ | user.variables | ({"XDG_RUNTIME_DIR": str(session)} if session.is_dir() else {})
    return {"user": user.uid, "group": user.gid, "extra_groups": user.groups, "env": variables, "cwd": "/"}


def make_folders(path: Path) -> None:
    """Create a folder and its parents, as the sudo user if permitted or else as root. Raises OSError."""
    with contextlib.suppress(PermissionError), acting():
        path.mkdir(parents=True, exist_ok=True)
    path.mkdir(parents=True, exist_ok=True)


def give(paths: Iterable[Path], user: Account) -> None:
    """Change the owner of the root-owned files among `paths` to `user`, without following symbolic links."""
    for path in paths:
        with contextlib.suppress(OSError):  # it was deleted, or its file system has no owners
            if path.lstat().st_uid == 0:
                os.lchown(path, user.uid, user.gid)


def give_to_sudoer(path: Path) -> None:
    """Under sudo, make the invoking user the owner of a file that root created."""
    if user := sudoer():
        give([path], user)


def give_back(top: Path, user: Account, folders: str = "*") -> None:
    """Make `user` the owner of the root-owned folders, and their files, below the user's folder `top`.

    `folders` is a glob pattern for the folder names. Folders that only root can read are skipped, because
    they hold container data whose ownership matters.
    """
    if not top.is_dir() or top.stat().st_uid != user.uid:
        return
    for name, below, files in os.walk(top):
        folder = Path(name)
        with contextlib.suppress(FileNotFoundError):
            about = folder.lstat()
            if about.st_uid == 0 and not about.st_mode & 0o044:
                below.clear()
            elif about.st_uid == 0 and folder.match(folders):
                give([folder, *(folder / each for each in files)], user)
