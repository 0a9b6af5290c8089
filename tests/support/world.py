"""A simulated outside world, made of network namespaces that end with the test.

    machine    the cluster runs here; 203.0.113.2, and a loopback of its own
    internet   203.0.113.1: a DNS server, a web site, a registry, a link-local server (`internet.py`)

Needs root. Changes nothing on the machine that runs the tests; no packet leaves the two namespaces.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from componentbase import linux
from tests.support import elsewhere
from tests.support.polling import poll

DNS = "198.51.100.53"
MACHINE, INTERNET = "203.0.113.2", "203.0.113.1"
LINK_LOCAL = "169.254.10.1"
TUN = Path("/dev/net/tun")


@dataclass(frozen=True)
class World:
    """`machine` and `internet` are prefixes for command lines that run there."""

    machine: tuple[str, ...]
    internet: tuple[str, ...]
    folder: Path  # which everybody on the machine can read

    def ask_at(self, *servers: str) -> None:
        """Set the machine's DNS servers."""
        text = "".join(f"nameserver {server}\n" for server in servers)
        command = [*self.machine, "sh", "-c", "cat > /etc/resolv.conf"]
        subprocess.run(command, input=text, text=True, check=True, timeout=30)

    def network_of_the_machine(self) -> str:
        """Interfaces, addresses, routes, rules, packet filters and listening sockets of the machine."""
        commands = (
            "ip -o link; ip -o -4 address; ip route show table all; ip rule; nft list ruleset; ss -Htuln"
        )
        return elsewhere.run([*self.machine, "sh", "-c", commands])


@contextlib.contextmanager
def held(prepare: Callable[[], None]) -> Iterator[int]:
    """Run a process in its own network and mount namespaces, after `prepare` has set them up."""
    ready, tell = os.pipe()
    wait, end = os.pipe()
    pid = os.fork()
    if pid == 0:
        code = 1
        try:
            os.close(end)
            linux.unshare(linux.CLONE_NEWNS | linux.CLONE_NEWNET)
            linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
            prepare()
            os.write(tell, b"r")
            os.read(wait, 1)
            code = 0
        finally:
            os._exit(code)
    os.close(tell)
    os.close(wait)
    try:
        assert os.read(ready, 1) == b"r", "the namespaces could not be made"
        yield pid
    finally:
        os.close(ready)
        os.close(end)
        os.waitpid(pid, 0)


def _furnish(folder: Path) -> None:
    """Give the machine its own resolv.conf and certificate authorities, and a tun device as on Debian."""
    elsewhere.open_ways([*elsewhere.interpreter(), folder])
    # Not single files mounted on the machine's: a rootless cluster could not lay its own /etc over them.
    etc, work = folder / "etc", folder / "etc-work"
    certificates = etc / "ssl/certs"
    certificates.mkdir(parents=True)
    work.mkdir()
    shutil.copy(folder / "ca.pem", certificates / "ca-certificates.crt")
    (etc / "resolv.conf").write_text(f"nameserver {DNS}\n")
    linux.mount("overlay", "/etc", "overlay", data=f"lowerdir=/etc,upperdir={etc},workdir={work}")
    device = TUN.stat().st_rdev
    linux.mount("tmpfs", TUN.parent, "tmpfs", data="mode=755")
    os.mknod(TUN, 0o20666, device)
    TUN.chmod(0o666)


def _front(pid: int) -> tuple[str, ...]:
    return (
        "nsenter",
        f"--net=/proc/{pid}/ns/net",
        f"--mount=/proc/{pid}/ns/mnt",
        "env",
        "-C",
        str(elsewhere.ROOT),
    )


def _ip(pid: int, *lines: str) -> None:
    subprocess.run(
        ["nsenter", f"--net=/proc/{pid}/ns/net", "ip", "-batch", "-"],
        input="\n".join(lines) + "\n",
        text=True,
        check=True,
        timeout=30,
    )


def _connect(machine: int, internet: int) -> None:
    _ip(
        internet,
        "link set lo up",
        f"link add wire0 type veth peer name wan0 netns {machine}",
        f"address add {INTERNET}/24 dev wire0",
        f"address add {LINK_LOCAL}/16 dev wire0",
        *(f"address add 198.51.100.{number}/32 dev lo" for number in (5, 53, 54, 80)),
        "link set wire0 up",
    )
    _ip(
        machine,
        "link set lo up",
        "link set wan0 addrgenmode none",  # IPv6 would settle while a test compares
        f"address add {MACHINE}/24 dev wan0",
        "address add 169.254.10.2/16 dev wan0",
        "link set wan0 up",
        f"route add default via {INTERNET}",
    )
    _wait_for_carrier(machine)


def _wait_for_carrier(machine: int) -> None:
    """Wait until wan0 is up. The kernel reports it late, and tests compare its state."""
    show = ["nsenter", f"--net=/proc/{machine}/ns/net", "ip", "-o", "link", "show", "wan0"]

    def is_up() -> bool:
        return " state UP " in subprocess.check_output(show, text=True, timeout=30)

    poll(is_up, 10, what="the carrier of wan0", pause=0.05)


@contextlib.contextmanager
def world(folder: Path) -> Iterator[World]:
    """Run both namespaces, connected, with the internet's servers. `folder` is for their files."""
    from tests.support import internet

    folder.chmod(0o755)  # for users without root, too
    internet.authority(folder)
    with held(lambda: _furnish(folder)) as machine, held(lambda: None) as beyond:
        _connect(machine, beyond)
        servers = subprocess.Popen(
            [*_front(beyond), sys.executable, "-m", "tests.support.internet", str(folder)],
            stdout=subprocess.PIPE,
        )
        try:
            assert servers.stdout is not None and servers.stdout.readline() == b"ready\n"
            yield World(_front(machine), _front(beyond), folder)
        finally:
            servers.kill()
            servers.communicate()
