"""Compares the observed state of the hosts with the API objects. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from ipaddress import ip_address
from typing import NamedTuple

from apimachinery import nodenetwork
from apimachinery import objects as o
from apimachinery.api import Pod, Service
from apimachinery.ipfamilies import host_port
from deploy.advice import hardway
from deploy.bringup.finding import Finding, Topic
from deploy.hosts.inspection import NOT_TRIED, Attempt, Reply
from deploy.topology import ROUTER, Topology
from hardway.probes import network
from hardway.probes.facts import HostFacts, PodNetwork
from hardway.probes.policies import Policies
from hardway.probes.rules import Endpoint, Rules
from hardway.probes.snapshot import Snapshot, pod_addresses
from kubeproxy import policy
from kubeproxy.family import FAMILIES, IPV4, IPFamily, of_address
from kubeproxy.model import ServicePort, location_of, service_ports

PROXY, POLICY_AGENT = "kubeproxy", "networkpolicy"
MAPS = {"Ingress": policy.TO_PODS, "Egress": policy.FROM_PODS}


class End(NamedTuple):
    """One end of a connection: a host, or a pod on that host if `pod` is set."""

    host: str
    address: str
    pod: str = ""

    @classmethod
    def of(cls, pod: Pod, family: IPFamily = IPV4) -> End:
        addresses = family.addresses(pod_addresses(pod))
        name = "" if pod["spec"].get("hostNetwork") else o.key(pod)
        return cls(pod["spec"]["nodeName"], addresses[0] if addresses else "", name)

    def __str__(self) -> str:
        return f"pod {self.pod} on {self.host}" if self.pod else self.host


@dataclass(frozen=True)
class Observation:
    """The API objects and the state of the hosts, captured at about the same time.

    `missed` maps each host that could not be inspected to the reason. `daemons` holds the findings about
    hosts and their units, and `cut_off` the finding for each node that cannot connect to the API.
    """

    topology: Topology
    objects: Snapshot
    facts: Mapping[str, HostFacts]
    missed: Mapping[str, str] = field(default_factory=dict)
    daemons: Sequence[Finding] = ()
    cut_off: Mapping[str, Finding] = field(default_factory=dict)

    @cached_property
    def rules(self) -> dict[str, Rules]:
        return {name: Rules(facts) for name, facts in self.facts.items()}

    @property
    def families(self) -> Sequence[IPFamily]:
        return FAMILIES if self.topology.network.ipv6 else (IPV4,)

    @property
    def has_our_network(self) -> bool:
        """Return True if Hardway installed the pod network.

        A user's own network may use any ranges and routes.
        """
        return self.topology.network.has_pod_network and not self.topology.is_bare

    @cached_property
    def policies(self) -> Policies:
        return Policies(self.objects)

    def reply(self, host: str, attempt: Attempt) -> Reply:
        replies = self.facts[host].replies if host in self.facts else {}
        return replies.get(attempt, Reply(NOT_TRIED))

    def inside(self, end: End) -> PodNetwork | None:
        return self.facts[end.host].pods.get(end.address) if end.host in self.facts else None

    def down(self, host: str) -> list[Finding]:
        return [each for each in self.daemons if (each.host, each.topic) == (host, Topic.HOST) and each.fatal]

    def _blame(self, finding: Finding, *units: str) -> Finding:
        """If the daemon that maintains some rules has failed, add that failure to a finding about them.

        If the node cannot reach the API, no daemon can update its rules, so that cause replaces the finding.
        """
        for each in self.daemons:
            if each.host == finding.host and each.unit in units:
                return replace(finding, text=f"{each.text}; {finding.text}", fix=each.fix, unit=each.unit)
        return replace(self.cut_off.get(finding.host, finding), fatal=finding.fatal)

    # -- settings and routes

    def settings(self, host: str, family: IPFamily) -> Iterator[Finding]:
        """Yield a finding if a host's interface is down, or if it needs IP forwarding but has it off."""
        if facts := self.facts.get(host):
            yield from network.links(facts)
            forwards = host == ROUTER or self.objects.pods_on(host)
            if forwards and (finding := network.forwarding(facts, family)):
                yield finding

    def bridge_filter(self, node: str, family: IPFamily) -> Iterator[Finding]:
        has_rules = node in self.facts and self.topology.network.proxy_mode != "userspace"
        if has_rules and (finding := network.bridge_filter(self.facts[node], family)):
            yield finding

    def _range(self, node: str, family: IPFamily) -> nodenetwork.Network | None:
        ranges = nodenetwork.pod_networks(self.objects.node(node) or {}) if self.has_our_network else ()
        return next((each for each in ranges if each.version == family.version), None)

    def pod_range(self, node: str, family: IPFamily) -> Iterator[Finding]:
        pods = self._range(node, family)
        if pods and node in self.facts and (finding := network.pod_range(self.facts[node], str(pods))):
            yield finding

    def routes(self, start: str, end: End) -> Iterator[Finding]:
        """Yield the routing problems between the host `start` and a pod."""
        family = of_address(end.address)
        pods = self._range(end.host, family)
        if not pods or not end.pod or not end.address or end.host not in self.facts:
            return
        if ip_address(end.address) not in pods:
            yield from self.pod_range(end.host, family)
            text = f"pod {end.pod} has the address {end.address}, outside the node's podCIDR {pods}"
            yield Finding(
                Topic.POD_RANGE, end.host, text, "There is no route to that address. Delete the pod."
            )
            return
        for host in (start, end.host):
            if finding := network.route(self.facts, host, end.host, pods, end.address):
                yield from network.links(self.facts[finding.host])  # a link that is down has no routes
                yield finding

    def route_to_range(self, start: str, node: str, family: IPFamily) -> Iterator[Finding]:
        """Yield a finding if the host `start` has no route to the pod range of a node that has no pods."""
        pods = self._range(node, family)
        if pods and (finding := network.route(self.facts, start, node, pods, str(pods[-2]))):
            yield from network.links(self.facts[finding.host])
            yield finding

    # -- rules

    def ports(self, node: str, service: Service, family: IPFamily) -> list[ServicePort]:
        """Return the cluster IP ports that kube-proxy should program for a Service on the given node."""
        registered = self.objects.node(node)
        if registered is None:
            return []
        slices = self.objects.slices(o.namespace(service), o.name(service))
        ports = service_ports(service, slices, location_of(registered, family), family)
        return [port for port in ports if port.cluster_ip]

    def service_rules(self, node: str, port: ServicePort) -> Iterator[Finding]:
        """Yield a finding if a node's rules do not forward a Service port to exactly its endpoints."""
        if node not in self.facts or not self._has_kube_proxy(node):
            return
        real = self.rules[node].endpoints(port.cluster_ip, port.protocol, port.port)
        wanted = {(each.ip, each.port) for each in port.internal_endpoints}
        if real is None or real == wanted:
            return
        what = f"Service {port.namespace}/{port.name} ({host_port(port.cluster_ip, port.port)})"
        text = f"the kernel has no kube-proxy rule for {what}"
        if real:
            text = (
                f"kube-proxy's rules forward {what} to {_listed(real)}, but the Service has {_listed(wanted)}"
            )
        fix = (
            f"Restart kube-proxy to rewrite its rules: "
            f"`{hardway('exec', node, '--', 'systemctl', 'restart', 'kube-proxy')}`."
        )
        is_harmful = not real or not real <= wanted
        yield self._blame(Finding(Topic.SERVICE_RULES, node, text, fix, PROXY, is_harmful), PROXY)

    def _has_kube_proxy(self, node: str) -> bool:
        if self.topology.is_bare:
            return any(each.name == "kube-proxy" for each in self.facts[node].processes)
        return self.topology.network.has_proxy

    def policy_rules(self, pod: Pod, direction: str, family: IPFamily) -> Iterator[Finding]:
        """Yield a finding if a NetworkPolicy selects the pod but its node does not isolate it."""
        end, policies = End.of(pod, family), self.objects.isolating(pod, direction)
        if not policies or not end.address or end.host not in self.facts:
            return
        if end.address in self.rules[end.host].isolated(family, MAPS[direction]):
            return
        name, topic = f"NetworkPolicy {o.key(policies[0])}", Topic.POLICY_RULES
        network = self.topology.network
        if network.has_policies and network.proxy_mode == "userspace":
            text = f"{name} is not enforced: kube-proxy's userspace mode has no packet filter"
            yield Finding(topic, end.host, text, fatal=False)
        elif self.topology.is_bare or not network.has_policies or self.facts[end.host].nftables is None:
            text = f"no Hardway rule was found for {name}; a network plugin may still enforce it"
            yield Finding(topic, end.host, text, fatal=False)
        else:
            text = f"{name} is not enforced: the kernel has no rule that isolates pod {end.pod}"
            fix = "A running policy agent repairs this within 30 s. See docs/network.md#networkpolicies."
            yield self._blame(Finding(topic, end.host, text, fix), POLICY_AGENT, PROXY)

    def _outdated_policies(self, end: End, direction: str) -> Iterator[Finding]:
        """Yield a finding if stale rules drop a pod's packets although no NetworkPolicy requires it."""
        pod = self.objects.pod_at(end.address)
        if pod is None or not end.pod or end.host not in self.facts:
            return
        rules = self.rules[end.host]
        is_isolated = end.address in rules.isolated(of_address(end.address), MAPS[direction])
        is_unknown = direction == "Ingress" and rules.drops_as_unknown(end.address)
        if is_unknown or (is_isolated and not self.objects.isolating(pod, direction)):
            text = f"its policy rules for pod {end.pod} are out of date"
            yield self._blame(Finding(Topic.POLICY_RULES, end.host, text), POLICY_AGENT, PROXY)

    def idle_agents(self, node: str) -> list[Finding]:
        """Return the findings for a node's kube-proxy and NetworkPolicy agent, if they are not working."""
        return [each for each in self.daemons if each.host == node and each.unit in (POLICY_AGENT, PROXY)]

    # -- connections

    def obstacles(self, source: End, target: End, *, is_translated: bool = False) -> Iterator[Finding]:
        """Yield the problems that definitely block a connection, in hop order, with the return path last."""
        family = of_address(target.address)
        is_bridged = source.host == target.host and source.pod and target.pod
        yield from self.down(source.host)
        yield from self.down(target.host)
        if is_bridged and is_translated:
            yield from self.bridge_filter(source.host, family)
        if source.host != target.host:
            yield from self._as_gateway(source)
            if source.pod and target.pod and not self.topology.network.is_overlay:
                yield from self.settings(ROUTER, family)
            yield from self.routes(source.host, target)
            yield from self._as_gateway(target)
        if is_bridged or source.host != target.host:  # a node always reaches its own pods
            yield from self._outdated_policies(source, "Egress")
            yield from self._outdated_policies(target, "Ingress")
        if source.host != target.host:
            yield from self.routes(target.host, source)

    def _as_gateway(self, end: End) -> Iterator[Finding]:
        """Yield problems with a pod's default route, and with its node's interfaces and IP forwarding."""
        if end.pod:
            if (inside := self.inside(end)) and not inside.has_default_route:
                yield Finding(Topic.ROUTE, end.host, f"pod {end.pod} has no default route", "Delete the pod.")
            yield from self.settings(end.host, of_address(end.address))

    def suspects(self, source: End, target: End, port: int = 0) -> Iterator[Finding]:
        """Yield the problems that might block a connection.

        Third-party firewall rules are not interpreted, so only a real connection attempt can confirm them.
        """
        hosts = [source.host] if source.host == target.host else [source.host, ROUTER, target.host]
        for host in filter(self.facts.__contains__, hosts):
            yield from self.settings(host, of_address(target.address))
            yield from network.bridge_ports(self.facts[host])
            yield from self.rules[host].firewalls(port)
        yield from self._as_gateway(source)
        yield from self.routes(source.host, target)
        for end in (source, target):
            if end.pod and self.objects.policies:
                yield from self.idle_agents(end.host)

    def listener(self, target: End, port: int, protocol: str = "tcp") -> Iterator[Finding]:
        """Yield a finding if no program listens on the given port at the target's address."""
        inside = self.inside(target)
        if inside is None:
            return
        tcp, udp = inside.listeners, inside.udp_listeners
        sockets, others = (tcp, udp) if protocol == "tcp" else (udp, tcp)
        accepted = {target.address, f"::ffff:{target.address}", "::"}
        if of_address(target.address) is IPV4:
            accepted.add("0.0.0.0")
        bound = {address for address, number in sockets if number == port}
        if bound & accepted:
            return
        text = (
            f"nothing listens on {host_port(target.address, port)}{'' if protocol == 'tcp' else ' for UDP'}"
        )
        listed, fix = _listed([(each, port) for each in bound] or sockets, "no port"), ""
        if bound:
            fix = "The program accepts connections only on that address. Make it listen on 0.0.0.0."
        elif any(number == port for _, number in others):
            other = "UDP" if protocol == "tcp" else "TCP"
            listed, fix = f"that port only for {other}", f"Use `protocol: {other}` for this port."
        elif sockets:
            fix = "Use a port on which the program listens. For a Service, that is its `targetPort`."
        elif target.pod:
            fix = "No program in the pod has opened a port. It may still be starting, or may not be a server."
        text += f" in pod {target.pod}, which listens on {listed}" if target.pod else ""
        yield Finding(Topic.LISTENER, target.host, text, fix)


def _listed(endpoints: Iterable[Endpoint], nothing: str = "no endpoint") -> str:
    shown = sorted({host_port(*each) for each in endpoints})
    return ", ".join([*shown[:5], *(["..."] if shown[5:] else [])]) or nothing
