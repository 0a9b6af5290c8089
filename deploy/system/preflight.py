"""Preflight checks of the kernel, each in a child process. A check returns its error, or ""."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from componentbase import linux
from deploy.system import cgroups, namespaces

NO_NAMESPACES = (
    "the kernel or the container around this shell forbids namespaces: a container needs --privileged"
)
LINKS = "link add bridge0 type bridge\nlink add near type veth peer name far\nlink set near master bridge0\n"
DUMMY = "link add probe type dummy\n"
TUNNEL = "link add probe type vxlan id 1 dstport 4789\n"
# One expression of each kind that kube-proxy's rules use. Each kind is a separate kernel module.
RULES = """table ip probe {
  chain out { type nat hook postrouting priority 100; fib daddr type local numgen random mod 2 0 masquerade; }
  chain in { type filter hook input priority 0; ct state new reject; }
}
"""


def in_child(action: Callable[[], None]) -> str:
    """Run `action` in a forked child. Returns its error, or the empty string if it succeeded."""
    read, write = os.pipe()
    pid = os.fork()
    if pid == 0:
        os.close(read)
        try:
            action()
        except BaseException as error:
            os.write(write, str(error).encode()[:4000] or b"failed")
        os._exit(0)
    os.close(write)
    with os.fdopen(read, "rb") as pipe:
        text = pipe.read().decode(errors="replace")
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return f"killed by signal {-code}" if code < 0 else text  # a seccomp filter may kill it


def host_namespaces() -> str:
    """Check that the namespaces for a host can be created. Returns the error, or ""."""
    return in_child(lambda: linux.unshare(namespaces.HOST_NAMESPACES))


def overlay(folder: Path) -> str:
    """Check that an overlay can be mounted in `folder`. Returns the error, or "".

    Some file systems, such as NFS and overlayfs itself, cannot be the upper layer.
    """

    def attempt() -> None:
        linux.unshare(linux.CLONE_NEWNS)
        linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
        with tempfile.TemporaryDirectory(dir=folder, prefix=".hardway-") as name:
            base = Path(name)
            for part in ("lower", "upper", "work", "merged"):
                (base / part).mkdir()
            data = f"lowerdir={base / 'lower'},upperdir={base / 'upper'},workdir={base / 'work'}"
            linux.mount("overlay", base / "merged", "overlay", data=data)
            try:
                (base / "merged" / "probe").touch()
            finally:
                linux.unmount(base / "merged")

    return in_child(attempt)


def cgroup(hierarchies: cgroups.Hierarchies) -> str:
    """Check that a cgroup can be created and joined in each hierarchy, without changing existing cgroups."""
    path = f"/hardway-preflight-{os.getpid()}"

    def attempt() -> None:
        cgroups.make(hierarchies, path, controllers=False)
        cgroups.join(hierarchies, path)

    try:
        return in_child(attempt)
    finally:
        cgroups.remove(hierarchies, path)


def links(commands: str = LINKS) -> str:
    """Check that network interfaces can be created, in a temporary network namespace."""
    return _in_a_network(["ip", "-batch", "-"], commands)


def rules() -> str:
    """Check that nftables accepts kube-proxy's kinds of rules, in a temporary network namespace."""
    return _in_a_network(["nft", "-f", "-"], RULES)


def virtual_server(scheduler: str) -> str:
    """Check that an IPVS virtual server with this scheduler can be added, in a temporary namespace."""
    return _in_a_network(["ipvsadm", "-A", "-t", "192.0.2.1:80", "-s", scheduler], "")


def _in_a_network(command: Sequence[str], given: str) -> str:
    def attempt() -> None:
        linux.unshare(linux.CLONE_NEWNET)
        done = subprocess.run(command, input=given, capture_output=True, text=True, timeout=30, check=False)
        if done.returncode != 0:
            raise OSError(done.stderr.strip().partition("\n")[0])

    return in_child(attempt)
