"""`hardway up`: brings the whole cluster up, from nothing or from whatever a crash left.

Forking forces the order. A host's daemons are imported, then it is forked, and only after the last host does
this process open connections. Each step starts only what is missing, so `up` after a crash is the same `up`.
"""

from __future__ import annotations

import base64
import contextlib
import os
import socket
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from deploy import ROOT, addons, systemd
from deploy.access import probes, runtimes
from deploy.access.api import Api, APIError, Unreachable, tls_context
from deploy.access.control import Control, HostDown, Refused
from deploy.access.goals import Goal, Missed, Reporter, pursue
from deploy.access.readiness import deployment_lacking, node_lacking, refused
from deploy.addons import applying
from deploy.addons.folders import Folders
from deploy.bringup import doctor, held, podnetwork, renewal, updates, warm
from deploy.bringup.crashloop import Watch
from deploy.bringup.finding import render
from deploy.bringup.imagegoals import Building, ImageArchive, ImageGoal, ImageImport, Images, start_building
from deploy.bringup.launch import Launch
from deploy.hosts import network, staticpods
from deploy.hosts import start as hosts
from deploy.hosts.start import HostPlan
from deploy.images import kept, nodes
from deploy.outside import claim, router
from deploy.outside import plan as beside
from deploy.plan import configs, steps
from deploy.plan.state import State
from deploy.plan.steps import CLUSTER_DNS, CONTROL_PLANE, STEPS, STORE, WORKERS, Step
from deploy.plan.units import (
    METRICS_PORT,
    OUTSIDE_FD_VARIABLE,
    Unit,
    packages_of,
    static_units,
    unit_names,
    units_for,
)
from deploy.system import cgroups, kernel
from deploy.topology import API_PORT, Host, Topology
from pki import kubeconfig, layout
from pki.layout import Inventory

DEFAULT_TIMEOUT = 90.0
STATIC_PODS_TIMEOUT = 300.0
RENEWAL_TIMEOUT = 30.0
MERGE = "application/merge-patch+json"
METRICS = "30-metrics-server"  # this add-on has no pods
DNS_SERVICE = "Service of cluster DNS applied"  # before other Services, which could take its address
DNS_APPLIED = "add-on 20-cluster-dns applied"
DNS_READY = "cluster DNS ready"
# Nobody needs their pods to use the cluster. Beside those of cluster DNS, they would take CPU time from them.
AFTER_DNS = frozenset({"30-local-path", "40-webui"})


def default_timeout(topology: Topology) -> float:
    """Seconds to wait. Static pods need a larger image, and an interpreter for each daemon."""
    return STATIC_PODS_TIMEOUT if topology.has_static_pods else DEFAULT_TIMEOUT


class UpError(Exception):
    """The cluster cannot be brought up; the message says what is missing."""


@dataclass
class Raise:
    """One run of `up`, with all steps of `deploy.plan.steps` or some of them."""

    topology: Topology
    state: State
    report: Reporter
    timeout: float = DEFAULT_TIMEOUT
    steps: Sequence[Step] = STEPS
    groups: cgroups.Hierarchies = field(default_factory=cgroups.find)
    raised_at: str = ""
    dns_image: str = ""
    imports: dict[tuple[str, str], ImageGoal] = field(default_factory=dict)
    holds: bool = False  # clients of the API start once it answers

    def control(self, host: Host) -> Control:
        """The control connection to a host."""
        return Control(host.name, self.state.socket(host.name))

    def log(self, host: Host, unit: str) -> Path:
        """The log that says why a daemon does not work: its own, or the kubelet's for a static pod."""
        return self.state.log(host.name, unit if unit in unit_names(self.topology, host) else "kubelet")

    def root(self, host: Host) -> Path:
        """The file tree of a running host, as this process sees it. Raises HostDown."""
        return updates.root(self.state, host)

    # -- before anything is forked ------------------------------------------------------------------------

    def preflight(self, down: Sequence[Host]) -> None:
        """Check the machine first. Raises UpError, which names everything that is missing."""
        cluster_up = not any(host.role == "balancer" for host in down)
        findings = doctor.before_start(self.topology, self.state.root, cluster_up=cluster_up)
        fatal = [finding for finding in findings if not finding.ok and finding.fatal]
        if fatal:
            raise UpError("this machine cannot carry the lab yet:\n" + render(fatal))
        for finding in findings:
            if not finding.ok:
                self.report.step(f"warning: {finding.name}: {finding.detail} -> {finding.remedy}")

    def certificates(self) -> Inventory:
        """Make or renew the PKI."""
        parts = [step.makes for step in self.steps if step.makes is not None]
        inventory = layout.generate(self.state.root, self.topology.cluster_names(), parts=parts)
        count = len(layout.leaves(inventory.names)) + len(layout.AUTHORITIES)
        self.report.step(f"certificates: {count}, {len(inventory.changed)} files made or renewed")
        return inventory

    def files(
        self, host: Host, inventory: Inventory, machine: configs.Machine
    ) -> dict[str, tuple[bytes, int]]:
        """The files of a host: path -> (content, mode)."""
        rendered = configs.files_for(
            self.topology, host, machine, cgroup_root=self.state.host_cgroup(host.name)
        )
        files = {
            path: (text.encode(), configs.mode(path))
            for path, text in rendered.items()
            if steps.of_file(path) in self.steps
        }
        for path, source in inventory.host_files(host.name).items():
            if steps.of_file(path) in self.steps:
                files[path] = (source.read_bytes(), source.stat().st_mode & 0o777)
        return files

    def units(self, host: Host) -> tuple[Unit, ...]:
        """The units of a host."""
        units = units_for(self.topology, host, cgroup_root=self.state.host_cgroup(host.name))
        proxies = beside.proxy_environment(self.topology, os.environ)
        pulls = {"kubelet"} if self.topology.runtime == "embedded" else set()
        return tuple(
            replace(unit, environment={**proxies, **unit.environment})
            if unit.program is not None or unit.name in pulls
            else unit
            for unit in units
            if steps.of_unit(unit.name) in self.steps
        )

    def listen_outside(self) -> socket.socket:
        """The cluster's only listening socket in the machine's own network."""
        sock = socket.socket()
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            sock.bind(self.topology.outside)
        except OSError as error:
            address, port = self.topology.outside
            raise UpError(f"cannot listen on {address}:{port}: {error}") from error
        sock.listen(1024)
        return sock

    def plan(self, host: Host, inventory: Inventory, machine: configs.Machine) -> HostPlan:
        """Everything that `host` needs to start."""
        units = self.units(host)
        sockets: dict[str, socket.socket] = {}
        if host.role == "balancer":
            outside = self.listen_outside()
            sockets[OUTSIDE_FD_VARIABLE] = outside
            if addresses := self.topology.network.load_balancers:
                with contextlib.suppress(OSError):  # `preflight` has warned
                    sockets[claim.VARIABLE] = claim.claim(addresses)
            descriptor = outside.fileno()
            number = {OUTSIDE_FD_VARIABLE: str(descriptor)}
            units = tuple(
                replace(unit, environment={**unit.environment, **number}, inherits=(descriptor,))
                for unit in units
            )
        if self.holds:
            units = held.hold(units)
        return HostPlan(host=host, units=units, files=self.files(host, inventory, machine), sockets=sockets)

    def warm(self, units: Iterable[Unit]) -> None:
        """Import every daemon once, so that all processes forked from here share the memory."""
        started = time.monotonic()
        names = packages_of(units)
        for trouble in warm.import_daemons(names):
            self.report.step(f"warning: {trouble}")
        threads = doctor.thread_count()
        if threads != 1:
            raise UpError(
                f"importing the daemons started {threads - 1} threads: forking now would not be safe"
            )
        self.report.step(f"imported {len(names)} daemons in {time.monotonic() - started:.2f} s")

    # -- hosts --------------------------------------------------------------------------------------------

    def refuse_bare(self, up: Iterable[Host]) -> None:
        """Refuse to go on if a host was started for the labs and lacks units, or for another pod network.

        Raises UpError.

        A host of the labs has no imported daemons that it could fork. A host of an earlier version may lack
        a unit that is new. It gets it at its next start.
        """
        for host in up:
            has = self.control(host).call("status")["units"]
            if has and host.role == "controller" and ("kubelet" in has) is not self.topology.has_static_pods:
                runs = "pods" if "kubelet" in has else "units"
                raise UpError(
                    f"controlPlane: the cluster is up with {runs}, the topology asks for "
                    f"{self.topology.control_plane}: `hardway down` first (the state stays)"
                )
            lacking = [unit.name for unit in self.units(host) if unit.name not in has]
            if reason := podnetwork.lacking(self.topology.network, has):
                raise UpError(reason)
            services = self.root(host) / systemd.DIRECTORY.lstrip("/")
            if lacking and has and not any(services.glob("*.service")):
                self.report.step(
                    f"warning: {host.name} was started by an earlier version and has no {lacking[0]}: "
                    "`hardway down` and `hardway up` add it"
                )
            elif lacking:
                raise UpError(
                    f"{host.name} was raised for the labs and has no {lacking[0]} yet: go on with "
                    "`hardway lab`, or `hardway down` first (what was made by hand stays)"
                )

    def renew_certificates(self, up: Iterable[Host], inventory: Inventory, images: Images) -> None:
        """Give hosts that were already up their renewed certificates.

        The next host waits until this one works again, because most members of the store must always work.
        After RENEWAL_TIMEOUT it does not: if all certificates have expired, no host works alone.
        """
        for host in up:
            with contextlib.suppress(HostDown):
                files = inventory.host_files(host.name)
                static = static_units(self.topology, host)
                names = renewal.renew(self.control(host), self.root(host), self.units(host), files, static)
                if names:
                    self.report.step(f"{host.name}: new certificates for {', '.join(names)}")
                    goals = [goal for goal in self.goals(inventory, images) if not goal.acts]
                    own = [goal for goal in goals if goal.name.startswith(f"{host.name}: ")]
                    pursue(own, timeout=RENEWAL_TIMEOUT, on_reached=lambda goal: None)

    def start_stopped_units(self, up: Iterable[Host]) -> None:
        """Start the stopped units of hosts that were already up."""
        for host in up:
            with contextlib.suppress(HostDown, Refused):
                control = self.control(host)
                for name, unit in control.call("status")["units"].items():
                    if unit["state"] == "stopped" or held.is_held(unit):
                        control.call("start", unit=name)
                        self.report.step(f"{host.name}: {name} started again")

    def raise_hosts(self, down: Sequence[Host], inventory: Inventory) -> None:
        """Fork the hosts that are not up, and create the network that they share."""
        self.state.run.mkdir(parents=True, exist_ok=True)
        self.state.run.chmod(0o700)
        if network.open_router(self.state.router_netns, self.topology.network):
            self.report.step("lab network: bridge and router")
        runtimes.remember(self.state, self.topology)
        for host in down:
            podnetwork.drop_outdated(self.state.host(host.name), self.topology.network)
        machine = doctor.machine()
        plans = [self.plan(host, inventory, machine) for host in down]
        for host in self.topology.by_role("controller"):
            if host in down:
                staticpods.prepare(self.state.host(host.name), self.manifests(host))
        if not router.control(self.state).is_up():
            router.lead_out(self.state, self.topology)
            plans.append(router.planned(self.state, self.topology, os.environ))
        names: list[str] = []
        try:
            hosts.raise_hosts(self.state, self.topology, plans, self.groups, on_up=names.append)
        finally:
            for plan in plans:
                for sock in plan.sockets.values():
                    sock.close()
        self.report.step(f"hosts up: {', '.join(names)}")

    # -- goals --------------------------------------------------------------------------------------------

    def goals(self, inventory: Inventory, images: Images) -> Iterator[Goal]:
        """The goals of all steps, in their order. Together they make the cluster usable."""
        goals = [goal for step in self.steps for goal in self.goals_of(step, inventory, images)]
        yield from goals
        if self.holds:
            names, controls = (
                [goal.name for goal in goals],
                map(self.control, self.topology.by_role("controller")),
            )
            yield held.goal(held.STANDBY, controls, after=self.api_answers, prefers=names)

    def goals_of(self, step: Step, inventory: Inventory, images: Images) -> Iterator[Goal]:
        """The goals of one step."""
        if step is STORE:
            yield from self._store_goals()
        if step not in (CONTROL_PLANE, WORKERS, CLUSTER_DNS):
            return
        api = Api.from_kubeconfig(inventory.admin_kubeconfig)
        if step is CONTROL_PLANE:
            yield from self._control_plane_goals(api, inventory)
        elif step is WORKERS:
            for host in self.topology.nodes:
                yield from self._node_goals(api, host, self.image_goal(host, images.basic))
                if host.role == "controller":
                    yield from self._static_pod_goals(api, host, images)
        else:
            yield from self._dns_goals(api, images.dns)

    def _store_goals(self) -> Iterator[Goal]:
        for host in self.topology.by_role("controller"):
            namespace = f"/proc/{self.control(host).pid()}/ns/net"
            healthy = partial(probes.etcd_lacking, namespace)
            logs = (self.log(host, "etcdlite"),)
            yield Goal(f"{host.name}: etcd member healthy", healthy, logs, early=True)

    def _control_plane_goals(self, api: Api, inventory: Inventory) -> Iterator[Goal]:
        context = tls_context(kubeconfig.load(inventory.admin_kubeconfig))
        for host in self.topology.by_role("controller"):
            router = self.state.router_netns
            ready = partial(probes.lacking, router, host.address, API_PORT, "/readyz", context)
            logs = (self.log(host, "apiserver"),)
            after = f"{host.name}: etcd member healthy"
            yield Goal(f"{host.name}: apiserver ready", ready, logs, early=True, after=after)
        balancer = self.topology.by_role("balancer")[0]
        front = partial(refused, partial(api.get, "/readyz"))
        haproxy = (self.state.log(balancer.name, "haproxy"),)
        if self.holds:
            servers = [f"{host.name}: apiserver ready" for host in self.topology.by_role("controller")]
            yield held.goal(held.BALANCER, [self.control(balancer)], prefers=servers)
        yield Goal(self.api_answers, front, haproxy, after=held.BALANCER.name)
        needed = [self.topology.by_role("controller")[0], *self.topology.by_role("worker")]
        if self.holds:
            yield held.goal(held.CORE, map(self.control, needed), after=self.api_answers)
        for name in CONTROL_PLANE.addons:
            apply = partial(self.apply_addon, api, name, [])
            yield Goal(f"add-on {name} applied", apply, acts=True, after=self.api_answers)
        if self.holds:  # a client that lacks its role would wait for seconds
            roles = [f"add-on {name} applied" for name in (*CONTROL_PLANE.addons, METRICS)]
            yield held.goal(held.WITH_ROLES, map(self.control, needed), after=self.api_answers, prefers=roles)

    @property
    def api_answers(self) -> str:
        """The name of the goal on which most others depend."""
        return f"API answers on {self.topology.outside_server}"

    def _dns_goals(self, api: Api, image: Building) -> Iterator[Goal]:
        imports = [self.image_goal(host, image) for host in self.topology.nodes]
        for probe in imports:
            name = f"{probe.host.name}: {image.name} imported"
            yield Goal(name, probe, probe.logs, acts=True, early=True)
        folders = Folders(self.topology, self.state)
        usable = tuple(f"{host.name}: node Ready" for host in self.topology.nodes)
        for name in CLUSTER_DNS.addons:
            if folders.is_removed(name):
                continue
            apply = partial(self.apply_addon, api, name, [] if name == METRICS else imports)
            after = DNS_READY if name in AFTER_DNS else DNS_SERVICE
            goal = Goal(f"add-on {name} applied", apply, acts=True, after=after)
            # Otherwise all pods of cluster DNS would go to the node that is ready first.
            spreads = goal.name == DNS_APPLIED and len(usable) > 1
            yield replace(goal, prefers=usable) if spreads else goal
            if goal.name == DNS_APPLIED:
                service = partial(refused, partial(applying.settle_services, api, self.addon(name)))
                yield Goal(DNS_SERVICE, service, acts=True, after=self.api_answers)
        logs = tuple(
            self.log(host, unit)
            for host in self.topology.by_role("controller")
            for unit in ("controllers", "scheduler")
        )
        ready = partial(deployment_lacking, api, "kube-system", "clusterdns")
        yield Goal(DNS_READY, ready, logs, after=DNS_APPLIED)
        for host in self.topology.nodes:
            # Ask through this host's kube-proxy: the Deployment's status may be older than a crash.
            network_plan = self.topology.network
            name = f"kubernetes.default.svc.{network_plan.cluster_domain}"
            namespace = f"/proc/{self.control(host).pid()}/ns/net"
            answers = partial(probes.dns_lacking, namespace, network_plan.cluster_dns, name)
            kubeproxy = (self.state.log(host.name, "kubeproxy"),)
            yield Goal(f"{host.name}: cluster DNS answers", answers, kubeproxy, after=DNS_READY)

    def image_goal(self, host: Host, building: Building) -> ImageGoal:
        """The goal that brings images to a node. Several other goals can wait for the same one.

        containerd imports them; the embedded runtime reads the archives itself.
        """
        kind = ImageArchive if self.topology.runtime == "embedded" else ImageImport
        return self.imports.setdefault((host.name, building.name), kind(self, host, building))

    def manifests(self, host: Host) -> dict[str, tuple[bytes, int]]:
        """The manifests of the host's static pods. Empty if it has none."""
        return staticpods.manifests(self.topology, host, self.dns_image, doctor.machine())

    def _static_pod_goals(self, api: Api, host: Host, images: Images) -> Iterator[Goal]:
        needed = [self.image_goal(host, building) for building in (images.basic, images.dns)]
        written = partial(self.write_manifests, host, needed)
        yield Goal(f"{host.name}: manifests of the control plane written", written, acts=True, early=True)
        labels = {"metadata": {"labels": staticpods.NODE_LABELS}}
        label = partial(api.request, "PATCH", f"/api/v1/nodes/{host.name}", labels, MERGE)
        yield Goal(f"{host.name}: labelled as control plane", partial(refused, label), acts=True)

    def write_manifests(self, host: Host, needed: Sequence[ImageGoal]) -> str | None:
        """Write the host's missing manifests once it has their images.

        A pod that starts without its image waits ten seconds before the next try.
        """
        if not all(one.done for one in needed):
            return "its images are not imported yet"
        try:
            staticpods.write_missing(self.root(host), self.manifests(host))
        except (HostDown, OSError) as error:
            return str(error)
        return None

    def _node_goals(self, api: Api, host: Host, basic: ImageGoal) -> Iterator[Goal]:
        kubelet = self.state.log(host.name, "kubelet")
        name = f"{host.name}: {basic.building.name} imported"
        yield Goal(name, basic, basic.logs, acts=True, early=True)
        if self.topology.runtime != "embedded" and any(self.state.images.glob(kept.PATTERN)):
            loaded = nodes.Catch(self.control(host), self.state.images, lambda: basic.done)
            yield Goal(f"{host.name}: loaded images imported", loaded, basic.logs, acts=True)
        after = self.api_answers
        if host.pod_cidr is None:
            configured = partial(self.configure_pods, api, host)
            name = f"{host.name}: pods' network configured"
            # All nodes get their CIDRs at about the same time. Until then, one probe is load enough.
            first = f"{self.topology.nodes[0].name}: pods' network configured"
            prefers = () if name == first else (first,)
            yield Goal(name, configured, (kubelet,), acts=True, after=after, prefers=prefers)
            after = name
        ready = partial(node_lacking, api, host.name, self.raised_at)
        yield Goal(f"{host.name}: node Ready", ready, (kubelet, *basic.logs), after=after)

    def configure_pods(self, api: Api, host: Host) -> str | None:
        """Write the node's CNI configuration once the controller-manager has assigned its pod CIDR.

        An operator of the hard way does this by hand. The file stays on the host.
        """
        try:
            cidr = api.get(f"/api/v1/nodes/{host.name}").get("spec", {}).get("podCIDR")
            if not cidr:
                return "the node has no podCIDR yet"
            root = self.root(host)
            routed = not kernel.filters_bridges()
            text = configs.cni_conflist(cidr, self.topology.network.pod_mtu, routed=routed).encode()
            hosts.write_files(root, {configs.CNI_CONF: (text, configs.mode(configs.CNI_CONF))})
        except (Unreachable, APIError, HostDown, OSError) as error:
            return str(error)
        return None

    def apply_addon(self, api: Api, name: str, needed: Sequence[ImageGoal]) -> str | None:
        """Apply one add-on once its images are imported, and give it to the add-on managers.

        A pod that starts without its image waits ten seconds before the next try.
        """
        if not all(one.done for one in needed):
            return "its image is not imported yet"
        if lacking := refused(lambda: applying.settle(api, self.addon(name))):
            return lacking
        manifest = addons.render(name, self.addon_values())
        Folders(self.topology, self.state).write(f"{name}.yaml", manifest.encode())
        return None

    def addon(self, name: str) -> list[dict[str, Any]]:
        """The objects of an add-on, with the values of this cluster."""
        return addons.load(name, self.addon_values())

    def addon_values(self) -> dict[str, str]:
        """The values of this cluster for the manifests of add-ons."""
        authority = (self.state.root / "pki" / "ca.pem").read_bytes()  # of the metrics-servers, too
        return {
            "CLUSTER_DNS": self.topology.network.cluster_dns,
            "CLUSTER_DOMAIN": self.topology.network.cluster_domain,
            "DNS_IMAGE": self.dns_image,
            "METRICS_PORT": str(METRICS_PORT),
            "CLUSTER_CA": base64.b64encode(authority).decode(),
        }

    def run(self) -> Sequence[Missed]:
        """Bring the cluster up and return the goals that were missed. Raises UpError, CannotStart, and
        errors of the parts.
        """
        down = [host for host in self.topology.hosts if not self.control(host).is_up()]
        self.refuse_bare(host for host in self.topology.hosts if host not in down)
        self.preflight(down)
        self.state.make()
        inventory = self.certificates()
        images = self.build_images()
        if any(self.topology.runs_pods(host) for host in down):
            self.raised_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        up = [host for host in self.topology.hosts if host not in down]
        self.holds = not self.topology.has_static_pods and not any(host.role == "controller" for host in up)
        if router.end_if_changed(self.state, self.topology):
            updates.of_the_way_out(self.topology, self.state, up)
        updates.of_registries(self.topology, self.state, up)
        if self.topology.runtime == "embedded" and not any(self.topology.runs_pods(host) for host in up):
            kept.tidy(self.state.root)
        Folders(self.topology, self.state).spread()
        if router.control(self.state).is_up() and any(
            name.startswith("admin.") for name in inventory.changed
        ):
            renewal.restart(router.control(self.state), ["gateway"])  # it has the administrator's certificate
        Launch(self, inventory, images).start(down)
        updates.of_hosts(self.topology, self.state, up)
        self.start_stopped_units(up)
        self.renew_certificates(up, inventory, images)
        goals = list(self.goals(inventory, images))
        controls = [*map(self.control, self.topology.hosts), router.control(self.state)]
        watch = Watch(self.state, controls, self.report.step)
        try:
            if not (missed := self.pursue(goals, (watch.check, images.check))):
                watch.settle()
            return missed
        finally:
            for building in (images.basic, images.dns):
                building.work.abandon()

    def pursue(self, goals: Sequence[Goal], checks: Sequence[Callable[[], None]] = ()) -> Sequence[Missed]:
        """Pursue all goals, and return those that were missed.

        Static pods start late. Until then each request to the API takes seconds to fail, which would delay
        the images that they need. So goals that need no API come first.
        """
        deadline = time.monotonic() + self.timeout
        parts = [goals]
        if self.topology.has_static_pods:
            parts = [[goal for goal in goals if goal.early is early] for early in (True, False)]
        for part in parts:
            left = deadline - time.monotonic()
            missed = pursue(
                part, timeout=left, on_reached=lambda goal: self.report.step(goal.name), checks=checks
            )
            if missed:
                return missed
        return ()

    def build_images(self) -> Images:
        """Start building the archives that are absent."""
        images = start_building(self.state.images, ROOT, all_daemons=self.topology.has_static_pods)
        self.dns_image = images.dns.archive.references[0]
        return images
