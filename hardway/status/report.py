"""Defines the report of `hardway status`: the collected data, the overall state and the tables. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.api import Node, Pod
from apimachinery.columns import table
from deploy.access.control import RESERVED
from deploy.access.etcdmember import Member
from deploy.access.readiness import lacks_only_network
from deploy.access.unitstatus import UnitStatus
from deploy.addons.leftout import LeftOut
from deploy.bringup.finding import Finding, Result, overall, render
from deploy.topology import API_PORT, ROUTER, Host
from hardway.probes.units import HostUnits, works
from hardway.status.pods import WELL, state_by_readiness
from ociimage import substitutes

Row = tuple[str, ...]
MAX_NAMES = 3  # the maximum number of pod names in one row
NO_NETWORK = "NotReady (no pod network)"  # expected until the user installs a pod network


class ApiServer(NamedTuple):
    """The API server of one host. `problem` is the reason why it is not ready, or empty."""

    host: Host
    problem: str = ""


class NodeStatus(NamedTuple):
    """The status of a node.

    `awaits_network` is true if the node is NotReady only because the user has yet to install a pod network.
    """

    name: str
    is_ready: bool
    awaits_network: bool
    pressures: Sequence[str]
    pod_range: str
    message: str  # the message of the Ready condition

    @classmethod
    def from_node(cls, node: Node, *, has_pod_network: bool) -> NodeStatus:
        ready = o.condition(node, "Ready")
        conditions = o.status(node).get("conditions") or ()
        return cls(
            o.name(node),
            is_ready=o.condition_status(node, "Ready") == "True",
            awaits_network=not has_pod_network and ready is not None and lacks_only_network(dict(ready)),
            pressures=[
                c["type"] for c in conditions if c["type"].endswith("Pressure") and c["status"] == "True"
            ],
            pod_range=o.spec(node).get("podCIDR", "-"),
            message=ready.get("message", "") if ready else "",
        )

    @property
    def works(self) -> bool:
        return (self.is_ready or self.awaits_network) and not self.pressures

    @property
    def state(self) -> str:
        readiness = NO_NETWORK if self.awaits_network else "Ready" if self.is_ready else "NotReady"
        return ",".join([readiness, *self.pressures])


class Section(NamedTuple):
    """One table of the status report. `key` is the table's name in JSON output."""

    key: str
    header: Row
    rows: Sequence[Row]


@dataclass
class Report:
    """All the data that `hardway status` has collected about a cluster.

    `problems` lists the causes of failures, and the other fields show their effects.

    A component that was not queried is None. `is_up` is None if nothing was seen running but some host was
    unreachable. `self_checks` holds the results of the machines' own health checks, by host and unit.
    """

    name: str
    is_up: bool | None
    hosts: Sequence[HostUnits] = ()
    self_checks: Mapping[tuple[str, str], str] | None = None
    members: Sequence[Member] | None = None
    apiservers: Sequence[ApiServer] | None = None
    nodes: Sequence[NodeStatus] | None = None
    pods: Sequence[Pod] | None = None
    left_out: Sequence[LeftOut] = ()
    forwards: Sequence[Row] = ()
    registry: tuple[str, str] | None = None  # the local registry's name and state
    unused_images: Sequence[Row] = ()
    substitute_versions: Mapping[str, str] = field(default_factory=dict)  # by the digest of the image
    problems: list[Finding] = field(default_factory=list)

    @property
    def state(self) -> str:
        """Return the cluster's state: `down`, `unknown`, `degraded` or `healthy`.

        A check that could not run gives `unknown`. Failing pods do not affect the state.
        """
        if not self.is_up:
            return "unknown" if self.is_up is None else "down"
        if self._failures:
            return "degraded"
        return "healthy" if overall(self.problems) is Result.PASSED else "unknown"

    @property
    def ranked(self) -> list[Finding]:
        """Return the problems sorted with causes before their effects, and warnings last."""
        return sorted(self.problems, key=lambda each: each.rank)

    @property
    def cause(self) -> str:
        """Return the main reason why the cluster's state is `degraded` or `unknown`, or "" otherwise."""
        if self.is_up is False:
            return ""
        return next(iter([*self._failures, *(str(each) for each in self.ranked if not each.has_run)]), "")

    @property
    def _failures(self) -> list[str]:
        causes = [str(each) for each in self.ranked if each.result is Result.FAILED]
        # A unit that the user has reserved, and a host without units, are not listed as problems.
        for seen in (each for each in self.hosts if each.host.name != ROUTER):
            idle = [unit for unit in seen.units.values() if not works(unit)] if seen.units else [None]
            causes += [" ".join(filter(None, self._unit_row(seen, unit))) for unit in idle]
        return causes

    def text(self) -> str:
        heading = f"Cluster {self.name!r} is degraded"
        if self.state == "unknown":
            heading = f"The state of cluster {self.name!r} is unknown"
        parts = [f"{heading}: {self.cause}"] if self.cause else []
        parts += [table(each.header, each.rows) for each in self.sections()]
        parts += [render(self.ranked)] if self.problems else []
        parts += [f"Cluster {self.name!r} is down."] if self.is_up is False else []
        return "\n\n".join(parts)

    def sections(self) -> Iterator[Section]:
        last = ("FOR", "RESTARTS", "LAST EXIT") if self.self_checks is None else ("RESTARTS", "PROBLEM")
        rows = [self._unit_row(seen, unit) for seen in self.hosts for unit in seen.units.values() or [None]]
        yield Section("units", ("HOST", "ADDRESS", "UNIT", "STATE", *last), rows)
        if self.members is not None:
            header = ("MEMBER", "ID", "ROLE", "TERM", "REVISION", "SIZE / PROBLEM")
            yield Section("members", header, list(map(member_row, self.members)))
        if self.apiservers is not None:
            yield Section(
                "apiservers", ("APISERVER", "URL", "STATE"), list(map(_server_row, self.apiservers))
            )
        if self.nodes is not None:
            rows = [(each.name, each.state, each.pod_range) for each in self.nodes]
            yield Section("nodes", ("NODE", "STATE", "PODS' RANGE"), rows)
        if self.pods is not None:
            yield Section(
                "pods", ("NAMESPACE", "PODS", "COUNT", "STATE", "NAMES"), list(_pod_rows(self.pods))
            )
        if found := substitutes.in_pods(self.pods or (), self.substitute_versions):
            rows = [(*key, str(len(names)), _first_names(names)) for key, names in found.items()]
            yield Section("substitutes", ("IMAGE", "SUBSTITUTE", "COUNT", "NAMES"), rows)
        if self.left_out:
            rows = [(each.title, each.cause, each.state) for each in self.left_out]
            yield Section("leftOut", ("LEFT OUT", "BY", "STATE"), rows)
        if self.forwards:
            yield Section("services", ("SERVICE", "TYPE", "ON THIS MACHINE", "PROBLEM"), self.forwards)
        if self.registry:
            yield Section("registry", ("REGISTRY", "STATE"), [self.registry])
        if self.unused_images:
            yield Section("unusedImages", ("UNUSED IMAGES", "COUNT", "SIZE", "FREED BY"), self.unused_images)

    def _unit_row(self, seen: HostUnits, unit: UnitStatus | None) -> Row:
        """Return the table row for a unit, or a placeholder row for a host that has no units."""
        host, name, age, restarts, remark = seen.host, "-", "", "", str(seen.error or "")
        state = "down" if seen.is_down else "unknown" if seen.is_unknown else "not installed"
        if unit is not None:
            name, state, remark = unit.name, unit.state, RESERVED if unit.reserved else unit.last_exit
            age = f"{unit.seconds:.0f}s" if unit.is_running and unit.seconds is not None else ""
            restarts = "" if unit.restarts is None else str(unit.restarts)
        if self.self_checks is None:
            return host.name, host.address, name, state, age, restarts, remark
        remark = self.self_checks.get((host.name, name), "") if unit else remark
        return host.name, host.address, name, state, restarts, remark


def _pod_rows(pods: Iterable[Pod]) -> Iterator[Row]:
    """Yield rows that count pods by namespace, phase and state, and name the first few unhealthy pods."""
    groups: dict[Row, list[str]] = {}
    for pod in sorted(pods, key=o.name):
        key = o.namespace(pod), o.status(pod).get("phase", "Unknown"), state_by_readiness(pod)
        groups.setdefault(key, []).append(o.name(pod))
    for (namespace, phase, state), names in sorted(groups.items()):
        yield namespace, phase, str(len(names)), state, "" if state in WELL else _first_names(names)


def _first_names(names: Sequence[str]) -> str:
    return ", ".join([*names[:MAX_NAMES], *(["..."] if names[MAX_NAMES:] else [])])


def member_row(member: Member) -> Row:
    status = member.status
    if status is None:
        return member.host, "-", "-", "-", "-", member.error
    size = "; ".join([f"{status.size // 1024} KiB", *status.errors])
    return member.host, f"{status.id:x}", status.role, str(status.term), str(status.revision), size


def _server_row(server: ApiServer) -> Row:
    return server.host.name, f"https://{server.host.address}:{API_PORT}", server.problem or "ready"
