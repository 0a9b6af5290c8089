"""Verifies a computed trace against the real hosts.

A real connection attempt determines the result, and the hosts' rules and routes explain it. When no
connection can be attempted, as with UDP, the rules and routes determine the result. `conclude` does no I/O.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from dataclasses import dataclass, replace

from apimachinery.api import Pod
from apimachinery.ipfamilies import host_port
from deploy.advice import hardway
from deploy.bringup.finding import Finding, Topic
from deploy.hosts.inspection import CONNECT_TIMEOUT, NOT_TRIED, OK, REFUSED
from deploy.plan.state import State
from deploy.topology import ROUTER, Topology
from hardway.probes import survey
from hardway.probes.connections import Connection, dns_query, end_at, lookup
from hardway.probes.observation import End, Observation
from hardway.probes.snapshot import Snapshot
from hardway.trace.hops import Answer, Sent, Trace
from kubeproxy.family import of_address

# The kinds of hops at which a finding takes effect.
STEPS: dict[str, tuple[str, ...]] = {
    Topic.SETTING: ("route", "bridge"),
    Topic.POD_RANGE: ("route", "bridge"),
    Topic.ROUTE: ("route", "bridge"),
    Topic.SERVICE_RULES: ("rules",),
    Topic.POLICY_RULES: ("policy", "bridge"),
}


def connection_of(topology: Topology, objects: Snapshot, sent: Sent) -> Connection:
    source = End.of(sent.pod, of_address(sent.address))
    return Connection(source, end_at(topology, objects, sent.address), sent.port, protocol=sent.protocol)


def check(
    topology: Topology, state: State, objects: Snapshot, model: Trace, *, resolves: bool = True
) -> Trace:
    """Verify a computed trace by inspecting the hosts on its path and attempting the connection.

    If `resolves` is true and the sender uses a Service name, the DNS lookup is tested too.
    """
    if model.sent is None:
        evidence = model.evidence or ["computed: there is no address to connect to"]
        return replace(model, evidence=evidence, is_tested=False)
    sent = model.sent
    query = dns_query(topology, objects, sent.pod, sent.name) if resolves and sent.name else None
    tried = [connection_of(topology, objects, sent), *filter(None, [query])]
    hosts = {ROUTER, tried[0].source.host, tried[0].target.host}
    hosts |= {hop.where for way in (model, *model.alternatives) for hop in way.hops}
    for service in objects.services_at(topology.network.cluster_dns) if query else ():
        hosts |= {pod["spec"]["nodeName"] for pod in objects.pods_behind(service)}
    return conclude(survey.observe(topology, state, objects, tried, hosts), model, tried[0], query)


def resolve(topology: Topology, state: State, objects: Snapshot, pod: Pod, name: str) -> Answer | None:
    """Resolve a name using the pod's own DNS configuration. Returns None if its network cannot be entered."""
    query = lookup(pod, name)
    seen = survey.extend(state, Observation(topology, objects, {}), [query])
    if query.outcome(seen) == NOT_TRIED:
        return None
    return Answer(query.reply(seen), query.cause(seen) if query.has_failed(seen) else None)


def check_entrance(trace: Trace) -> None:
    """Test the TCP connection from this machine to the cluster's entry port, and add it to the trace."""
    if trace.entrance is None:
        return
    what = f"a TCP connection from this machine to {host_port(*trace.entrance)}"
    try:
        socket.create_connection(trace.entrance, CONNECT_TIMEOUT).close()
    except OSError as error:
        trace.arrived, trace.differs_at = False, 1
        trace.cause, trace.fix = f"{what} failed ({error})", f"See `{hardway('status')}`."
    else:
        trace.evidence.insert(0, f"observed: {what}: {OK}")


def conclude(
    seen: Observation, model: Trace, connection: Connection, query: Connection | None = None
) -> Trace:
    """Combine the computed trace with the observations, and return it with its result, cause and evidence."""
    ways = [_Way(seen, each, connection) for each in (model, *model.alternatives)]
    outcome = connection.outcome(seen)
    if outcome == NOT_TRIED:
        trace = ways[0].predicted()
    elif outcome == OK:
        trace = next((way for way in ways if way.predicted().arrived), ways[0]).succeeded()
    else:
        trace = next((way for way in ways if not way.predicted().arrived), ways[0]).failed(outcome)
    failing = [each for way in ways if not (each := way.predicted()).arrived]
    if trace.arrived and not trace.cause and 0 < len(failing) < len(ways):
        cause = f"the path to {len(failing)} of {len(ways)} endpoints is blocked: {failing[0].cause}"
        trace = replace(trace, cause=cause, fix=failing[0].fix, is_partial=True)
    if query and query.has_failed(seen) and trace.arrived:
        finding = query.cause(seen)
        trace = replace(trace, arrived=False, cause=str(finding), fix=finding.fix, differs_at=1)
    evidence = list(_evidence(seen, model, connection, query))
    return replace(trace, evidence=evidence, is_tested=outcome != NOT_TRIED)


def _evidence(
    seen: Observation, model: Trace, connection: Connection, query: Connection | None
) -> Iterator[str]:
    if query and query.outcome(seen) != NOT_TRIED:
        yield f"observed: the pod's query for {query.name.removesuffix('.')}: {query.outcome(seen)}"
    elif model.evidence:
        yield from model.evidence
    elif model.hops[0].step == "DNS":
        yield "computed: the address of the name; no query was sent from the pod"
    if model.alternatives:
        yield "computed: the choice of the endpoint, which the kernel makes again for each connection"
    for host, cause in seen.missed.items():
        yield f"computed: the hops on {host}, which could not be inspected ({cause})"
    if (outcome := connection.outcome(seen)) != NOT_TRIED:
        target = host_port(connection.target.address, connection.port)
        yield f"observed: a TCP connection from {connection.source.address} to {target}: {outcome}"
        return
    reason = "the pod's network could not be entered" if connection.protocol == "tcp" else "it is not TCP"
    basis = f" from the rules and routes of {', '.join(seen.facts)}" if seen.facts else ""
    yield f"computed: the result{basis}; no packet was sent, since {reason}"


@dataclass(frozen=True)
class _Way:
    """The computed path of a connection to one endpoint."""

    seen: Observation
    model: Trace
    connection: Connection

    @property
    def last_leg(self) -> Connection:
        """Return the connection with its destination after Service address translation."""
        address, port = self.model.endpoint or (self.connection.target.address, self.connection.port)
        return replace(
            self.connection, target=end_at(self.seen.topology, self.seen.objects, address), port=port
        )

    @property
    def is_denied(self) -> bool:
        return not self.model.arrived and self.model.hops[-1].step == "policy"

    def predicted(self) -> Trace:
        """Predict the result from the hosts' actual rules and routes, ignoring the connection attempt."""
        if self.model.arrived:
            finding = next(self._obstacles(), None)
            return self._differing(finding, arrived=False) if finding else self.model
        if finding := next(self._unenforced(), None):
            return self._differing(finding, arrived=True)
        return self._as_computed()

    def succeeded(self) -> Trace:
        if self.model.arrived:
            return self.model
        last = self.model.hops[-1]
        unknown = Finding(Topic.CONNECTION, last.where, f"the computed result did not occur: {last.detail}")
        stale = (*self.connection.wrong_rules(self.seen), *self.seen.idle_agents(last.where))
        finding, *_ = (*self._unenforced(), *stale, unknown)
        return replace(self._differing(finding, arrived=True), differs_at=len(self.model.hops))

    def failed(self, outcome: str) -> Trace:
        has_passed_policy = self.is_denied and (outcome == REFUSED or any(self._unenforced()))
        if not self.model.arrived and not has_passed_policy:
            return self._as_computed()
        is_direct = not self.seen.objects.services_at(self.connection.target.address)
        finding = (self.last_leg if is_direct else self.connection).cause(self.seen)
        return self._differing(finding, arrived=False)

    def _obstacles(self) -> Iterator[Finding]:
        leg = self.last_leg
        yield from self.connection.wrong_rules(self.seen)
        yield from self.seen.obstacles(leg.source, leg.target, is_translated=leg != self.connection)
        if leg.protocol == "tcp" and leg.target.pod:
            yield from self.seen.listener(leg.target, leg.port)

    def _denying_side(self) -> tuple[End, str]:
        leg = self.last_leg
        return (
            (leg.source, "Egress") if "by egress-" in self.model.hops[-1].detail else (leg.target, "Ingress")
        )

    def _unenforced(self) -> Iterator[Finding]:
        """Yield the reasons why a NetworkPolicy that should drop the packet is not enforced."""
        if not self.is_denied:
            return
        (end, direction), leg = self._denying_side(), self.last_leg
        family = of_address(end.address)
        if pod := self.seen.objects.pod_at(end.address):
            yield from self.seen.policy_rules(pod, direction, family)
        if leg.source.host == leg.target.host and leg == self.connection:
            yield from self.seen.bridge_filter(end.host, family)

    def _as_computed(self) -> Trace:
        """Return the computed trace with the cause of its failure: a NetworkPolicy, Service or route."""
        last, leg = self.model.hops[-1], self.last_leg
        finding = leg.denial(self.seen) if self.is_denied else leg.service_problem(self.seen)
        finding = finding or next(self.seen.routes(leg.source.host, leg.target), None)
        if finding is None:
            return replace(self.model, cause=f"{last.where}: {last.detail}")
        return replace(self.model, cause=str(finding), fix=finding.fix)

    def _differing(self, finding: Finding, *, arrived: bool) -> Trace:
        number = self._hop_of(finding)
        return replace(self.model, arrived=arrived, cause=str(finding), fix=finding.fix, differs_at=number)

    def _hop_of(self, finding: Finding) -> int:
        """Return the number of the hop that a finding affects. Defaults to the last hop."""
        hops = self.model.hops
        on_host = [number for number, hop in enumerate(hops, 1) if hop.where == finding.host]
        if finding.topic is Topic.LISTENER or not on_host:
            return len(hops)
        fitting = (number for number in on_host if hops[number - 1].step in STEPS.get(finding.topic, ()))
        return next(fitting, on_host[0])
