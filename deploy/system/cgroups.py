"""Manages one cgroup per host, `/hardway/<cluster>/<host>`, in every cgroup v1 or v2 hierarchy.

A host's cgroup accounts for its memory and CPU usage, and is the root of its cgroup namespace. The cgroups
also identify a cluster's remaining processes if all other records of the cluster are lost.
"""

from __future__ import annotations

import contextlib
import os
import signal
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from componentbase import cgroupversion, linux
from deploy.system import polling

ROOT = cgroupversion.MOUNT
# The daemons' cgroup. cgroup v2 only allows processes in leaves, so the pods' cgroups are its siblings.
DAEMONS = "system"
LIMITS = ("cpu", "memory", "pids")  # the controllers required for pod resource limits
# The cgroup that receives the processes from a container's root cgroup. Docker's own images use this name
# too.
EVACUATED = "init"
CLUSTERS = "hardway"  # the parent cgroup of all clusters
SHARES_OF_A_PROCESS = 1024


@dataclass(frozen=True)
class Hierarchies:
    """The machine's cgroup mounts that a cluster uses.

    The hierarchies in `roots` have controllers. Those in `others` do not (named v1 hierarchies, and v2 on a
    hybrid system), but container runtimes create their cgroups there too.
    """

    version: int
    roots: tuple[Path, ...]
    others: tuple[Path, ...] = ()

    @property
    def everywhere(self) -> tuple[Path, ...]:
        """All cgroup hierarchies, including those without controllers."""
        return (*self.roots, *self.others)


def parse_mounts(mounts: str) -> Hierarchies:
    """Parse the cgroup hierarchies from the contents of /proc/self/mounts.

    On a cgroup v1 system, a v2 mount (the "hybrid" layout) has no controllers. On a v2 system, v1 hierarchies
    are ignored, as container runtimes ignore them. They belong to other programs: a VPN client may route
    processes by their `net_cls` cgroup, so a host must stay in the cgroup in which it was started.
    """
    if cgroupversion.detect(mounts) == 2:
        return Hierarchies(2, (ROOT,))
    legacy: list[Path] = []
    named: list[Path] = []
    unified: list[Path] = []
    for line in filter(None, mounts.split("\n")):
        _, target, kind, options = line.split(" ")[:4]
        if kind == "cgroup":
            (named if "name=" in options else legacy).append(Path(target))
        elif kind == "cgroup2":
            unified.append(Path(target))
    return Hierarchies(1, tuple(legacy), (*named, *unified))


def mounted() -> Hierarchies:
    return parse_mounts(cgroupversion.read_mounts())


def find() -> Hierarchies:
    """Return the mounted cgroup hierarchies that this process can write to. Non-root users have none."""
    found = mounted()
    writable = [tuple(r for r in part if os.access(r, os.W_OK)) for part in (found.roots, found.others)]
    return Hierarchies(found.version, *writable)


def missing_controllers(hierarchies: Hierarchies) -> list[str]:
    """Return the controllers in `LIMITS` that are not available on this machine or in its container."""
    if hierarchies.version == 2:
        there = [name for root in hierarchies.roots for name in _words(root / "cgroup.controllers")]
    else:
        there = [name for root in hierarchies.roots for name in root.name.split(",")]
    return [name for name in LIMITS if name not in there]


def _words(file: Path) -> list[str]:
    try:
        return file.read_text().split()
    except FileNotFoundError:
        return []


def _evacuate(root: Path) -> None:
    """Move the processes in a container's root cgroup into a child cgroup (cgroup v2). Raises OSError.

    Only the machine's real root cgroup, which has no `cgroup.type`, may both contain processes and enable
    controllers for its children. Elsewhere the kernel refuses `memory`, and enabling `cpu` makes all child
    cgroups unusable.
    """
    if not (root / "cgroup.type").exists():
        return
    for _ in range(100):  # processes may fork while they are being moved
        if not (pids := _words(root / "cgroup.procs")):
            return
        (root / EVACUATED).mkdir(exist_ok=True)
        for pid in set(pids) - {"0"}:  # 0 stands for a process in another PID namespace
            with contextlib.suppress(ProcessLookupError):
                (root / EVACUATED / "cgroup.procs").write_text(pid)
    raise OSError(f"{root} has processes that cannot be moved, so its child cgroups cannot have limits")


def _enable_controllers(directory: Path) -> None:
    """Enable all of this cgroup's controllers for its children (cgroup v2)."""
    names = (directory / "cgroup.controllers").read_text().split()
    for name in names:
        # Some controllers cannot be enabled (cpu with real-time tasks), but the others must still be.
        with contextlib.suppress(OSError):
            (directory / "cgroup.subtree_control").write_text(f"+{name}")


def _disable_controllers(top: Path) -> None:
    """Disable all controllers below `top`, deepest cgroup first, as the kernel requires (cgroup v2)."""
    for directory, _, _ in os.walk(top, topdown=False):
        file = Path(directory) / "cgroup.subtree_control"
        if names := _words(file):
            file.write_text(" ".join(f"-{name}" for name in names))


def _copy_cpuset(directory: Path) -> None:
    """Copy the parent's cpuset, because a new cpuset is empty and accepts no process (cgroup v1)."""
    for name in ("cpuset.cpus", "cpuset.mems"):
        file = directory / name
        if file.exists() and not file.read_text().strip():
            file.write_text((directory.parent / name).read_text())


def make(hierarchies: Hierarchies, path: str, *, controllers: bool = True) -> None:
    """Create the cgroup `path` in every hierarchy that has controllers, unless it already exists."""
    for root in hierarchies.roots:
        directory, enables = root, controllers and hierarchies.version == 2
        if enables:
            _evacuate(root)
        for part in Path(path.lstrip("/")).parts:
            if enables:
                _enable_controllers(directory)
            directory = directory / part
            directory.mkdir(exist_ok=True)
            if hierarchies.version == 1:
                _copy_cpuset(directory)


def update_weights(hierarchies: Hierarchies) -> None:
    """Give each host the same CPU weight as one ordinary process on the machine (cgroup v1).

    In v1 the user's processes are usually in the root cgroup, where each weighs as much as a whole child
    cgroup. In v2 they share one cgroup, so the clusters get a fair share anyway.
    """
    for root in hierarchies.roots:
        top = root / CLUSTERS
        with contextlib.suppress(OSError):  # another cluster is stopping, and will update the weights
            hosts = Counter(file.parents[1] for file in top.glob("*/*/cpu.shares"))
            for cluster, count in hosts.items():
                (cluster / "cpu.shares").write_text(str(count * SHARES_OF_A_PROCESS))
            if hosts:
                (top / "cpu.shares").write_text(str(hosts.total() * SHARES_OF_A_PROCESS))


def join(hierarchies: Hierarchies, path: str) -> None:
    """Move this process into the daemons' cgroup below `path`, so that its children start there too."""
    _occupy(hierarchies, f"{path}/{DAEMONS}")


def delegate(hierarchies: Hierarchies, path: str) -> None:
    """Enable controllers for the children of `path` (cgroup v2). `path` itself must contain no process."""
    if hierarchies.version == 2:
        for root in hierarchies.roots:
            _enable_controllers(root / path.lstrip("/"))


def unshare_at(hierarchies: Hierarchies, path: str) -> None:
    """Move this process into the cgroup `path`, and make it the root of a new cgroup namespace."""
    for root in hierarchies.everywhere:
        # After a host crash, the cgroup still has controllers enabled, so it cannot accept processes.
        _disable_controllers(root / path.lstrip("/"))
    _occupy(hierarchies, path)
    linux.unshare(linux.CLONE_NEWCGROUP)


def _occupy(hierarchies: Hierarchies, path: str) -> None:
    """Create the cgroup `path` in every hierarchy, and move this process into it."""
    for root in hierarchies.everywhere:
        (directory := root / path.lstrip("/")).mkdir(parents=True, exist_ok=True)
        if hierarchies.version == 1:
            _copy_cpuset(directory)
        (directory / "cgroup.procs").write_text("0")


def processes(hierarchies: Hierarchies, path: str) -> set[int]:
    """Return the PIDs of all processes in the cgroup `path` and its descendants.

    Processes in another PID namespace, which cgroup v2 lists as 0, are omitted.
    """
    found: set[int] = set()
    for root in hierarchies.everywhere:
        for directory, _, _ in os.walk(root / path.lstrip("/")):
            with contextlib.suppress(OSError):
                found.update(int(pid) for pid in (Path(directory) / "cgroup.procs").read_text().split())
    return found - {0}


def is_empty(hierarchies: Hierarchies, path: str) -> bool:
    """Return True if the cgroup `path` exists, and neither it nor its descendants contain a process."""
    exists = any(os.access(root / path.lstrip("/"), os.R_OK) for root in hierarchies.roots)
    return exists and not processes(hierarchies, path)


def kill(hierarchies: Hierarchies, path: str) -> int:
    """Send SIGKILL to all processes in the cgroup `path` and its descendants, and return their count."""
    found = processes(hierarchies, path)
    for pid in found:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    thaw(hierarchies, path)
    return len(found)


def thaw(hierarchies: Hierarchies, path: str) -> None:
    """Thaw the cgroup `path` and all its descendants.

    In cgroup v1, SIGKILL does not terminate a frozen process, or the pid 1 of its namespace. A container
    runtime that is killed while it is freezing a container leaves the cgroup frozen.
    """
    for root in hierarchies.roots:
        for directory, _, _ in os.walk(root / path.lstrip("/")):
            with contextlib.suppress(OSError):
                (Path(directory) / "freezer.state").write_text("THAWED")


def _remove_tree(directory: Path) -> bool:
    """Remove a cgroup and its descendants, deepest first. Returns False if some are still busy."""
    gone = True
    for path, _, _ in os.walk(directory, topdown=False):
        try:
            Path(path).rmdir()
        except FileNotFoundError:
            continue
        except OSError:
            gone = False
    return gone


def remove(hierarchies: Hierarchies, path: str, *, timeout: float = 10.0) -> list[str]:
    """Remove the cgroup `path` from every hierarchy, and its parent too if that becomes empty.

    Waits up to `timeout` seconds for processes to exit. Returns the cgroups that could not be removed.
    """
    left = [root / path.lstrip("/") for root in hierarchies.everywhere]
    for _ in polling.attempts(timeout, 0.02):
        if not (left := [directory for directory in left if not _remove_tree(directory)]):
            break
    for root in hierarchies.everywhere:
        with contextlib.suppress(OSError):
            if (parent := (root / path.lstrip("/")).parent) != root:
                parent.rmdir()
    return [str(directory) for directory in left]
