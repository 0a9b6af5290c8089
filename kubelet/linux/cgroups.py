"""The cgroups of pods: one for all pods, one for each QoS class, one for each pod.

  <root>/kubepods                           limits for all pods together
  <root>/kubepods/{burstable,besteffort}    the QoS classes; guaranteed pods are directly in kubepods
  <root>/kubepods[/tier]/pod<uid>           one pod; the runtime creates the containers' cgroups below

`Limits` are in units of cgroup version 1 (CPU shares, a quota in each period, bytes). `files` converts them
for the mounted version. Functions that access the file system block.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Collection, Container, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from apimachinery.qos import BURSTABLE, GUARANTEED, qos_class
from componentbase import cgroupversion
from kubelet.pods import resources

TIERS = ("", "burstable", "besteffort")
MOUNT = cgroupversion.MOUNT
UNLIMITED = -1


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one cgroup: CPU shares, CPU microseconds in each period, bytes of memory, processes.

    -1 means no limit. Only version 2 has the last three: the kernel never reclaims memory below `memory_min`,
    avoids that below `memory_low`, and throttles above `memory_high`.
    """

    shares: int = 2
    quota: int = UNLIMITED
    memory: int = UNLIMITED
    pids: int = UNLIMITED
    period: int = resources.CPU_PERIOD
    memory_min: int = 0
    memory_low: int = 0
    memory_high: int = UNLIMITED


def of_pod(spec: Mapping[str, Any], rules: resources.Rules = resources.USUAL) -> Limits:
    """The limits of a pod. CPU and memory are limited only if the pod or every container has a limit."""
    quota = resources.pod_limit(spec, "cpu") if rules.cpu_quota else None
    memory = resources.pod_limit(spec, "memory")
    return Limits(
        shares=resources.cpu_shares(resources.pod_request(spec, "cpu")),
        quota=UNLIMITED if quota is None else resources.cpu_quota(quota, rules.cpu_period),
        memory=UNLIMITED if memory is None else -(-memory // 1000),
        pids=rules.pids,
        period=rules.cpu_period,
    )


def with_memory_qos(limits: Limits, pod: Mapping[str, Any], rules: resources.Rules) -> Limits:
    """Add the protection of the pod's requested memory. Only with pod-level resources is it throttled."""
    spec, request = pod["spec"], _memory_request(pod)
    if rules.protects_memory and qos_class(pod) == GUARANTEED:
        limits = replace(limits, memory_min=request)
    elif rules.protects_memory:
        limits = replace(limits, memory_low=request)
    if resources.of_pod(spec, "requests") or resources.of_pod(spec, "limits"):
        limits = replace(
            limits, memory_high=resources.memory_high(request, limits.memory, rules) or UNLIMITED
        )
    return limits


def _memory_request(pod: Mapping[str, Any]) -> int:
    return resources.pod_request(pod["spec"], "memory") // 1000


def widest(one: Limits, other: Limits) -> Limits:
    """The smallest limits that satisfy both arguments."""

    def larger(a: int, b: int) -> int:
        return UNLIMITED if UNLIMITED in (a, b) else max(a, b)

    return replace(
        one,
        shares=max(one.shares, other.shares),
        quota=larger(one.quota, other.quota),
        memory=larger(one.memory, other.memory),
        memory_high=larger(one.memory_high, other.memory_high),
    )


def of_tiers(
    pods: Collection[Mapping[str, Any]],
    allocatable: Mapping[str, str],
    rules: resources.Rules = resources.USUAL,
) -> dict[str, Limits]:
    """The limits of the QoS classes. Burstable gets the sum of its CPU requests, besteffort the minimum.

    A pod's memory is protected only as far as that of the cgroups above it is.
    """
    cpu = sum(resources.pod_request(pod["spec"], "cpu") for pod in pods if qos_class(pod) == BURSTABLE)
    protected = pods if rules.protects_memory else ()
    low = sum(_memory_request(pod) for pod in protected if qos_class(pod) == BURSTABLE)
    everything = Limits(
        shares=resources.cpu_shares(resources.milli(allocatable["cpu"])),
        memory=resources.whole(allocatable["memory"]),
        pids=int(allocatable.get("pid", UNLIMITED)),
        memory_min=sum(map(_memory_request, protected)),
        memory_low=low,
    )
    burstable = Limits(resources.cpu_shares(cpu), memory_low=low)
    return {"": everything, "burstable": burstable, "besteffort": Limits()}


def files(limits: Limits, version: int) -> dict[str, str]:
    """The control files and their content. Version 2 maps shares 2..262144 to weights 1..10000 (KEP-2254)."""
    if version == 1:
        return {
            "cpu.shares": str(limits.shares),
            "cpu.cfs_period_us": str(limits.period),
            "cpu.cfs_quota_us": str(limits.quota),
            "memory.limit_in_bytes": str(limits.memory),
            "pids.max": _or_max(limits.pids),
        }
    return {
        "cpu.weight": str(1 + (limits.shares - 2) * 9999 // 262_142),
        "cpu.max": f"{_or_max(limits.quota)} {limits.period}",
        "memory.max": _or_max(limits.memory),
        "memory.min": str(limits.memory_min),
        "memory.low": str(limits.memory_low),
        "memory.high": _or_max(limits.memory_high),
        "pids.max": _or_max(limits.pids),
    }


def _or_max(figure: int) -> str:
    return "max" if figure == UNLIMITED else str(figure)


@functools.lru_cache(maxsize=2)
def version(mount: Path = MOUNT) -> int:
    """Return the node's cgroup version. It is detected once, as in runc, because a node has many mounts."""
    try:
        mounts = cgroupversion.read_mounts()
    except FileNotFoundError:  # simulated nodes also run on systems without /proc, such as macOS
        mounts = ""
    return cgroupversion.detect(mounts, mount)


def swap_version() -> int:
    """The cgroup version for limiting swap; 0 if the kernel does not support it."""
    if version() == 2:
        return 2 if Path("/proc/swaps").exists() else 0
    return 1 if (MOUNT / "memory" / "memory.memsw.limit_in_bytes").exists() else 0


def hierarchies(mount: Path = MOUNT) -> list[Path]:
    """The mounted hierarchies: one for each controller in version 1, a single one in version 2."""
    if version(mount) == 2:
        return [mount]
    return [entry for entry in mount.iterdir() if entry.is_dir() and not entry.is_symlink()]


def apply(path: str, limits: Limits, mount: Path = MOUNT) -> None:
    """Create the cgroup `path` if it is missing, and set its limits. Raises OSError, which names the file."""
    wanted = files(limits, version(mount))
    controllers = [mount] if version(mount) == 2 else [mount / name for name in ("cpu", "memory", "pids")]
    for hierarchy in controllers:
        if not hierarchy.is_dir():
            continue
        directory = _make(hierarchy, path, version(mount))
        for name, value in wanted.items():
            file = directory / name
            if file.exists() and file.read_text().strip() != value:
                file.write_text(value)


def _make(hierarchy: Path, path: str, version: int) -> Path:
    directory = hierarchy
    for part in Path(path.lstrip("/")).parts:
        if version == 2:
            # Enable each controller by itself: one that is not available must not prevent the others.
            for name in ("cpu", "io", "memory", "pids"):
                with contextlib.suppress(OSError):
                    (directory / "cgroup.subtree_control").write_text(f"+{name}")
        directory /= part
        directory.mkdir(exist_ok=True)
    return directory


def sweep(root: str, keep: Container[str]) -> bool:
    """Remove the cgroups of pods that are not in `keep`. True if there were any. Blocking.

    Cgroups that still have processes stay.
    """
    found = False
    for hierarchy in hierarchies():
        for tier in TIERS:
            parent = hierarchy / resources.cgroup_of_pods(root, tier).lstrip("/")
            with contextlib.suppress(OSError):
                for entry in parent.glob("pod*"):
                    if entry.name.removeprefix("pod") not in keep:
                        found = True
                        remove(entry)
    return found


def remove(directory: Path) -> None:
    """Remove a cgroup and those below it, as far as they have no processes."""
    with contextlib.suppress(OSError):
        for child in directory.iterdir():
            if child.is_dir():
                remove(child)
        directory.rmdir()
