"""Starts a host as a process that is pid 1 in new namespaces and has its own file tree (see `tree`)."""

from __future__ import annotations

import contextlib
import json
import os
import resource
import select
import signal
import socket
import sys
import time
import traceback
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NoReturn

from apimachinery import strictpath
from componentbase import installed, linux
from deploy import ExpectedError, migration, systemd
from deploy.access.control import Control, HostDown
from deploy.hosts import (
    allowlist,
    companions,
    files,
    named,
    network,
    programs,
    shares,
    started,
    storage,
    sysctls,
    sysfs,
)
from deploy.hosts.staticpods import MANIFESTS
from deploy.hosts.supervisor import Supervisor, say
from deploy.hosts.tree import Bind, Builder, Tree
from deploy.plan.configs import CNI_BIN
from deploy.plan.state import IMAGES, INIT, INIT_SOCKET, State
from deploy.plan.units import ETC, ROUTER_NETNS, Unit
from deploy.system import (
    cgroups,
    hostenvironment,
    namespaces,
    proctitle,
    rootless,
    searchpath,
    sources,
)
from deploy.topology import Host, Topology

POD_NETWORKS = "/etc/cni/net.d"
START_TIMEOUT = 20.0
STOP_GRACE = 7.0  # seconds for a host's units to exit


class HostError(ExpectedError):
    """A host could not be started. The message names the host and the cause."""


@dataclass(frozen=True, kw_only=True)
class HostPlan:
    """Everything needed to start one host.

    `files` maps a path on the host to (content, mode). `sockets` are open sockets that the host's units
    inherit, keyed by the environment variable that holds the descriptor. If `own_network` is false, the host
    uses the network of the process that starts it. `shows` maps paths on the host to folders of the machine,
    and `shares` are the folders that the user has asked to share. If `initiator` is true, the host may use
    the machine's iSCSI initiator. If `own_cgroups` is true, the host gets a cgroup namespace, provided that
    cgroups are available. `unit_variables` holds additional variables for units that the user installs.

    `needs` are files and folders of the machine that this host needs in addition to those of all hosts.
    `start_hosts` adds them to `view`.
    """

    host: Host
    units: tuple[Unit, ...]
    files: Mapping[str, tuple[bytes, int]]
    sockets: Mapping[str, socket.socket] = field(default_factory=dict)
    own_network: bool = True
    shows: Mapping[str, Path] = field(default_factory=dict)
    shares: Mapping[str, Bind] = field(default_factory=dict)
    needs: tuple[Path, ...] = ()
    view: allowlist.View = field(default_factory=allowlist.View)
    initiator: bool = False
    own_cgroups: bool = True
    unit_variables: Mapping[str, Mapping[str, str]] = field(default_factory=dict)

    @property
    def sees_router(self) -> bool:
        """True if the host has a handle on the router's network namespace."""
        return self.host.role == "controller" or not self.own_network

    @property
    def has_services(self) -> bool:
        """Whether the host gets service files for its units. The router needs none, as nobody logs in."""
        return self.own_network and bool(self.units)

    @property
    def runs_pods(self) -> bool:
        """True if the host is a worker, or a controller with a kubelet."""
        return self.host.has_role("worker") or any(unit.name == "kubelet" for unit in self.units)


def prepare(state: State, plan: HostPlan) -> None:
    """Create the host's directories, and write its files into the upper layer of its /etc overlay."""
    base = state.host(plan.host.name)
    for name in (POD_NETWORKS.lstrip("/"), "etc-work", "systemd", "var-lib", "var-log"):
        (base / name).mkdir(parents=True, exist_ok=True)
    store = base / "var-lib/etcd"
    if store.is_dir():
        # May be readable by others if restored from a backup or created by the first release.
        store.chmod(0o700)
    _drop_damaged_cni_results(base)
    migration.stopped_host(base)
    files.prepare(base, plan.files, plan.units if plan.has_services else ())
    (base / (MANIFESTS if plan.runs_pods else ETC).lstrip("/")).mkdir(parents=True, exist_ok=True)


def is_new(state: State, host: Host) -> bool:
    """Return True if `prepare` has never run for this host."""
    return not strictpath.exists(state.host(host.name) / "etc-work")


def _drop_damaged_cni_results(base: Path) -> None:
    """Delete cached CNI results that are not valid JSON.

    libcni does not sync its cache, so a power loss leaves empty files there. While such a file exists,
    containerd cannot stop the pod's sandbox.
    """
    for file in base.glob("var-lib/cni/results/*"):
        try:
            json.loads(file.read_bytes())
        except ValueError:
            file.unlink()
        except IsADirectoryError:
            continue


def _mount_tree(state: State, plan: HostPlan, tree: Tree) -> None:
    """Mount the host's file tree, and install the host's own programs in it."""
    base = state.host(plan.host.name)
    own = {
        "/var/lib": base / "var-lib",
        "/var/log": base / "var-log",
        # Commands write to these folders from outside, which an overlay would not notice.
        "/etc/cni": base / "etc/cni",
        ETC: base / ETC.lstrip("/"),
        IMAGES: state.images,
        systemd.DIRECTORY: base / "systemd",
        INIT_SOCKET: state.socket(plan.host.name),
        **({ROUTER_NETNS: state.router_netns} if plan.sees_router else {}),
        **plan.shows,
    }
    stage = state.run / "stage"
    stage.mkdir(exist_ok=True)
    binds = {**plan.shares, **{path: Bind(source) for path, source in own.items()}}
    plugins = installed.cni_folder()
    copies = {Path(CNI_BIN): plugins} if plan.runs_pods and installed.has_cni_plugins(plugins) else {}
    Builder(base, stage, tree, rootless.inside(), say).build(plan.view, binds, copies)
    if plan.runs_pods:
        _make_node_paths()
    if not plan.own_network:  # otherwise slirp4netns's sandbox mounts would cover the router's own /tmp
        linux.mount("none", "/", flags=linux.MS_REC | linux.MS_SLAVE)
    _install_programs(plan, tree)


def _install_programs(plan: HostPlan, tree: Tree) -> None:
    is_own = tree.keeps_writes(programs.LOCAL_BIN)
    if is_own:
        programs.remove_wrappers()  # `install` would mistake them for the real programs
    programs.install(is_controller=plan.host.role == "controller", runs_pods=plan.runs_pods)
    if is_own and plan.runs_pods:
        programs.add_wrappers([Path(hostenvironment.PROGRAMS), *searchpath.folders()])


def _isolate(state: State, plan: HostPlan, groups: cgroups.Hierarchies, tree: Tree) -> None:
    """Move pid 1 into the host's cgroups, and then into its file tree."""
    cgroup = state.host_cgroup(plan.host.name)
    cgroup_layout = None
    if plan.own_cgroups and groups.roots:
        cgroup_layout = sysfs.read_cgroup_layout()
        cgroups.unshare_at(groups, cgroup)
    cgroups.join(groups, cgroup)
    cgroups.delegate(groups, cgroup)
    _mount_tree(state, plan, tree)
    if cgroup_layout is not None:
        sysfs.mount_cgroups(cgroup_layout)
    if plan.runs_pods:
        _hide_unified(groups)


def _make_node_paths() -> None:
    """Provide the paths that the kubelet, pod networks and proxies expect on a node.

    The host gets its own BPF file system, because programs pinned in the machine's would outlive the host.
    """
    with contextlib.suppress(OSError):
        Path("/lib/modules").mkdir(exist_ok=True)
    with contextlib.suppress(OSError):
        linux.mount("bpf", "/sys/fs/bpf", "bpf", linux.MS_NOSUID | linux.MS_NODEV, "mode=700")
    with contextlib.suppress(OSError):
        sysctls.cover_for_kubelet()


def _hide_unified(groups: cgroups.Hierarchies) -> None:
    """On a machine with both cgroup versions, hide v2 by mounting a named v1 hierarchy over it.

    crun refuses to run on such a machine if the unified hierarchy has any controller, even an unused one, and
    it tries to create its cgroups there. The cluster does not need cgroup v2 on such a machine.
    """
    named = next((root for root in groups.others if not _is_unified(root)), None)
    unified = next((root for root in groups.others if _is_unified(root)), None)
    if groups.version == 1 and named is not None and unified is not None:
        linux.bind(named, unified)


def _is_unified(root: Path) -> bool:
    return (root / "cgroup.controllers").exists()


def _close_all_but(keep: set[int]) -> None:
    limit = min(resource.getrlimit(resource.RLIMIT_NOFILE)[0], 1 << 16)
    previous = 2
    for descriptor in sorted(keep | {limit}):
        if descriptor > previous + 1:
            os.closerange(previous + 1, descriptor)
        previous = max(previous, descriptor)


def _raise_limits() -> None:
    """Raise the limit of open files for daemons and containers; the machine's default is often only 1,024."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < hard:
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 1 << 20), hard))


def _pid_one(
    state: State,
    plan: HostPlan,
    listener: socket.socket,
    report: int,
    groups: cgroups.Hierarchies,
    tree: Tree,
    lent: Sequence[int],
) -> int:
    """Run the host's pid 1 inside its namespaces. `lent` holds the machine's network namespace for iSCSI."""
    keep = {listener.fileno(), report, tree.table, tree.files.namespace, *lent}
    _close_all_but(keep | {sock.fileno() for sock in plan.sockets.values()})
    os.chdir("/")
    hostenvironment.adopt()
    _redirect(state.log(plan.host.name, "supervisor"))
    # Only root can mount NFS. In a user namespace, `..` would lead from this folder to the machine's files.
    machine_sysfs = None if rootless.inside() else os.open(sysfs.SYS, os.O_PATH)
    _isolate(state, plan, groups, tree)
    for descriptor in lent:
        storage.lend_initiator(descriptor)
    linux.sethostname(plan.host.name)
    proctitle.show([INIT, plan.host.name, str(state.root)])
    if plan.own_network:
        network.set_sysctls(network.HOST_SYSCTLS)
    _raise_limits()
    _redirect(Path("/var/log/supervisor.log"))  # reopen, as the first descriptor pins the machine's mounts
    os.write(report, b"ready\n")
    # The parent now connects the network and then sends "go". No daemon starts without a network.
    _wait_for_go(report)
    os.close(report)
    say(f"host {plan.host.name} is up")
    descriptors = {variable: sock.fileno() for variable, sock in plan.sockets.items()}
    Supervisor(
        plan.host.name,
        plan.units,
        listener,
        descriptors=descriptors,
        tree=tree,
        has_files=plan.has_services,
        variables=plan.unit_variables,
    ).run()
    if plan.own_network and machine_sysfs is not None:
        storage.leave_nfs(machine_sysfs)
    return 0


def _redirect(log_path: Path) -> None:
    """Redirect standard input from /dev/null, and standard output and error to the log.

    Executed programs use the file descriptors. Forked daemons also need new file objects, because the
    parent's `sys.stdout` and `sys.stderr` may have been replaced.
    """
    log = os.open(log_path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
    null = os.open("/dev/null", os.O_RDONLY)
    for source, target in ((null, 0), (log, 1), (log, 2)):
        os.dup2(source, target)
    os.close(log)
    os.close(null)
    sys.stdout = open(1, "w", buffering=1, closefd=False)  # noqa: SIM115 - lives as long as the process
    sys.stderr = open(2, "w", buffering=1, closefd=False)  # noqa: SIM115


def _wait_for_go(report: int) -> None:
    with socket.socket(fileno=os.dup(report)) as channel:
        channel.settimeout(START_TIMEOUT)
        if channel.recv(16) != b"go\n":
            raise HostError("the parent process aborted the start")


def _child(state: State, plan: HostPlan, report: int, groups: cgroups.Hierarchies) -> NoReturn:
    """Run the intermediate child process, which creates the namespaces, forks pid 1 and reports its pid."""
    code = 1
    try:
        os.setsid()
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGCHLD):
            signal.signal(number, signal.SIG_DFL)
        path = state.socket(plan.host.name)
        path.unlink(missing_ok=True)
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        listener.bind(os.fspath(path))
        path.chmod(0o600)
        os.chown(path, state.run.stat().st_uid, -1)  # the cluster's owner, who may not be root
        if plan.runs_pods:
            state.node_sockets.mkdir(exist_ok=True)
            (link := state.node_sockets / path.name).unlink(missing_ok=True)
            link.hardlink_to(path)
        shared = 0 if plan.own_network else linux.CLONE_NEWNET
        tree = Tree.of_machine()
        lent = [os.open("/proc/self/ns/net", os.O_RDONLY | os.O_CLOEXEC)] if plan.initiator else []
        linux.unshare(namespaces.HOST_NAMESPACES & ~shared)
        pid = os.fork()
        if pid == 0:
            # SO_PEERCRED reports the process that called listen(2), so pid 1 must call it.
            listener.listen(16)
            code = _pid_one(state, plan, listener, report, groups, tree, lent)
        else:
            os.write(report, f"pid {pid}\n".encode())
            code = 0
    except BaseException as error:
        traceback.print_exc()
        with contextlib.suppress(OSError):
            os.write(report, f"error {error}\n".encode())
    finally:
        os._exit(code)


@dataclass
class StartingHost:
    """A host that is starting, with the parent's end of the socket pair."""

    plan: HostPlan
    channel: socket.socket
    pid: int = 0

    def await_ready(self, deadline: float) -> int:
        """Wait until the host's namespaces and mounts are ready; return its pid 1. Raises HostError."""
        lines = b""
        while b"ready\n" not in lines or b"pid " not in lines:
            self.channel.settimeout(max(0.01, deadline - time.monotonic()))
            try:
                chunk = self.channel.recv(4096)
            except TimeoutError:
                raise HostError(
                    f"host {self.plan.host.name}: namespaces and mounts were not ready in time"
                ) from None
            lines += chunk
            if not chunk or b"error " in lines:
                reason = lines.rpartition(b"error ")[2].decode(errors="replace").strip()
                raise HostError(f"host {self.plan.host.name}: {reason or 'its first process died'}")
        self.pid = next(int(line[4:]) for line in lines.splitlines() if line.startswith(b"pid "))
        return self.pid

    def go(self) -> None:
        """Let the host start its units."""
        self.channel.sendall(b"go\n")
        self.channel.close()


def begin(state: State, plan: HostPlan, groups: cgroups.Hierarchies) -> StartingHost:
    """Fork the host's first process. The caller must be single-threaded and have imported the daemons."""
    sources.at_import()  # once for all hosts
    prepare(state, plan)
    cgroups.make(groups, state.host_cgroup(plan.host.name))
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM)
    sys.stdout.flush()
    sys.stderr.flush()
    pid = os.fork()
    if pid == 0:
        ours.close()
        _child(state, plan, theirs.detach(), groups)
    theirs.close()
    os.waitpid(pid, 0)
    return StartingHost(plan, ours)


def _with_machine_files(plan: HostPlan, topology: Topology, common: allowlist.View) -> HostPlan:
    """Add the shares, and the other files of the machine that this host sees. Raises ValueError."""
    needs = {*plan.needs, *named.for_host(topology, plan.host), *(storage.SETTINGS if plan.initiator else ())}
    view = common.following(needs | companions.of(needs))
    return replace(plan, shares={**plan.shares, **shares.for_host(topology, plan.host)}, view=view)


def start_hosts(
    state: State,
    topology: Topology,
    plans: Sequence[HostPlan],
    groups: cgroups.Hierarchies,
    *,
    on_up: Callable[[str], None] = lambda name: None,
    warn: Callable[[str], None],
) -> None:
    """Start all hosts in `plans` in parallel. Raises HostError or NetworkError."""
    common = allowlist.for_all_hosts().searching(is_rootless=rootless.inside())
    common = common.following(companions.of(common.followed))
    plans = [_with_machine_files(plan, topology, common) for plan in plans]
    for plan in plans:
        started.remember(state, topology, plan.host)
    starting = [begin(state, plan, groups) for plan in plans]
    cgroups.update_weights(groups)
    deadline, balancers = time.monotonic() + START_TIMEOUT, topology.network.load_balancers
    for one in starting:
        pid = one.await_ready(deadline)
        if one.plan.own_network:
            network.connect_host(state.router_netns, one.plan.host, topology.network, pid)
            exposed = one.plan.runs_pods and balancers is not None and balancers.is_loopback
            if exposed and (cause := network.guard_loopbacks(pid)):
                warn(f"warning: pods on {one.plan.host.name} may reach each other's loopback: {cause}")
    for one in starting:  # after all are connected, because a failed ARP lookup is only retried after 1 s
        one.go()
        on_up(one.plan.host.name)


def _wait_exit(descriptor: int, deadline: float) -> bool:
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(max(0.0, deadline - time.monotonic()) * 1000))


def stop_hosts(
    state: State, names: Iterable[str], *, grace: float = STOP_GRACE, at_once: bool = False
) -> list[str]:
    """Stop hosts in parallel, and return the names of those that were running.

    Each host's pid 1 gets SIGTERM, and SIGKILL after `grace` seconds, which kills all the host's processes.
    With `at_once`, it exits without giving its units time to stop.
    """
    descriptors: dict[str, int] = {}
    for name in names:
        try:
            pid = Control(name, state.socket(name)).pid()
            descriptors[name] = linux.open_process(pid)
            linux.signal_process(descriptors[name], signal.SIGQUIT if at_once else signal.SIGTERM)
        except HostDown, ProcessLookupError:
            continue
    deadline = time.monotonic() + grace
    for descriptor in descriptors.values():
        if not _wait_exit(descriptor, deadline):
            with contextlib.suppress(ProcessLookupError):
                linux.signal_process(descriptor, signal.SIGKILL)
            cgroups.thaw(cgroups.find(), state.cgroup)
    deadline = time.monotonic() + grace
    for name, descriptor in descriptors.items():
        if not _wait_exit(descriptor, deadline):
            raise HostError(f"host {name}: its init process is still running after SIGKILL")
        os.close(descriptor)
    return list(descriptors)
