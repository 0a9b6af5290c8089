"""Holds test machines: each has systemd as process 1, sshd, and a file tree and namespaces of its own.

Run as `python -m tests.machines.supervisor FOLDER`, with the machines as a line of JSON (name -> address) on
standard input. All machines are on one bridge, which exists only in this process' network namespace. When
standard input closes, because the test has exited in any way, everything here stops and FOLDER is removed. If
this process itself is killed, the kernel kills the machines.
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from componentbase import linux
from deploy.system import cgroups
from tests.machines import tree

PREFIX = 24
CLONE_NEWCGROUP = 0x02000000
BOOT = linux.CLONE_NEWPID | linux.CLONE_NEWNS | linux.CLONE_NEWIPC | linux.CLONE_NEWUTS | CLONE_NEWCGROUP
# A machine must not set the clock of this one, or load kernel modules.
CAP_SYS_MODULE, CAP_SYS_TIME = 16, 25
END_TIMEOUT = 120.0


def group_of(folder: Path) -> str:
    """The cgroup of all machines whose files are in `folder`."""
    return f"/{folder.name}"


def gateway(address: str) -> str:
    """The first address of a machine's network. There, this process routes between the networks."""
    return str(ipaddress.ip_interface(f"{address}/{PREFIX}").network[1])


def ip(*commands: str, pid: int | None = None) -> None:
    """Run commands of `ip` in the network namespace of a process (default: this one)."""
    namespace = f"/proc/{pid or os.getpid()}/ns/net"
    subprocess.run(
        ["nsenter", f"--net={namespace}", "ip", "-batch", "-"],
        input="\n".join(commands) + "\n",
        text=True,
        check=True,
    )


def fork(work: Callable[[], object]) -> int:
    """Run `work` in a child that the kernel kills when this process exits. Returns its pid."""
    parent = os.getpid()
    pid = os.fork()
    if pid == 0:
        code = 1
        try:
            linux.control(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
            if os.getppid() in (parent, 0):  # 0: the parent is outside of this PID namespace
                work()
                code = 0
        except BaseException as error:
            print(f"machine: {type(error).__name__}: {error}", file=sys.stderr, flush=True)
        finally:
            os._exit(code)
    return pid


def make_groups(groups: cgroups.Hierarchies, path: str) -> None:
    """Make the cgroup `path` in every hierarchy."""
    for root in groups.everywhere:
        directory = root
        for part in Path(path.lstrip("/")).parts:
            directory = directory / part
            directory.mkdir(exist_ok=True)
            cgroups._copy_cpuset(directory)


def give_weight(groups: cgroups.Hierarchies, path: str, processes: int) -> None:
    """On cgroup v1, all machines together would get only as much of a busy CPU as one process."""
    for root in groups.everywhere:
        if (shares := root / path.lstrip("/") / "cpu.shares").exists():
            shares.write_text(str(processes * cgroups.SHARES_OF_A_PROCESS))


def boot(folder: Path, name: str, groups: cgroups.Hierarchies) -> None:
    """Start systemd in new namespaces, and wait until it has exited."""
    path = f"{group_of(folder)}/{name}"
    for root in groups.everywhere:
        (root / path.lstrip("/") / "cgroup.procs").write_text(str(os.getpid()))
    linux.unshare(BOOT)

    def start() -> None:
        os.setsid()
        linux.sethostname(name)
        tree.enter(folder / name, groups)
        for capability in (CAP_SYS_MODULE, CAP_SYS_TIME):
            linux.control(linux.PR_CAPBSET_DROP, capability)
        log = os.open("/var/log/console.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        for descriptor in (0, 1, 2):
            os.dup2(log, descriptor)
        environment = {"container": "hardway", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
        os.execve(tree.SYSTEMD, [tree.SYSTEMD, "--unit=multi-user.target"], environment)

    _, status = os.waitpid(fork(start), 0)
    # reboot(2) in a PID namespace stops its process 1 with SIGHUP.
    os._exit(0 if os.WIFSIGNALED(status) and os.WTERMSIG(status) == signal.SIGHUP else 1)


def hold(folder: Path, name: str, channel: socket.socket) -> None:
    """Hold a machine's network, and boot it again after each reboot."""
    linux.unshare(linux.CLONE_NEWNET)
    channel.sendall(b"1")
    channel.recv(1)  # the cable is connected
    groups = cgroups.find()
    while os.waitstatus_to_exitcode(os.waitpid(fork(lambda: boot(folder, name, groups)), 0)[1]) == 0:
        pass


def start(folder: Path, machines: Mapping[str, str]) -> list[int]:
    """Start all machines; return the pids of their holders."""
    linux.unshare(linux.CLONE_NEWNET | linux.CLONE_NEWNS)
    linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
    ip(
        "link set lo up",
        "link add lan0 address 02:00:00:00:00:01 type bridge",
        *(f"address add {each}/{PREFIX} dev lan0" for each in sorted({*map(gateway, machines.values())})),
        "link set lan0 up",
    )
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    groups, pids = cgroups.find(), []
    for index, (name, address) in enumerate(machines.items()):
        make_groups(groups, f"{group_of(folder)}/{name}")
        tree.make(folder / name, name, (folder / "key.pub").read_text())
        ours, theirs = socket.socketpair()
        pid = fork(partial(hold, folder, name, theirs))
        pids.append(pid)
        ours.recv(1)
        ip(
            f"link add port{index} type veth peer name eth0 netns {pid}",
            f"link set port{index} master lan0",
            f"link set port{index} up",
        )
        ip(
            "link set lo up",
            f"address add {address}/{PREFIX} dev eth0",
            "link set eth0 up",
            f"route add default via {gateway(address)}",
            pid=pid,
        )
        ours.sendall(b"1")
    give_weight(groups, group_of(folder), len(machines))
    return pids


def stop(folder: Path, pids: Sequence[int]) -> None:
    """Kill the machines, and remove their cgroups and files."""
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
    sweep(folder)


def sweep(folder: Path) -> None:
    """Remove everything that belonged to machines in `folder`.

    Their watchdog must have exited, or be this process.
    """
    groups, path = cgroups.find(), group_of(folder)
    deadline = time.monotonic() + END_TIMEOUT
    while cgroups.kill(groups, path) and time.monotonic() < deadline:
        time.sleep(0.05)
    cgroups.remove(groups, path, timeout=END_TIMEOUT)
    shutil.rmtree(folder, ignore_errors=True)


def main() -> int:
    """Start the machines, say so, and hold them until standard input closes."""
    folder, machines = Path(sys.argv[1]), json.loads(sys.stdin.readline())
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    pids: list[int] = []
    try:
        pids = start(folder, machines)
        print("started", flush=True)
        sys.stdin.read()
    finally:
        with contextlib.suppress(OSError):
            os.chdir("/")
        stop(folder, pids)
    return 0


if __name__ == "__main__":
    sys.exit(main())
