"""Detects problems that silently stall a cluster: a full disk, crashing units, a shadowed CNI config.

`status`, `doctor` and a failed `up` report them.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from deploy.access.control import Control, HostDown, Refused
from deploy.access.goals import tail
from deploy.access.unitstatus import UnitStatus
from deploy.advice import hardway
from deploy.bringup.finding import Finding, Topic, check
from deploy.plan.configs import CNI_CONF
from deploy.plan.state import State
from deploy.system import rootless
from deploy.topology import ROUTER, Topology

FULL_BYTES = 32 << 20
FULL_FILES = 1000
WANTED_BYTES = 2 << 30  # for up to WANTED_NODES nodes
WANTED_NODES, BYTES_PER_NODE = 3, 160 << 20  # each node unpacks its own copy of Hardway's images


@dataclass(frozen=True)
class FreeSpace:
    """The free bytes and inodes of a file system. `files` is None if it has no inode limit."""

    size: int
    files: int | None


def existing(path: Path) -> Path:
    """Return the path if it exists, or else its nearest existing ancestor."""
    return next(each for each in (path, *path.parents) if os.path.exists(each))  # noqa: PTH110 - never raises


def free_space(path: Path) -> FreeSpace:
    """Return the free space at `path`. Blocks reserved for root count if root runs the cluster."""
    about = os.statvfs(existing(path))
    hosts = path / "hosts"
    by_root = (hosts.stat().st_uid if os.path.exists(hosts) else os.geteuid()) == 0  # noqa: PTH110
    # ext4 counts as free 2% of its blocks, but at most 4096, which it withholds even from root.
    for_root = max(about.f_bavail, about.f_bfree - min(about.f_blocks // 50, 4096))
    blocks = for_root if by_root and not rootless.inside() else about.f_bavail
    return FreeSpace(blocks * about.f_frsize, about.f_favail if about.f_files else None)


def disk(path: Path, left: FreeSpace, nodes: int = 0) -> Finding:
    """Check that the disk with the cluster's state has enough free space and inodes for this many nodes."""
    fix = "free some space there, or choose another disk with --state"
    if left.files is not None and left.files < FULL_FILES:
        return Finding(Topic.DISK, "", f"the disk of {path} is full: only {left.files} inodes are free", fix)
    if left.size < FULL_BYTES:
        return Finding(Topic.DISK, "", f"the disk of {path} is full: {left.size >> 20} MiB are free", fix)
    wanted = WANTED_BYTES + BYTES_PER_NODE * max(nodes - WANTED_NODES, 0)
    detail = f"{left.size >> 20} MiB free for {path}, {wanted >> 20} MiB wanted"
    return check(Topic.DISK, left.size >= wanted, detail, fix, fatal=False)


def crash(host: str, unit: UnitStatus, log: Sequence[str]) -> Finding:
    """Describe a unit that keeps crashing, with the last line of its log."""
    said = "".join(f": {line[:200]}" for line in log[-1:])
    detail = f"{host}: {unit.name} has exited {unit.failures} times in a row"
    detail += f" ({unit.last_exit}){said}" if unit.last_exit else said
    return Finding(Topic.DAEMON, "", detail, hardway("logs", host, unit.name))


def crashes(topology: Topology, state: State) -> Iterator[Finding]:
    """Yield a finding for each unit of a simulated host that keeps crashing."""
    for host in (*(each.name for each in topology.hosts), ROUTER):
        with contextlib.suppress(HostDown, Refused):
            for name, unit in Control(host, state.socket(host)).units().items():
                if unit.is_crashing:
                    yield crash(host, unit, tail(state.log(host, name), 1))


def hidden_networks(topology: Topology, state: State) -> Iterator[Finding]:
    """Yield a warning if our CNI config shadows the user's, since containerd uses only the first file."""
    ours = Path(CNI_CONF)
    for host in topology.nodes if topology.network.has_pod_network else ():
        names: list[str] = []
        with contextlib.suppress(OSError):
            files = (state.host(host.name) / ours.parent.relative_to("/")).iterdir()
            names = sorted(each.name for each in files if each.suffix in (".conf", ".conflist", ".json"))
        if len(names) > 1 and names[0] == ours.name:
            detail = f"{host.name}: {names[1]} in {ours.parent} is not used, because {ours.name} sorts first"
            fix = f"set `network.podNetwork: none`, then `{hardway('down')}` and `{hardway('up')}`"
            yield Finding("pod network", "", detail, fix, fatal=False)
            return


def local_problems(topology: Topology, state: State) -> list[Finding]:
    """Return the disk and CNI problems that local files reveal, without contacting any host."""
    results = [disk(state.root, free_space(state.root)), *hidden_networks(topology, state)]
    return [each for each in results if not each.ok]


def found(topology: Topology, state: State) -> list[Finding]:
    """Return all current problems: a full disk, a shadowed CNI config and crashing units."""
    return [*local_problems(topology, state), *crashes(topology, state)]
