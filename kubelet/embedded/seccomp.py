"""The default seccomp profile: blocks system calls that containers do not need. Standard library only.

Like the default profiles of other runtimes, it blocks calls that reach beyond the container or into rarely
used parts of the kernel. A granted capability unblocks its calls. See seccomp(2), "SECCOMP_SET_MODE_FILTER".
"""

from __future__ import annotations

import ctypes
import errno
import os
import platform
import struct
from collections.abc import Collection

PR_SET_SECCOMP, MODE_FILTER = 22, 2
ALLOW, FAIL = 0x7FFF0000, 0x00050000
# Instruction codes of struct sock_filter.
LOAD, EQUAL, ANY_BIT, AT_LEAST, RETURN = 0x20, 0x15, 0x45, 0x35, 0x06
# Offsets in struct seccomp_data. FIRST is the low half of the first argument.
NUMBER, MACHINE, FIRST = 0, 4, 16
MACHINES = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}  # <linux/audit.h>
OTHER_CALLS = 0x40000000  # x86_64's second system call table (x32) begins here
NEW_NAMESPACES = 0x7E020000  # all CLONE_NEW* flags
PERSONALITIES = (0x0, 0x8, 0x20000, 0x20008, 0xFFFFFFFF)

SYS_MODULE, SYS_RAWIO, SYS_PTRACE, SYS_PACCT, SYS_ADMIN = 16, 17, 19, 20, 21
SYS_BOOT, SYS_NICE, SYS_TIME, SYS_TTY_CONFIG, SYSLOG, PERFMON, BPF = 22, 23, 25, 26, 34, 38, 39
NEVER = -1

# name: number on x86_64, number on aarch64 (0: does not exist), the capability that allows the call
CALLS = {
    "acct": (163, 89, SYS_PACCT),
    "add_key": (248, 217, NEVER),
    "bpf": (321, 280, BPF),
    "clock_adjtime": (305, 266, SYS_TIME),
    "clock_settime": (227, 112, SYS_TIME),
    "delete_module": (176, 106, SYS_MODULE),
    "fanotify_init": (300, 262, SYS_ADMIN),
    "finit_module": (313, 273, SYS_MODULE),
    "fsconfig": (431, 431, SYS_ADMIN),
    "fsmount": (432, 432, SYS_ADMIN),
    "fsopen": (430, 430, SYS_ADMIN),
    "fspick": (433, 433, SYS_ADMIN),
    "get_mempolicy": (239, 236, SYS_NICE),
    "init_module": (175, 105, SYS_MODULE),
    "io_uring_enter": (426, 426, NEVER),
    "io_uring_register": (427, 427, NEVER),
    "io_uring_setup": (425, 425, NEVER),
    "ioperm": (173, 0, SYS_RAWIO),
    "iopl": (172, 0, SYS_RAWIO),
    "kcmp": (312, 272, SYS_PTRACE),
    "kexec_file_load": (320, 294, SYS_BOOT),
    "kexec_load": (246, 104, SYS_BOOT),
    "keyctl": (250, 219, NEVER),
    "lookup_dcookie": (212, 18, SYS_ADMIN),
    "mbind": (237, 235, SYS_NICE),
    "migrate_pages": (256, 238, NEVER),
    "mount": (165, 40, SYS_ADMIN),
    "mount_setattr": (442, 442, SYS_ADMIN),
    "move_mount": (429, 429, SYS_ADMIN),
    "move_pages": (279, 239, NEVER),
    "nfsservctl": (180, 42, NEVER),
    "open_by_handle_at": (304, 265, SYS_ADMIN),
    "open_tree": (428, 428, SYS_ADMIN),
    "perf_event_open": (298, 241, PERFMON),
    "pidfd_getfd": (438, 438, SYS_PTRACE),
    "pivot_root": (155, 41, NEVER),
    "process_madvise": (440, 440, SYS_PTRACE),
    "process_vm_readv": (310, 270, SYS_PTRACE),
    "process_vm_writev": (311, 271, SYS_PTRACE),
    "quotactl": (179, 60, SYS_ADMIN),
    "quotactl_fd": (443, 443, SYS_ADMIN),
    "reboot": (169, 142, SYS_BOOT),
    "request_key": (249, 218, NEVER),
    "set_mempolicy": (238, 237, SYS_NICE),
    "setns": (308, 268, SYS_ADMIN),
    "settimeofday": (164, 170, SYS_TIME),
    "swapoff": (168, 225, NEVER),
    "swapon": (167, 224, NEVER),
    "syslog": (103, 116, SYSLOG),
    "umount2": (166, 39, SYS_ADMIN),
    "unshare": (272, 97, SYS_ADMIN),
    "userfaultfd": (323, 282, NEVER),
    "vhangup": (153, 58, SYS_TTY_CONFIG),
}
CLONE, CLONE3, PERSONALITY = (56, 220), 435, (135, 92)

Instruction = tuple[int, int, int, int]


def known(machine: str = "") -> bool:
    """True if the profile supports this type of machine."""
    return (machine or platform.machine()) in MACHINES


def profile(machine: str, capabilities: Collection[int]) -> list[Instruction]:
    """The filter for a container with these capabilities.

    Each instruction is (code, jump if true, jump if false, value).
    """
    column = list(MACHINES).index(machine)
    refuse, absent = (RETURN, 0, 0, FAIL | errno.EPERM), (RETURN, 0, 0, FAIL | errno.ENOSYS)
    allow = (RETURN, 0, 0, ALLOW)
    out = [(LOAD, 0, 0, MACHINE), (EQUAL, 1, 0, MACHINES[machine]), absent, (LOAD, 0, 0, NUMBER)]
    if machine == "x86_64":
        out += [(AT_LEAST, 0, 1, OTHER_CALLS), absent]
    for row in CALLS.values():
        if row[column] and not _opened(row[2], capabilities):
            out += [(EQUAL, 0, 1, row[column]), refuse]
    if SYS_ADMIN not in capabilities:
        # A filter cannot read the flags of clone3, which are in memory. After ENOSYS,
        # programs use clone instead.
        out += [(EQUAL, 0, 1, CLONE3), absent]
        out += [
            (EQUAL, 0, 4, CLONE[column]),
            (LOAD, 0, 0, FIRST),
            (ANY_BIT, 0, 1, NEW_NAMESPACES),
            refuse,
            allow,
        ]
    out += [(EQUAL, 0, 2 + len(PERSONALITIES), PERSONALITY[column]), (LOAD, 0, 0, FIRST)]
    left = len(PERSONALITIES)
    out += [(EQUAL, left - index, 0, value) for index, value in enumerate(PERSONALITIES)]
    return [*out, refuse, allow]


def _opened(by: int, capabilities: Collection[int]) -> bool:
    """True if these capabilities allow a call that needs the capability `by`."""
    return by in capabilities or (by in (BPF, PERFMON) and SYS_ADMIN in capabilities)


class _Program(ctypes.Structure):
    """The kernel's `struct sock_fprog`. Defining it imports a module, so that must not wait for `install`."""

    _fields_ = (("length", ctypes.c_ushort), ("filter", ctypes.c_void_p))


def install(capabilities: Collection[int]) -> None:
    """Apply the profile to this process and its future children. Raises OSError."""
    made = profile(platform.machine(), capabilities)
    code = b"".join(struct.pack("HBBI", *instruction) for instruction in made)
    buffer = ctypes.create_string_buffer(code, len(code))
    program = _Program(len(made), ctypes.addressof(buffer))
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_SECCOMP, ctypes.c_ulong(MODE_FILTER), ctypes.byref(program), 0, 0) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"seccomp: {os.strerror(number)}")
