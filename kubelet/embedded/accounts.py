"""The user and groups of a container's process. Pure except for `Accounts.of`, which reads the image."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kubelet.base import safepaths
from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb


def _text(root: int, path: str) -> str:
    """The content of a file in a container's tree; "" if there is none."""
    try:
        descriptor = safepaths.resolve(root, path, as_root=True)
    except OSError:
        return ""
    try:
        file = Path(safepaths.by_descriptor(descriptor))
        return file.read_text(errors="replace") if file.is_file() else ""
    finally:
        os.close(descriptor)


@dataclass(frozen=True, slots=True)
class Accounts:
    """The image's users and groups, as text."""

    passwd: str = ""
    group: str = ""

    @classmethod
    def of(cls, tree: Path) -> Accounts:
        """Read the files of an unpacked image. Links stay inside the image."""
        with safepaths.opened(tree) as root:
            return cls(*(_text(root, f"etc/{name}") for name in ("passwd", "group")))

    def user(self, name: str) -> Sequence[str] | None:
        """Find a user by name or number. Returns name, password, uid, gid, comment, home and shell."""
        for row in _rows(self.passwd, 7):
            if _is_id(row[3]) and (int(row[2]) == int(name) if _is_id(name) else row[0] == name):
                return row
        return None

    def groups_of(self, name: str) -> list[int]:
        """The ids of the groups that list the user as a member."""
        return [int(row[2]) for row in _rows(self.group, 4) if name in row[3].split(",")]

    def gid(self, name: str) -> int:
        """The id of a group. Raises `RuntimeFailure`."""
        found = next((int(row[2]) for row in _rows(self.group, 4) if row[0] == name), None)
        if found is None:
            raise RuntimeFailure(f"no group {name} in the image's /etc/group")
        return found


def _is_id(text: str) -> bool:
    return re.fullmatch("[0-9]{1,10}", text) is not None


def _rows(text: str, width: int) -> list[list[str]]:
    """The entries of /etc/passwd or /etc/group. Missing fields are empty. The third field is the id."""
    rows = [(line.strip().split(":") + [""] * width)[:width] for line in text.splitlines()]
    return [row for row in rows if _is_id(row[2]) and not row[0].startswith("#")]


@dataclass(frozen=True, slots=True)
class Identity:
    """The user, groups and home directory of a process."""

    uid: int
    gid: int
    groups: tuple[int, ...]
    home: str


def identity(
    context: pb.LinuxContainerSecurityContext, settings: Mapping[str, Any], accounts: Accounts
) -> Identity:
    """The user: from the pod's spec, otherwise from the image, otherwise root. Raises `RuntimeFailure`."""
    of_image, _, image_group = str(settings.get("User") or "").partition(":")
    name = of_image or "0"
    if context.HasField("run_as_user"):
        name, image_group = str(context.run_as_user.value), ""
    elif context.run_as_username:
        name, image_group = context.run_as_username, ""
    row = accounts.user(name)
    if row is None and not _is_id(name):
        raise RuntimeFailure(f"no users found: no user {name} in the image's /etc/passwd")
    uid = int(row[2]) if row else int(name)
    gid = int(row[3]) if row else 0
    if image_group:
        gid = int(image_group) if _is_id(image_group) else accounts.gid(image_group)
    if context.HasField("run_as_group"):
        gid = context.run_as_group.value
    merged = context.supplemental_groups_policy == pb.Merge
    listed = accounts.groups_of(row[0]) if row and merged else []
    groups = tuple(dict.fromkeys([gid, *listed, *context.supplemental_groups]))
    return Identity(uid, gid, groups, row[5] if row and row[5] else "/")


def wanted_user(context: pb.LinuxContainerSecurityContext) -> str:
    """The user that the kubelet asks for, by name or number; "" for root."""
    user = context.run_as_username or str(context.run_as_user.value)
    return "" if user in ("root", "0") else user
