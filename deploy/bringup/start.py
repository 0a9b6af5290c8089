"""Starts the hosts in a plan that are not running.

Forking dictates the order. A host's daemons are imported before the host is forked, and this process may open
connections only after the last fork.
"""

from __future__ import annotations

import contextlib
import os
import socket
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from controllers.localpath.plan import SHARED_DIRECTORY
from deploy import ExpectedError
from deploy.access import runtimes
from deploy.access.goals import Reporter
from deploy.addons import leftout
from deploy.bringup import apiclients, applied, doctor, loadedimages, podnetwork, preload
from deploy.bringup.finding import render
from deploy.bringup.plan import Plan
from deploy.gateway import claim, router
from deploy.gateway import plan as beside
from deploy.hosts import network, staticpods
from deploy.hosts import start as hosts
from deploy.hosts.start import HostPlan
from deploy.images import stock
from deploy.plan import configs, losses, sizes
from deploy.plan.units import OUTSIDE_FD_VARIABLE, Unit, packages_of
from deploy.system import cgroups, namespaces
from deploy.system.background import Background
from deploy.topology import Host, changes

CONTAINERD = "var-lib/containerd"  # containerd's images, relative to a host's state folder


class UpError(ExpectedError):
    """The cluster cannot be brought up; the message says what is missing."""


@dataclass
class Start:
    """Starts a cluster's stopped hosts.

    If `holds` is true, their API clients wait to be released. If `imports_first` is true, their kubelets stay
    stopped, and the caller starts them as `loadedimages` describes.
    """

    plan: Plan
    report: Reporter
    holds: bool = False
    imports_first: bool = False

    def preflight(self, down: Sequence[Host]) -> None:
        """Run the preflight checks. Raises UpError, which lists everything that is missing."""
        sizes.refuse_too_many(self.plan.topology, applied.load(self.plan.state.root))
        if self.plan.topology.runtime == "embedded" and not self.plan.topology.network.has_pod_network:
            raise UpError(
                "network.podNetwork: none needs containerd: the embedded runtime does not call CNI plugins"
            )
        self._check_data()
        cluster_up = not any(host.role == "balancer" for host in down)
        results = doctor.before_start(self.plan.topology, self.plan.state.root, cluster_up=cluster_up)
        fatal = [result for result in results if not result.ok and result.fatal]
        if fatal:
            raise UpError("this machine cannot run the cluster yet:\n" + render(fatal))
        for result in results:
            if not result.ok:
                self.report.step(f"warning: {result.topic}: {result} -> {result.fix}")

    def _check_data(self) -> None:
        root = self.plan.state.root
        losses.check_members(root, [host.name for host in self.plan.topology.by_role("controller")])
        before = applied.load(root) if losses.has_members(root) else None
        if before and (refused := changes.refused(before, self.plan.topology)):
            raise UpError("\n         ".join(map(str, refused)))
        if losses.etcd_is_gone(root):
            self.report.step("warning: no controller has etcd's data any more, so the cluster starts empty")

    def run(self, down: Sequence[Host]) -> None:
        """Start the controllers and the balancer, then the workers. The router starts with the first group.

        etcd elects its leader while the workers' daemons are being imported. Raises HostError, NetworkError,
        UpError.
        """
        workers = [host for host in down if host.role == "worker"]
        new = [host for host in down if host.role != "balancer" and hosts.is_new(self.plan.state, host)]
        preparation = Background("preparing the new hosts", partial(self._prepare, new))
        try:
            if new:
                preparation.start()
            self._group([host for host in down if host not in workers], preparation)
            self._group(workers, preparation)
        finally:
            preparation.abandon()
        if not self.plan.includes(leftout.METRICS):
            self.plan.stop_metrics()

    def _prepare(self, new: Sequence[Host]) -> None:
        """Write the files of new hosts in advance, on a second core while the daemons are being imported.

        The start of a host completes whatever is missing, and reports the errors.
        """
        machine = doctor.machine()
        for host in new:
            hosts.prepare(self.plan.state, self.host_plan(host, machine))
            self._give_images(host)

    def _give_images(self, host: Host) -> None:
        images = self.plan.state.host(host.name) / CONTAINERD
        if host.has_role("worker") and self.plan.topology.runtime != "embedded" and not images.exists():
            stock.give(self.plan.daemons_image, images)

    def _group(self, group: Sequence[Host], preparation: Background) -> None:
        has_router = router.control(self.plan.state).is_up()
        gateway = () if has_router else beside.units(self.plan.topology, os.environ)
        if group or gateway:
            self.import_daemons([*(unit for host in group for unit in self.plan.units(host)), *gateway])
            preparation.lacking(stock.TIMEOUT)
            preparation.abandon()
            for host in group:
                self._give_images(host)
            self.fork(group)

    def import_daemons(self, units: Iterable[Unit]) -> None:
        """Import every daemon once, so that all processes forked from here share the memory."""
        started = time.monotonic()
        names = packages_of(units)
        if self.report.brief:
            self.report.detail(f"importing {len(names)} daemons ...")
        for problem in preload.import_daemons(names, tracing=self.plan.topology.tracing):
            self.report.step(f"warning: {problem}")
        threads = doctor.thread_count()
        if threads != 1:
            raise UpError(
                f"importing the daemons started {threads - 1} threads: forking now would not be safe"
            )
        self.report.detail(f"imported {len(names)} daemons in {time.monotonic() - started:.2f} s")

    def fork(self, down: Sequence[Host]) -> None:
        """Fork these hosts, and create the network that they share."""
        topology, state = self.plan.topology, self.plan.state
        state.run.mkdir(parents=True, exist_ok=True)
        state.run.chmod(0o700)
        if network.open_router(state.router_netns, topology.network):
            self.report.detail("cluster network: bridge and router")
        runtimes.remember(state, topology)
        for host in down:
            podnetwork.drop_outdated(state.host(host.name), topology.network)
        machine = doctor.machine()
        plans = [self.host_plan(host, machine) for host in down]
        for host in down:
            if host.role == "controller":
                staticpods.prepare(state.host(host.name), self.plan.manifests(host))
        if not router.control(state).is_up():
            router.start_egress(state, topology)
            plans.append(router.planned(state, topology, os.environ))
        names: list[str] = []
        try:
            hosts.start_hosts(
                state, topology, plans, cgroups.find(), on_up=names.append, warn=self.report.step
            )
        finally:
            for plan in plans:
                for sock in plan.sockets.values():
                    sock.close()
        self.report.step(f"hosts up: {', '.join(names)}")

    def host_plan(self, host: Host, machine: configs.Machine) -> HostPlan:
        """Assemble the units, files and sockets that `host` needs to start."""
        units = self.plan.units(host)
        sockets: dict[str, socket.socket] = {}
        if host.role == "balancer":
            outside = self._listen_outside()
            sockets[OUTSIDE_FD_VARIABLE] = outside
            if addresses := self.plan.topology.network.load_balancers:
                with contextlib.suppress(OSError):  # `preflight` has already warned about this
                    sockets[claim.VARIABLE] = claim.claim(addresses)
            descriptor = outside.fileno()
            number = {OUTSIDE_FD_VARIABLE: str(descriptor)}
            units = tuple(
                replace(unit, environment={**unit.environment, **number}, inherits=(descriptor,))
                for unit in units
            )
        if self.holds:
            units = apiclients.hold(units)
        if self.imports_first:
            units = loadedimages.without_kubelet(units)
        topology, files = self.plan.topology, self.plan.files(host, machine)
        initiator = topology.network.lends_initiator and topology.runs_pods(host)
        is_replaced = any(share.at == SHARED_DIRECTORY for share in topology.shares_of(host))
        needs_volumes = topology.runs_pods(host) and not is_replaced
        shows = {SHARED_DIRECTORY: self.plan.state.shared_volumes} if needs_volumes else {}
        for folder in shows.values():
            folder.mkdir(parents=True, exist_ok=True)
        return HostPlan(
            host=host, units=units, files=files, sockets=sockets, initiator=initiator, shows=shows
        )

    def _listen_outside(self) -> socket.socket:
        """Open the API's listening socket, the cluster's only socket in the machine's network namespace."""
        address, port = self.plan.topology.outside
        try:
            sock = namespaces.bound(socket.socket(), address, port, reuse=True)
        except OSError as error:
            raise UpError(f"cannot listen on {address}:{port}: {error}") from error
        sock.listen(1024)
        return sock
