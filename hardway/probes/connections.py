"""Describes test connections and DNS queries in a cluster, and diagnoses the ones that fail. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.ipfamilies import host_port
from deploy.advice import kubectl
from deploy.bringup.finding import Finding, Topic
from deploy.hosts.inspection import NO_SUCH_NAME, NOT_TRIED, OK, REFUSED, Attempt, Reply
from deploy.topology import API_PORT, Topology
from hardway.probes import names
from hardway.probes.observation import End, Observation
from hardway.probes.rules import names_port
from hardway.probes.snapshot import Snapshot
from kubeproxy.family import of_address
from kubeproxy.model import ServicePort
from kubeproxy.trace import Packet

DNS_PORT = 53
HOST_NAME = re.compile(r"(?![\d.]+$)(?:[\w-]{1,63}\.){0,9}[\w-]{1,63}\.?", re.ASCII)
CLOSED_PORT = 9
"""The `discard` port, on which nothing listens.

A refused connection to it proves that packets travel in both directions, without disturbing any program.
"""


@dataclass(frozen=True)
class Connection:
    """A test connection or DNS query between two endpoints.

    `target.host` is empty if the target is a Service or is outside the cluster.
    """

    source: End
    target: End
    port: int = CLOSED_PORT
    name: str = ""  # for a DNS query
    protocol: str = "tcp"
    uid: str = ""  # the UID of the pod that resolves the name
    request: str = ""
    tls_name: str = ""

    @property
    def attempt(self) -> Attempt:
        uid = "" if self.source.pod else self.uid
        source, target = self.source.address, self.target.address
        return Attempt(source, target, self.port, self.name, uid, self.request, self.tls_name)

    @property
    def is_sent(self) -> bool:
        """Return False for UDP other than DNS, because the receiver would treat any packet as data."""
        return self.protocol == "tcp" or bool(self.name)

    def reply(self, seen: Observation) -> Reply:
        return seen.reply(self.source.host, self.attempt)

    def outcome(self, seen: Observation) -> str:
        return self.reply(seen).outcome

    def has_failed(self, seen: Observation) -> bool:
        outcome = self.outcome(seen)
        return outcome not in (OK, NOT_TRIED) and (outcome, self.port) != (REFUSED, CLOSED_PORT)

    def cause(self, seen: Observation) -> Finding:
        """Return why this connection failed: the first obstacle on its path, or else the symptom."""
        if self.name:
            return _dns_cause(seen, self)
        outcome, where = self.outcome(seen), host_port(self.target.address, self.port)
        if self.target.host:
            where = str(self.target) if self.port == CLOSED_PORT else f"{where} of {self.target}"
        text = f"a connection from {self.source} to {where} failed ({outcome})"
        if finding := self.service_problem(seen):
            return finding
        if outcome == REFUSED:  # a refusal proves that packets get through
            for target, port in self.endpoints(seen):
                for finding in seen.listener(target, port):
                    return finding
        return self.explanation(seen, text) or Finding(Topic.CONNECTION, "", text)

    def service_problem(self, seen: Observation) -> Finding | None:
        """Return a finding if the target Service does not have this port, or has no ready endpoint for it."""
        for service in seen.objects.services_at(self.target.address):
            ports, name = service["spec"].get("ports") or [], f"Service {o.key(service)}"
            own = [(each["port"], each.get("protocol", "TCP")) for each in ports]
            if (self.port, self.protocol.upper()) not in own:
                listed = ", ".join(f"{port}/{protocol}" for port, protocol in own)
                text = f"{name} has no port {self.port}/{self.protocol.upper()}, only {listed}"
                is_target = any(each.get("targetPort") == self.port != each["port"] for each in ports)
                fix = "Connect to the Service's `port`, not to its `targetPort`." if is_target else ""
                if any(each.get("nodePort") == self.port for each in ports):
                    fix = "A node port is open only on the nodes' addresses. Here, use the Service's `port`."
                return Finding(
                    Topic.CONNECTION, "", text, fix or "Use one of the Service's ports, or add this port."
                )
            if seen.objects.node(self.source.host) and not self.endpoints(seen):
                text = f"{name} has no ready endpoint for port {self.port}"
                if service["spec"].get("internalTrafficPolicy") == "Local":
                    text += f" on {self.source.host}, which `internalTrafficPolicy: Local` requires"
                return Finding(Topic.CONNECTION, "", text, names.see_why("service", o.key(service)))
        return None

    def packets(self, seen: Observation) -> list[Packet]:
        """Return the first packet of the connection to each backend, as NetworkPolicies would see it."""
        return [
            Packet(self.source.address, end.address, port, self.protocol)
            for end, port in self.endpoints(seen)
        ]

    def is_denied(self, seen: Observation) -> bool:
        """Return True if NetworkPolicies block the connection to at least one backend."""
        return any(map(seen.policies.denying, self.packets(seen)))

    def denial(self, seen: Observation) -> Finding | None:
        return next(filter(None, map(seen.policies.denial, self.packets(seen))), None)

    def _service_ports(self, seen: Observation) -> Iterator[ServicePort]:
        for service in seen.objects.services_at(self.target.address):
            for port in seen.ports(self.source.host, service, of_address(self.target.address)):
                if (port.protocol, port.port) == (self.protocol, self.port):
                    yield port

    def endpoints(self, seen: Observation) -> list[tuple[End, int]]:
        """Return the backends of the connection: a Service's endpoints, or else the target itself."""
        if not seen.objects.services_at(self.target.address):
            return [(self.target, self.port)]
        endpoints = (each for port in self._service_ports(seen) for each in port.internal_endpoints)
        return [(end_at(seen.topology, seen.objects, each.ip), each.port) for each in endpoints]

    def wrong_rules(self, seen: Observation) -> Iterator[Finding]:
        """Yield the fatal problems in the source node's rules for the target Service, if there is one."""
        for port in self._service_ports(seen):
            yield from (each for each in seen.service_rules(self.source.host, port) if each.fatal)

    def obstacles(self, seen: Observation) -> Iterator[Finding]:
        """Yield the problems that block this connection on the path to any of its backends."""
        yield from self.wrong_rules(seen)
        for target, _ in self.endpoints(seen):
            yield from seen.obstacles(self.source, target, is_translated=target != self.target)

    def explanation(self, seen: Observation, symptom: str) -> Finding | None:
        """Explain a failed connection.

        A definite obstacle takes precedence over a NetworkPolicy denial, which takes precedence over a likely
        cause.
        """
        for obstacle in self.obstacles(seen):
            return obstacle
        if denial := self.denial(seen):
            return replace(denial, text=f"{denial.text}, so {symptom}") if self.name else denial
        for target, port in self.endpoints(seen):
            for suspect in seen.suspects(self.source, target, port):
                return replace(suspect, text=f"{suspect.text}, and {symptom}", fatal=True)
        return None


def end_at(topology: Topology, objects: Snapshot, address: str) -> End:
    """Return the host or pod that has the given IP address."""
    for host in topology.hosts:
        if address in topology.network.addresses_of(host.address):
            return End(host.name, address)
    pod = objects.pod_at(address)
    return End.of(pod, of_address(address)) if pod else End("", address)


def to_api(topology: Topology, objects: Snapshot) -> list[Connection]:
    """Return a connection from each node to the API's load balancer, which bare hosts may not have."""
    balancers = [] if topology.is_bare else topology.by_role("balancer")[:1]
    nodes = [End(host.name, host.address) for host in topology.nodes if objects.node(host.name)]
    return [Connection(node, End(each.name, each.address), API_PORT) for each in balancers for node in nodes]


def api_cause(seen: Observation, failed: Connection) -> Finding:
    """Return the finding for a node that cannot connect to the API, with the likeliest cause on the path."""
    node, address = failed.source.host, host_port(failed.target.address, failed.port)
    text = f"a connection to the API at {address} failed ({failed.outcome(seen)})"
    suspects = seen.suspects(failed.source, failed.target, failed.port)
    likeliest = sorted(suspects, key=lambda each: not names_port(each.text, failed.port))
    fix = f"Check the routes and firewalls between {node} and {failed.target.host}."
    if cause := next(failed.obstacles(seen), None) or next(iter(likeliest), None):
        where = "" if cause.host == node else f" on {cause.host}"
        text, fix = f"{text}, and{where} {cause.text}", cause.fix
    return Finding(Topic.CONNECTION, node, text, fix)


def lookup(pod: Pod, name: str) -> Connection:
    """Return a DNS query that resolves `name` as a program in the pod would.

    A name that ends with a dot skips the search list.
    """
    return Connection(End.of(pod), End("", ""), DNS_PORT, name, "udp", o.uid(pod))


def dns_query(topology: Topology, objects: Snapshot, pod: Pod, name: str = "") -> Connection | None:
    """Return a pod's DNS query for a fully qualified name, which defaults to the `kubernetes` Service.

    Returns None if the cluster has no DNS.
    """
    query = cluster_dns_query(topology, objects, End.of(pod))
    return query and lookup(pod, f"{name or query.name}.")


def cluster_dns_query(topology: Topology, objects: Snapshot, source: End) -> Connection | None:
    """Return a query to the cluster DNS for the `kubernetes` Service, or None if the cluster has no DNS."""
    network = topology.network
    # On bare hosts, the user chooses the cluster domain.
    if topology.is_bare or not objects.services_at(network.cluster_dns):
        return None
    name = f"kubernetes.default.svc.{network.cluster_domain}"
    return Connection(source, End("", network.cluster_dns), DNS_PORT, name, "udp")


def _dns_cause(seen: Observation, query: Connection) -> Finding:
    server, reply, source = seen.topology.network.cluster_dns, query.reply(seen), query.source
    pod = next((each for each in seen.objects.pods if query.uid and o.uid(each) == query.uid), None)
    who = f"pod {o.key(pod)}" if pod else source
    symptom = f"{who} cannot resolve {query.name.removesuffix('.')} ({reply.outcome})"
    is_answered = reply.outcome == NO_SUCH_NAME or reply.outcome.startswith("response code")
    if pod and (finding := _name_cause(seen, pod, query, symptom, is_answered=is_answered)):
        return finding
    if not query.target.address and reply.server not in ("", server):
        text = f"{who} queries the DNS server {reply.server} ({reply.outcome}), not {server}"
        fix = "Correct `clusterDNS` in the kubelet's configuration, restart it, and delete the pod."
        return Finding(Topic.DNS, source.host, text, fix)
    if is_answered:
        corefile = kubectl("-n kube-system get configmap coredns -o yaml")
        fix = f"See `{corefile}`, and the logs of the DNS pods."
        return Finding(Topic.DNS, "", f"the DNS server responds, but {symptom}", fix)
    to_server = replace(query, target=End("", server))
    fix = names.see_why("service", "kube-system/kube-dns")
    if not to_server.endpoints(seen):
        return Finding(Topic.DNS, "", f"the DNS Service has no ready pod, so {symptom}", fix)
    finding = to_server.explanation(seen, symptom) or Finding(Topic.DNS, "", symptom, fix)
    if finding.text.startswith("NetworkPolicy"):
        return replace(finding, topic=Topic.DNS, fix=f"{finding.fix} DNS needs both UDP and TCP.")
    return finding


def _name_cause(
    seen: Observation, pod: Pod, query: Connection, symptom: str, *, is_answered: bool
) -> Finding | None:
    """Look for the cause of a failed lookup in the pod's DNS settings or in the queried name."""
    network, server = seen.topology.network, query.reply(seen).server
    is_inside = names.cluster_labels(seen.objects, network.cluster_domain, o.namespace(pod), query.name)
    own = names.own_resolver(pod)
    if own and server != network.cluster_dns:
        text = f"{symptom}: with {own[0]} it queries {server} instead of the cluster's DNS server"
        return Finding(Topic.DNS, "", text, own[1] if is_inside else "")
    if not is_answered or server != network.cluster_dns:
        return None
    if not is_inside:
        fix = "" if network.is_open else "This cluster has no egress, so external names do not resolve."
        return Finding(Topic.DNS, "", f"{symptom}, which is not a name in the cluster", fix, fatal=False)
    finding = names.unresolved(seen.objects, network.cluster_domain, pod, query.name)
    if finding is None and own:
        return Finding(Topic.DNS, "", f"{symptom}: with {own[0]} it lacks the search domains", own[1])
    return finding
