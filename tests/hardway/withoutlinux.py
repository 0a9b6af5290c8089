"""Takes away from this interpreter what Linux has and macOS lacks. `test_posix.py` runs it at each start.

It hides names and files. The kernel still behaves as Linux does.
"""

import errno
import importlib
import os
import re
import sys

EXTRAS = {
    "os": r"fdatasync|posix_f\w+|POSIX_FADV_\w+|sched_[gs]et\w+|memfd_create|pidfd_open|eventfd\w*|pipe2"
    r"|\w+xattr|getrandom|splice|copy_file_range|[gs]etres[ug]id|O_(PATH|TMPFILE|DIRECT|NOATIME)"
    r"|waitid|unshare|setns|ST_(NODEV|NOEXEC|\w+ATIME)",
    "socket": r"TCP_(KEEPIDLE|USER_TIMEOUT|INFO|CORK|QUICKACK)|SOCK_(CLOEXEC|NONBLOCK)|AF_(NETLINK|PACKET)"
    r"|SO_(PEERCRED|MARK)|MSG_(CMSG_CLOEXEC|MORE)",
    "select": r"epoll|EPOLL\w+|POLLRDHUP",
    "time": r"CLOCK_BOOTTIME|pthread_getcpuclockid",
    "signal": r"SIGRT\w+|SIGPWR|pidfd_send_signal|sigtimedwait|sigwaitinfo",
    "fcntl": r"F_[GS]ETPIPE_SZ|F_\w+_SEALS",
    "resource": r"prlimit|RUSAGE_THREAD",
}
OF_LIBC = {"prctl", "memfd_create", "syscall", "unshare", "setns", "umount2", "malloc_trim"}
FOLDERS = re.compile(r"/(proc|sys|dev/shm)(/|$)")


def refuse(event: str, arguments: tuple[object, ...]) -> None:
    if event in ("open", "os.listdir", "os.scandir") and FOLDERS.match(str(arguments[0])):
        raise FileNotFoundError(errno.ENOENT, "only Linux has it", arguments[0])
    if event == "ctypes.dlsym" and arguments[1] in OF_LIBC:
        raise AttributeError(f"only Linux has {arguments[1]}")


for module_name, pattern in sorted(EXTRAS.items()):  # `socket` looks for epoll, so it comes after `select`
    module = importlib.import_module(module_name)
    for name in filter(re.compile(pattern).fullmatch, dir(module)):
        delattr(module, name)
        if name in getattr(module, "__all__", ()):
            module.__all__.remove(name)
if hasattr(os, "process_cpu_count"):  # since Python 3.13; on Linux it calls `sched_getaffinity`
    os.process_cpu_count = os.cpu_count
system = os.uname_result(("OtherOS", *os.uname()[1:]))
os.uname = lambda: system
sys.addaudithook(refuse)
