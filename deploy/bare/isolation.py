"""Keeps root on a bare host from changing the machine's kernel. It stops accidents, not attackers.

Namespaces cover files, processes and the network. They do not cover most of /proc/sys and /sys, devices,
swap, modules and the clock. All functions raise OSError.
"""

from __future__ import annotations

import ctypes
import errno
import os
import stat
import struct
import uuid
from pathlib import Path

from componentbase import linux
from deploy.hosts import sysctls, sysfs
from deploy.system import cgroups

QUIET = linux.MS_NOSUID | linux.MS_NODEV
READ_ONLY = ("sys", "sysrq-trigger", "irq", "bus", "fs", "acpi", "scsi", "mtrr")  # below /proc
# A host gets private copies of these settings, in addition to the kubelet's. The copies have no effect. The
# real kube-proxy exits unless it can write its settings, and installation guides modify the others.
COPIED = (
    "/proc/sys/vm/swappiness",
    *("/proc/sys/net/netfilter/nf_conntrack_max", "/sys/module/nf_conntrack/parameters/hashsize"),
    # Every network namespace exposes the machine's global setting.
    "/proc/sys/net/netfilter/nf_hooks_lwtunnel",
)
NO_SWAP = "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n"
# The real kubelet must open /dev/kmsg. Here it is another /dev/null.
DEVICES = {
    "null": (1, 3),
    "zero": (1, 5),
    "full": (1, 7),
    "random": (1, 8),
    "urandom": (1, 9),
    "kmsg": (1, 3),
    "tty": (5, 0),
    "net/tun": (10, 200),
    "fuse": (10, 229),
}
LINKS = {
    "ptmx": "pts/ptmx",
    "fd": "/proc/self/fd",
    **{name: f"/proc/self/fd/{number}" for number, name in enumerate(("stdin", "stdout", "stderr"))},
}
# Capability numbers from <linux/capability.h>.
DROPPED = {
    "SYS_MODULE": 16,
    "SYS_RAWIO": 17,
    "AUDIT_CONTROL": 30,
    "MAC_ADMIN": 33,
    "SYSLOG": 34,
    "WAKE_ALARM": 35,
    "BLOCK_SUSPEND": 36,
}
LAST_SYSTEMD_WITH_CGROUP_V1 = 257
PROCESSORS = ("x86_64", "aarch64")
ARCHITECTURES = (0xC000003E, 0xC00000B7, 0x40000003, 0x40000028)  # <linux/audit.h>: these, i386 and arm
X32 = 0x40000000  # this bit in a system call number selects the x32 ABI on x86_64
# These system calls need only capabilities that a host must keep. A host keeps SYS_TIME because lessons add
# it to a container, which could not start otherwise. Each entry lists the call's number for each of
# ARCHITECTURES.
DENIED = {
    "swapon": (167, 224, 87, 87),
    "swapoff": (168, 225, 115, 115),
    "kexec_load": (246, 104, 283, 347),
    "kexec_file_load": (320, 294, None, 401),
    "syslog": (103, 116, 103, 103),
    "stime": (None, None, 25, None),
    "settimeofday": (164, 170, 79, 79),
    "adjtimex": (159, 171, 124, 124),
    "clock_settime": (227, 112, 264, 262),
    "clock_adjtime": (305, 266, 343, 372),
    "clock_settime64": (None, None, 404, 404),
    "clock_adjtime64": (None, None, 405, 405),
}
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2
LOAD, AND, IF_EQUAL, RETURN = 0x20, 0x54, 0x15, 0x06  # instructions of <linux/filter.h>
NUMBER_AT, ARCHITECTURE_AT = 0, 4  # in struct seccomp_data
ALLOW, FAIL = 0x7FFF0000, 0x00050000 | errno.EPERM


def _filter() -> list[tuple[int, int, int, int]]:
    """Build the seccomp BPF program. Each instruction is (opcode, jump if true, jump if false, value)."""
    steps = []
    for column, architecture in enumerate(ARCHITECTURES):
        checks = [(LOAD, 0, 0, NUMBER_AT), (AND, 0, 0, X32 - 1)]
        for numbers in DENIED.values():
            if (number := numbers[column]) is not None:
                checks += [(IF_EQUAL, 0, 1, number), (RETURN, 0, 0, FAIL)]
        steps += [(LOAD, 0, 0, ARCHITECTURE_AT), (IF_EQUAL, 0, len(checks), architecture), *checks]
    return [*steps, (RETURN, 0, 0, ALLOW)]


def drop_privileges() -> None:
    """Drop capabilities and block system calls so that children cannot change the machine's kernel."""
    for capability in DROPPED.values():
        linux.control(linux.PR_CAPBSET_DROP, capability)
    steps = _filter()
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = ctypes.create_string_buffer(struct.pack("HP", len(steps), ctypes.addressof(code)))
    linux.control(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, ctypes.addressof(program))


def cgroups_for(systemd_version: int, machine: sysfs.CgroupLayout) -> sysfs.CgroupLayout:
    """Return which of the machine's cgroup hierarchies to mount on a host with this systemd version.

    A newer systemd refuses to boot on cgroup v1. It is given only the v2 hierarchy that most cgroup v1
    machines also have, although that hierarchy lacks the controllers.
    """
    unified = [mount for mount in machine.hierarchies.values() if mount[0] == "cgroup2"]
    if systemd_version <= LAST_SYSTEMD_WITH_CGROUP_V1 or not unified:
        return machine
    return sysfs.CgroupLayout({cgroups.ROOT: unified[0]}, {})


def mount_kernel(console: str, systemd_version: int) -> None:
    """Mount a fresh /run, /dev, /proc and /sys.

    The caller must be pid 1 of new PID, mount and cgroup namespaces.
    """
    cgroup_layout = cgroups_for(systemd_version, sysfs.read_cgroup_layout())
    _replace("/run", "tmpfs", "mode=755")
    _mount_devices(console)
    _replace("/proc", "proc")
    _replace("/sys", "sysfs")
    _make_read_only(Path("/sys"))
    sysfs.mount_cgroups(cgroup_layout)
    _guard_settings()


def _replace(place: str, kind: str, options: str = "") -> None:
    linux.unmount(place, linux.MNT_DETACH)
    linux.mount(kind, place, kind, QUIET, options)


def _make_read_only(place: Path) -> None:
    linux.mount("none", place, flags=linux.MS_REMOUNT | linux.MS_BIND | linux.MS_RDONLY | QUIET)


def _mount_devices(console: str) -> None:
    """Mount a minimal /dev without the machine's disks, terminals and watchdog."""
    new = Path("/run/dev")
    new.mkdir()
    linux.mount("tmpfs", new, "tmpfs", linux.MS_NOSUID, "mode=755")
    for name in ("net", "pts", "shm", "mqueue"):
        (new / name).mkdir()
    for name, numbers in DEVICES.items():
        os.mknod(new / name, stat.S_IFCHR, os.makedev(*numbers))
        (new / name).chmod(0o666)
    for name, target in LINKS.items():
        (new / name).symlink_to(target)
    (new / "console").touch()
    linux.bind(console, new / "console")
    linux.mount("devpts", new / "pts", "devpts", linux.MS_NOSUID, "newinstance,ptmxmode=666,mode=620,gid=5")
    linux.mount("tmpfs", new / "shm", "tmpfs", QUIET, "mode=1777")
    linux.unmount("/dev", linux.MNT_DETACH)
    linux.mount(new, "/dev", flags=linux.MS_MOVE)
    new.rmdir()


def _guard_settings() -> None:
    """Make kernel settings read-only, except those of the host's network and some private copies."""
    for place in (Path("/proc") / name for name in READ_ONLY):
        if place.exists():
            linux.bind(place, place)
            _make_read_only(place)
    linux.bind("/proc/sys/net", "/proc/sys/net")
    linux.mount("none", "/proc/sys/net", flags=linux.MS_REMOUNT | linux.MS_BIND | QUIET)
    sysctls.COPIES.mkdir()
    own = {"/proc/swaps": NO_SWAP, "/proc/sys/kernel/random/boot_id": f"{uuid.uuid4()}\n"}
    own |= sysctls.KUBELET_VALUES
    for place in map(Path, (*COPIED, *own)):
        if place.exists():
            sysctls.cover(place, own.get(str(place)) or place.read_text())
