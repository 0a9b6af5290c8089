"""The default seccomp profile, as `linux.seccomp` of an OCI configuration. Pure except for `known`.

Like the default profiles of other runtimes, it blocks calls that reach beyond the container or into rarely
used parts of the kernel. A granted capability unblocks its calls.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Collection
from typing import Any

# Each machine also runs 32-bit programs, whose calls have other numbers.
ARCHITECTURES = {
    "x86_64": ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86"],
    "aarch64": ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
}
ALWAYS_BLOCKED = """
    add_key keyctl request_key io_uring_enter io_uring_register io_uring_setup migrate_pages move_pages
    nfsservctl pivot_root swapoff swapon userfaultfd vm86 vm86old
"""
# A call is blocked unless the container has one of the capabilities that list it.
ALLOWED_BY = {
    "BPF": "bpf",
    "PERFMON": "perf_event_open",
    "SYSLOG": "syslog",
    "SYS_ADMIN": """
        bpf fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie mount mount_setattr move_mount
        open_by_handle_at open_tree perf_event_open quotactl quotactl_fd setns umount umount2 unshare
    """,
    "SYS_BOOT": "kexec_file_load kexec_load reboot",
    "SYS_MODULE": "delete_module finit_module init_module",
    "SYS_NICE": "get_mempolicy mbind set_mempolicy",
    "SYS_PACCT": "acct",
    "SYS_PTRACE": "kcmp pidfd_getfd process_madvise process_vm_readv process_vm_writev",
    "SYS_RAWIO": "ioperm iopl",
    "SYS_TIME": "clock_adjtime clock_adjtime64 clock_settime clock_settime64 settimeofday stime",
    "SYS_TTY_CONFIG": "vhangup",
}
NEW_NAMESPACES = 0x7E020000  # all CLONE_NEW* flags
HARMLESS_PERSONALITIES = 0x20008  # PER_LINUX32 and UNAME26. Others weaken a process's defences
QUERY_PERSONALITY = 0xFFFFFFFF


def known() -> bool:
    """True if the profile supports this type of machine."""
    return os.uname().machine in ARCHITECTURES


def profile(machine: str, capabilities: Collection[str]) -> dict[str, Any]:
    """The profile for a container with these capabilities."""
    guarded = {call for calls in ALLOWED_BY.values() for call in calls.split()}
    allowed = {call for name in capabilities for call in ALLOWED_BY.get(name, "").split()}
    blocked = sorted({*ALWAYS_BLOCKED.split(), *(guarded - allowed)})
    rules: list[dict[str, Any]] = [{"names": blocked, "action": "SCMP_ACT_ERRNO"}]
    if "SYS_ADMIN" not in capabilities:
        rules += [_block_if("clone", mask=flag, value=flag) for flag in _bits(NEW_NAMESPACES)]
        # A filter cannot read the flags of clone3, which are in memory. After ENOSYS, programs use clone.
        rules.append({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": errno.ENOSYS})
    rules += _personality_rules()
    return {"defaultAction": "SCMP_ACT_ALLOW", "architectures": ARCHITECTURES[machine], "syscalls": rules}


def _personality_rules() -> list[dict[str, Any]]:
    """Rules that leave only the harmless flags, and the query with all bits set.

    One rule cannot compare an argument with several values. So the top bit tells the two cases apart.
    """
    *lower, top = _bits(QUERY_PERSONALITY)
    harmful = [bit for bit in lower if not bit & HARMLESS_PERSONALITIES]
    sets_a_harmful_flag = [_block_if("personality", mask=top | bit, value=bit) for bit in harmful]
    is_no_whole_query = [_block_if("personality", mask=top | bit, value=top) for bit in lower]
    return sets_a_harmful_flag + is_no_whole_query


def _block_if(call: str, *, mask: int, value: int) -> dict[str, Any]:
    """A rule that blocks a call if `first argument & mask == value`."""
    condition = {"index": 0, "op": "SCMP_CMP_MASKED_EQ", "value": mask, "valueTwo": value}
    return {"names": [call], "action": "SCMP_ACT_ERRNO", "args": [condition]}


def _bits(mask: int) -> list[int]:
    return [1 << position for position in range(32) if mask & (1 << position)]
