"""`hardway status`: the state of every part of the cluster, also of those that do not respond."""

from __future__ import annotations

import http.client
import json
import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery import objects as o
from componentbase import tlsutil, wellknown
from deploy.access import probes
from deploy.access.api import Api, APIError, Unreachable, tls_context
from deploy.access.control import RESERVED, Control, HostDown, Refused
from deploy.access.readiness import lacks_only_network
from deploy.addons import leftout
from deploy.bringup import diagnostics, pressure
from deploy.bringup.checkresult import CheckResult, render
from deploy.gateway import urls
from deploy.gateway.plan import router_host
from deploy.hosts import staticpods
from deploy.plan.state import State
from deploy.topology import API_PORT, ROUTER, Host, Topology
from hardway.develop import outdated
from hardway.develop.daemons import Instance
from hardway.status import daemons, quorum
from pki import kubeconfig

TIMEOUT = 3.0
NO_RESPONSE = (HostDown, Refused, OSError, ValueError, http.client.HTTPException)
Row = tuple[str, ...]
NO_LEADER = "no leader"
NO_NETWORK = "NotReady (no pod network)"  # as the topology wants it, until the user installs one
# Whether a row of a section shows a part that works. A cluster works without the units of the router.
WORKS: Mapping[str, Callable[[Row], bool]] = {
    "units": lambda row: row[3] == "running" or row[0] == ROUTER,
    "members": lambda row: row[2] not in ("-", NO_LEADER) and "alarm:" not in row[-1],
    "apiservers": lambda row: row[2] == "ready",
    "nodes": lambda row: row[1] in ("Ready", NO_NETWORK),
}


def table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """The rows as text with aligned columns."""
    lines = [list(header), *([str(cell) for cell in row] for row in rows)]
    widths = [max(len(line[column]) for line in lines) for column in range(len(header))]
    return "\n".join(
        "   ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)).rstrip()
        for line in lines
    )


@dataclass(frozen=True)
class Section:
    """One table of the report."""

    key: str
    header: Row
    rows: Sequence[Row]


@dataclass
class Report:
    """All that `status` knows. `problems` are causes, and the sections show their effects."""

    name: str
    is_up: bool
    sections: list[Section] = field(default_factory=list)
    problems: list[CheckResult] = field(default_factory=list)

    @property
    def state(self) -> str:
        """`down`, `degraded` if any part of the cluster does not work, or `healthy`. Pods do not count."""
        if not self.is_up:
            return "down"
        work = (WORKS[each.key](row) for each in self.sections if each.key in WORKS for row in each.rows)
        return "healthy" if all(work) and not any(each.fatal for each in self.problems) else "degraded"

    def text(self) -> str:
        parts = [table(each.header, each.rows) for each in self.sections]
        parts += [render(self.problems)] if self.problems else []
        parts += [] if self.is_up else [f"Cluster {self.name!r} is down."]
        return "\n\n".join(parts)


def member_row(host: str, status: dict[str, Any]) -> Row:
    """The row for a member's response to `Status`, in protobuf's JSON mapping. Pure."""
    header = status.get("header", {})
    member = int(header.get("member_id", 0))
    role = {member: "leader", 0: NO_LEADER}.get(int(status.get("leader", 0)), "follower")
    last = "; ".join([f"{int(status.get('dbSize', 0)) // 1024} KiB", *status.get("errors", ())])
    return host, f"{member:x}", role, str(status.get("raftTerm", 0)), str(header.get("revision", 0)), last


def _state_of_member(host: str, units: Sequence[Row]) -> str:
    """The state of the member's unit, as `quorum` needs it."""
    states = {row[2]: row[3] for row in units if row[0] == host}
    return states.get(quorum.UNIT) or (quorum.HOST_DOWN if states.get("-") == "down" else "")


def lost_quorum(members: Sequence[Row], units: Sequence[Row]) -> CheckResult | None:
    """The problem that the rows of these sections show, if any. Pure."""
    return quorum.lost(
        [
            quorum.Member(host, role != "-", role not in ("-", NO_LEADER), _state_of_member(host, units))
            for host, _, role, *_ in members
        ]
    )


def _cause(error: Exception) -> str:
    return (str(error) or type(error).__name__).splitlines()[0][:160]


@dataclass(frozen=True)
class Inspector:
    """Collects the state of one cluster."""

    topology: Topology
    state: State

    def _control(self, host: Host) -> Control:
        return Control(host.name, self.state.socket(host.name))

    def _ask(
        self,
        host: Host,
        at: tuple[str, int],
        path: str,
        context: ssl.SSLContext | None,
        body: bytes | None = None,
    ) -> bytes:
        """The response of a daemon on a host. Raises one of NO_RESPONSE."""
        address, port = at
        with self._control(host).dial(port, TIMEOUT, address) as connection:
            code, response = probes.get(connection, address, path, context, body)
        if code != 200:
            lines = response.decode(errors="replace").splitlines()
            raise ValueError(f"{code} {' '.join(line for line in lines if not line.startswith('[+]'))}")
        return response

    def units(self) -> list[Row]:
        """One row per unit of every host."""
        rows: list[Row] = []
        has_metrics = leftout.METRICS not in leftout.causes(self.topology, self.state)
        for host in (*self.topology.hosts, router_host(self.topology)):
            try:
                units = self._control(host).call("status")["units"]
            except HostDown as error:
                rows.append((host.name, host.address, "-", "down", "", "", str(error)))
                continue
            for name, unit in units.items():
                if name == leftout.METRICS_UNIT and not has_metrics and unit["state"] != "running":
                    continue
                since = f"{unit['seconds']:.0f}s" if unit["state"] == "running" else ""
                remark = RESERVED if unit.get("reserved") else unit["last_exit"]
                row = (unit["state"], since, str(unit["restarts"]), remark)
                rows.append((host.name, host.address, name, *row))
        return rows

    def _etcd_client(self, host: Host) -> tuple[str, ssl.SSLContext | None]:
        """The address of a host's etcd member, and the credentials for it."""
        files = (self.state.root / "pki" / f"etcd-{name}.pem" for name in ("ca", "client", "client-key"))
        return host.address, tlsutil.client_context(*files)

    def members(self) -> list[Row]:
        """One row per etcd member: id, role, term, revision, size and its own complaints."""
        rows = []
        for host in self.topology.by_role("controller"):
            try:
                address, context = self._etcd_client(host)
                response = self._ask(
                    host, (address, wellknown.ETCD_PORT), "/v3/maintenance/status", context, b"{}"
                )
                rows.append(member_row(host.name, json.loads(response)))
            except NO_RESPONSE as error:
                rows.append((host.name, "-", "-", "-", "-", _cause(error)))
        return rows

    def apiservers(self) -> list[Row]:
        """One row per apiserver: "ready", or the reason why it is not."""
        context = tls_context(kubeconfig.load(self.state.kubeconfig))
        rows: list[Row] = []
        for host in self.topology.by_role("controller"):
            said = "ready"
            try:
                self._ask(host, (host.address, API_PORT), "/readyz", context)
            except NO_RESPONSE as error:
                said = _cause(error)
            rows.append((host.name, f"https://{host.address}:{API_PORT}", said))
        return rows

    def nodes(self, api: Api) -> list[Row]:
        """One row per node."""
        rows: list[Row] = []
        for node in api.get("/api/v1/nodes")["items"]:
            conditions = {c["type"]: c["status"] for c in node.get("status", {}).get("conditions") or []}
            state = ["Ready" if conditions.get("Ready") == "True" else "NotReady"]
            ready = o.condition(node, "Ready")
            if ready and lacks_only_network(ready) and not self.topology.network.has_pod_network:
                state = [NO_NETWORK]
            state += [name for name, has in conditions.items() if name.endswith("Pressure") and has == "True"]
            rows.append((node["metadata"]["name"], ",".join(state), node.get("spec", {}).get("podCIDR", "-")))
        return rows

    def pods(self, pods: Iterable[o.Object]) -> list[Row]:
        """The number of pods by namespace and phase."""
        counts: dict[tuple[str, str], int] = {}
        for pod in pods:
            key = (pod["metadata"]["namespace"], pod.get("status", {}).get("phase", "Unknown"))
            counts[key] = counts.get(key, 0) + 1
        return [(namespace, phase, str(count)) for (namespace, phase), count in sorted(counts.items())]

    def report(self) -> Report:
        """Ask every part."""
        report = Report(self.topology.name, self.state.router_netns.exists())
        report.problems += diagnostics.found(self.topology, self.state)
        header = ("HOST", "ADDRESS", "UNIT", "STATE", "FOR", "RESTARTS", "LAST EXIT")
        units = self.units()
        report.sections.append(Section("units", header, units))
        if report.is_up and not self.state.kubeconfig.exists():
            report.problems.append(
                CheckResult("API", False, "there is no kubeconfig yet, as in the first labs or chapters")
            )
        elif report.is_up:
            self._add_control_plane(report, units)
            self._add_forwards(report)
        if report.is_up:
            report.problems += daemons.unhealthy(self.topology, self.state, self._running(units))
            report.problems += daemons.exceptions(self.topology, self.state)
            report.problems += outdated.of_units(self.topology, self.state)
            report.problems += pressure.found(self.state.cgroup, is_troubled=report.state != "healthy")
        return report

    def _running(self, units: Sequence[Row]) -> list[Instance]:
        running = []
        for host in self.topology.hosts:
            running += [
                Instance(host, row[2]) for row in units if row[0] == host.name and row[3] == "running"
            ]
            if not self.topology.is_bare:  # there, static pods are among the units
                names = staticpods.names(self.topology, host)
                running += [Instance(host, name, is_static_pod=True) for name in names]
        return running

    def _add_control_plane(self, report: Report, units: Sequence[Row]) -> None:
        add, members, servers = report.sections.append, self.members(), self.apiservers()
        add(Section("members", ("MEMBER", "ID", "ROLE", "TERM", "REVISION", "SIZE / PROBLEM"), members))
        add(Section("apiservers", ("APISERVER", "URL", "STATE"), servers))
        # If an API server is ready, it is only we who cannot reach the members.
        problem = None if any(map(WORKS["apiservers"], servers)) else lost_quorum(members, units)
        if problem:
            report.problems.append(problem)  # and the API would only let us wait
        else:
            self.add_objects(report)

    def add_objects(self, report: Report) -> None:
        """Add what the API says of nodes and pods."""
        add, api = report.sections.append, Api.from_kubeconfig(self.state.kubeconfig)
        try:
            add(Section("nodes", ("NODE", "STATE", "PODS' RANGE"), self.nodes(api)))
            pods = api.get("/api/v1/pods")["items"]
            add(Section("pods", ("NAMESPACE", "PODS", "COUNT"), self.pods(pods)))
            report.problems += outdated.of_pods(pods, self.state)
            parts = leftout.find(self.topology, self.state, api)
            if rows := [(each.title, each.cause, each.state) for each in parts]:
                add(Section("leftOut", ("LEFT OUT", "BY", "STATE"), rows))
        except (Unreachable, APIError) as error:
            report.problems.append(
                CheckResult("API", False, f"API at {self.topology.outside_server}: {error}")
            )
        finally:
            api.close()

    def _add_forwards(self, report: Report) -> None:
        if forwards := urls.table_rows(self.state):
            header = ("SERVICE", "TYPE", "ON THIS MACHINE", "PROBLEM")
            report.sections.append(Section("services", header, forwards))
        if name := self.topology.local_registry_name:
            problem = urls.registry_problem(self.state, name)
            said = "the gateway has not opened it" if problem is None else problem or "open"
            report.sections.append(Section("registry", ("REGISTRY", "STATE"), [(name, said)]))
