"""`hardway doctor`: checks what this machine lacks for a lab, and names the command that helps.

`up` runs the same checks first.
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
import os
import platform
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from componentbase import linux
from deploy.outside import claim
from deploy.plan.configs import Machine
from deploy.system import cgroups, interpreters, namespaces, packages, rootless
from deploy.topology import Topology

CAP_SYS_RESOURCE = 24
# The inotify instances of one worker's containerd, kubelet and shims, with some room.
INOTIFY_PER_WORKER = 16
INOTIFY_FILE = Path("/proc/sys/fs/inotify/max_user_instances")
ROUTES = ("ip", "-4", "-json", "route", "show", "table", "all")  # a VPN often has a table of its own
WIDEST_NETWORK = 8  # bits; wider routes are default routes, which a VPN may write as two halves
MEMORY_NEEDED = 2 << 30
PROFILED = ("x86_64", "aarch64")  # machines for which the embedded runtime has a seccomp profile


@dataclass(frozen=True)
class Finding:
    """The result of one check. If it is not `ok` and `fatal`, `up` stops. `remedy` is a command or advice."""

    name: str
    ok: bool
    detail: str
    remedy: str = ""
    fatal: bool = True


def has_capability(number: int) -> bool:
    """True if this process has the capability in its effective set."""
    for line in Path("/proc/self/status").read_text().splitlines():
        if line.startswith("CapEff:"):
            return bool(int(line.split()[1], 16) >> number & 1)
    return False


def machine() -> Machine:
    """The facts about this machine that the rendered files depend on."""
    return Machine(
        restrict_oom=not has_capability(CAP_SYS_RESOURCE),
        limits=bool(cgroups.find().roots),
        python=str(Path(sys.executable).parent),
        search=search_domains(Path("/etc/resolv.conf")),
        seccomp=filters_calls(),
    )


def filters_calls() -> bool:
    """True if the kernel has seccomp, and both runtimes have a default profile for this type of machine."""
    return platform.machine() in PROFILED and "\nSeccomp:" in Path("/proc/self/status").read_text()


def search_domains(path: Path) -> tuple[str, ...]:
    """The machine's search domains: the last `search` or `domain` line of its resolv.conf."""
    try:
        lines = [line.split() for line in path.read_text(errors="replace").splitlines()]
    except OSError:
        return ()
    found = [line[1:] for line in lines if line and line[0] in ("search", "domain")]
    return tuple(found[-1]) if found else ()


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
    os.waitpid(pid, 0)
    return text


def _python() -> Finding:
    version = ".".join(map(str, sys.version_info[:3]))
    return Finding(
        "python", sys.version_info >= (3, 11), f"{version} at {sys.executable}", "use Python 3.11 or newer"
    )


def _root() -> Finding:
    if rootless.inside():
        detail = f"not needed: root of a user namespace, outside uid {rootless.user_outside()}"
        return Finding("root", True, detail)
    root = os.geteuid() == 0
    detail = "running as root" if root else f"running as uid {os.geteuid()}"
    return Finding("root", root, detail, "run it with sudo")


def _namespaces() -> Finding:
    error = in_child(lambda: linux.unshare(namespaces.HOST_NAMESPACES))
    advice = "the kernel or the container around this shell forbids namespaces: use a machine of your own"
    return Finding("namespaces", not error, error or "network, mount, UTS, IPC and PID can be made", advice)


def _overlay(state: Path) -> Finding:
    """Try an overlay mount: some file systems cannot be its upper layer (overlayfs itself, NFS)."""
    existing = next(path for path in (state, *state.parents) if path.exists())

    def attempt() -> None:
        linux.unshare(linux.CLONE_NEWNS)
        linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
        with tempfile.TemporaryDirectory(dir=existing, prefix=".hardway-") as name:
            base = Path(name)
            for part in ("lower", "upper", "work", "merged"):
                (base / part).mkdir()
            data = f"lowerdir={base / 'lower'},upperdir={base / 'upper'},workdir={base / 'work'}"
            linux.mount("overlay", base / "merged", "overlay", data=data)
            try:
                (base / "merged" / "probe").touch()
            finally:
                linux.unmount(base / "merged")

    error = in_child(attempt)
    return Finding(
        "overlayfs", not error, error or f"works on {existing}", "choose --state on ext4, xfs or btrfs"
    )


def _cgroups(topology: Topology) -> Finding:
    found = cgroups.find()
    if not found.roots and topology.runtime == "embedded":
        detail = "none that this user may write: pods run without limits on CPU and memory"
        return Finding("cgroups", False, detail, "run it as root to have limits", fatal=False)
    detail = f"version {found.version}: {', '.join(path.name or 'unified' for path in found.roots)}"
    return Finding("cgroups", bool(found.roots), detail, "mount cgroup2 on /sys/fs/cgroup")


def _packages(topology: Topology) -> Finding:
    runtime, mode = topology.runtime, topology.network.proxy_mode
    absent = packages.fatal(packages.missing(runtime=runtime, proxy_mode=mode))
    if not absent:
        return Finding("packages", True, f"{len(packages.needed(runtime, mode))} present")
    detail = "absent: " + ", ".join(f"{package.name} ({package.purpose})" for package in absent)
    return Finding(
        "packages",
        False,
        detail,
        "hardway install-packages    (or: apt-get install "
        + " ".join(package.name for package in absent)
        + ")",
    )


def inotify_used() -> int:
    """The number of inotify instances that all processes of this machine hold."""
    used = 0
    for directory in Path("/proc").glob("[0-9]*/fd"):
        with contextlib.suppress(OSError):
            used += sum(str(entry.readlink()) == "anon_inode:inotify" for entry in directory.iterdir())
    return used


def _inotify(topology: Topology) -> Finding:
    if not INOTIFY_FILE.exists():
        return Finding("inotify", True, "no limit known", fatal=False)
    limit, used = int(INOTIFY_FILE.read_text()), inotify_used()
    needed = INOTIFY_PER_WORKER * len(topology.nodes)
    detail = f"{used} of {limit} instances in use, {needed} wanted (all hosts share the machine's limit)"
    return Finding(
        "inotify",
        limit - used >= needed,
        detail,
        f"sysctl -w fs.inotify.max_user_instances={limit * 4}",
        fatal=False,
    )


def _tunnels() -> Finding:
    """Try to create a VXLAN device in a network namespace of its own."""

    def attempt() -> None:
        linux.unshare(linux.CLONE_NEWNET)
        words = ["ip", "link", "add", "probe", "type", "vxlan", "id", "1", "dstport", "4789"]
        done = subprocess.run(words, capture_output=True, text=True, timeout=10, check=False)
        if done.returncode != 0:
            raise OSError(done.stderr.strip())

    error = in_child(attempt)
    advice = "modprobe vxlan, or choose `network: {podNetwork: routes}`"
    return Finding("tunnels", not error, error or "VXLAN devices can be made", advice)


def _memory() -> Finding:
    fields = dict(
        line.split(":", 1) for line in Path("/proc/meminfo").read_text().splitlines() if ":" in line
    )
    available = int(fields.get("MemAvailable", "0 kB").split()[0]) * 1024
    detail = f"{available >> 20} MiB available, {MEMORY_NEEDED >> 20} MiB wanted"
    return Finding("memory", available >= MEMORY_NEEDED, detail, "end something else", fatal=False)


def port_free(address: str, port: int) -> bool:
    """True if a socket can be bound to the address and port."""
    with socket.socket() as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            sock.bind((address, port))
        except OSError:
            return False
    return True


def _port(topology: Topology) -> Finding:
    address, port = topology.outside
    free = port_free(address, port)
    detail = f"{address}:{port} is {'free' if free else 'in use by another program'}"
    return Finding("port", free, detail, f"see `ss -ltnp sport = :{port}`, or set `outside:` in the topology")


def load_balancers(topology: Topology) -> Finding:
    addresses = topology.network.load_balancers
    free = addresses is None or claim.is_free(addresses)
    detail = f"{addresses or 'no addresses'}" + (
        "" if free else " belong to another running cluster: requests to a Service here may reach its pods"
    )
    return Finding("load balancers", free, detail, "`network: {loadBalancers: auto}`", fatal=False)


def overlaps(topology: Topology, routes: Iterable[Mapping[str, Any]]) -> list[str]:
    """The lab's address ranges that the machine routes to another network, by `ip -json route`. Pure."""
    plan = topology.network
    ours = {"router": plan.router.network, "pods": plan.pods, "services": plan.services}
    found = []
    for route in routes:
        if route.get("type", "unicast") != "unicast" or route["dst"] == "default":
            continue
        theirs = ipaddress.IPv4Network(route["dst"], strict=False)
        found += [
            f"network.{name} {each} overlaps the route to {theirs} on {route.get('dev', 'several devices')}"
            for name, each in ours.items()
            if theirs.prefixlen >= WIDEST_NETWORK and each.overlaps(theirs)
        ]
    return list(dict.fromkeys(found))


def addresses(topology: Topology) -> Finding:
    """Warns if a VPN or Docker uses the lab's addresses. The lab works anyway: it has its own network."""
    try:
        routes = json.loads(subprocess.run(ROUTES, capture_output=True, timeout=10, check=True).stdout)
    except (OSError, ValueError, subprocess.SubprocessError) as error:
        return Finding("addresses", True, f"the machine's routes are not known: {error}", fatal=False)
    found = overlaps(topology, routes)
    if not found:
        return Finding("addresses", True, "no route of this machine overlaps the lab's ranges", fatal=False)
    more = f"; and {len(found) - 3} more" if len(found) > 3 else ""
    detail = f"{'; '.join(found[:3])}{more}: pods cannot reach these addresses outside the lab"
    return Finding(
        "addresses", False, detail, "if they must, choose other ranges in the topology", fatal=False
    )


def outside(topology: Topology, closed: str) -> Finding:
    """The state of the way out of the lab. `closed` says why it is closed although the topology wants one."""
    if closed:
        remedy = "modprobe tun, as root" if packages.OUTSIDE.present() else "hardway install-packages"
        advice = f"{remedy}, or `network: {{outside: none}}` if that is meant"
        return Finding("way out", False, f"closed, since {closed}", advice, fatal=False)
    reached = "what this machine reaches" if topology.network.is_open else "nothing beyond the lab"
    return Finding("way out", True, f"pods and hosts reach {reached}", fatal=False)


def speed() -> Finding:
    """Another Python on this machine that would make all daemons faster, if there is one."""
    found = interpreters.faster()
    if found is None:
        return Finding("speed", True, "no faster Python found", fatal=False)
    python, times = found
    detail = f"{python} is {times:.1f} times as fast in a short test as this Python, which runs the daemons"
    advice = f"hardway down; rm -r .venv; make up PYTHON={python}"
    return Finding("speed", False, detail, advice, fatal=False)


def capability_note() -> Finding:
    """A note about CAP_SYS_RESOURCE. Without it, `up` configures containerd differently."""
    has = has_capability(CAP_SYS_RESOURCE)
    detail = "present" if has else "missing: containerd is told to restrict oom_score_adj"
    return Finding("CAP_SYS_RESOURCE", True, detail, fatal=False)


def examine(topology: Topology, state: Path, *, cluster_up: bool) -> Iterator[Finding]:
    """Run all checks, basic ones first. The port is checked only while no cluster uses it."""
    yield _python()
    root = _root()
    yield root
    yield _packages(topology)
    yield _cgroups(topology)
    if root.ok:
        yield _namespaces()
        yield _overlay(state)
        if topology.network.is_overlay:
            yield _tunnels()
    yield capability_note()
    yield _inotify(topology)
    yield _memory()
    yield addresses(topology)
    if not cluster_up:
        yield _port(topology)
        yield load_balancers(topology)


def render(findings: list[Finding]) -> str:
    """The findings as text: one line each, and a line with the remedy for each problem."""
    lines: list[str] = []
    for finding in findings:
        mark = "ok  " if finding.ok else ("FAIL" if finding.fatal else "warn")
        lines.append(f"{mark}  {finding.name:<17} {finding.detail}")
        if not finding.ok and finding.remedy:
            lines.append(f"      {'':<17} -> {finding.remedy}")
    return "\n".join(lines)


def thread_count() -> int:
    """The number of threads of this process. Forking is unsafe with more than one."""
    return len(os.listdir("/proc/self/task"))  # noqa: PTH208 - a count, not paths
