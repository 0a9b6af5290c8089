"""Reads the machine's properties: processors, memory, disk, names."""

from __future__ import annotations

import os
import platform
import shutil
import stat
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from kubelet.base.directories import read_text
from kubelet.cri.interface import Filesystems
from kubelet.linux.accounting import kibibytes
from kubelet.pods.isolation import SecurityModules
from ociimage import platforms

MEMINFO = Path("/proc/meminfo")
INITIAL_UID_MAP = ["0", "0", "4294967295"]  # outside any user namespace
PID_LIMITS = ("pid_max", "threads-max")


@dataclass(frozen=True, slots=True)
class Machine:
    """Properties that do not change while the kubelet runs. Memory, disk and swap are in bytes."""

    cpus: int
    memory: int
    disk: int
    inodes: int
    machine_id: str
    boot_id: str
    kernel: str
    os_image: str
    architecture: str
    swap: int = 0
    physical_cores: int = 0
    sockets: int = 0
    in_user_namespace: bool = False


@dataclass(frozen=True, slots=True)
class Free:
    """The resources that are free at present."""

    memory: int
    disk: int
    inodes: int
    pids: int
    max_pids: int
    image_disk: int = 0
    image_capacity: int = 0
    image_inodes: int = 0
    image_inode_capacity: int = 0
    """The file system of the images. Its capacity is 0 if it is unknown."""
    dedicated: bool = False
    """True if images and pods are on different file systems."""
    split: bool = False
    """True if the writable layers of containers are not on the file system of images (KEP-4191)."""
    pods_memory: int = 0
    pods_memory_limit: int = 0
    """The cgroup of all pods. Its limit is 0 if it is unknown."""


def _os_image() -> str:
    for line in read_text("/etc/os-release").splitlines():
        if line.startswith("PRETTY_NAME="):
            return line.partition("=")[2].strip().strip('"')
    return "Linux"


def _cpu_groups(siblings: str) -> int:
    """The number of cores or of sockets that the usable CPUs belong to, or 0 if the kernel does not say."""
    files = (f"/sys/devices/system/cpu/cpu{cpu}/topology/{siblings}_list" for cpu in os.sched_getaffinity(0))
    return len(set(map(read_text, files)) - {""})


def close_to_others(root: Path) -> None:
    """Create the kubelet's directories without access for other users.

    They contain the pods' Secrets and tokens, in files that any user in a container must be able to read.
    """
    root.mkdir(mode=0o750, parents=True, exist_ok=True)
    for name in ("pods", "plugins"):  # the manifests of CSI drivers demand that these hostPaths exist
        (root / name).mkdir(mode=0o750, exist_ok=True)
    held = stat.S_IMODE(root.stat().st_mode)
    if held & 0o027:
        root.chmod(held & ~0o027)


def security_modules() -> SecurityModules:
    """The security modules that are enabled in the kernel."""
    return SecurityModules(
        app_armor=read_text("/sys/module/apparmor/parameters/enabled").startswith("Y"),
        selinux=Path("/sys/fs/selinux/enforce").exists(),
    )


def inspect(root: Path) -> Machine:
    """Read the machine's properties. `root` is the directory for the pods' data."""
    close_to_others(root)
    return Machine(
        cpus=len(os.sched_getaffinity(0)),
        memory=kibibytes(MEMINFO)["MemTotal"],
        disk=shutil.disk_usage(root).total,
        inodes=os.statvfs(root).f_files,
        machine_id=read_text("/etc/machine-id"),
        boot_id=read_text("/proc/sys/kernel/random/boot_id"),
        kernel=platform.release(),
        os_image=_os_image(),
        architecture=platforms.ours().architecture,
        swap=kibibytes(MEMINFO).get("SwapTotal", 0),
        physical_cores=_cpu_groups("thread_siblings"),
        sockets=_cpu_groups("core_siblings"),
        in_user_namespace=read_text("/proc/self/uid_map").split() not in ([], INITIAL_UID_MAP),
    )


def max_pids() -> int:
    return min(int(read_text(f"/proc/sys/kernel/{name}") or 4194304) for name in PID_LIMITS)


def free(root: Path, disks: Filesystems | None = None) -> Free:
    """The free memory, disk space and process ids."""
    running = (read_text("/proc/loadavg") or "0 0 0 0/0 0").split()[3].partition("/")[2]
    left = Free(
        memory=kibibytes(MEMINFO)["MemAvailable"],
        disk=shutil.disk_usage(root).free,
        inodes=os.statvfs(root).f_favail,
        pids=int(running or 0),
        max_pids=max_pids(),
    )
    if disks is None or not disks.images or not (image_root := Path(disks.images)).exists():
        return left
    layers = Path(disks.containers or image_root)
    images, inodes = shutil.disk_usage(image_root), os.statvfs(image_root)
    return replace(
        left,
        image_disk=images.free,
        image_capacity=images.total,
        image_inodes=inodes.f_favail,
        image_inode_capacity=inodes.f_files,
        dedicated=image_root.stat().st_dev != root.stat().st_dev,
        split=layers.exists() and layers.stat().st_dev != image_root.stat().st_dev,
    )


def resolver(path: str) -> tuple[tuple[str, ...], tuple[str, ...], tuple[str, ...]]:
    """Read the servers, search domains and options in a resolv.conf. The path "" has none. Raises OSError."""
    found: Mapping[str, list[str]] = {"nameserver": [], "search": [], "options": []}
    for line in Path(path).read_text(errors="replace").splitlines() if path else ():
        words = line.partition("#")[0].split()
        if len(words) > 1 and words[0] in found:
            if words[0] == "search":
                found["search"].clear()
            found[words[0]].extend(words[1:])
    return tuple(found["nameserver"]), tuple(found["search"]), tuple(found["options"])
