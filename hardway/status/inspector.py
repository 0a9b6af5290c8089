"""Collects the state of every cluster component, including unresponsive ones, on any kind of host."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import cast

from apimachinery import leases
from apimachinery import objects as o
from componentbase.wellknown import ETCD_PORT
from deploy.access import etcdmember, probes
from deploy.access.api import TIMEOUT as API_TIMEOUT
from deploy.access.api import Api, APIError, Unreachable
from deploy.access.etcdmember import NO_LEADER, Member, MemberStatus
from deploy.addons import leftout
from deploy.advice import hardway
from deploy.bringup import diagnostics, doctor, pressure, selection
from deploy.bringup.finding import Finding, Topic, not_checked
from deploy.gateway import urls
from deploy.hostkinds import Chooser, access_to
from deploy.images import digests
from deploy.plan.state import State
from deploy.system.hostenvironment import ADMIN
from deploy.systemd import OUR_NAMES
from deploy.topology import API_PORT, ROUTER, Host, Topology
from hardway.probes import throughapi, units
from hardway.probes.daemons import log_end, problems, real_name
from hardway.probes.layout import Layout, layout_of, next_step_of_lab_00
from hardway.probes.snapshot import Snapshot
from hardway.probes.survey import Survey, survey
from hardway.probes.units import HostUnits, works
from hardway.status import certificates, daemons, images, outdated, published, quorum
from hardway.status.report import ApiServer, NodeStatus, Report, member_row
from kubeclient.tls import tls_context
from pki import kubeconfig
from pki import layout as pki_layout
from pki.clock import utc_now

TIMEOUT = 3.0
SERVE_THE_API = ("", "etcdlite", "apiserver", "haproxy")  # a finding without a unit is about a whole host


@dataclass(frozen=True)
class Inspector:
    """Collects the state of one cluster."""

    topology: Topology
    state: State
    chooser: Chooser = access_to

    @cached_property
    def layout(self) -> Layout:
        return layout_of(self.topology, self.state)

    def api(self) -> Api:
        """Return an API client with admin credentials.

        Raises ValueError if there is no kubeconfig yet, and OSError if its address belongs to another
        cluster.
        """
        file, host = self.layout.kubeconfig, self.layout.api_host
        if host is None:
            selection.refuse_taken_address(self.topology, self.state)
            return Api.from_kubeconfig(file)
        if not file.exists():
            raise ValueError(
                f"{host.name} has no {ADMIN} yet, so there is no API to ask. {next_step_of_lab_00()}"
            )
        api = Api.from_kubeconfig(file)
        # The `dial` of a local host returns a plain socket.
        dial = cast(Callable[[], socket.socket], self._connect(host, api.port, api.address, API_TIMEOUT))
        return replace(api, dial=dial, token=kubeconfig.load(file).token)

    def survey(
        self, api: Api | None, only: Sequence[str] | None = None, known: Sequence[HostUnits] = ()
    ) -> Survey:
        """Compare all hosts, or those listed in `only`, with the API objects.

        Raises Unreachable or APIError if an API request fails.
        """
        return survey(self.topology, self.state, api, only, self.chooser, known)

    def expired(self) -> list[Finding]:
        """Return a finding if a certificate that Hardway issued has expired or is not yet valid."""
        if not self.layout.has_our_certificates:
            return []
        leaves = pki_layout.leaves(self.topology.cluster_names())
        stems = [*pki_layout.AUTHORITIES, *(leaf.stem for leaf in leaves)]
        problem = certificates.expired(self.state.root / "pki", stems, utc_now())
        return [problem] if problem else []

    def report(self) -> Report:
        """Query every component of the cluster, and return the status report."""
        report = self._hosts()
        if self.layout.is_local:
            report.problems += diagnostics.local_problems(self.topology, self.state)
            report.problems += images.disk_problems(self.state, report.problems)
        report.problems += _crashes(report.hosts)
        if report.is_up is False:
            return report
        if not self.layout.is_local:
            report.problems += [*_failed_self_checks(report), *self.expired()]
            self._add_cluster(report, has_api=self.layout.kubeconfig.exists())
            if report.nodes is None:
                report.problems += self._quorum_by_self_checks(report)
            return report
        with ThreadPoolExecutor(1) as pool:  # run both concurrently, as they mostly wait for hosts
            of_daemons = pool.submit(self._daemon_problems, report.hosts)
            self._add_control_plane(report)
            report.problems += of_daemons.result()
        report.problems += pressure.found(self.state.cgroup, is_troubled=report.state != "healthy")
        return report

    def api_problems(self) -> list[Finding]:
        """Return why the API is not responding, root cause first, without retrying the failed request."""
        if self.layout.is_local and not self.state.router_netns.exists():
            return [Finding(Topic.API, "", "the cluster is down", f"`{hardway('up')}` starts it.")]
        report = self._hosts()
        report.problems += self.expired()
        self._add_servers(report)
        report.problems += self._quorum_by_self_checks(report)
        hosts = self.layout.hosts
        servers = [host.name for host in hosts if host.role != "worker" or host == self.layout.api_host]
        findings = [*self._unreachable(report), *self.survey(None, servers, report.hosts).findings]
        report.problems += [
            each for each in findings if each.host in ("", *servers) and each.unit in SERVE_THE_API
        ]
        return [each for each in report.ranked + self._balancer(report) if each.fatal]

    # -- hosts and their daemons

    def _hosts(self) -> Report:
        """Return a new report that contains the units of all hosts."""
        hosts = units.read_all(self.topology, self.state, self.layout.hosts, self.chooser)
        if self.layout.is_local:
            return Report(self.topology.name, self.state.router_netns.exists(), hosts)
        runs = any(unit.is_running for seen in hosts for unit in seen.units.values())
        is_unknown = not runs and any(seen.is_unknown for seen in hosts)
        checks: dict[tuple[str, str], str] = {}
        report = Report(self.topology.name, None if is_unknown else runs, hosts, checks)
        with ThreadPoolExecutor(units.AT_ONCE) as pool:
            for seen, result in zip(hosts, pool.map(daemons.self_check, hosts), strict=True):
                if isinstance(result, Exception):
                    detail = f"{seen.host.name}: the health of its units could not be checked: {result}"
                    report.problems.append(Finding(Topic.HOST, "", detail))
                else:
                    checks |= {(seen.host.name, name): problem for name, problem in result.items()}
        return report

    def _unreachable(self, report: Report) -> list[Finding]:
        """Return findings for unreachable machines.

        A survey omits these machines, because they may be healthy.
        """
        unknown = [] if self.layout.is_local else [seen for seen in report.hosts if seen.is_unknown]
        return [each for seen in unknown for each in problems(self.layout, seen)]

    def _daemon_problems(self, hosts: Sequence[HostUnits]) -> list[Finding]:
        """Return findings for daemons that are unhealthy, have logged an exception, or run outdated code."""
        return [
            *daemons.unhealthy(self.topology, self.state, hosts),
            *daemons.exceptions(self.topology, self.state, self.chooser),
            *outdated.of_units(self.topology, self.state),
        ]

    # -- etcd and the API servers

    def _add_control_plane(self, report: Report) -> None:
        if not self.layout.kubeconfig.exists():
            _add_findings(report, [each for seen in report.hosts for each in problems(self.layout, seen)])
            detail = "there is no kubeconfig yet, as in the first labs or chapters"
            report.problems.append(Finding(Topic.API, "", detail))
            return
        report.problems += self.expired()
        self._add_cluster(report, has_api=self._add_servers(report))
        report.forwards = urls.table_rows(self.state)
        report.problems += published.conflicts(self.topology, self.state)
        if name := self.topology.local_registry_name:
            problem = urls.registry_problem(self.state, name)
            report.registry = name, "the gateway has not opened it" if problem is None else problem or "open"

    def _connect(self, host: Host, port: int, address: str, timeout: float = TIMEOUT) -> probes.Connect:
        return partial(self.chooser(self.topology, self.state, host).dial, port, timeout, address)

    def _member(self, host: Host) -> Member:
        assert self.layout.etcd_client is not None
        try:
            address, context = self.layout.etcd_client(host)
        except OSError as error:
            return Member(host.name, error=probes.Reply(error=error).problem)
        return etcdmember.ask(host.name, self._connect(host, ETCD_PORT, address), address, context)

    def _apiserver(self, host: Host) -> ApiServer:
        context = tls_context(kubeconfig.load(self.layout.kubeconfig))
        connect = self._connect(host, API_PORT, host.address)
        return ApiServer(host, probes.ask(connect, host.address, "/readyz", context).problem)

    def _add_servers(self, report: Report) -> bool:
        """Add the state of the etcd members and API servers to the report.

        Returns False if the API cannot work, in which case API requests would only time out.
        """
        if self.layout.etcd_client is None:
            running = {name for seen in report.hosts for name, unit in seen.units.items() if works(unit)}
            return {"etcd", "kube-apiserver"} <= running
        controllers = self.topology.by_role("controller")
        report.members = members = list(map(self._member, controllers))
        report.apiservers = servers = list(map(self._apiserver, controllers))
        is_ready, lost = any(not each.problem for each in servers), quorum.lost(members, report.hosts)
        # A server may close the connection because of an expired certificate, regardless of quorum.
        if not any(each.topic is Topic.CERTIFICATES for each in report.problems):
            # A member that fails the TLS handshake did respond, so the state of the quorum is unknown. If an
            # API server is ready, etcd is working, and only this command cannot reach the members.
            is_doubtful = is_ready or any(certificates.is_cause(each.error) for each in members)
            report.problems += [lost] if lost and not is_doubtful else _server_problems(members, servers)
        return is_ready or lost is None

    def _quorum_by_self_checks(self, report: Report) -> list[Finding]:
        """Return a finding if the machines' own health checks show that etcd has lost quorum.

        A member passes its health check only if it has a leader.
        """
        if report.self_checks is None or self.topology.has_static_pods or self.expired():
            return []
        members = []
        for seen in (each for each in report.hosts if each.host.role == "controller"):
            unit, problem = seen.units.get(quorum.UNIT), report.self_checks.get((seen.host.name, quorum.UNIT))
            status = MemberStatus(leader=int(not problem)) if unit and works(unit) else None
            members.append(Member(seen.host.name, status))
        lost = quorum.lost(members, report.hosts)
        return [lost] if lost else []

    def _balancer(self, report: Report) -> list[Finding]:
        """Return a finding that blames the API's address, or the load balancer if a server is ready.

        Call this only when the API does not respond.
        """
        if lost := doctor.lost_address(self.topology):
            return lost
        ready = ", ".join(each.host.name for each in report.apiservers or () if not each.problem)
        return [
            Finding(
                Topic.API,
                "",
                f"the API server is ready on {ready}, so check the load balancer in front of it",
                f"Read `{hardway('logs', host.name, 'haproxy')}`, and /etc/haproxy/haproxy.cfg on "
                f"{host.name}.",
            )
            for host in self.topology.by_role("balancer")
            if ready
        ]

    # -- API objects

    def _add_cluster(self, report: Report, *, has_api: bool) -> None:
        """Add the API objects to the report, and the differences between those objects and the hosts."""
        found = None
        if has_api:
            try:
                with contextlib.closing(self.api()) as api:
                    found = self.survey(api, known=report.hosts)
                    self._add_objects(report, api, found)
            except (Unreachable, APIError) as error:
                report.problems += self._balancer(report) if isinstance(error, Unreachable) else []
                detail = f"API at https://{api.address}:{api.port}: {error}"
                report.problems.append(Finding(Topic.API, "", detail))
        findings, seen = found or self.survey(None, known=report.hosts)
        _add_findings(report, [*self._unreachable(report), *findings])
        failed = {each.host.name for each in report.hosts if each.error}
        for host, cause in seen.missed.items():
            if host not in failed:
                detail = f"{host}: its routes and rules could not be inspected: {cause}"
                report.problems.append(not_checked("", detail))

    def _add_objects(self, report: Report, api: Api, found: Survey) -> None:
        nodes, pods = found.seen.objects.nodes, found.seen.objects.pods
        has_network = self.topology.network.has_pod_network
        report.nodes = [NodeStatus.from_node(node, has_pod_network=has_network) for node in nodes]
        report.pods, report.substitute_versions = pods, digests.versions_of(self.state)
        report.unused_images = images.unused(self.topology, self.state)
        report.problems += [_node_problem(node) for node in report.nodes if not node.works]
        report.problems += outdated.of_pods(map(dict, pods), self.state)
        report.left_out = list(leftout.find(self.topology, self.state, api))
        if not self.topology.is_bare and self.layout.api_host is None:  # elsewhere, the user chooses these
            report.problems += _unregistered(report.hosts, report.nodes)
            if not any(each.topic is Topic.DNS for each in found.findings):
                report.problems += self._without_dns(report, found.seen.objects)
        # Skip hosts that are known to be down or cut off, because these calls would only time out.
        failing = {each.host for each in found.findings if each.fatal and each.topic is not Topic.DNS}
        working = set() if failing & {"", ROUTER} else set(found.seen.facts) - failing
        reachable = [pod for pod in pods if o.spec(pod).get("nodeName") in working]
        report.problems += throughapi.kubelets(api, [node for node in nodes if o.name(node) in working])
        report.problems += throughapi.corefile(api, reachable) or ()
        leaders = leases.by_name(api.get(leases.LEADER_LEASES), api.date)
        report.problems += daemons.leaderless(leaders, report.hosts, pods, api.date)

    def _without_dns(self, report: Report, objects: Snapshot) -> list[Finding]:
        """Return a finding if the cluster should have DNS, but has no Service or no ready endpoint for it."""
        absent = {each.key for each in report.left_out if not each.replaced}
        if not objects.nodes or absent & {leftout.DNS, leftout.NETWORK, leftout.PROXY}:
            return []
        address = self.topology.network.cluster_dns
        for service in objects.services_at(address):
            name, namespace = o.name(service), o.namespace(service)
            endpoints = (
                end for each in objects.slices(namespace, name) for end in each.get("endpoints") or ()
            )
            if any(o.dig(each, "conditions", "ready") is not False for each in endpoints):
                return []
            fix = f"See `{hardway('why', f'service/{name}', '-n', namespace)}`."
            return [Finding(Topic.DNS, "", "the DNS Service has no ready pod", fix)]
        text = f"no Service has the address of cluster DNS, {address}"
        return [Finding(Topic.DNS, "", text, f"`{hardway('up')}` installs the DNS add-on.")]


def _unregistered(hosts: Sequence[HostUnits], nodes: Sequence[NodeStatus]) -> Iterator[Finding]:
    """Yield a finding for each worker whose kubelet runs, but has no Node."""
    for seen in hosts:
        name, unit = seen.host.name, seen.units.get("kubelet")
        if seen.host.role == "worker" and unit and works(unit) and all(each.name != name for each in nodes):
            fix = (
                f"A kubelet registers when it starts. Read `{hardway('logs', name, 'kubelet')}`, and "
                f"restart it."
            )
            yield Finding(Topic.NODE, name, "its kubelet runs, but the API has no Node with its name", fix)


def _crashes(hosts: Sequence[HostUnits]) -> Iterator[Finding]:
    for seen in hosts:
        for unit in seen.units.values():
            if unit.is_crashing:
                yield diagnostics.crash(seen.host.name, unit, log_end(seen.access, unit.name))


def _add_findings(report: Report, findings: Sequence[Finding]) -> None:
    """Add findings to the report, except those about crashing units, which it already contains."""
    crashing = {
        (seen.host.name, OUR_NAMES.get(name, name))
        for seen in report.hosts
        for name, unit in seen.units.items()
        if unit.is_crashing
    }
    report.problems += [
        each for each in findings if each.topic is not Topic.DAEMON or (each.host, each.unit) not in crashing
    ]


def _failed_self_checks(report: Report) -> Iterator[Finding]:
    for seen in report.hosts:
        host = seen.host.name
        for name, unit in seen.units.items():
            problem = (report.self_checks or {}).get((host, name))
            if problem and works(unit) and not unit.is_crashing:
                yield Finding(Topic.DAEMON, host, f"{name}: {problem}", hardway("logs", host, name))


def _server_problems(members: Sequence[Member], servers: Sequence[ApiServer]) -> Iterator[Finding]:
    for member in members:
        if not member.works:
            cause = NO_LEADER if member.status and not member.has_leader else member_row(member)[-1]
            yield _server_problem(Topic.ETCD, member.host, "etcdlite", cause)
    for server in servers:
        if server.problem:
            yield _server_problem(Topic.API_SERVER, server.host.name, "apiserver", server.problem)


def _server_problem(topic: Topic, host: str, unit: str, cause: str) -> Finding:
    if certificates.is_cause(cause):
        return certificates.refused(host, real_name(unit), cause)
    return Finding(topic, host, f"{real_name(unit)} is not working: {cause}", hardway("logs", host, unit))


def _node_problem(node: NodeStatus) -> Finding:
    detail = f"{node.name} is {node.state}"
    if node.message and not node.is_ready:
        detail += f": {node.message}"
    return Finding(Topic.NODE, "", detail, hardway("why", f"node/{node.name}"))
