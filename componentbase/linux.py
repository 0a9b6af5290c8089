"""System calls that Python lacks (mounts, prctl), or that some builds lack (memfd, pidfd).

All of them raise OSError with the target's name. This module uses only the standard library, because the
embedded runtime starts a shim with it for each container. The numbers are those of <linux/sched.h>,
<sys/mount.h>, <sys/prctl.h>, <linux/memfd.h> and <linux/mount.h>.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import struct
from collections.abc import Iterator

CLONE_FS = 0x00000200
CLONE_NEWNS = 0x00020000
CLONE_NEWCGROUP = 0x02000000
CLONE_NEWUTS = 0x04000000
CLONE_NEWIPC = 0x08000000
CLONE_NEWUSER = 0x10000000
CLONE_NEWPID = 0x20000000
CLONE_NEWNET = 0x40000000

MS_RDONLY = 1
MS_NOSUID = 2
MS_NODEV = 4
MS_NOEXEC = 8
MS_REMOUNT = 32
MS_BIND = 4096
MS_MOVE = 8192
MS_REC = 16384
MS_PRIVATE = 1 << 18
MS_SLAVE = 1 << 19
MS_SHARED = 1 << 20
MNT_DETACH = 2

# Of <sys/statvfs.h>. Python has them only on Linux, and the test API imports their users on macOS too.
ST_NOSUID = 2
ST_NODEV = 4
ST_NOEXEC = 8

PR_SET_PDEATHSIG = 1
PR_GET_DUMPABLE = 3
PR_SET_DUMPABLE = 4
PR_SET_NAME = 15
PR_CAPBSET_DROP = 24
PR_SET_CHILD_SUBREAPER = 36

MFD_CLOEXEC = 1

_AT_FDCWD = -100
_AT_EMPTY_PATH = 0x1000
_AT_RECURSIVE = 0x8000
_OPEN_TREE_CLONE = 1
_MOVE_MOUNT_F_EMPTY_PATH = 4
_MOUNT_ATTR_IDMAP = 0x100000
_FSPICK_CLOEXEC = 1
_FSCONFIG_SET_FLAG = 0
_FSCONFIG_CMD_RECONFIGURE = 7

# These have the same number on all architectures, and no wrapper before glibc 2.36.
_PIDFD_SEND_SIGNAL = 424
_OPEN_TREE = 428
_MOVE_MOUNT = 429
_FSCONFIG = 431
_FSPICK = 433
_PIDFD_OPEN = 434
_MOUNT_SETATTR = 442

# pivot_root has no wrapper in libc (pivot_root(2)).
_PIVOT_ROOT = {"x86_64": 155, "aarch64": 41, "armv7l": 218, "ppc64le": 203, "s390x": 217, "riscv64": 41}

_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int, what: str) -> int:
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, f"{what}: {os.strerror(code)}")
    return result


def _bytes(value: str | os.PathLike[str]) -> bytes | None:
    return os.fsencode(value) if value else None


def inotify_init() -> int:
    """inotify_init1(2). Reading from the descriptor never waits."""
    return _check(_libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC), "inotify_init")


def inotify_add_watch(descriptor: int, path: str | os.PathLike[str], mask: int) -> None:
    """inotify_add_watch(2)."""
    _check(_libc.inotify_add_watch(descriptor, _bytes(path), mask), f"watch {path}")


def mount(
    source: str | os.PathLike[str],
    target: str | os.PathLike[str],
    kind: str = "",
    flags: int = 0,
    data: str = "",
) -> None:
    """mount(2)."""
    result = _libc.mount(_bytes(source), _bytes(target), _bytes(kind), ctypes.c_ulong(flags), _bytes(data))
    _check(result, f"mount {kind or source} on {target}")


def bind(source: str | os.PathLike[str], target: str | os.PathLike[str]) -> None:
    """Make `source`, with all mounts below it, appear at `target` too."""
    mount(source, target, flags=MS_BIND | MS_REC)


def clone_mount(source: str | os.PathLike[str]) -> int:
    """Return a descriptor of a detached copy of the mounts at `source`, for `attach_mount` (open_tree(2))."""
    flags = _OPEN_TREE_CLONE | _AT_RECURSIVE | os.O_CLOEXEC
    return _check(_libc.syscall(_OPEN_TREE, _AT_FDCWD, _bytes(source), flags), f"clone the mount of {source}")


def attach_mount(tree: int, target: str | os.PathLike[str]) -> None:
    """Mount the result of `clone_mount`, which may come from another namespace (move_mount(2))."""
    done = _libc.syscall(_MOVE_MOUNT, tree, b"", _AT_FDCWD, _bytes(target), _MOVE_MOUNT_F_EMPTY_PATH)
    _check(done, f"mount on {target}")


def bind_idmapped(source: str, target: str, user_namespace: int) -> None:
    """Like `bind`, with the owners of files translated for an open user namespace (mount_setattr(2))."""
    what = f"ID-mapped mount of {source}"
    tree = clone_mount(source)
    try:
        request = struct.pack("QQQQ", _MOUNT_ATTR_IDMAP, 0, 0, user_namespace)
        size = ctypes.c_size_t(len(request))
        _check(_libc.syscall(_MOUNT_SETATTR, tree, b"", _AT_EMPTY_PATH | _AT_RECURSIVE, request, size), what)
        attach_mount(tree, target)
    finally:
        os.close(tree)


def pick_file_system(target: str | os.PathLike[str]) -> int:
    """Return a handle of the file system at a mount point (fspick(2)). No file can be opened through it."""
    return _check(_libc.syscall(_FSPICK, _AT_FDCWD, _bytes(target), _FSPICK_CLOEXEC), f"fspick {target}")


def remount_read_only(handle: int) -> None:
    """Remount the result of `pick_file_system`, even if it has no mount point any more (fsconfig(2))."""
    _check(_libc.syscall(_FSCONFIG, handle, _FSCONFIG_SET_FLAG, b"ro", None, 0), "fsconfig")
    _check(_libc.syscall(_FSCONFIG, handle, _FSCONFIG_CMD_RECONFIGURE, None, None, 0), "fsconfig")


@contextlib.contextmanager
def file_access_as(number: int) -> Iterator[None]:
    """Access files with this user and group ID, and without root's right to read all files (setfsuid(2))."""
    groups, dumpable = os.getgroups(), _libc.prctl(PR_GET_DUMPABLE, 0, 0, 0, 0)
    os.setgroups([])
    group, user = _libc.setfsgid(number), _libc.setfsuid(number)
    try:
        # These calls report no error, but return the previous ID.
        if (_libc.setfsgid(number), _libc.setfsuid(number)) != (number, number):
            raise OSError(errno.EPERM, f"setfsuid {number}: {os.strerror(errno.EPERM)}")
        yield
    finally:
        _libc.setfsuid(user)
        _libc.setfsgid(group)
        os.setgroups(groups)
        _libc.prctl(PR_SET_DUMPABLE, dumpable, 0, 0, 0)  # a change of the IDs has reset it


def unmount(target: str | os.PathLike[str], flags: int = 0) -> None:
    """umount2(2)."""
    _check(_libc.umount2(_bytes(target), flags), f"unmount {target}")


def unshare(flags: int) -> None:
    """Move this process into new namespaces. With CLONE_NEWPID, only its children are in the new one."""
    _check(_libc.unshare(flags), "unshare")


def setns(descriptor: int, kind: int = 0) -> None:
    """Join the namespace of an open file: /proc/<pid>/ns/<kind>, or a file with a mounted namespace."""
    _check(_libc.setns(descriptor, kind), "setns")


def sethostname(name: str) -> None:
    """Set the host name in this UTS namespace."""
    encoded = name.encode()
    _check(_libc.sethostname(encoded, len(encoded)), f"sethostname {name}")


def set_process_name(name: str) -> None:
    """Set the name in ps -o comm and top, at most 15 bytes. Forks share their command line."""
    _check(_libc.prctl(PR_SET_NAME, name.encode()[:15], 0, 0, 0), "prctl")


def pivot_root(new: str, old: str) -> None:
    """pivot_root(2): make `new` the root of this mount namespace. The old root appears at `old`."""
    number = _PIVOT_ROOT.get(os.uname().machine)
    if number is None:
        raise OSError(f"pivot_root: its number on {os.uname().machine} is not known here")
    _check(_libc.syscall(number, os.fsencode(new), os.fsencode(old)), f"pivot_root {new}")


def join(path: str | os.PathLike[str], kind: int = 0) -> None:
    """Join the namespace at `path` with setns(2). With a PID namespace, only the children are in it."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        setns(descriptor, kind)
    except OSError as error:
        raise OSError(error.errno, f"enter {path}: {os.strerror(error.errno or 0)}") from None
    finally:
        os.close(descriptor)


def control(option: int, value: int, second: int = 0) -> None:
    """prctl(2) with one or two numbers."""
    _check(_libc.prctl(option, ctypes.c_ulong(value), ctypes.c_ulong(second), 0, 0), f"prctl {option}")


def memory_file(name: str) -> int:
    """memfd_create(2): the descriptor of a new file in memory. Programs that we start do not inherit it."""
    return _check(_libc.memfd_create(name.encode(), MFD_CLOEXEC), f"memfd_create {name}")


def open_process(pid: int) -> int:
    """pidfd_open(2): a descriptor that never names another process, and is readable once this one exits."""
    return _check(_libc.syscall(_PIDFD_OPEN, pid, 0), f"pidfd_open {pid}")


def signal_process(descriptor: int, number: int) -> None:
    """pidfd_send_signal(2). Raises ProcessLookupError if the process is gone."""
    _check(_libc.syscall(_PIDFD_SEND_SIGNAL, descriptor, number, None, 0), "pidfd_send_signal")


def release_free_memory() -> None:
    """Give back free memory between pieces that are in use. libc keeps it otherwise."""
    if trim := getattr(_libc, "malloc_trim", None):  # glibc has it
        trim(0)
