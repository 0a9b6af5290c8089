"""`hardway doctor`: checks this machine's prerequisites for a local cluster, and suggests fixes.

`up` runs the same checks first. The checks for a cluster on machines are in `deploy/machines/facts.py`.
"""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import json
import os
import platform
import shlex
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from componentbase import installed
from deploy import ROOT
from deploy.access.control import Control
from deploy.advice import hardway
from deploy.bringup import applied, diagnostics, extras, noproxy
from deploy.bringup.finding import Finding, Topic, check, not_checked
from deploy.gateway import claim, ports
from deploy.plan import sizes
from deploy.plan.configs import Machine
from deploy.plan.state import State
from deploy.system import (
    cgroups,
    debs,
    firstcheck,
    generated,
    interpreters,
    kernel,
    packages,
    preflight,
    rootless,
    statedir,
)
from deploy.topology import Topology

CAP_SYS_RESOURCE = 24
# The inotify instances of one worker's containerd, kubelet and shims, with a margin.
INOTIFY_PER_WORKER = 16
INOTIFY_FILE = Path("/proc/sys/fs/inotify/max_user_instances")
ROUTES = ("ip", "-4", "-json", "route", "show", "table", "all")  # a VPN often has its own routing table
WIDEST_NETWORK = 8  # bits; wider routes are default routes, which a VPN may write as two halves
# Memory in MiB: for the daemons' shared code, the add-ons and a few pods, and for each controller and node.
# These are about twice the idle use, and add up to MEMORY_LEAST for the default cluster.
MEMORY_LEAST = 2048
MEMORY_SHARED, MEMORY_PER_CONTROLLER, MEMORY_PER_NODE = 608, 300, 180
OLDEST_CONTAINERD = (1, 6)
PROFILED = ("x86_64", "aarch64")  # CPU types for which the embedded runtime has a seccomp profile


def has_capability(number: int) -> bool:
    """Return True if this process has the capability in its effective set."""
    for line in Path("/proc/self/status").read_text().splitlines():
        if line.startswith("CapEff:"):
            return bool(int(line.split()[1], 16) >> number & 1)
    return False


def machine() -> Machine:
    """Collect the facts about this machine that the generated configuration files depend on."""
    return Machine(
        restrict_oom=not has_capability(CAP_SYS_RESOURCE),
        limits=bool(cgroups.find().roots),
        python=str(Path(sys.executable).parent),
        search=search_domains(Path("/etc/resolv.conf")),
        seccomp=filters_calls(),
        cni=str(installed.cni_folder()),
        bridge_filter=kernel.filters_bridges(),
        tuning=(installed.cni_folder() / "tuning").exists(),
    )


def filters_calls() -> bool:
    """Return True if the kernel has seccomp and both runtimes have a default profile for this CPU type."""
    return platform.machine() in PROFILED and "\nSeccomp:" in Path("/proc/self/status").read_text()


def search_domains(path: Path) -> tuple[str, ...]:
    """Return the DNS search domains from the last `search` or `domain` line of a resolv.conf."""
    try:
        lines = [line.split() for line in path.read_text(errors="replace").splitlines()]
    except OSError:
        return ()
    found = [line[1:] for line in lines if line and line[0] in ("search", "domain")]
    return tuple(found[-1]) if found else ()


def interpreter() -> Finding:
    """Warn if the daemons behave differently on this build of Python, such as uv's."""
    from componentbase import peerverify  # it loads OpenSSL, which some users of this module do not need

    found = f"{platform.python_version()} at {sys.executable}"
    if not (reason := peerverify.obstacle()):
        return check("python", True, found)
    anew = "rm -r .venv; make up" if statedir.is_checkout() else "reinstall Hardway with another Python"
    return check("python", False, f"{found}: {reason}", f"{hardway('down')}; {anew}", fatal=False)


def _root() -> Finding:
    if rootless.inside():
        detail = f"not needed: running as root in a user namespace, as outside uid {rootless.user_outside()}"
        return check("root", True, detail)
    root = os.geteuid() == 0
    detail = "running as root" if root else f"running as uid {os.geteuid()}: the kernel checks are skipped"
    return check("root", root, detail, "run it with sudo for all checks", fatal=False)


def _namespaces() -> Finding:
    error = preflight.host_namespaces()
    advice = f"{preflight.NO_NAMESPACES}; `{firstcheck.WITHOUT_NAMESPACES}` runs an API without them"
    return check("namespaces", not error, error or "network, mount, UTS, IPC and PID can be created", advice)


def _overlay(state: Path) -> Finding:
    folder = diagnostics.existing(state)
    error = preflight.overlay(folder)
    advice = "choose --state on ext4, xfs or btrfs; in a container, on a volume"
    if error and "overlay" not in Path("/proc/filesystems").read_text():
        advice = "sudo modprobe overlay"
    return check("overlayfs", not error, error or f"works on {folder}", advice)


def _cgroups(topology: Topology) -> Finding:
    found = cgroups.find()
    if not found.roots and topology.runtime == "embedded":
        detail = "no cgroup is writable by this user, so pods run without CPU and memory limits"
        return check("cgroups", False, detail, "run as root to enforce limits", fatal=False)
    if not found.roots:
        advice = "mount cgroup2 on /sys/fs/cgroup; a container needs --privileged"
        return check("cgroups", False, "no cgroup hierarchy is writable", advice)
    if error := preflight.cgroup(found):
        advice = "if this is a container, restart it: a program has switched its cgroup to threaded mode"
        return check("cgroups", False, f"a process cannot join a new group: {error}", advice)
    if absent := cgroups.missing_controllers(found):
        detail = f"no controller for {', '.join(absent)}: those pod limits are not enforced"
        advice = f"boot with cgroup_enable={absent[0]}; for a container, let the machine delegate it"
        return check("cgroups", False, detail, advice, fatal=False)
    return check("cgroups", True, f"version {found.version}, with {', '.join(cgroups.LIMITS)}")


def _packages(absent: Iterable[packages.Package], name: str, *, fatal: bool) -> Finding:
    detail = ", ".join(f"{package.name} ({package.purpose})" for package in absent)
    if not detail:
        return check(name, True, "all are present")
    return check(name, False, f"absent: {detail}", "hardway install-packages", fatal=fatal)


def _programs() -> Finding:
    """Check that busybox, haproxy and runc can run. A library may be missing, or the CPU type wrong."""
    commands = [(str(installed.busybox()), "true"), ("haproxy", "-v"), ("runc", "--version")]
    try:
        for command in commands:
            packages.says(*command)
    except OSError as error:
        return check("programs", False, str(error), "reinstall that program")
    return check("programs", True, f"{', '.join(Path(each[0]).name for each in commands)} run")


def containerd(said: str) -> Finding:
    """Check that containerd is recent enough, given its `--version` output in `said`."""
    version = packages.version_in(said)
    name = ".".join(map(str, version))
    advice = (
        "run `hardway install-packages`, which fetches 1.7, or choose `runtime: embedded` in the topology"
    )
    if version and version < OLDEST_CONTAINERD:
        return check("containerd", False, f"{name} does not serve CRI v1", advice)
    if version and version < packages.WHOLE_LOGS:
        detail = f"{name} can lose the last lines of a container's log"
        return check("containerd", False, detail, advice, fatal=False)
    return check(
        "containerd", True, f"{name or 'of unknown version'}, CNI plugins in {installed.cni_folder()}"
    )


def _containerd(topology: Topology) -> Finding:
    own = topology.units.get("containerd")
    try:
        return containerd(packages.says(own.exec if own and own.exec else "containerd", "--version"))
    except OSError as error:
        return check("containerd", False, str(error), "reinstall containerd")


def _substitutes() -> Finding:
    there = debs.is_available_offline(debs.WANTED)
    detail = "available" if there else "nginx, the toolbox and the local registry are downloaded on first use"
    return check("offline", there, detail, "hardway install-packages", fatal=False)


def _network(topology: Topology) -> Finding:
    if error := preflight.links():
        return check("network", False, f"no bridge or veth pair: {error}", "sudo modprobe --all bridge veth")
    if topology.network.proxy_mode in ("nftables", "ipvs", "none") and (error := preflight.rules()):
        advice = "sudo modprobe --all nft_fib_ipv4 nft_numgen nft_masq, or `network: {proxyMode: userspace}`"
        return check("network", False, f"the kernel rejected kube-proxy's rules: {error}", advice)
    return check("network", True, "bridges, veth pairs and packet filters can be created")


def _bridge_filter() -> Finding:
    if kernel.filters_bridges():
        return check("bridge filter", True, f"{kernel.BRIDGE_FILTER} is loaded")
    why = "loading it needs root" if rootless.inside() else kernel.modprobe("--dry-run", kernel.BRIDGE_FILTER)
    if not why:
        return check("bridge filter", True, f"`up` loads {kernel.BRIDGE_FILTER}")
    detail = (
        f"no {kernel.BRIDGE_FILTER} ({why}): traffic between pods on a node is routed instead, and a pod "
        "with NET_RAW or NET_ADMIN can bypass another pod's NetworkPolicy"
    )
    advice = (
        f"to prevent this, run sudo modprobe {kernel.BRIDGE_FILTER} on the machine, then restart the cluster"
    )
    return check("bridge filter", False, detail, advice, fatal=False)


def inotify_used() -> int:
    """Count the inotify instances held by all processes on this machine."""
    used = 0
    for directory in Path("/proc").glob("[0-9]*/fd"):
        # `Path` would triple the time, and a busy machine has thousands of open files.
        with contextlib.suppress(OSError), os.scandir(directory) as entries:
            used += sum(os.readlink(entry) == "anon_inode:inotify" for entry in entries)  # noqa: PTH115
    return used


def _inotify(topology: Topology) -> Finding:
    if not INOTIFY_FILE.exists():
        return check("inotify", True, "no limit known", fatal=False)
    limit, used = int(INOTIFY_FILE.read_text()), inotify_used()
    needed = INOTIFY_PER_WORKER * len(topology.nodes)
    detail = f"{used} of {limit} instances in use, {needed} wanted (all hosts share the machine's limit)"
    return check(
        "inotify",
        limit - used >= needed,
        detail,
        f"sudo sysctl -w fs.inotify.max_user_instances={max(limit * 4, used + needed)}",
        fatal=False,
    )


def _tunnels() -> Finding:
    error = preflight.links(preflight.TUNNEL)
    advice = "sudo modprobe vxlan, or choose `network: {podNetwork: routes}`"
    return check("tunnels", not error, error or "VXLAN devices can be created", advice)


def _ipv6() -> Finding:
    if not kernel.has_ipv6():
        return check("IPv6", False, kernel.NO_IPV6, "set `network: {ipFamily: ipv4}`")
    if not (installed.cni_folder() / "bridge").exists():
        return check("IPv6", False, "dual stack needs the CNI plugins", "hardway install-packages")
    return check("IPv6", True, "supported by the kernel")


def _memory(topology: Topology) -> Finding:
    fields = dict(
        line.split(":", 1) for line in Path("/proc/meminfo").read_text().splitlines() if ":" in line
    )
    available = int(fields.get("MemAvailable", "0 kB").split()[0]) >> 10
    controllers, nodes = len(topology.by_role("controller")), len(topology.nodes)
    needed = max(MEMORY_LEAST, MEMORY_SHARED + MEMORY_PER_CONTROLLER * controllers + MEMORY_PER_NODE * nodes)
    detail, advice = (
        f"{available} MiB available, {needed} MiB wanted",
        "stop other programs, or use fewer hosts",
    )
    return check("memory", available >= needed, detail, advice, fatal=False)


def _port(topology: Topology) -> Finding:
    address, port = topology.outside
    error = ports.bind_error(address, port)
    if error is None:
        return check("port", True, f"{address}:{port} is free")
    advice = {
        errno.EADDRINUSE: f"see `ss -ltnp sport = :{port}`, or set `outside:` in the topology",
        errno.EADDRNOTAVAIL: ports.NEW_ADDRESS,
    }.get(error.errno or 0, "set `outside:` in the topology")
    return check("port", False, ports.describe(address, port, error.errno, error.strerror), advice)


def lost_address(topology: Topology) -> list[Finding]:
    """Return a finding if the machine no longer has the address at which a local cluster's API listens."""
    address = topology.outside[0]
    if topology.on_machines or not ports.is_lost(address):
        return []
    return [Finding(Topic.HOST, "", ports.lost(address), ports.NEW_ADDRESS)]


def load_balancers(topology: Topology) -> Finding:
    addresses = topology.network.load_balancers
    free = addresses is None or claim.is_free(addresses)
    detail = f"{addresses or 'no addresses'}" + (
        "" if free else " belong to another running cluster: requests to a Service here may reach its pods"
    )
    return check("load balancers", free, detail, "`network: {loadBalancers: auto}`", fatal=False)


def overlaps(topology: Topology, routes: Iterable[Mapping[str, Any]]) -> list[str]:
    """Describe each overlap between the cluster's address ranges and the routes from `ip -json route`."""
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
    """Warn if a route of this machine, such as a VPN's or Docker's, overlaps the cluster's addresses.

    The cluster still works, because it has its own network namespace.
    """
    try:
        routes = json.loads(subprocess.run(ROUTES, capture_output=True, timeout=10, check=True).stdout)
    except (OSError, ValueError, subprocess.SubprocessError) as error:
        return not_checked("", f"the machine's routes are not known: {error}", "check that `ip route` works")
    found = overlaps(topology, routes)
    if not found:
        return check("addresses", True, "no route of this machine overlaps the cluster's ranges", fatal=False)
    more = f"; and {len(found) - 3} more" if len(found) > 3 else ""
    detail = f"{'; '.join(found[:3])}{more}: pods cannot reach these addresses outside the cluster"
    return check(
        "addresses",
        False,
        detail,
        "if pods need these addresses, choose other ranges in the topology",
        fatal=False,
    )


def egress(topology: Topology, closed: str) -> Finding:
    """Report whether pods have egress. If it was requested but is unavailable, `closed` is the reason."""
    if closed:
        fix = "modprobe tun, as root" if packages.SLIRP.present() else "hardway install-packages"
        advice = f"{fix}, or `network: {{outside: none}}` if you want no egress"
        return check("egress", False, f"closed, since {closed}", advice, fatal=False)
    reached = "whatever this machine can reach" if topology.network.is_open else "nothing beyond the cluster"
    return check("egress", True, f"pods and hosts can reach {reached}", fatal=False)


def speed() -> Finding:
    """Warn if this machine has another Python interpreter that would run the daemons faster."""
    found = interpreters.faster()
    if found is None:
        return check("speed", True, "no faster Python found", fatal=False)
    python, times = found
    detail = f"{python} was {times:.1f} times as fast in a short test as the Python that runs the daemons"
    anew = (
        f"rm -r .venv; make up PYTHON={shlex.quote(str(python))}"
        if statedir.is_checkout()
        else f"reinstall Hardway with {python}"
    )
    advice = f"{hardway('down')}; {anew}"
    return check("speed", False, detail, advice, fatal=False)


def capability_note() -> Finding:
    """Report whether CAP_SYS_RESOURCE is present. Without it, `up` configures containerd differently."""
    has = has_capability(CAP_SYS_RESOURCE)
    detail = "present" if has else "missing: containerd is configured to restrict oom_score_adj"
    return check("CAP_SYS_RESOURCE", True, detail, fatal=False)


def examine(topology: Topology, state: Path, *, cluster_up: bool) -> Iterator[Finding]:
    """Run all machine checks, basic ones first. The API port is checked only if the cluster is down."""
    yield interpreter()
    if stale := generated.problem(ROOT):
        yield check("generated code", False, stale, generated.remedy(ROOT))
    root = _root()
    yield root
    absent = packages.missing(runtime=topology.runtime, proxy_mode=topology.network.proxy_mode)
    yield (present := _packages((each for each in absent if not each.optional), "packages", fatal=True))
    separate = (packages.SLIRP, packages.IPVSADM, packages.NFS)  # these have their own checks
    tools = (each for each in absent if each.optional and each not in separate)
    yield _packages(tools, "tools", fatal=False)
    if present.ok:
        yield _programs()
        if topology.runtime == "containerd":
            yield _containerd(topology)
    yield from extras.runtimes(topology)
    yield (disk := diagnostics.disk(state, diagnostics.free_space(state), len(topology.nodes)))
    if root.ok:
        yield _cgroups(topology)
        yield (possible := _namespaces())
        if possible.ok and (disk.ok or not disk.fatal):
            yield _overlay(state)
        if possible.ok and present.ok:
            yield _network(topology)
            if topology.network.is_overlay:
                yield _tunnels()
            if topology.network.proxy_mode == "ipvs":
                yield extras.ipvs(topology.network.ipvs_scheduler)
        yield _bridge_filter()
        yield capability_note()
    if topology.network.ipv6:
        yield _ipv6()
    yield _inotify(topology)
    yield _memory(topology)
    yield addresses(topology)
    if not cluster_up:
        yield _port(topology)
        yield load_balancers(topology)
    else:
        yield from lost_address(topology)


def before_start(topology: Topology, state: Path, *, cluster_up: bool) -> list[Finding]:
    """Load the kernel modules and run the preflight checks. Modules are not loaded for a running cluster."""
    if not cluster_up and not rootless.inside():
        kernel.load_bridge_filter()
    return list(examine(topology, state, cluster_up=cluster_up))


def report(topology: Topology, state: State, closed: str) -> list[Finding]:
    """Run all checks of `hardway doctor`. `closed` is the reason why egress is unavailable, if it is."""
    sizes.refuse_too_many(topology, applied.load(state.root))
    balancer = topology.by_role("balancer")[0].name
    up = Control(balancer, state.socket(balancer)).is_up()
    results = [
        *examine(topology, state.root, cluster_up=up),
        egress(topology, closed),
        *noproxy.findings(topology, os.environ),
        *extras.volumes(topology),
        _substitutes(),
        speed(),
    ]
    return [*results, *diagnostics.crashes(topology, state)]


def thread_count() -> int:
    """Return the number of threads in this process. Forking is unsafe with more than one."""
    return len(os.listdir("/proc/self/task"))  # noqa: PTH208 - a count, not paths
