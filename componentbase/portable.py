"""Linux's extras that the test API and the simulation use, each with its fallback for macOS.

Code that those two load takes such calls from here, and not from `linux`. tests/hardway/test_posix.py runs
both with the extras taken away.
"""

from __future__ import annotations

import contextlib
import os
import select
import signal
import socket
import ssl
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from componentbase import linux

IS_LINUX = os.uname().sysname == "Linux"

CLOCK_BOOTTIME: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""It continues while the machine sleeps. On macOS the monotonic clock does so."""
POLLRDHUP: int = getattr(select, "POLLRDHUP", select.POLLHUP)

# An option that the system lacks gets a negative number. The simulated kernel knows it all the same.
TCP_KEEPIDLE: int = getattr(socket, "TCP_KEEPIDLE", getattr(socket, "TCP_KEEPALIVE", -1))
TCP_KEEPINTVL: int = getattr(socket, "TCP_KEEPINTVL", -2)
TCP_KEEPCNT: int = getattr(socket, "TCP_KEEPCNT", -3)
TCP_USER_TIMEOUT: int = getattr(socket, "TCP_USER_TIMEOUT", -4)

_PARENT_POLL_SECONDS = 0.5


def set_socket_option(sock: socket.socket, level: int, option: int, value: int) -> None:
    """setsockopt(2). An option that the system lacks is no error."""
    try:
        sock.setsockopt(level, option, value)
    except OSError:
        if option >= 0:
            raise


def hold_port(bound: socket.socket) -> None:
    """Keep a socket's port for a server that will bind it too. Only Linux allows that: others close it."""
    if not IS_LINUX:
        bound.close()


def sync_data(descriptor: int) -> None:
    """fdatasync(2), or else fsync(2). That of macOS leaves the data in the drive's cache."""
    getattr(os, "fdatasync", os.fsync)(descriptor)


def drop_from_page_cache(descriptor: int) -> None:
    if IS_LINUX:
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def private_file(content: bytes) -> Iterator[str]:
    """The path of a short-lived file that only this user can read. On Linux it touches no disk."""
    with contextlib.ExitStack() as cleanups:
        if IS_LINUX:
            descriptor = linux.memory_file("private")
            path = f"/proc/self/fd/{descriptor}"
        else:
            # `mkstemp` would draw from a simulation's random numbers, and a seed would give another history.
            path = f"{tempfile.gettempdir()}/hardway-{ssl.RAND_bytes(16).hex()}"
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            cleanups.callback(os.unlink, path)
        cleanups.callback(os.close, descriptor)
        os.write(descriptor, content)
        yield path


def cpu_count() -> int:
    """The number of processors that this process may use."""
    return len(os.sched_getaffinity(0)) if IS_LINUX else os.cpu_count() or 1


def set_process_name(name: str) -> None:
    if IS_LINUX:
        linux.set_process_name(name)


def die_with_parent() -> None:
    """Let this process be killed when its parent exits."""
    if IS_LINUX:
        linux.control(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
    else:
        threading.Thread(target=_watch_parent, args=(os.getppid(),), daemon=True).start()


def _watch_parent(parent: int) -> None:
    never_set = threading.Event()  # a simulation replaces `time.sleep`
    while os.getppid() == parent:
        never_set.wait(_PARENT_POLL_SECONDS)
    signal.raise_signal(signal.SIGKILL)


def is_busy(process: int) -> bool:
    """True if a thread of the process or of a descendant can run, or waits for the disk."""
    if not IS_LINUX:
        table = subprocess.check_output(["ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "state="], timeout=30)
        return _is_busy_in([line.split() for line in table.decode().splitlines()], str(process))
    with contextlib.suppress(OSError):  # it has exited
        for thread in Path(f"/proc/{process}/task").iterdir():
            with contextlib.suppress(OSError):
                if (thread / "stat").read_bytes().rpartition(b") ")[2][:1] in (b"R", b"D"):
                    return True
                if any(is_busy(int(child)) for child in (thread / "children").read_bytes().split()):
                    return True
    return False


def _is_busy_in(table: list[list[str]], process: str) -> bool:
    for pid, parent, state in table:
        if pid == process and state[0] in "RDU":  # macOS writes U for D
            return True
        if parent == process and _is_busy_in(table, pid):
            return True
    return False
