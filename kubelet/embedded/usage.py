"""The usage of a container, from its cgroup or by adding up its processes. Blocking."""

from __future__ import annotations

import contextlib
import os
from dataclasses import dataclass
from pathlib import Path

from kubelet.linux import cgroups

TICK = 1_000_000_000 // os.sysconf("SC_CLK_TCK")
PAGE = os.sysconf("SC_PAGE_SIZE")


@dataclass(frozen=True, slots=True)
class Usage:
    """CPU time in nanoseconds and memory in bytes."""

    cpu: int
    memory: int


@dataclass(frozen=True, slots=True)
class Group:
    """The cgroup of one container. `path` is relative to each hierarchy."""

    path: str
    mount: Path = cgroups.MOUNT

    def events(self) -> str:
        """The file that counts processes killed because of memory."""
        if cgroups.version(self.mount) == 2:
            return str(self.mount / self.path.lstrip("/") / "memory.events")
        return str(self.mount / "memory" / self.path.lstrip("/") / "memory.oom_control")

    def usage(self) -> Usage:
        """The current usage. Raises OSError if the cgroup is gone."""
        path = self.path.lstrip("/")
        if cgroups.version(self.mount) == 2:
            cpu = _fields(self.mount / path / "cpu.stat")["usage_usec"] * 1000
            memory = self.mount / path
            held = int((memory / "memory.current").read_text())
            return Usage(cpu, max(0, held - _fields(memory / "memory.stat").get("inactive_file", 0)))
        cpu = int((self.mount / "cpuacct" / path / "cpuacct.usage").read_text())
        memory = self.mount / "memory" / path
        held = int((memory / "memory.usage_in_bytes").read_text())
        return Usage(cpu, max(0, held - _fields(memory / "memory.stat").get("total_inactive_file", 0)))


def _fields(path: Path) -> dict[str, int]:
    return {name: int(value) for name, value in (line.split() for line in path.read_text().splitlines())}


def by_processes() -> dict[str, Usage]:
    """The usage of each mount namespace, as the sum over its processes. Works without cgroups.

    Every container has its own mount namespace. Shared pages are counted for each process.
    """
    found: dict[str, Usage] = {}
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit():
            continue
        with contextlib.suppress(OSError, ValueError):
            space = str((entry / "ns" / "mnt").readlink())
            fields = (entry / "stat").read_text().rpartition(")")[2].split()
            ticks = sum(int(field) for field in fields[11:15])
            pages = int((entry / "statm").read_text().split()[1])
            before = found.get(space, Usage(0, 0))
            found[space] = Usage(before.cpu + ticks * TICK, before.memory + pages * PAGE)
    return found
