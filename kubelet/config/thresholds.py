"""The signals of eviction and their thresholds. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from kubelet.pods.resources import whole

MEMORY, DISK, PIDS = "MemoryPressure", "DiskPressure", "PIDPressure"
ALLOCATABLE_MEMORY = "allocatableMemory.available"  # what the cgroup of all pods has left
SIGNALS = {
    "memory.available": (MEMORY, "memory"),
    ALLOCATABLE_MEMORY: (MEMORY, "memory"),
    "nodefs.available": (DISK, "ephemeral-storage"),
    "nodefs.inodesFree": (DISK, "inodes"),
    "imagefs.available": (DISK, "ephemeral-storage"),
    "imagefs.inodesFree": (DISK, "inodes"),
    "pid.available": (PIDS, "pids"),
}
FOLLOWING = ("containerfs.available", "containerfs.inodesFree")
"""As in Kubernetes, these have the thresholds of the file system that holds the layers, whatever is set."""
DEFAULT_HARD: Mapping[str, str] = {
    "memory.available": "100Mi",
    "nodefs.available": "10%",
    "nodefs.inodesFree": "5%",
    "imagefs.available": "15%",
    "imagefs.inodesFree": "5%",
}


def amount(threshold: str, capacity: int) -> int:
    """The value of a threshold: a quantity, or a percentage of the capacity. Raises ValueError."""
    if threshold.endswith("%"):
        return int(capacity * float(threshold[:-1]) / 100)
    return whole(threshold)


def in_effect(thresholds: Mapping[str, str]) -> dict[str, str]:
    """Without the signals that follow others, and those that 0% or 100% turns off."""
    return {
        signal: threshold
        for signal, threshold in thresholds.items()
        if signal in SIGNALS and threshold not in ("0%", "100%")
    }


def check_threshold(threshold: str) -> None:
    """Raises ValueError."""
    check_reclaim(threshold)
    if not threshold.endswith("%") and whole(threshold) == 0:
        raise ValueError(f"{threshold} must be positive")


def check_reclaim(reclaim: str) -> None:
    """Raises ValueError."""
    if reclaim.endswith("%"):
        if not 0 <= float(reclaim[:-1]) <= 100:
            raise ValueError(f"{reclaim} is not between 0% and 100%")
    elif whole(reclaim) < 0:
        raise ValueError(f"{reclaim} must not be negative")
