"""Hosts for the members: one network namespace each, connected to a bridge in the namespace of this process.

`enter` first moves this process into its own namespaces. So nothing changes in the machine's network or
mounts, and everything ends with the process.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from componentbase import linux
from hardway.chaos.faults.linux.disk import SOURCE
from pki.ca import Authority, ensure_authority, ensure_leaf
from pki.clock import utc_now
from pki.profile import Profile, Usage

NETWORK = "10.77.0"
ROUTER = f"{NETWORK}.1"
CLIENT_PORT, PEER_PORT, METRICS_PORT = 2379, 2380, 2381
DISK_MEGABYTES = 512  # the real etcd reserves two log segments of 64 MiB
DIES_WITH_US = ("setpriv", "--pdeathsig", "KILL", "--")


@dataclass(frozen=True)
class Host:
    """One host: its name, its address, and the process that holds its network namespace."""

    name: str
    address: str
    pid: int

    @property
    def network(self) -> str:
        return f"/proc/{self.pid}/ns/net"


@dataclass(frozen=True)
class Certificates:
    """PEM files: one pair for all members, and one for clients."""

    ca: Path
    server: Path
    server_key: Path
    client: Path
    client_key: Path


def enter() -> None:
    """Leave the machine's network and mount namespaces. Must run before any thread starts."""
    linux.unshare(linux.CLONE_NEWNET | linux.CLONE_NEWNS)
    linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
    _ip(
        "link set lo up",
        "link add lab0 address 02:00:00:00:00:01 type bridge",
        f"address add {ROUTER}/24 dev lab0",
        "link set lab0 up",
    )


def _ip(*lines: str, namespace: str = "/proc/self/ns/net") -> None:
    command = ["nsenter", f"--net={namespace}", "--", "ip", "-batch", "-"]
    done = subprocess.run(command, input="\n".join(lines), text=True, capture_output=True, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"ip: {done.stderr.strip()}")


@contextlib.contextmanager
def hosts(count: int) -> Iterator[list[Host]]:
    """Hosts `m0`, `m1`, ... on the bridge."""
    holders: list[subprocess.Popen[bytes]] = []
    made: list[Host] = []
    try:
        for number in range(count):
            hold = [*DIES_WITH_US, "unshare", "--net", "sh", "-c", "echo up; exec sleep infinity"]
            holder = subprocess.Popen(hold, stdout=subprocess.PIPE)
            holders.append(holder)
            assert holder.stdout is not None
            holder.stdout.readline()
            holder.stdout.close()
            host = Host(f"m{number}", f"{NETWORK}.{10 + number}", holder.pid)
            _ip(
                f"link add {host.name} type veth peer name eth0 netns {host.pid}",
                f"link set {host.name} master lab0",
                f"link set {host.name} up",
            )
            _ip(
                "link set lo up",
                f"address add {host.address}/24 dev eth0",
                "link set eth0 up",
                namespace=host.network,
            )
            made.append(host)
        yield made
    finally:
        for host in made:
            with contextlib.suppress(RuntimeError):
                _ip(f"link delete {host.name}")
        for holder in holders:
            holder.kill()
            holder.wait()


@contextlib.contextmanager
def disk(directory: Path) -> Iterator[None]:
    """Mount a disk of limited size at `directory`."""
    directory.mkdir(parents=True, exist_ok=True)
    linux.mount(SOURCE, directory, "tmpfs", data=f"size={DISK_MEGABYTES}m,mode=700")
    try:
        yield
    finally:
        linux.unmount(directory, linux.MNT_DETACH)


def certificates(folder: Path, count: int) -> Certificates:
    """Create an authority, one pair for the addresses of all members, and one for clients."""
    now = utc_now()
    folder.mkdir(parents=True, exist_ok=True)
    authority: Authority = ensure_authority(folder, "ca", "robustness", now=now)
    addresses = tuple(f"{NETWORK}.{10 + number}" for number in range(count))
    both = frozenset({Usage.SERVER, Usage.CLIENT})
    server = Profile(common_name="member", ips=(*addresses, "127.0.0.1"), usages=both)
    ensure_leaf(folder, "server", server, authority, now=now)
    ensure_leaf(folder, "client", Profile(common_name="client"), authority, now=now)
    names = ("ca.pem", "server.pem", "server-key.pem", "client.pem", "client-key.pem")
    return Certificates(*(folder / name for name in names))


TOOLS = ("ip", "iptables", "nft", "nsenter", "setpriv", "unshare")


def check_tools() -> str | None:
    """The name of a missing tool, or None."""
    if os.geteuid() != 0:
        return "needs root"
    for tool in TOOLS:
        if not any(Path(folder, tool).exists() for folder in os.get_exec_path()):
            return f"needs {tool}"
    return None
