"""Detects the cgroup version of a machine, for set-up, `doctor` and the kubelet.

They must all agree with runc, which looks only at the type of the file system at /sys/fs/cgroup. Other
mounts do not count: some VPN clients mount the version 1 controller `net_cls` on a machine with version 2.
"""

from __future__ import annotations

import os
from pathlib import Path

MOUNT = Path("/sys/fs/cgroup")


def read_mounts() -> str:
    """Return the mount table of this process, in the format of fstab(5). Raises OSError."""
    return os.fsdecode(Path("/proc/self/mounts").read_bytes())


def detect(mounts: str, mount: Path = MOUNT) -> int:
    """Return 2 if the mount table shows cgroup2 as the file system at `mount`, and otherwise 1. Pure."""
    rows = (line.split(" ") for line in mounts.split("\n") if line)
    types = [row[2] for row in rows if row[1] == str(mount)]
    return 2 if types[-1:] == ["cgroup2"] else 1  # a later mount covers the earlier ones
