"""The holder: the container that keeps a pod's namespaces, like the pause container of containerd. Blocking.

It is a sleeping busybox in a read-only tree. It has no output and no exit code that matters, so it needs no
shim. It holds the sandbox's lock itself, as its standard input.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from componentbase import installed, linux
from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import detach, rootfs, runc, spec
from kubelet.embedded.isolation import Privileges
from kubelet.embedded.records import Sandbox

SHM = "shm"
_making_tree = threading.Lock()  # pods are created in several threads


def start(sandbox: Sandbox, tree: Path, privileges: Privileges, runtime: runc.Runc) -> None:
    """Create the pod's namespaces and shared files. Raises `RuntimeFailure`, OSError."""
    _make_tree(tree)
    _make_shared_files(sandbox)
    sandbox.write(runc.CONFIG, spec.for_sandbox(sandbox.id, sandbox.config, str(tree), privileges))
    # The thread enters other namespaces, so it must not return to a pool.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(_run, sandbox, privileges, runtime).result()


def _run(sandbox: Sandbox, privileges: Privileges, runtime: runc.Runc) -> None:
    options = sandbox.config.linux.security_context.namespace_options
    rootfs.prepare_for_runc(
        str(sandbox.directory),
        has_cgroups=privileges.limits,
        has_user_namespace=spec.has_user_namespace(options),
    )
    # With a shared PID namespace, containers may open this file. A FIFO gives them no space on the disk.
    os.mkfifo(sandbox.directory / detach.LOCK, 0o600)
    lock = os.open(sandbox.directory / detach.LOCK, os.O_RDONLY | os.O_NONBLOCK)
    pid_file = sandbox.directory / "pid"
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)  # it waits at most for one `detach.held`
        runtime.run([f"--pid-file={pid_file}"], (lock, subprocess.DEVNULL, subprocess.DEVNULL))
    finally:
        os.close(lock)
    sandbox.write(detach.STARTED, {"pid": int(pid_file.read_text())})


def _make_tree(tree: Path) -> None:
    """The root file system of all holders: busybox, and the mount points."""
    with _making_tree:
        for directory in (tree, tree / "bin", tree / "dev", tree / "proc", tree / "sys"):
            directory.mkdir(exist_ok=True)
            directory.chmod(0o755)
        program = tree / "bin/busybox"
        if not program.exists():
            if not (busybox := installed.busybox()):
                raise RuntimeFailure(installed.NO_BUSYBOX)
            unfinished = program.with_suffix(".part")
            shutil.copy(busybox, unfinished)
            unfinished.rename(program)
        program.chmod(0o755)


def shared_files(sandbox: Sandbox) -> dict[str, str]:
    """The files that the containers of a pod share: their path on the host, by that in a container."""
    return {
        "/etc/resolv.conf": str(sandbox.directory / "resolv.conf"),
        "/etc/hostname": str(sandbox.directory / "hostname"),
        "/dev/shm": "/dev/shm" if _has_host_ipc(sandbox) else str(sandbox.directory / SHM),
    }


def _make_shared_files(sandbox: Sandbox) -> None:
    host = Path("/etc/resolv.conf")
    texts = {
        "resolv.conf": spec.resolver(sandbox.config.dns_config, host.read_text() if host.exists() else ""),
        "hostname": f"{sandbox.hostname}\n",
    }
    for name, text in texts.items():
        (sandbox.directory / name).write_text(text)
        (sandbox.directory / name).chmod(0o644)
    if not _has_host_ipc(sandbox):
        (sandbox.directory / SHM).mkdir()
        flags = linux.MS_NOSUID | linux.MS_NODEV | linux.MS_NOEXEC
        linux.mount("shm", sandbox.directory / SHM, "tmpfs", flags, "mode=1777,size=65536k")


def free_shared_memory(sandbox: Sandbox) -> None:
    with contextlib.suppress(OSError):  # it is not mounted
        linux.unmount(sandbox.directory / SHM, linux.MNT_DETACH)


def _has_host_ipc(sandbox: Sandbox) -> bool:
    return bool(sandbox.config.linux.security_context.namespace_options.ipc == pb.NODE)
