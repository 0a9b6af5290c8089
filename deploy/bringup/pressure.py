"""Detects whether CPU, memory or disk pressure, or a CPU quota, is slowing the cluster down.

It reads the kernel's pressure stall information and cgroup counters, and reports nothing if the kernel has
neither. All findings are warnings, which help to explain other problems.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from deploy.advice import hardway
from deploy.bringup.finding import Finding
from deploy.system import cgroups, cpulimits

PROC = Path("/proc")
SAMPLE = 0.5  # seconds between two readings of a quota's counters
LOW_MEMORY = 200 << 20
# For each file in /proc/pressure: the line to read, the threshold in percent, the message and the fix.
STALLS = {
    "cpu": ("some", 80, "the machine is busy: programs waited for a CPU", "stop other programs"),
    "memory": (
        "full",
        10,
        "memory is low: all programs waited for memory",
        "stop other programs",
    ),
    "io": ("full", 25, "the disk is slow: all programs waited for it", "choose another disk with --state"),
}


def _warning(detail: str, fix: str) -> Finding:
    return Finding("machine", "", detail, fix, fatal=False)


def _number(file: Path, pattern: str) -> float | None:
    """Return the number that follows `pattern` at the start of a line in the file, or None."""
    try:
        match = re.search(rf"^{pattern}([0-9.]+)", file.read_text(), re.MULTILINE)
    except OSError:
        return None
    return float(match[1]) if match else None


def available_memory(proc: Path = PROC) -> float | None:
    """Return the bytes of memory that programs can still use, or None if the kernel does not report them."""
    kibibytes = _number(proc / "meminfo", r"MemAvailable: *")
    return None if kibibytes is None else kibibytes * 1024


def machine_warnings(proc: Path = PROC) -> Iterator[Finding]:
    """Yield warnings about machine-wide CPU, memory and disk pressure."""
    for resource, (line, limit, text, fix) in STALLS.items():
        if (percent := _number(proc / "pressure" / resource, f"{line} avg10=") or 0) >= limit:
            yield _warning(f"{text} for {percent:.0f} % of the last 10 s", fix)
    if (available := available_memory(proc)) is not None and available < LOW_MEMORY:
        yield _warning(f"only {available / 2**20:.0f} MiB of memory are available", "stop other programs")


def cgroup_warnings(
    groups: cgroups.Hierarchies, path: str, sleep: Callable[[float], None] = time.sleep
) -> Iterator[Finding]:
    """Yield warnings if the cluster's cgroup is frozen, or throttled by its own or a parent's CPU quota."""
    chaos = f"`{hardway('chaos active')}` shows if a fault is the cause"
    with contextlib.suppress(OSError):  # the cluster may go down meanwhile
        if (freezer := cpulimits.freezer_file(groups, path)) and cpulimits.is_frozen(freezer):
            yield _warning("all processes of the cluster are frozen", chaos)
        for group in (Path(path), *Path(path).parents):
            file = cpulimits.quota_file(groups, str(group))
            cores = cpulimits.read_quota(file) if file else None
            if file and cores and _is_throttled(file.with_name("cpu.stat"), sleep):
                detail = (
                    f"the cluster is throttled: it is using up its CPU quota of {cores * 100:g} % of a core"
                )
                yield _warning(detail, f"raise the quota in {file}; {chaos}")


def _is_throttled(stat: Path, sleep: Callable[[float], None]) -> bool:
    """Return True if the cgroup is throttled in at least half of the CPU periods of a short sample."""

    def counts() -> list[float]:
        return [_number(stat, f"{name} ") or 0 for name in ("nr_periods", "nr_throttled")]

    before = counts()
    sleep(SAMPLE)
    periods, throttled = (now - then for now, then in zip(counts(), before, strict=True))
    return throttled > 0 and throttled >= periods / 2


def found(cgroup: str, *, is_troubled: bool = True) -> list[Finding]:
    """Return the reasons why the cluster is slow. Machine-wide pressure counts only if `is_troubled`."""
    return [*cgroup_warnings(cgroups.mounted(), cgroup), *(machine_warnings() if is_troubled else ())]
