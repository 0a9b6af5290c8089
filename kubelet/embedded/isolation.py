"""The isolation that the embedded runtime provides on this machine, and the isolation that is missing."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from componentbase import linux
from kubelet.base.directories import read_tail
from kubelet.embedded import rootfs, seccomp
from kubelet.linux import cgroups
from kubelet.linux.capabilities import CAPABILITIES, bounding_set, missing

ALL_IDS = 4294967295  # of the machine's own user namespace
IDMAPPED_TMPFS = (6, 3)  # the first kernel that can translate the owners of files on a tmpfs
NO_SECURITY_MODULES = "AppArmor and SELinux profiles are not applied"
NO_LIMITS = "CPU, memory and process limits are not enforced: no control group can be written"
ONE_IDENTITY = (
    "users are not told apart: every container runs as the one user who started the cluster, whatever "
    "runAsUser, runAsGroup and fsGroup say. Images that need a second user fail, such as the public nginx, "
    "postgres and redis. For more users, install package uidmap, give your account a range in /etc/subuid "
    "and /etc/subgid, and start the cluster again. Or start it with sudo"
)
# The words of programs that could not change their user, or the owner of a file, or that refuse to be root.
WANTS_USERS = re.compile(
    rb"(chown|chgrp|chang(e|ing) (owner|group)|set ?(res|re|e)?[ug]id|(set|init) ?groups|set (group|user) id"
    rb"|switching to).*(invalid argument|not permitted)"
    rb"|invalid argument.*(setgid|set group id|change to uid)"
    rb"|(not|n't) (be )?run (\w+ )?as root|\"root\" execution|how to run mysqld as root|other than root",
    re.IGNORECASE,
)
TAIL = 2048  # bytes of a log


@dataclass(frozen=True, slots=True, kw_only=True)
class Privileges:
    """What this process can give to containers. The defaults are those of root on a usual machine."""

    ids: int = ALL_IDS  # the number of user ids and of group ids, whichever is smaller
    capabilities: frozenset[str] = frozenset(CAPABILITIES)
    lowest_oom_score: int = -1000
    cgroup_version: int = 2  # 0 if no cgroup can be created
    controllers: frozenset[str] = frozenset({"cpu", "memory"})
    machine: str = "x86_64"
    seccomp: bool = True  # the default profile works here
    sysfs: bool = True  # a new one can be mounted
    message_queues: bool = True
    user_namespaces: bool = True  # for pods

    @property
    def limits(self) -> bool:
        return self.cgroup_version != 0

    @property
    def identities(self) -> bool:
        """True if containers can run as different users."""
        return self.ids > 1

    @property
    def real_root(self) -> bool:
        """False if this process is root only in a user namespace."""
        return self.ids == ALL_IDS

    @property
    def filters_devices(self) -> bool:
        return self.limits and self.real_root


def count_ids(id_map: str) -> int:
    """The number of ids in the text of /proc/self/uid_map or gid_map (user_namespaces(7))."""
    return sum(int(line.split()[2]) for line in id_map.splitlines() if line.strip())


def examine() -> Privileges:
    """Determine the privileges of this process."""
    own, system = Path("/proc/self"), os.uname()
    ids = min(count_ids((own / name).read_text()) for name in ("uid_map", "gid_map"))
    absent = missing(CAPABILITIES, bounding_set())
    may_lower_oom_score = ids == ALL_IDS and "SYS_RESOURCE" not in absent
    kernel = tuple(int(number) for number in re.findall(r"\d+", system.release)[:2])
    version, controllers = writable_cgroups(cgroups.MOUNT)
    # The thread enters another namespace, so it must not return to a pool.
    with ThreadPoolExecutor(1) as thread:
        sysfs = thread.submit(_can_mount_sysfs).result()
    return Privileges(
        ids=ids,
        capabilities=frozenset(CAPABILITIES).difference(absent),
        lowest_oom_score=-1000 if may_lower_oom_score else int((own / "oom_score_adj").read_text()),
        cgroup_version=version,
        controllers=controllers,
        machine=system.machine,
        seccomp=seccomp.known() and b"\nSeccomp:" in (own / "status").read_bytes(),
        sysfs=sysfs,
        message_queues="mqueue" in Path("/proc/filesystems").read_text().split(),
        user_namespaces=ids == ALL_IDS and kernel >= IDMAPPED_TMPFS,
    )


def writable_cgroups(mount: Path) -> tuple[int, frozenset[str]]:
    """The version and the controllers of the cgroups. The version is 0 if runc can create none."""
    with contextlib.suppress(OSError):
        if all(os.access(hierarchy, os.W_OK) for hierarchy in cgroups.hierarchies(mount)):
            if cgroups.version(mount) == 2:
                return 2, frozenset((mount / "cgroup.controllers").read_text().split())
            if (mount / "devices").is_dir():  # runc insists on this hierarchy
                return 1, frozenset(entry.name for entry in mount.iterdir())
    return 0, frozenset()


def _can_mount_sysfs() -> bool:
    """A user namespace cannot if a part of the machine's /sys is covered, as in some containers."""
    try:
        rootfs.unshare_mounts()
        linux.mount("sysfs", "/dev", "sysfs", linux.MS_RDONLY)  # any directory will do
    except OSError:
        return False
    return True


def cause_in(log: Path, user: str = "") -> str:
    """For a failed container of a cluster with one user: a message, if that may be the cause.

    `user` is the one that its pod or image names, unless that is root.
    """
    if WANTS_USERS.search(read_tail(log, TAIL)):
        return f"It seems to need another user, but {ONE_IDENTITY}"
    return f"It should have run as user {user}, but {ONE_IDENTITY}" if user else ""


def lacking(privileges: Privileges) -> Sequence[str]:
    """The missing isolation, one message for each kind."""
    message = [NO_SECURITY_MODULES]
    if not privileges.limits:
        message.insert(0, NO_LIMITS)
    if not privileges.identities:
        message.insert(0, ONE_IDENTITY)
    return message
