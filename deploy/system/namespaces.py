"""Functions for entering a host's Linux namespaces and for opening sockets in them.

On failure they raise OSError with the target's name.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from componentbase.linux import (
    CLONE_NEWIPC,
    CLONE_NEWNET,
    CLONE_NEWNS,
    CLONE_NEWPID,
    CLONE_NEWUTS,
    join,
    setns,
)
from deploy.system import hostenvironment

HOST_NAMESPACES = CLONE_NEWNS | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWPID | CLONE_NEWNET


def enter_network(path: str | Path) -> None:
    """Enter the network namespace at `path`. The process may be unable to return to its current one.

    A process that is only root in a user namespace cannot go back to the machine's network. To keep the
    caller in its namespace, use `socket_in` or a child process.
    """
    join(path, CLONE_NEWNET)


def socket_in(
    path: str | Path, family: socket.AddressFamily, kind: socket.SocketKind, protocol: int = 0
) -> socket.socket:
    """Create a socket in the network namespace at `path`. Any thread can use it. Raises OSError.

    Namespaces are per thread, so a temporary thread enters the namespace, creates the socket and exits.
    """
    with ThreadPoolExecutor(1, "socket") as thread:
        thread.submit(enter_network, path).result()
        return thread.submit(socket.socket, family, kind, protocol).result()


def dial(namespace: str | Path, address: str, port: int, timeout: float) -> socket.socket:
    """Open a TCP connection from inside the network namespace at `namespace`. Raises OSError."""
    return connected(socket_in(namespace, socket.AF_INET, socket.SOCK_STREAM), address, port, timeout)


def connected(sock: socket.socket, address: str, port: int, timeout: float) -> socket.socket:
    """Connect a socket and return it. On failure, close the socket and raise OSError."""
    sock.settimeout(timeout)
    try:
        sock.connect((address, port))
    except OSError:
        sock.close()
        raise
    return sock


def bound(sock: socket.socket, address: str, port: int, *, reuse: bool) -> socket.socket:
    """Bind a socket, with SO_REUSEADDR if `reuse` is true. If that raises OSError, the socket is closed."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, reuse)
        sock.bind((address, port))
    except OSError:
        sock.close()
        raise
    return sock


def has_own_cgroups(pid: int) -> bool:
    """Return True if the host whose init process is `pid` has its own cgroup namespace.

    Rootless hosts share the machine's cgroup namespace, which only root may re-enter.
    """
    try:
        return not Path(f"/proc/{pid}/ns/cgroup").samefile("/proc/self/ns/cgroup")
    except OSError:  # entering the host's other namespaces will report the cause
        return False


def enter(pid: int, *, processes: bool = True) -> None:
    """Join the namespaces of the host whose pid 1 is `pid`.

    If `processes` is true, later children are created in the host's PID namespace, and the caller can no
    longer start threads (clone(2) fails with EINVAL if the namespace for children differs). Callers that
    execute a program without forking pass False.
    """
    kinds = ["mnt", "uts", "ipc", "net"]
    if processes:
        kinds.append("pid")
    if has_own_cgroups(pid):
        kinds.append("cgroup")
    descriptors = [os.open(f"/proc/{pid}/ns/{kind}", os.O_RDONLY | os.O_CLOEXEC) for kind in kinds]
    for descriptor in descriptors:
        setns(descriptor)
        os.close(descriptor)


def inside(pid: int, command: Sequence[str]) -> list[str]:
    """Return the nsenter command line that runs `command` on the host whose init process is `pid`."""
    kinds = ["mount", "uts", "ipc", "net", "pid"]
    if has_own_cgroups(pid):
        kinds.append("cgroup")
    enter = ["nsenter", f"--target={pid}", *(f"--{kind}" for kind in kinds)]
    return [*enter, "--", *hostenvironment.as_prefix(hostenvironment.for_command(os.environ)), *command]
