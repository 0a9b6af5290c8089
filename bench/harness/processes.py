"""Proportional memory, CPU time and I/O of processes, from /proc."""

from __future__ import annotations

import contextlib
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path

TICKS = os.sysconf("SC_CLK_TCK")


def descendants(pid: int) -> Iterator[int]:
    """The process and all its descendants in all namespaces, containers included."""
    children: dict[int, list[int]] = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            with contextlib.suppress(OSError):
                fields = (entry / "stat").read_text().rpartition(")")[2].split()
                children.setdefault(int(fields[1]), []).append(int(entry.name))
    waiting = [pid]
    while waiting:
        yield (found := waiting.pop())
        waiting += children.get(found, [])


def pss(pid: int) -> int:
    """Proportional set size in bytes: each shared page is divided among its processes."""
    return _memory(pid, "Pss")


def anonymous_memory(pid: int) -> int:
    """The resident bytes that are in no file, so that the kernel cannot just drop them."""
    return _memory(pid, "Anonymous")


def _memory(pid: int, line: str) -> int:
    with contextlib.suppress(OSError):
        found = re.search(rf"^{line}:\s+(\d+) kB", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.M)
        return int(found[1]) * 1024 if found else 0
    return 0


def cpu_seconds(pid: int) -> float:
    """User and system time of a process, and of its children that have exited.

    The process's own time comes from its CPU clock, in nanoseconds. That of children is in clock ticks.
    """
    with contextlib.suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        own = time.clock_gettime(~pid << 3 | 2)  # the id that clock_getcpuclockid(3) returns
        return own + sum(int(field) for field in fields[13:15]) / TICKS
    return 0.0


def transferred_bytes(pid: int) -> int:
    """The bytes that a process has read and written, on sockets and files."""
    counters = _io_counters(pid)
    return counters["rchar"] + counters["wchar"]


def written_bytes(pid: int) -> int:
    """The bytes that a process and its exited children have written to disks. 0 if it has exited."""
    with contextlib.suppress(OSError):
        return _io_counters(pid)["write_bytes"]
    return 0


def _io_counters(pid: int) -> dict[str, int]:
    lines = (line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return {name: int(value) for name, value in lines}
