"""Starts the bare hosts that are down, and waits until they have booted."""

from __future__ import annotations

import contextlib
import os
import platform
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from cryptography.hazmat.primitives import serialization

from componentbase import version
from deploy.access.control import HostDown
from deploy.access.goals import tail
from deploy.bare import access, aptkey, downloads, egress, installed, isolation, layout, selftest
from deploy.bare.access import BareHost
from deploy.bringup import doctor
from deploy.bringup.finding import render
from deploy.bringup.start import UpError
from deploy.gateway import router
from deploy.gateway.egress import settled
from deploy.gateway.plan import proxy_environment
from deploy.hosts import network
from deploy.hosts import start as hosts
from deploy.hosts.start import HostPlan
from deploy.hosts.tree import Bind
from deploy.plan import folder, versions
from deploy.plan.state import State
from deploy.plan.units import OUTSIDE_FD_VARIABLE, Unit
from deploy.system import cgroups, debs, kernel, packages
from deploy.topology import Host, Topology
from pki import ca
from pki.clock import utc_now
from pki.profile import Profile, Usage

BOOT_TIMEOUT = 120.0
FAILURES = 3  # after this many consecutive failures, a host is considered unable to boot
COPY_TIMEOUT = 600.0
FREE_PERCENT = 16  # the kubelet's default for imagefs.available, plus room for what the hosts will write


def run(
    state: State,
    programs: Sequence[Path],
    say: Callable[[str], None],
    *,
    needs_kubeadm: bool = False,
    release: str = "",
    before_boot: Callable[[], None] = lambda: None,
) -> None:
    """Check the machine, prepare the downloads, and boot the bare hosts that are down.

    `release` changes the version of Kubernetes that the hosts' services run, unless a package or an image
    names another. The caller must hold the lock and be single-threaded. Raises UpError, HostError,
    NetworkError or ValueError.
    """
    release = release or versions.kept(state.root)
    is_running = any(BareHost(state, host.name).control.is_up() for host in layout.HOSTS)
    versions.check(state.root, release, is_running=is_running)
    given = downloads.find(programs) if programs else None
    described, closed = settled(installed.topology_of(state))
    if closed:
        say(f"no egress, since {closed}")
    trees = _preflight(state, described, say)
    state.make()
    if warning := check_disk_space(state):
        say(warning)
    shared = state.root / layout.SHARED
    shared.mkdir(exist_ok=True)
    (shared / "format").write_text(layout.FORMAT)
    _make_keys(shared / "keys")
    _set_version(state, release)
    restrict_oom = doctor.machine().restrict_oom
    chosen = downloads.offer(
        shared / "downloads", given, restrict_oom=restrict_oom, needs_kubeadm=needs_kubeadm, release=release
    )
    say(f"programs in {layout.DOWNLOADS}: " + (f"your {', '.join(chosen)}; else ours" if chosen else "ours"))
    before_boot()  # the machine has passed its checks, and all programs are available
    _boot(state, described, trees, say)


def _boot(state: State, described: Topology, trees: Mapping[str, Path], say: Callable[[str], None]) -> None:
    state.run.mkdir(mode=0o700, parents=True, exist_ok=True)
    network.open_router(state.router_netns, described.network)
    down = [host for host in layout.HOSTS if not BareHost(state, host.name).control.is_up()]
    plans = egress.prepare(state, described, state.root / layout.SHARED / "keys")
    with contextlib.ExitStack() as sockets:
        plans += _registry_plans(state, described, sockets, say)
        plans += [_plan(state, host, trees) for host in down]
        hosts.start_hosts(state, described, plans, cgroups.find(), warn=say)
    deadline = time.monotonic() + BOOT_TIMEOUT
    for host in described.hosts:
        _wait(BareHost(state, host.name), deadline)
    jumpbox = BareHost(state, layout.JUMPBOX.name)
    warnings = [*selftest.missing_controllers(jumpbox), *selftest.failed_programs(jumpbox)]
    for host in down:
        warnings += selftest.failed_services(BareHost(state, host.name))
    for warning in warnings:
        say(warning)


def check_disk_space(state: State) -> str:
    """Return a warning if the disk that holds the hosts' state is nearly full, or ""."""
    disk = shutil.disk_usage(state.root)
    return disk_warning(disk.free, disk.total)


def disk_warning(free: int, total: int) -> str:
    """Return a warning if free disk space is low enough to trigger the kubelet's default eviction, or ""."""
    if free * 100 >= FREE_PERCENT * total:
        return ""
    return (
        f"warning: only {free * 100 // total} % of the disk is free. A kubelet may report DiskPressure, and "
        "then refuse to run pods. docs/bare.md lists the flags that prevent this."
    )


def _preflight(state: State, described: Topology, say: Callable[[str], None]) -> dict[str, Path]:
    """Check the machine and unpack the missing packages. Returns their folders, keyed by path on a host."""
    if platform.machine() not in isolation.PROCESSORS:
        raise UpError(f"bare hosts need one of {', '.join(isolation.PROCESSORS)}, not {platform.machine()}")
    results = doctor.examine(described, state.root, cluster_up=True)
    if fatal := [result for result in results if not result.ok and result.fatal]:
        raise UpError("this machine cannot run bare hosts yet:\n" + render(fatal))
    kernel.load_bridge_filter()
    try:
        trees = {name: debs.unpacked(name) for name in packages.absent_for_bare_hosts()}
    except debs.DebError as error:
        raise UpError(f"bare hosts need the {error}") from error
    for name in packages.absent_tools_for_bare_hosts():
        try:
            trees[name] = debs.unpacked(name)
        except debs.DebError as error:
            say(f"the hosts do not have the {error}")
    return {str(layout.PACKAGES / name): tree for name, tree in trees.items() if tree != Path("/")}


def _make_keys(keys: Path) -> None:
    """Create the registry's CA, certificate and apt key, and the jumpbox's SSH key, unless they exist."""
    keys.mkdir(mode=0o700, exist_ok=True)
    now = utc_now()
    profile = Profile(common_name="registry", dns=layout.SERVED_NAMES, usages=frozenset({Usage.SERVER}))
    ca.ensure_leaf(keys, "registry", profile, ca.ensure_authority(keys, "ca", "bare hosts", now=now), now=now)
    public = ca.ensure_key(keys / "ssh-key.pem").public_key()
    line = public.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH)
    (keys / "ssh.pub").write_bytes(line + b" agent@jumpbox\n")
    aptkey.ensure(keys)


def _set_version(state: State, release: str) -> None:
    """Give all services the version, because the programs that a reader has installed do not name one."""
    folder.record_version(state.root, release)
    drop_in = f"[Manager]\nDefaultEnvironment={version.VARIABLE}={release}\n"
    (state.root / layout.SHARED / "keys" / layout.VERSION_DROP_IN).write_text(drop_in)


def _shared_mounts(state: State) -> dict[str, Path]:
    return {str(layout.KEYS): state.root / layout.SHARED / "keys"}


def _plan(state: State, host: Host, trees: Mapping[str, Path]) -> HostPlan:
    program, *arguments = access.python("deploy.bare.boot")
    unit = Unit(name="boot", program=program, arguments=(*arguments, layout.cgroup(state, host.name)))
    (own := state.host(host.name) / "own").mkdir(parents=True, exist_ok=True)
    shows = {**_shared_mounts(state), str(layout.OWN): own, **trees}
    # Each boot creates a new cgroup namespace for systemd.
    return HostPlan(host=host, units=(unit,), files={}, shows=shows, own_cgroups=False)


def _registry_plans(
    state: State, described: Topology, opened: contextlib.ExitStack, say: Callable[[str], None]
) -> list[HostPlan]:
    """Plan the start of the `registry` host, unless it is already running with the same egress setting."""
    started_with, wanted = state.run / "egress", described.network.outside
    is_current = started_with.exists() and started_with.read_text() == wanted
    if is_current and BareHost(state, layout.REGISTRY.name).control.is_up():
        return []
    hosts.stop_hosts(state, [layout.REGISTRY.name])
    started_with.write_text(wanted)
    sockets = {}
    try:
        sockets[OUTSIDE_FD_VARIABLE] = opened.enter_context(socket.create_server(described.outside))
    except OSError as error:
        say(f"warning: the API will be reachable from the hosts, but not from this machine: {error.strerror}")
    program, *arguments = access.python("deploy.bare.registry")
    descriptors = {variable: str(sock.fileno()) for variable, sock in sockets.items()}
    unit = Unit(
        name="registry",
        program=program,
        arguments=(*arguments, *(["--egress"] if described.network.is_open else [])),
        environment={**proxy_environment(described, os.environ), **descriptors},
        inherits=tuple(sock.fileno() for sock in sockets.values()),
    )
    files = {str(router.RESOLV_CONF): (f"nameserver {described.network.router.ip}\n".encode(), 0o644)}
    shows, needs = _shared_mounts(state), router.package_files()
    shares = {str(layout.STATE / "hosts"): Bind(state.root / "hosts", writable=False)}
    return [
        HostPlan(
            host=layout.REGISTRY,
            units=(unit,),
            files=files,
            sockets=sockets,
            shows=shows,
            shares=shares,
            needs=needs,
        )
    ]


def _is_ready(host: BareHost) -> bool:
    """Return True if the host has booted far enough for a login.

    The user's own units are ignored, because one may hang and the user must be able to log in to fix it.
    """
    with contextlib.suppress(HostDown, OSError, subprocess.TimeoutExpired):
        if host.host == layout.REGISTRY.name:
            host.dial(443, 1.0, layout.REGISTRY.address).close()
            return True
        jobs = host.run(["systemctl", "list-jobs", "--no-legend", "ssh*.service", "dbus.service"])
        return jobs.returncode == 0 and not jobs.stdout.strip()
    return False


def _wait(host: BareHost, deadline: float) -> None:
    while not _is_ready(host):
        (unit,) = host.control.units().values()
        if unit.failures >= FAILURES or time.monotonic() > deadline:
            log = host.state.log(host.host, unit.name)
            raise UpError(
                "\n    ".join([f"{host.host} failed to boot. Last lines of {log}:", *tail(log, 10)])
            )
        time.sleep(0.2)


def copy_in(host: BareHost, source: Path) -> None:
    """Copy a file or folder from the machine into the host's /root, keeping existing files.

    Raises UpError.
    """
    pack = ["tar", "--create", f"--directory={source.parent}", "--no-unquote", f"./{source.name}"]
    unpack = host.command(["tar", "--extract", "--no-same-owner", "--skip-old-files"])
    with subprocess.Popen(pack, stdout=subprocess.PIPE) as packing:
        try:
            code = subprocess.call(unpack, stdin=packing.stdout, timeout=COPY_TIMEOUT)
        except subprocess.TimeoutExpired:
            code = 1
    if code or packing.returncode:
        raise UpError(f"--copy: {source} was not copied completely")
