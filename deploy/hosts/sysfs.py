"""Mounts /sys for a simulated or bare host. All functions can raise OSError.

A sysfs mount shows the interfaces of the network namespace in which it was mounted. Likewise, a cgroup mount
is rooted at the cgroup namespace in which it was mounted. A host therefore needs new mounts of both.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from componentbase import linux
from componentbase.mountinfo import Mount
from deploy.hosts import layers
from deploy.system import cgroups

SYS = Path("/sys")
INTERFACES = SYS / "devices/virtual/net"  # LXC mounts this folder, to make it writable
QUIET = linux.MS_NOSUID | linux.MS_NODEV


@dataclass(frozen=True)
class CgroupLayout:
    """The machine's /sys/fs/cgroup: the type and the options of each mount, and the links between them."""

    hierarchies: Mapping[Path, tuple[str, str]]
    aliases: Mapping[Path, Path]


def parse_hierarchies(mounts: str, memberships: str) -> dict[Path, tuple[str, str]]:
    """Parse the cgroup hierarchies from the contents of /proc/self/mounts and /proc/self/cgroup. Pure.

    In cgroup v1, the mount options must select an existing hierarchy, by all its controllers or by its name.
    """
    selectors = {word for line in memberships.splitlines() for word in line.split(":")[1].split(",")}
    found = {}
    for line in mounts.splitlines():
        _, target, kind, options = line.split(" ")[:4]
        place = Path(target)
        if kind in ("cgroup", "cgroup2") and cgroups.ROOT in (place, place.parent):
            found[place] = (kind, ",".join(word for word in options.split(",") if word in selectors))
    return found


def read_cgroup_layout() -> CgroupLayout:
    """Read the machine's cgroup mounts and symlinks. Call this before /sys/fs/cgroup is replaced."""
    mounts = Path("/proc/self/mounts").read_text(errors="replace")
    hierarchies = parse_hierarchies(mounts, Path("/proc/self/cgroup").read_text())
    aliases = {path: path.readlink() for path in cgroups.ROOT.iterdir() if path.is_symlink()}
    return CgroupLayout(hierarchies, aliases)


def mount_cgroups(layout: CgroupLayout) -> None:
    """Remount /sys/fs/cgroup so that each hierarchy is rooted at the host's own cgroup.

    The caller must be in a new cgroup namespace. In the machine's namespace, mounting cgroup v2 would reset
    its mount options for the whole machine.
    """
    while cgroups.ROOT.is_mount():  # runtimes would still find a covered hierarchy in the mount table
        linux.unmount(cgroups.ROOT, linux.MNT_DETACH)
    if cgroups.ROOT in layout.hierarchies:
        kind, options = layout.hierarchies[cgroups.ROOT]
        linux.mount(kind, cgroups.ROOT, kind, QUIET, options)
        return
    linux.mount("tmpfs", cgroups.ROOT, "tmpfs", QUIET, "mode=755")
    for place, (kind, options) in layout.hierarchies.items():
        place.mkdir()
        linux.mount(kind, place, kind, QUIET, options)
    for alias, target in layout.aliases.items():
        alias.symlink_to(target)
    linux.mount("none", cgroups.ROOT, flags=linux.MS_REMOUNT | linux.MS_BIND | linux.MS_RDONLY | QUIET)


def mount_sysfs(machine: Path, table: Sequence[Mount]) -> None:
    """Mount a new sysfs, and bind into it everything that is mounted below the machine's /sys.

    `machine` is where the machine's root is mounted, and `table` lists its mounts. Runtimes need some of
    them: without securityfs, containerd would run pods without AppArmor.
    """
    linux.mount("sysfs", SYS, "sysfs", QUIET | linux.MS_NOEXEC)
    inner = {mount.place for mount in layers.visible(table) if SYS in mount.place.parents}
    for place in sorted(inner):
        is_outermost = inner.isdisjoint(place.parents)  # a bind mount includes its submounts
        if is_outermost and not place.is_relative_to(INTERFACES):
            with contextlib.suppress(OSError):  # the machine may have unmounted it meanwhile
                linux.bind(machine / place.relative_to("/"), place)
