"""Who owns the files of a disk: `decide` has all rules for a pod's fsGroup, and `apply` changes the files.

Volumes that the kubelet makes itself, such as an emptyDir, need no decision: they are created with the group.

Upstream: pkg/volume/volume_linux.go, and the `SetUpAt` of each plugin.
"""

from __future__ import annotations

import contextlib
import logging
import os
import stat
from pathlib import Path
from typing import NamedTuple

from kubelet.base.safepaths import by_descriptor, opened
from kubelet.linux.atomicwriter import give
from kubelet.volumes.mounter import PodVolume

log = logging.getLogger(__name__)

FILE_BITS = 0o660
DIRECTORY_BITS = 0o770 | stat.S_ISGID  # new files inherit the group


class Change(NamedTuple):
    group: int
    only_on_root_mismatch: bool


def fs_group(volume: PodVolume) -> int | None:
    return (volume.pod["spec"].get("securityContext") or {}).get("fsGroup")


def decide(
    volume: PodVolume,
    *,
    other_pod_has_it: bool = False,
    driver_policy: str | None = None,
    driver_applies_group: bool = False,
) -> Change | None:
    """How the files change when a pod gets a volume; None if they stay. Pure.

    `driver_policy` is the `fsGroupPolicy` of a CSIDriver.
    """
    group, backing = fs_group(volume), volume.backing
    if group is None or backing.block or volume.read_only or "ro" in backing.single_options:
        return None
    if volume.has_started:
        # The application has chosen its modes since then. A restart of the kubelet must not undo that.
        return None

    if backing.kind == "local":
        applies = not other_pod_has_it
    elif backing.kind != "csi":
        applies = backing.kind == "iscsi"  # the files of a server keep their group
    elif driver_applies_group or driver_policy == "None":
        applies = False
    elif driver_policy == "File":
        applies = True
    else:
        # ReadWriteOnceWithFSType: only what looks like a disk of one node. An inline volume has no modes.
        modes = backing.access_modes or ["ReadWriteOnce"]
        is_for_one_node = "ReadWriteOnce" in modes or "ReadWriteOncePod" in modes
        applies = is_for_one_node and bool(backing.source.get("fsType"))

    policy = volume.pod["spec"]["securityContext"].get("fsGroupChangePolicy")
    return Change(group, policy == "OnRootMismatch") if applies else None


def apply(root: Path, change: Change) -> None:
    """Give a directory and its content to a group, with write access. Blocking; raises OSError.

    The directory itself is changed last, so that an interrupted change is repeated. Links are not followed,
    because other pods may write here at the same time.
    """
    with opened(root, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC) as top:
        found = os.fstat(top)
        root_matches = found.st_gid == change.group and found.st_mode & DIRECTORY_BITS == DIRECTORY_BITS
        if change.only_on_root_mismatch and root_matches:
            return
        last_error = None
        for _, directories, files, parent in os.fwalk(".", topdown=False, dir_fd=top):
            for name in [*directories, *files]:
                with (
                    contextlib.suppress(FileNotFoundError),
                    opened(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, parent) as descriptor,
                ):
                    last_error = _change_one(descriptor, change.group) or last_error
        last_error = _change_one(top, change.group) or last_error
    if last_error is not None:
        # An immutable file, or a server that does not trust root. The pod may well work all the same.
        log.error("fsGroup not applied to all files", extra={"path": str(root), "err": last_error.strerror})


def _change_one(descriptor: int, group: int) -> OSError | None:
    """Change the group and the mode of an open file, as far as possible. Returns the last error."""
    mode = os.fstat(descriptor).st_mode
    if stat.S_ISLNK(mode):
        return None
    last_error = None
    try:
        give(descriptor, -1, group)
    except OSError as error:
        last_error = error
    try:
        added = DIRECTORY_BITS if stat.S_ISDIR(mode) else FILE_BITS
        Path(by_descriptor(descriptor)).chmod(stat.S_IMODE(mode) | added)
    except OSError as error:
        last_error = error
    return last_error
