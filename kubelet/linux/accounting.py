"""The kernel's counters for a cgroup, a network namespace and a whole node. Blocking.

An `Account` has the same names and units (seconds, bytes) for both cgroup versions. A figure that the kernel
does not have is left out.
"""

from __future__ import annotations

import contextlib
import os
import re
import socket
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from kubelet.base.directories import read_text
from kubelet.linux import cgroups

PROC = Path("/proc")
NO_LIMIT = 1 << 62  # version 1 shows the absence of a limit as a huge number
TICK = 1 / os.sysconf("SC_CLK_TCK")  # seconds
Account = dict[str, float]

# name: controller, file, key in the file ("" if it holds one number), unit
_VERSION_1 = {
    "cpu": ("cpuacct", "cpuacct.usage", "", 1e-9),
    "user": ("cpuacct", "cpuacct.stat", "user", TICK),
    "system": ("cpuacct", "cpuacct.stat", "system", TICK),
    "periods": ("cpu", "cpu.stat", "nr_periods", 1),
    "throttled_periods": ("cpu", "cpu.stat", "nr_throttled", 1),
    "throttled": ("cpu", "cpu.stat", "throttled_time", 1e-9),
    "shares": ("cpu", "cpu.shares", "", 1),
    "quota": ("cpu", "cpu.cfs_quota_us", "", 1),
    "period": ("cpu", "cpu.cfs_period_us", "", 1),
    "usage": ("memory", "memory.usage_in_bytes", "", 1),
    "limit": ("memory", "memory.limit_in_bytes", "", 1),
    "peak": ("memory", "memory.max_usage_in_bytes", "", 1),
    "limit_hits": ("memory", "memory.failcnt", "", 1),
    "reservation": ("memory", "memory.soft_limit_in_bytes", "", 1),
    "swap_limit": ("memory", "memory.memsw.limit_in_bytes", "", 1),
    "kernel": ("memory", "memory.kmem.usage_in_bytes", "", 1),
    "mapped": ("memory", "memory.stat", "total_mapped_file", 1),
    "active": ("memory", "memory.stat", "total_active_file", 1),
    "rss": ("memory", "memory.stat", "total_rss", 1),
    "cache": ("memory", "memory.stat", "total_cache", 1),
    "swap": ("memory", "memory.stat", "total_swap", 1),
    "inactive": ("memory", "memory.stat", "total_inactive_file", 1),
    "page_faults": ("memory", "memory.stat", "total_pgfault", 1),
    "major_page_faults": ("memory", "memory.stat", "total_pgmajfault", 1),
    "oom_kills": ("memory", "memory.oom_control", "oom_kill", 1),
    "threads": ("pids", "pids.current", "", 1),
    "thread_limit": ("pids", "pids.max", "", 1),
}
_VERSION_2 = {
    "cpu": ("", "cpu.stat", "usage_usec", 1e-6),
    "user": ("", "cpu.stat", "user_usec", 1e-6),
    "system": ("", "cpu.stat", "system_usec", 1e-6),
    "periods": ("", "cpu.stat", "nr_periods", 1),
    "throttled_periods": ("", "cpu.stat", "nr_throttled", 1),
    "throttled": ("", "cpu.stat", "throttled_usec", 1e-6),
    "weight": ("", "cpu.weight", "", 1),
    "usage": ("", "memory.current", "", 1),
    "limit": ("", "memory.max", "", 1),
    "peak": ("", "memory.peak", "", 1),
    "limit_hits": ("", "memory.events", "max", 1),
    "reservation": ("", "memory.min", "", 1),
    "swap_limit": ("", "memory.swap.max", "", 1),
    "kernel": ("", "memory.stat", "kernel", 1),
    "mapped": ("", "memory.stat", "file_mapped", 1),
    "active": ("", "memory.stat", "active_file", 1),
    "rss": ("", "memory.stat", "anon", 1),
    "cache": ("", "memory.stat", "file", 1),
    "swap": ("", "memory.swap.current", "", 1),
    "inactive": ("", "memory.stat", "inactive_file", 1),
    "page_faults": ("", "memory.stat", "pgfault", 1),
    "major_page_faults": ("", "memory.stat", "pgmajfault", 1),
    "oom_kills": ("", "memory.events", "oom_kill", 1),
    "threads": ("", "pids.current", "", 1),
    "thread_limit": ("", "pids.max", "", 1),
}
_COLUMNS = {"Bytes": 0, "Packets": 1, "Errors": 2, "Dropped": 3}  # of /proc/net/dev, for each direction
# name: column of /proc/diskstats, unit
_DISK_COLUMNS = {
    "reads": (3, 1),
    "reads_merged": (4, 1),
    "sector_reads": (5, 1),
    "read_seconds": (6, 1e-3),
    "writes": (7, 1),
    "writes_merged": (8, 1),
    "sector_writes": (9, 1),
    "write_seconds": (10, 1e-3),
    "io_current": (11, 1),
    "io_time_seconds": (12, 1e-3),
    "io_time_weighted_seconds": (13, 1e-3),
}


def _numbers(text: str) -> dict[str, int]:
    """The numbers of a file by the word in front of them; "" is the key of one that stands alone."""
    rows = (["", *line.split()][-2:] for line in text.splitlines())
    return {row[0]: int(row[-1]) for row in rows if row[-1].isdigit()}


def of_group(path: str, mount: Path = cgroups.MOUNT, *, only: str = "") -> Account:
    """The account of a cgroup, or `only` one of its figures. It is empty if there is no such cgroup."""
    unified, path = cgroups.version(mount) == 2, path.strip("/")
    table = _VERSION_2 if unified else _VERSION_1
    if only:
        table = {only: table[only]}
    files = {
        name: _numbers(read_text(mount / name[0] / path / name[1]))
        for name in {row[:2] for row in table.values()}
    }
    found: Account = {
        name: files[controller, file][key] * unit
        for name, (controller, file, key, unit) in table.items()
        if files[controller, file].get(key, NO_LIMIT) < NO_LIMIT
    }
    if unified and not only:
        pairs = zip(("quota", "period"), read_text(mount / path / "cpu.max").split(), strict=False)
        found |= {name: int(word) for name, word in pairs if word.isdigit()}
    if "weight" in found:
        found["shares"] = 2 + (found.pop("weight") - 1) * 262_142 // 9999
    if "usage" in found:
        found["working_set"] = max(0.0, found["usage"] - found.get("inactive", 0))
    return found


def processes(path: str, mount: Path = cgroups.MOUNT) -> Account:
    """The processes in a cgroup itself, their open files and sockets, and the first one's limit on files.

    Empty without the cgroup.
    """
    file = mount / ("" if cgroups.version(mount) == 2 else "memory") / path.strip("/") / "cgroup.procs"
    if not file.exists():
        return {}
    members, targets = read_text(file).split(), []
    for process in members:
        with contextlib.suppress(OSError):  # the process has exited
            for descriptor in (PROC / process / "fd").iterdir():
                with contextlib.suppress(OSError):
                    targets.append(str(descriptor.readlink()))
    sockets = sum(each.startswith("socket:") for each in targets)
    found: Account = {"processes": len(members), "descriptors": len(targets), "sockets": sockets}
    if members and (
        limit := re.search(r"^Max open files +(\d+)", read_text(PROC / members[0] / "limits"), re.M)
    ):
        found["descriptor_limit"] = int(limit[1])
    return found


def disks(path: str, mount: Path = cgroups.MOUNT) -> dict[str, Account]:
    """The bytes and operations that a cgroup has read and written, by the number of the device."""
    found: dict[str, Account] = {}
    if cgroups.version(mount) == 2:
        for device, *fields in map(str.split, read_text(mount / path.strip("/") / "io.stat").splitlines()):
            found[device] = {k: int(v) for k, _, v in (each.partition("=") for each in fields) if v.isdigit()}
        return found
    for file, unit in (("io_service_bytes", "bytes"), ("io_serviced", "ios")):
        text = read_text(mount / "blkio" / path.strip("/") / f"blkio.throttle.{file}_recursive")
        for device, *rest in map(str.split, text.splitlines()):
            if len(rest) == 2 and rest[0] in ("Read", "Write"):
                found.setdefault(device, {})[rest[0][0].lower() + unit] = int(rest[1])
    return found


def block_device(number: str) -> Account:
    """The operations of a whole block device, such as 8:0, and their duration. Empty for any other device."""
    for row in map(str.split, read_text(PROC / "diskstats").splitlines()):
        if ":".join(row[:2]) == number:
            return {name: int(row[column]) * unit for name, (column, unit) in _DISK_COLUMNS.items()}
    return {}


def network(process: str = "self") -> dict[str, dict[str, int]]:
    """The counters of the interfaces that a process sees, without loopback and the pods' ends on a node."""
    found = {}
    for line in read_text(PROC / process / "net/dev").splitlines()[2:]:
        name, _, rest = line.strip().partition(":")
        if name != "lo" and not name.startswith("veth"):
            counts = rest.split()
            ways = (("rx", 0), ("tx", 8))
            found[name] = {
                way + kind: int(counts[at + more]) for way, more in ways for kind, at in _COLUMNS.items()
            }
    return found


def network_of_pod(path: str) -> dict[str, dict[str, int]]:
    """The counters of the network namespace in which the processes below a pod's cgroup are."""
    return next(filter(None, map(network, processes_of_pod(path))), {})


def processes_of_pod(path: str) -> list[str]:
    """The ids of the processes below a pod's cgroup."""
    directory = cgroups.MOUNT / ("" if cgroups.version() == 2 else "memory") / path.strip("/")
    return [pid for file in directory.glob("*/cgroup.procs") for pid in read_text(file).split()]


def group_of_process(process: str) -> str:
    """The cgroup that counts the memory of a process; "" if the process is not visible."""
    paths = {}
    for line in read_text(PROC / process / "cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        paths[controllers] = path
    return paths.get("memory") or paths.get("", "")  # version 2 names no controllers


def group_of_server(socket_path: str) -> str:
    """The cgroup of the process that listens on a Unix socket; "" if there is none."""
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(1.0)
            connection.connect(socket_path)
            # The credentials begin with the process id, so their first integer is enough.
            return group_of_process(str(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)))
    except OSError:
        return ""


def of_node(root: str, mount: Path = cgroups.MOUNT) -> Account:
    """The CPU time and memory of the node whose pods are below the cgroup `root`.

    A node that shares its machine is one cgroup: `root` if that has the kubelet too, or else the root of its
    cgroup namespace. Without cgroups, it is the processes of its PID namespace. Any other node is the whole
    machine.
    """
    if root.strip("/"):
        own = of_group(root, mount)
        if not own:
            return _of_processes()
        if "working_set" in own and f":{root.rstrip('/')}/" in read_text(PROC / "self/cgroup"):
            return own
    if _is_part_of_a_machine(mount):
        return of_group("/", mount)
    ticks = [int(word) for word in read_text(PROC / "stat").split("\n", 1)[0].split()[1:9]]
    memory = kibibytes(PROC / "meminfo")
    events = _numbers(read_text(PROC / "vmstat"))
    return {
        "rss": memory.get("AnonPages", 0),
        "swap": memory.get("SwapTotal", 0) - memory.get("SwapFree", 0),
        "page_faults": events.get("pgfault", 0),
        "major_page_faults": events.get("pgmajfault", 0),
        "cpu": (sum(ticks) - ticks[3] - ticks[4]) / os.sysconf("SC_CLK_TCK"),  # without idle and iowait
        "user": (ticks[0] + ticks[1]) * TICK,
        "system": (ticks[2] + ticks[5] + ticks[6]) * TICK,  # with interrupts
        "usage": memory["MemTotal"] - memory["MemFree"],
        "working_set": memory["MemTotal"] - memory["MemAvailable"],
    }


def _is_part_of_a_machine(mount: Path) -> bool:
    """True if the top cgroup counts CPU and memory, and is not the kernel's true root."""
    if cgroups.version(mount) == 2:
        return (mount / "memory.current").exists()  # the true root lacks this file
    tops = (mount / "memory", mount / "cpuacct")
    # In version 1, only the true root has a release agent.
    return all(top.is_dir() and not (top / "release_agent").exists() for top in tops)


def _of_processes() -> Account:
    """The sum over all visible processes. Parents have the CPU time of those that have exited."""
    total: Counter[str] = Counter()
    for directory in PROC.glob("[0-9]*"):
        total["ticks"] += sum(map(int, read_text(directory / "stat").rpartition(")")[2].split()[11:15]))
        total["memory"] += kibibytes(directory / "smaps_rollup").get("Pss", 0)
    return {"cpu": total["ticks"] / os.sysconf("SC_CLK_TCK"), "working_set": total["memory"]}


def kibibytes(file: Path) -> Mapping[str, int]:
    """The lines `Name: 1 kB` of a file, in bytes."""
    rows = (line.split() for line in read_text(file).splitlines())
    return {row[0].rstrip(":"): int(row[1]) * 1024 for row in rows if row[-1:] == ["kB"]}
