"""`python -m tests.fresh.login FOLDER` starts the system in FOLDER/root, and opens a shell of its user.

The system has its own mounts, processes, cgroups and network, and a /tmp in memory. slirp4netns connects it
to the package sources. When the shell exits, all processes of the system end. Its files stay.
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from functools import partial
from pathlib import Path

from componentbase import linux
from deploy.hosts import sysfs
from deploy.system import cgroups, kernel, packages
from tests.fresh.build import HOSTNAME, USER, VARIABLES
from tests.machines import supervisor

TMP_BYTES = 2 << 30
INTERFACE = "eth0"
NAME_SERVER = "10.0.2.3"  # slirp4netns forwards the queries for this address to the machine's name server
NAMESPACES = linux.CLONE_NEWNS | linux.CLONE_NEWPID | linux.CLONE_NEWIPC | linux.CLONE_NEWUTS


def cgroup_of(folder: Path) -> str:
    return f"/{folder.name}"


def enter(root: Path) -> None:
    """Mount what Debian mounts at its start, and make `root` the root of this mount namespace."""
    cgroup_layout = sysfs.read_cgroup_layout()
    linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
    linux.bind(root, root)
    # The folder may be on a file system that forbids setuid programs, such as sudo.
    linux.mount("none", root, flags=linux.MS_BIND | linux.MS_REMOUNT)
    linux.mount("proc", root / "proc", "proc")
    linux.mount("sysfs", root / "sys", "sysfs")
    linux.mount("/dev", root / "dev", flags=linux.MS_BIND | linux.MS_REC)
    in_memory = {"tmp": f"mode=1777,size={TMP_BYTES}", "run": "mode=755", "dev/shm": "mode=1777"}
    for place, options in in_memory.items():
        linux.mount("tmpfs", root / place, "tmpfs", linux.MS_NOSUID | linux.MS_NODEV, options)
    (root / "run/lock").mkdir()
    os.chdir(root)
    linux.pivot_root(".", ".")  # after a chroot, the kernel would refuse user namespaces
    linux.unmount(".", linux.MNT_DETACH)
    os.chdir("/")
    sysfs.mount_cgroups(cgroup_layout)
    linux.mount("none", "/", flags=linux.MS_REC | linux.MS_SHARED)


def log_in(root: Path) -> None:
    """Become process 1 of the system. That is bash, which also collects the processes without a parent."""
    enter(root)
    linux.sethostname(HOSTNAME)
    Path("/etc/resolv.conf").write_text(f"nameserver {NAME_SERVER}\n")
    kept = {name: os.environ[name] for name in (*VARIABLES, "TERM") if name in os.environ}
    environment = {**kept, "HARDWAY_OUTSIDE": "none", "LANG": "C.UTF-8"}
    login = f"/usr/sbin/runuser --login --whitelist-environment={','.join(environment)} {USER}; exit"
    os.execve("/bin/bash", ["bash", "-c", login], environment)


def hold(folder: Path, channel: socket.socket) -> None:
    """Make the namespaces, wait until the network is connected, and run the system."""
    cgroups.unshare_at(cgroups.find(), cgroup_of(folder))
    linux.unshare(linux.CLONE_NEWNET | NAMESPACES)
    channel.sendall(b"1")
    channel.recv(1)
    os.waitpid(supervisor.fork(partial(log_in, folder / "root")), 0)


def connect(pid: int, log: Path) -> subprocess.Popen[bytes]:
    """Give the network namespace of a process egress, until the standard input of the result is closed."""
    options = ["--configure", "--mtu=65520", "--disable-host-loopback", "--exit-fd=0"]
    ours, theirs = socket.socketpair()
    with ours:
        with theirs, log.open("w") as output:
            stack = subprocess.Popen(
                ["slirp4netns", *options, f"--ready-fd={theirs.fileno()}", str(pid), INTERFACE],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                pass_fds=[theirs.fileno()],
                start_new_session=True,  # Ctrl-C is for the shell's commands
            )
        if not ours.recv(1):
            raise SystemExit(f"slirp4netns has exited with {stack.wait()}: {log.read_text()}")
    return stack


def power_off(folder: Path) -> None:
    """Kill what is left of the system, and remove its cgroups."""
    groups = cgroups.find()
    cgroups.kill(groups, cgroup_of(folder))
    if left := cgroups.remove(groups, cgroup_of(folder), timeout=supervisor.END_TIMEOUT):
        raise OSError(f"these cgroups still have processes: {', '.join(left)}")


def main(folder: Path) -> None:
    packages.extend_path()
    kernel.load_bridge_filter()  # the system has no modules for this kernel
    cgroups.make(cgroups.find(), cgroup_of(folder))
    try:
        ours, theirs = socket.socketpair()
        with theirs:
            holder = supervisor.fork(partial(hold, folder, theirs))
        ours.recv(1)
        with connect(holder, folder / "slirp4netns.log"):
            ours.sendall(b"1")
            os.waitpid(holder, 0)
    finally:
        power_off(folder)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
