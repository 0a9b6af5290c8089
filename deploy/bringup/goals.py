"""The goals that `up` must reach, step by step, to turn running hosts into a usable cluster.

Some goals only check a condition. Others (`Goal.acts`) also do what an operator would do by hand in
Kubernetes the Hard Way.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial

from apimachinery import yamldoc
from apimachinery.objects import format_micro_time
from deploy.access import probes
from deploy.access.api import Api, APIError, Unreachable
from deploy.access.control import HostDown
from deploy.access.goals import Goal
from deploy.access.readiness import deployment_problem, node_problem, refused
from deploy.addons import apply, leftout, table
from deploy.addons.folders import Folders, content
from deploy.addons.table import AddOn
from deploy.addons.webhooks import Writer
from deploy.bringup import apiclients, clusterinfo, doctor, loadedimages, nodelabels
from deploy.bringup.dualstack import pod_ranges
from deploy.bringup.imagegoals import Building, ImageArchive, ImageGoal, ImageImport, Images
from deploy.bringup.plan import Plan
from deploy.gateway import urls
from deploy.hosts import staticpods
from deploy.hosts.files import write_files
from deploy.images.catchup import CatchUp
from deploy.plan import configs, handlers
from deploy.plan.steps import CLUSTER_DNS, CONTROL_PLANE, ETCD, WORKERS, Step
from deploy.topology import API_PORT, ROUTER, Host
from kubeclient.tls import tls_context
from pki import kubeconfig

DNS_SERVICE = "Service of cluster DNS applied"  # before other Services, which could take its address
DNS_READY = "cluster DNS ready"
HOST_PORTS = "host ports published"
HANDED_OVER = "add-ons handed to the add-on manager"
STAGES = {
    ETCD: "etcd is healthy",
    CONTROL_PLANE: "all API servers are ready",
    WORKERS: "the nodes have joined",
    CLUSTER_DNS: "the add-ons are ready",
}


def applied(addon: AddOn) -> str:
    """Return the name of the goal that applies an add-on."""
    return f"add-on {addon.name} applied"


def now() -> str:
    """Return the current time as precisely as a Lease records it."""
    return format_micro_time(time.time())


@dataclass
class Goals:
    """Builds the goals for one run of `up`.

    A node counts as Ready only if its kubelet has reported after `since`, unless its host is among those that
    `were_up`. If `holds` is true, the hosts delay their API clients until a goal releases them. `labelled`
    names the hosts that had labels in the previous topology. If `imports_first` is true, each kubelet is
    started once its node has the loaded images.
    """

    plan: Plan
    images: Images
    since: str = ""
    holds: bool = False
    labelled: Collection[str] = ()
    were_up: Collection[Host] = ()
    listings: dict[str, str] = field(default_factory=dict)  # see `ImageImport`
    imports_first: bool = False
    is_new: bool = False  # the cluster starts for the first time
    _imports: dict[tuple[str, str], ImageGoal] = field(default_factory=dict)
    _applied: set[str] = field(default_factory=set)

    @cached_property
    def api(self) -> Api:
        return Api.from_kubeconfig(self.plan.state.kubeconfig)

    @cached_property
    def _writer(self) -> Writer:
        return Writer(self.api)

    @property
    def api_responds(self) -> str:
        """The name of the goal that waits for the API to respond. Most other goals depend on it."""
        return f"API responds on {self.plan.topology.outside_server}"

    @cached_property
    def _addons(self) -> list[AddOn]:
        return [addon for addon in table.for_steps(self.plan.steps) if self.plan.includes(addon.field)]

    def _node_works(self, host: Host) -> str:
        """Return the name of the goal that waits for a node to become Ready.

        Without a pod network a node cannot become Ready, so the goal only waits for it to register.
        """
        return f"{host.name}: node {'Ready' if self.plan.includes(leftout.NETWORK) else 'registered'}"

    def all(self) -> list[Goal]:
        """Return the goals for all of the plan's steps, in order."""
        goals = [
            replace(goal, stage=STAGES.get(step, ""))
            for step in self.plan.steps
            for goal in self.for_step(step)
        ]
        if self._addons:
            hand_over = partial(self._hand_over, self._writer.probe(self._write_folders))
            goals.append(Goal(HANDED_OVER, hand_over, acts=True, after=applied(self._addons[-1])))
        if self.holds:
            # A client that starts before its RBAC role exists would back off for seconds, so this goal is
            # probed after the add-ons. It does not wait for them, because they may need a webhook's pod.
            goals.append(Goal(apiclients.STARTED, self._start_clients, acts=True, after=self.api_responds))
        return goals

    def _start_clients(self) -> str | None:
        topology = self.plan.topology
        controllers = [host.name for host in topology.by_role("controller")]
        # If this fails, the daemons only have to wait until the old Leases expire.
        self._writer.probe(lambda api: apiclients.release_old_leases(api, controllers, self.since))()
        return apiclients.start(map(self.plan.control, topology.hosts))

    def for_step(self, step: Step) -> Iterator[Goal]:
        """Yield the goals for one step of the plan."""
        if step is ETCD:
            yield from self._store()
        elif step is CONTROL_PLANE:
            yield from self._control_plane()
            yield self._cluster_info()
        elif step is WORKERS:
            for host in self.plan.topology.nodes:
                yield from self._node(host)
            yield from self._node_labels()
            yield from self._host_ports()
        elif step is CLUSTER_DNS:
            yield from self._dns()
        yield from (self._addon_goal(addon) for addon in self._addons if addon.step is step)

    def _network_of(self, host: Host) -> str:
        return f"/proc/{self.plan.control(host).pid()}/ns/net"

    def _image(self, host: Host, building: Building) -> ImageGoal:
        """Return the probe that makes an image archive available on a node. Several goals can share it.

        containerd imports the archive, while the embedded runtime reads it directly.
        """
        goal: ImageGoal = ImageArchive(self.plan, host, building)
        if self.plan.topology.runtime != "embedded":
            goal = ImageImport(self.plan, host, building, listings=self.listings)
        return self._imports.setdefault((host.name, building.name), goal)

    def _image_goal(self, host: Host, building: Building) -> Goal:
        probe = self._image(host, building)
        return Goal(f"{host.name}: {building.name} imported", probe, probe.logs, acts=True, early=True)

    # -- the control plane --------------------------------------------------------------------------------

    def _store(self) -> Iterator[Goal]:
        for host in self.plan.topology.by_role("controller"):
            healthy = partial(probes.etcd_problem, self._network_of(host))
            logs = (self.plan.log(host, "etcdlite"),)
            yield Goal(f"{host.name}: etcd member healthy", healthy, logs, early=True)

    def _control_plane(self) -> Iterator[Goal]:
        topology, state = self.plan.topology, self.plan.state
        context = tls_context(kubeconfig.load(self.plan.state.kubeconfig))
        servers = []
        for host in topology.by_role("controller"):
            ready = partial(
                probes.http_problem, state.router_netns, host.address, API_PORT, "/readyz", context
            )
            logs, after = (self.plan.log(host, "apiserver"),), f"{host.name}: etcd member healthy"
            servers.append(f"{host.name}: apiserver ready")
            yield Goal(servers[-1], ready, logs, early=True, after=after)
        haproxy = (state.log(topology.by_role("balancer")[0].name, "haproxy"),)
        responds = partial(refused, partial(self.api.get, "/readyz"))
        yield Goal(self.api_responds, responds, haproxy, prefers=tuple(servers))

    def _cluster_info(self) -> Goal:
        authority = self.plan.inventory.path("ca.pem").read_bytes()
        return clusterinfo.goal(self._writer, self.plan.topology.server, authority, self.api_responds)

    # -- nodes --------------------------------------------------------------------------------------------

    def _node(self, host: Host) -> Iterator[Goal]:
        topology, state = self.plan.topology, self.plan.state
        kubelet, basic = state.log(host.name, "kubelet"), self._image(host, self.images.basic)
        yield self._image_goal(host, self.images.basic)
        after = self.api_responds
        if self.imports_first or loadedimages.are_imported(self.plan):
            control = self.plan.control(host)
            images = loadedimages.imported(CatchUp(control, state.images, lambda: basic.done), basic.logs)
            yield images
            if self.imports_first:
                yield loadedimages.kubelet_running(control, images)
        if host.pod_cidr is None and topology.network.has_pod_network:
            name = f"{host.name}: pods' network configured"
            # All nodes get their CIDRs at about the same time. Until then, poll only the first node.
            first = f"{topology.nodes[0].name}: pods' network configured"
            prefers = () if name == first else (first,)
            configured = partial(self._configure_pods, host)
            yield Goal(name, configured, (kubelet,), acts=True, after=after, prefers=prefers)
            after = name
        since = "" if host in self.were_up else self.since
        ready = partial(node_problem, self.api, host.name, since, network=topology.network.has_pod_network)
        yield Goal(self._node_works(host), ready, (kubelet, *basic.logs), after=after)
        if host.role == "controller" and topology.has_static_pods:
            yield from self._static_pods(host)

    def _configure_pods(self, host: Host) -> str | None:
        """Write the node's CNI configuration once the controller-manager has assigned its pod CIDR."""
        try:
            if self.plan.topology.network.ipv6:
                folder = self.plan.state.host(host.name)
                cidr = ",".join(pod_ranges(self.api, self.plan.control(host), folder))
            else:
                cidr = self.api.get(f"/api/v1/nodes/{host.name}").get("spec", {}).get("podCIDR")
            if not cidr:
                return "the node has no podCIDR yet"
            text = configs.local_conflist(self.plan.topology, cidr, doctor.machine()).encode()
            write_files(self.plan.root(host), {configs.CNI_CONF: (text, configs.mode(configs.CNI_CONF))})
        except (Unreachable, APIError, HostDown, OSError) as error:
            return str(error)
        return None

    def _static_pods(self, host: Host) -> Iterator[Goal]:
        needed = [self._image(host, building) for building in (self.images.basic, self.images.dns)]
        written = partial(self._write_manifests, host, needed)
        yield Goal(f"{host.name}: manifests of the control plane written", written, acts=True, early=True)

    def _node_labels(self) -> Iterator[Goal]:
        for host in self.plan.topology.nodes:
            if nodelabels.wanted(host) or host.name in self.labelled:
                label = self._writer.probe(partial(nodelabels.apply, host=host))
                yield Goal(f"{host.name}: node labelled", label, acts=True, after=self._node_works(host))

    def _host_ports(self) -> Iterator[Goal]:
        """A script connects to these ports as soon as `up` returns."""
        state = self.plan.state
        if self.plan.topology.host_ports:
            published = partial(urls.host_ports_problem, state)
            yield Goal(HOST_PORTS, published, (state.log(ROUTER, "gateway"),), after=self.api_responds)

    def _write_manifests(self, host: Host, needed: Sequence[ImageGoal]) -> str | None:
        """Write the host's missing static pod manifests once their images are imported.

        A pod that starts without its image would back off for ten seconds.
        """
        if not all(one.done for one in needed):
            return "its images are not imported yet"
        try:
            staticpods.write_missing(self.plan.root(host), self.plan.manifests(host))
        except (HostDown, OSError) as error:
            return str(error)
        return None

    # -- cluster DNS and the other add-ons ----------------------------------------------------------------

    def _dns(self) -> Iterator[Goal]:
        topology, network = self.plan.topology, self.plan.topology.network
        for host in topology.nodes:
            yield self._image_goal(host, self.images.dns)
        if not self.plan.includes(leftout.DNS):
            return
        yield Goal(DNS_SERVICE, self._writer.probe(self._apply_services), acts=True, after=self.api_responds)
        if not self.plan.includes(leftout.NETWORK, leftout.PROXY):  # DNS needs the user's CNI or proxy first
            return
        controllers = topology.by_role("controller")
        logs = tuple(
            self.plan.log(host, unit) for host in controllers for unit in ("controllers", "scheduler")
        )
        ready = partial(deployment_problem, self.api, "kube-system", "clusterdns")
        yield Goal(DNS_READY, ready, logs, after=applied(table.DNS))
        for host in topology.nodes:
            # Query through this host's kube-proxy, because the Deployment's status may predate a crash.
            name = f"kubernetes.default.svc.{network.cluster_domain}"
            responds = partial(probes.dns_problem, self._network_of(host), network.cluster_dns, name)
            kubeproxy = (self.plan.state.log(host.name, "kubeproxy"),)
            yield Goal(f"{host.name}: cluster DNS responds", responds, kubeproxy, after=DNS_READY)

    def _apply_services(self, api: Api) -> None:
        """Apply the Service of cluster DNS, and then those of the other add-ons that have pods."""
        for addon in self._addons:
            if addon.has_pods:
                apply.settle_services(api, self.plan.addon(addon.name))

    def _addon_goal(self, addon: AddOn) -> Goal:
        nodes = self.plan.topology.nodes if addon.has_pods else ()
        write = self._writer.probe(
            lambda api: apply.settle(api, self.plan.addon(addon.name), are_new=self.is_new)
        )
        action = partial(self._apply, addon, [self._image(host, self.images.dns) for host in nodes], write)
        # Otherwise all the add-on's pods would be scheduled on the node that is ready first.
        usable = tuple(self._node_works(host) for host in nodes if len(nodes) > 1)
        after = (
            DNS_SERVICE
            if addon.step is CLUSTER_DNS and self.plan.includes(leftout.DNS)
            else self.api_responds
        )
        return Goal(applied(addon), action, acts=True, after=after, prefers=usable)

    def _apply(
        self, addon: AddOn, needed: Sequence[ImageGoal], write: Callable[[], str | None]
    ) -> str | None:
        """Apply one add-on once the nodes have its image."""
        if not all(one.done for one in needed):
            return "its image is not imported yet"
        if problem := write():
            return problem
        self._applied.add(addon.name)
        return None

    def _hand_over(self, write: Callable[[], str | None]) -> str | None:
        """Write all add-ons into the add-on managers' folders, once all of them have been applied.

        They are written together because a manager deletes whatever is not in its folder, but does nothing
        while the folder is missing.
        """
        if pending := [addon for addon in self._addons if addon.name not in self._applied]:
            return f"waits for: {applied(pending[0])}"
        return write()

    def _write_folders(self, api: Api) -> None:
        folders, values = Folders(self.plan.topology, self.plan.state), self.plan.addon_values()
        removed, own = folders.removed(), table.for_steps(self.plan.steps)
        for addon in own:
            if addon.name not in removed:
                folders.write(
                    f"{addon.name}.yaml", content(addon, self.plan.topology, values, self.plan.taken)
                )
        for addon in own:
            if addon not in self._addons:
                self.plan.withdraw(api, addon)
        self._runtime_classes(api, folders)

    def _runtime_classes(self, api: Api, folders: Folders) -> None:
        """Apply the topology's RuntimeClasses as an add-on, so that removed classes are deleted."""
        classes, file = handlers.classes(self.plan.topology.handlers), f"{handlers.ADDON}.yaml"
        if not classes:
            folders.remove(file)
            return
        folders.write(file, b"---\n".join(map(yamldoc.write, classes)))
        apply.settle(api, classes)
