"""Node Allocatable: the limits that keep pods and daemons within their shares of the node.

`systemReserved` and `kubeReserved` are set aside for daemons, and pods get the rest. A share is enforced on
its cgroup only if `enforceNodeAllocatable` names it. Upstream: `enforceNodeAllocatableCgroups`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

from componentbase import features
from kubelet.config.file import KubeletConfig
from kubelet.linux import cgroups, slices
from kubelet.node.machine import Machine, max_pids
from kubelet.pods.resources import cpu_shares, milli, whole

# The control file and the property of systemd that each resource sets, by the version of cgroups.
SETTINGS = {
    "cpu": {1: ("cpu.shares", "CPUShares"), 2: ("cpu.weight", "CPUWeight")},
    "memory": {1: ("memory.limit_in_bytes", "MemoryLimit"), 2: ("memory.max", "MemoryMax")},
    "pid": {1: ("pids.max", "TasksMax"), 2: ("pids.max", "TasksMax")},
}
SYSTEMD_RUNS = Path("/run/systemd/system")


def of_all_pods(config: KubeletConfig, machine: Machine, allocatable: Mapping[str, str]) -> dict[str, str]:
    """What the cgroup of all pods may use. It has a `pid` only if some are reserved."""
    if "pods" not in config.enforced:
        return {"cpu": str(machine.cpus), "memory": str(machine.memory)}

    def reserved(resource: str) -> int:
        return sum(whole(share.get(resource, 0)) for share in (config.system_reserved, config.kube_reserved))

    # This is more than the allocatable memory, by the eviction threshold. So the kubelet can evict a pod
    # before the kernel has to kill one.
    limits = {**allocatable, "memory": str(max(0, machine.memory - reserved("memory")))}
    if reserved("pid"):
        limits["pid"] = str(max(0, max_pids() - reserved("pid")))
    return limits


def of_daemons(config: KubeletConfig) -> dict[str, dict[str, str]]:
    """The enforced shares of daemons, by their cgroups. Pure."""
    found = {}
    for name, path, share in (
        ("system-reserved", config.system_reserved_cgroup, config.system_reserved),
        ("kube-reserved", config.kube_reserved_cgroup, config.kube_reserved),
    ):
        if name in config.enforced:
            found[path] = {resource: share[resource] for resource in SETTINGS if resource in share}
        elif f"{name}-compressible" in config.enforced:
            # Too little CPU only slows a daemon down. Too little memory kills it.
            found[path] = {"cpu": share["cpu"]} if "cpu" in share else {}
    return found


async def limit_daemons(config: KubeletConfig, mount: Path = cgroups.MOUNT) -> None:
    """Set the limits of `of_daemons`, and no others: these cgroups are not ours. Raises OSError."""
    for path, share in of_daemons(config).items():
        limits = cgroups.Limits(
            shares=cpu_shares(milli(share.get("cpu", 0))),
            memory=whole(share.get("memory", 0)),
            pids=whole(share.get("pid", 0)),
            memory_min=whole(share.get("memory", 0)),
        )
        settings = await asyncio.to_thread(_find_settings, path, list(share), mount)
        values = cgroups.files(limits, cgroups.version(mount))
        if settings and path.endswith(".slice") and await asyncio.to_thread(SYSTEMD_RUNS.is_dir):
            # systemd would undo a value that it does not know, at its next reload.
            array = [word for file, name in settings.items() for word in (name, "t", values[file.name])]
            unit = Path(path).name
            await slices.call_systemd(
                "SetUnitProperties", "sba(sv)", unit, "true", str(len(settings)), *array
            )
        else:
            for file in settings:
                await asyncio.to_thread(file.write_text, values[file.name])


def _find_settings(path: str, resources: list[str], mount: Path) -> dict[Path, str]:
    """The control file for each resource, with systemd's name for it. Blocking. Raises OSError."""
    version, found = cgroups.version(mount), {}
    for resource in resources:
        name, unit_property = SETTINGS[resource][version]
        hierarchy = mount if version == 2 else mount / name.partition(".")[0]
        directory = hierarchy / path.lstrip("/")
        if not directory.is_dir():
            raise OSError(f"Failed to enforce reserved resources: the cgroup {directory} does not exist")
        found[directory / name] = unit_property
        if resource == "memory" and version == 2 and features.enabled("MemoryQoS"):
            found[directory / "memory.min"] = "MemoryMin"
    return found
