"""The cgroup driver `systemd`: the cgroups of `cgroups.py` as transient slices.

systemd overwrites the limits of a slice with those that it knows, so it has to be told. The calls are those
of org.freedesktop.systemd1(5).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Container
from pathlib import Path

from componentbase import programs
from componentbase.tasks import deadline
from kubelet.linux import cgroups
from kubelet.linux.cgroups import UNLIMITED, Limits
from kubelet.pods.resources import cgroup_of_pods

MANAGER = ("org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager")
INFINITY = 2**64 - 1
PERCENT = 10_000  # microseconds of CPU in a second; systemd stores a quota in whole percent
TIMEOUT = 30.0


def path_of(path: str) -> str:
    """The place of a cgroup as a slice: `/a/b-c` is `/a.slice/a-b_c.slice`. Pure."""
    parts = [part.replace("-", "_") for part in path.split("/") if part]
    return "".join(f"/{'-'.join(parts[: depth + 1])}.slice" for depth in range(len(parts)))


def properties(limits: Limits, version: int) -> dict[str, int]:
    """The limits as properties of a unit (systemd.resource-control(5)). Pure."""
    percent = -(-limits.quota * 100 // limits.period)
    found = {
        "CPUQuotaPerSecUSec": UNLIMITED if limits.quota == UNLIMITED else percent * PERCENT,
        "CPUQuotaPeriodUSec": limits.period,
        "TasksMax": limits.pids,
    }
    if version == 1:
        found |= {"CPUShares": limits.shares, "MemoryLimit": limits.memory}
    else:
        found |= {"CPUWeight": int(cgroups.files(limits, 2)["cpu.weight"]), "MemoryMax": limits.memory}
        found |= {"MemoryMin": limits.memory_min, "MemoryLow": limits.memory_low}
        found["MemoryHigh"] = limits.memory_high
    return {name: INFINITY if value == UNLIMITED else value for name, value in found.items()}


async def call_systemd(*words: str) -> None:
    """Call a method: its name, its signature, and the arguments. Raises OSError."""
    async with deadline(TIMEOUT, f"systemd: {words[0]}"):
        status, _, complaint = await programs.run(["busctl", "call", *MANAGER, *words])
    if status:
        raise OSError(f"systemd: {words[0]} {words[2]}: {complaint}")


class Slices:
    """The slices of one node's pods."""

    def __init__(
        self, call: Callable[..., Awaitable[None]] = call_systemd, mount: Path = cgroups.MOUNT
    ) -> None:
        self._call, self._mount = call, mount
        self._told: dict[str, Limits] = {}  # by unit
        self._lock = asyncio.Lock()

    async def start(self, path: str, limits: Limits) -> None:
        """Start the slice at a path of `path_of`, or change its limits. Raises OSError."""
        unit = Path(path).name
        async with self._lock:
            if self._told.get(unit) == limits:
                return
            wanted = properties(limits, cgroups.version(self._mount))
            array = [
                str(len(wanted)),
                *(word for name, value in wanted.items() for word in (name, "t", str(value))),
            ]
            try:
                await self._call("StartTransientUnit", "ssa(sv)a(sa(sv))", unit, "replace", *array, "0")
            except OSError:  # it exists; any other cause shows again
                await self._call("SetUnitProperties", "sba(sv)", unit, "true", *array)
            self._told[unit] = limits

    async def sweep(self, root: str, keep: Container[str]) -> bool:
        """Stop the slices of pods that are not in `keep`. True if there were any. Raises OSError.

        Slices that still have processes stay.
        """
        found = False
        for unit, directories in (await asyncio.to_thread(self._of_pods, root)).items():
            uid = unit.removesuffix(".slice").rpartition("-pod")[2].replace("_", "-")
            async with self._lock:
                if uid not in keep:
                    found = True
                    await self._stop(unit, directories)
        return found

    async def _stop(self, unit: str, directories: list[Path]) -> None:
        if not await asyncio.to_thread(_have_processes, directories):
            self._told.pop(unit, None)
            await self._call("StopUnit", "ss", unit, "replace")
            for directory in directories:  # systemd does not know all controllers of version 1
                await asyncio.to_thread(cgroups.remove, directory)

    def _of_pods(self, root: str) -> dict[str, list[Path]]:
        """The units of all pods, each with its directory in each hierarchy."""
        found: dict[str, list[Path]] = {}
        for hierarchy in cgroups.hierarchies(self._mount):
            for tier in cgroups.TIERS:
                parent = hierarchy / path_of(cgroup_of_pods(root, tier)).lstrip("/")
                for directory in parent.glob(f"{parent.stem}-pod*.slice"):
                    found.setdefault(directory.name, []).append(directory)
        return found


def _have_processes(directories: list[Path]) -> bool:
    return any(file.read_text() for each in directories for file in each.rglob("cgroup.procs"))
