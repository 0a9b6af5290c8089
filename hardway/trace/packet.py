"""Implements `hardway trace`, which follows a connection from a pod to a Service, pod or host, hop by hop.

This module computes what should happen. It compiles rules from the API objects with kube-proxy's own compiler
and walks them with a tracer, so `follow` does not contact any host. `observed.py` then compares the result
with the real kernels.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
import socket
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import NamedTuple

import yaml

from apimachinery import nodenetwork
from apimachinery import objects as o
from apimachinery.api import Pod, Service
from apimachinery.ipfamilies import host_port
from apimachinery.objects import AnyObject
from clusterdns.records import Records, Result, Status
from deploy.access.host import HOST_ERRORS, ClusterHost
from deploy.advice import hardway
from deploy.gateway.plan import INTERFACE, LINK_LOCAL
from deploy.topology import Topology
from hardway.probes.connections import HOST_NAME
from hardway.probes.policies import Policies
from hardway.probes.snapshot import Snapshot, pod_addresses
from hardway.trace.hops import Answer, Sent, Trace, TraceError
from kubeproxy import iptables_compiler, policy
from kubeproxy.compiler import Settings, compile_rules
from kubeproxy.family import IPV4, IPV6, IPFamily, of_address
from kubeproxy.ipvs import compiler as ipvs
from kubeproxy.model import Location, ServicePort, location_of, service_ports, service_ranges
from kubeproxy.overlay.plan import DEVICE, PORT
from kubeproxy.rules import RuleSet
from kubeproxy.trace import Outcome, Packet, Tracer
from kubeproxy.userspace import compiler as relays

Resolve = Callable[[str], str]
Lookup = Callable[[Pod, str], Answer | None]
"""A function that resolves a name from inside a pod. It returns None if the lookup cannot be run."""
MAX_HOPS = 8
"""A packet that passes through more than this many nodes is considered to be in a routing loop."""
MAX_ENDPOINTS = 10
"""The maximum number of a Service's endpoints for which a path is computed."""
AT_ONCE = 32
PROXY_CONFIG = "/etc/kubernetes/kube-proxy-config.yaml"


class _End(NamedTuple):
    """The source or target as the user typed it. `kind` is pod, service, host, or "" if it was not given."""

    kind: str
    namespace: str
    name: str
    port: str
    is_bare: bool = False  # true if the user gave neither a kind nor a namespace


KINDS = {"pod": "pod", "pods": "pod", "svc": "service", "service": "service", "host": "host", "node": "host"}


def parse_end(text: str) -> _End:
    """Parse `[pod/|svc/|host/][namespace/]name[:port]`. Raises TraceError if the text does not match."""
    name, _, port = text.partition(":")
    if in_brackets := re.fullmatch(r"((?:\w+/)*)\[(.+)\](?::(.*))?", text):  # [fd00::1]:80
        name, port = in_brackets[1] + in_brackets[2], in_brackets[3] or ""
    parts = name.split("/")
    kind = KINDS.get(parts[0], "") if len(parts) > 1 else ""
    rest = parts[1:] if kind else parts
    if not 1 <= len(rest) <= 2 or not all(rest):
        raise TraceError(f"{text!r} does not have the form [pod/|svc/|host/][namespace/]name[:port]")
    return _End(kind, rest[0] if len(rest) == 2 else "default", rest[-1], port, len(parts) == 1)


@dataclass
class _Follower:
    objects: Snapshot
    topology: Topology
    modes: Mapping[str, str]
    resolve: Resolve = socket.gethostbyname
    family: IPFamily = IPV4
    lookup: Lookup | None = None
    trace: Trace = field(default_factory=Trace)
    name: str = ""  # the in-cluster name that the sender has resolved
    choice: int = 0  # replaces the random number with which the kernel picks an endpoint
    choices: int = 1  # the number of endpoints that a rule could choose from
    compiled: dict[str, RuleSet] = field(default_factory=dict)

    # -- source and target

    def source(self, end: _End) -> Pod:
        """Return the pod that sends the packet. For a Service, this is the pod of its first endpoint."""
        if end.kind == "host":
            raise TraceError(f"host {end.name}: only pods and services can be the sender")
        if end.kind != "service" and (pod := self.objects.pod(end.namespace, end.name)):
            return self._placed(pod)
        for each in self.objects.slices(end.namespace, end.name):
            for endpoint in each.get("endpoints") or []:
                if pod := self.objects.pod_at(endpoint["addresses"][0]):
                    return self._placed(pod)
        raise TraceError(f"there is no pod {end.namespace}/{end.name}, and no Service of that name has a pod")

    def _placed(self, pod: Pod) -> Pod:
        if not (pod.get("status") or {}).get("podIP") or not pod["spec"].get("nodeName"):
            raise TraceError(f"pod {o.key(pod)} has no address yet, so it cannot send or receive packets")
        return pod

    def address_of(self, pod: Pod) -> str:
        """Return the pod's address in this trace's IP family. Raises TraceError if it has none."""
        found = self.family.addresses(pod_addresses(pod))
        if not found:
            raise TraceError(f"pod {o.key(pod)} has no {self.family.name} address")
        return found[0]

    def family_for(self, end: _End) -> IPFamily:
        """Return IPv6 for an IPv6 address or an IPv6-only Service, and otherwise the selected IP family."""
        if IPV6.has(end.name):
            return IPV6
        service = self.objects.service(end.namespace, end.name) if end.kind in ("", "service") else None
        return (
            IPV6 if service is not None and service["spec"].get("ipFamilies") == [IPV6.name] else self.family
        )

    def target(self, sender: Pod, end: _End) -> tuple[str, int, str]:
        """Return the target's address, port and protocol. A DNS name is resolved from the sending pod."""
        if self._is_host_name(sender, end) and self.lookup and (answer := self.lookup(sender, end.name)):
            return self._answered(answer, end)
        service = self.objects.service(end.namespace, end.name) if end.kind in ("", "service") else None
        if service is not None:
            return self._service(service, end)
        if end.kind != "host" and (pod := self.objects.pod(end.namespace, end.name)):
            return self.address_of(self._placed(pod)), _number(end.port, _first_port(pod)), "tcp"
        if end.kind in ("pod", "service"):
            raise TraceError(f"no {end.kind} {end.namespace}/{end.name}")
        for name, address in self.hosts.items():
            if end.name in (name, address):
                self.trace.add("source pod", "name", f"{name} is {address}")
                return address, _number(end.port, 80), "tcp"
        return self._external_address(end.name), _number(end.port, 80), "tcp"

    def _is_host_name(self, sender: Pod, end: _End) -> bool:
        """Return True if the target should be resolved through DNS, as a program in the pod would do.

        This applies to a short Service name, and to a name that matches no Service, pod or host.
        """
        if end.kind or not HOST_NAME.fullmatch(end.name) or end.name in self.hosts:
            return False
        if self.objects.service(end.namespace, end.name):
            return end.is_bare or end.namespace == o.namespace(sender)
        return self.objects.pod(end.namespace, end.name) is None

    def _answered(self, answer: Answer, end: _End) -> tuple[str, int, str]:
        """Record the sender's DNS lookup, and return the target's address, port and protocol.

        Raises TraceError if the lookup failed.
        """
        reply = answer.reply
        self.trace.add(
            "source pod", "DNS", f"{reply.name} at {reply.server}: {reply.address or reply.outcome}"
        )
        self.trace.evidence.append(f"observed: the pod's query for {end.name}: {reply.outcome}")
        if answer.problem:
            self.trace.cause, self.trace.fix = str(answer.problem), answer.problem.fix
            raise TraceError(f"{end.name}: {reply.outcome}")
        for service in self.objects.services_at(reply.address):
            own = self.family.addresses(service["spec"].get("clusterIPs") or ())
            return own[0] if own else self._in_its_family(reply.address), *_port_of(service, end)
        pod = self.objects.pod_at(reply.address)
        return self._in_its_family(reply.address), _number(end.port, _first_port(pod) if pod else 80), "tcp"

    def _in_its_family(self, address: str) -> str:
        self.family = of_address(address)
        return address

    def _external_address(self, name: str) -> str:
        """Return the IP address of an external target. Names are resolved with this machine's DNS servers."""
        with contextlib.suppress(ValueError):
            return str(ipaddress.ip_address(name))
        if "." not in name or not self.topology.network.is_open or self.family is IPV6:
            raise TraceError(f"{name!r} is not a service, pod, host or {self.family.name} address")
        try:
            address = self.resolve(name)
        except OSError as error:
            raise TraceError(f"{name}: {error.strerror}") from error
        servers = "its node's servers" if self.topology.on_machines else "the router, the machine's servers"
        asked = f"{self.topology.network.cluster_dns}, {servers}"
        self.trace.add("source pod", "DNS", f"{name} at {asked}: {address}")
        return address

    def _service(self, service: Service, end: _End) -> tuple[str, int, str]:
        zone = self.topology.network.cluster_domain
        name = self.name = f"{end.name}.{end.namespace}.svc.{zone}"
        records = Records(self.objects, zone)
        record_type = "AAAA" if self.family is IPV6 else "A"
        resolved, elsewhere = _follow_cnames(records, name, record_type)
        found = [str(each.data) for each in resolved.answers if each.type == record_type]
        said = ", ".join(found) or (
            "no such name" if resolved.status is Status.NO_SUCH_NAME else "no address"
        )
        if elsewhere:
            said = f"an alias for {elsewhere}, which the upstream servers resolve"
        self.trace.add("source pod", "DNS", f"{name} at {self.topology.network.cluster_dns}: {said}")
        if not found:
            raise TraceError(f"{name}: {said}")
        port, protocol = _port_of(service, end)
        if service["spec"].get("clusterIP") == "None":
            pod = self.objects.pod_at(found[0])
            return found[0], _number(end.port, _first_port(pod) if pod else 80), protocol
        return found[0], port, protocol

    # -- nodes

    def mode(self, node: str) -> str:
        return self.modes.get(node, self.topology.network.proxy_mode)

    def relays(self, node: str) -> bool:
        """Return True if the node's kube-proxy runs in userspace mode, and therefore programs no rules."""
        return self.mode(node) == "userspace"

    def rules(self, node: str) -> RuleSet:
        """Return the rules that kube-proxy should program on this node."""
        if self.relays(node):
            return RuleSet()
        settings = Settings(
            cluster_cidrs=self.pod_ranges,
            service_cidrs=service_ranges(self.objects.service_cidrs, self.family),
            family=self.family,
        )
        ports = self.ports(node)
        if self.mode(node) == "iptables":
            pieces = [iptables_compiler.compile_port(each, settings) for each in ports]
            return iptables_compiler.assemble(pieces, settings)
        if self.mode(node) == "ipvs":
            plan = ipvs.assemble([ipvs.compile_port(each, settings) for each in ports], settings)
            return ipvs.traced(ipvs.tables(plan, self.addresses(node), settings))
        return compile_rules(ports, settings)

    def ports(self, node: str) -> list[ServicePort]:
        """Return the ports of all Services, as kube-proxy on this node sees them."""
        registered = self.objects.node(node)
        place = location_of(registered, self.family) if registered else Location(node)
        return [
            port
            for service in self.objects.services
            for port in service_ports(
                service,
                self.objects.slices(service["metadata"]["namespace"], service["metadata"]["name"]),
                place,
                self.family,
            )
        ]

    @cached_property
    def policies(self) -> Policies:
        return Policies(self.objects)

    def addresses(self, node: str) -> frozenset[str]:
        """Return the node's own addresses: its host address and the gateway address of its pods."""
        pods = self.range_of(self.objects.node(node) or {})
        gateway = {str(pods[1])} if pods else set()
        return frozenset({self.address(node), *gateway})

    def range_of(self, node: AnyObject) -> nodenetwork.Network | None:
        """Return the node's pod CIDR in this trace's IP family."""
        return next(
            (each for each in nodenetwork.pod_networks(node) if each.version == self.family.version), None
        )

    @property
    def pod_ranges(self) -> tuple[str, ...]:
        return self.family.ranges(self.topology.network.pod_ranges.split(","))

    def in_family(self, ipv4_address: str) -> str:
        """Convert the IPv4 address of the router or a host to its address in this trace's IP family."""
        return self.family.addresses(self.topology.network.addresses_of(ipv4_address))[0]

    @cached_property
    def hosts(self) -> dict[str, str]:
        """Return each host's address by name, including nodes that joined but are not in the topology."""
        joined = {
            node["metadata"]["name"]: each["address"]
            for node in self.objects.nodes
            for each in (node.get("status") or {}).get("addresses") or ()
            if each["type"] == "InternalIP" and self.family.has(each["address"])
        }
        return {**joined, **{host.name: self.in_family(host.address) for host in self.topology.hosts}}

    def address(self, node: str) -> str:
        return self.hosts.get(node, "")

    def run(self, source: Pod, target: tuple[str, int, str]) -> Trace:
        node, ip = source["spec"]["nodeName"], self.address_of(source)
        in_host = bool(source["spec"].get("hostNetwork"))
        packet = Packet(ip, target[0], target[1], target[2], from_host=in_host)
        way = "uses its node's network" if in_host else f"default route to {node}"
        self.trace.add(f"pod {o.key(source)}", "send", f"{ip} -> {_destination(packet)}; {way}")
        self.trace.sent = Sent(source, *target, self.name)
        for _ in range(MAX_HOPS):
            going = self.pass_node(node, packet)
            if going is None:
                return self.trace
            node, packet = going
        self.trace.add(node, "loop", f"the packet has not arrived after {MAX_HOPS} nodes")
        return self.trace

    def pass_node(self, node: str, packet: Packet) -> tuple[str, Packet] | None:
        """Trace the packet through one node.

        Returns the next node and the packet, or None if the path ends here.
        """
        if self.relays(node):
            self._refuse_relay(node, packet)
        if node not in self.compiled:
            self.compiled[node] = self.rules(node)
        outcome = Tracer(self.compiled[node], self.addresses(node), self._choose).send(packet)
        walked = " > ".join(each for each in outcome.path if each not in _COMMON_CHAINS)
        if outcome.verdict != "accept":
            self.trace.add(node, "rules", f"{outcome.verdict}: {walked or 'no rule for this address'}")
            return None
        if outcome.destination != (packet.destination, packet.port):
            change = f"{_destination(packet)} becomes {_destination(outcome.packet)}"
            self.trace.add(node, "rules", f"{change} ({walked})")
        self.trace.endpoint = outcome.destination
        ip = outcome.packet.destination
        if ip in self.addresses(node):
            self.trace.add(
                node, "arrive", f"{ip} is the host's own address: port {outcome.packet.port} of {node}"
            )
            self.trace.arrived = True
            return None
        if not self._permitted(node, packet, outcome):
            return None
        return self._route(node, outcome)

    def _choose(self, count: int) -> int:
        self.choices = max(self.choices, count)
        return self.choice % count

    def _refuse_relay(self, node: str, packet: Packet) -> None:
        """Raise TraceError if the node's userspace proxy would handle the connection.

        Such a connection cannot be traced, because no rule shows which endpoint the proxy chooses.
        """
        settings = Settings()
        plan = relays.assemble([relays.compile_port(each, settings) for each in self.ports(node)], settings)
        front = relays.Frontend(packet.destination, packet.protocol, packet.port)
        if packet.destination in plan.addresses or front in relays.listeners(
            plan, self.addresses(node), settings
        ):
            raise TraceError(
                f"{node} relays {_destination(packet)} in user space (its proxy's mode: userspace):"
                " there are no rules to follow; trace to a pod behind the service instead"
            )

    def _permitted(self, node: str, packet: Packet, outcome: Outcome) -> bool:
        """Return True if the node's NetworkPolicies allow the packet.

        Packets from the host itself always pass.
        """
        if packet.from_host:
            return True
        sent = Packet(packet.source, *outcome.destination, packet.protocol)
        rules = self.policies.rules(node, self.family)
        filtered = Tracer(rules).send(sent)
        isolated = [each for each in filtered.path if each != policy.FORWARD]
        if isolated and self.relays(node):
            self.trace.add(node, "policy", "not enforced: no packet filter (its proxy's mode: userspace)")
            return True
        if filtered.verdict != "accept":
            self.trace.add(node, "policy", f"dropped by {isolated[-1]}: no NetworkPolicy allows it")
            return False
        if isolated:
            allowing = ", ".join(
                sorted({rule.comment for name in isolated for rule in rules.chains[name].rules} - {""})
            )
            self.trace.add(node, "policy", f"allowed ({', '.join(isolated)}: {allowing})")
        return True

    def _route(self, node: str, outcome: Outcome) -> tuple[str, Packet] | None:
        ip, port = outcome.destination
        source = outcome.packet.source
        pod = self.objects.pod_at(ip)
        if pod is not None and pod["spec"].get("nodeName") == node and not pod["spec"].get("hostNetwork"):
            gateway = "; the source becomes the bridge's address" if outcome.masqueraded else ""
            self.trace.add(node, "bridge", f"cni0 to pod {o.key(pod)}{gateway}")
            self.trace.add(f"pod {o.key(pod)}", "arrive", f"{host_port(ip, port)} from {source}")
            self.trace.arrived = True
            return None
        if outcome.masqueraded:
            source = self.address(node)
            self.trace.add(node, "source", f"{outcome.packet.source} becomes {source} (masquerade)")
        elif self.topology.on_machines and self._leaves_pods(source, ip):
            source = self.address(node)
            self.trace.add(node, "source", f"{outcome.packet.source} becomes {source} (podnetwork)")
        onward = Packet(source, ip, port, outcome.packet.protocol)
        for each in self.objects.nodes:
            name, pods = each["metadata"]["name"], self.range_of(each)
            if ip == self.address(name):
                self.trace.add(node, "route", f"{ip} is {name}, on the same network")
                return name, onward
            if pods and ipaddress.ip_address(ip) in pods:
                return self._to_pods(node, name, str(pods), onward)
        self._egress(node, ip)
        return None

    def _leaves_pods(self, source: str, ip: str) -> bool:
        """Return True if the packet goes from a pod to an address outside the pod network."""
        return self._is_pod_address(source) and not self._is_pod_address(ip)

    def _is_pod_address(self, ip: str) -> bool:
        return any(ipaddress.ip_address(ip) in ipaddress.ip_network(each) for each in self.pod_ranges)

    def _to_pods(self, node: str, owner: str, cidr: str, packet: Packet) -> tuple[str, Packet] | None:
        if owner == node:
            self.trace.add(node, "bridge", f"{packet.destination} is in this node's range, but no pod has it")
            return None
        if self.topology.network.is_overlay:
            self.trace.add(node, "route", f"{cidr} via {self.address(owner)} dev {DEVICE}")
            ends = f"{self.address(node)} -> {self.address(owner)}:{PORT}"
            self.trace.add(node, "tunnel", f"in a UDP packet {ends} to {owner}, which unpacks it")
            return owner, packet
        if self.topology.on_machines:
            self.trace.add(node, "route", f"{cidr} via {self.address(owner)} ({owner})")
            return owner, packet
        router = self.in_family(str(self.topology.network.router.ip))
        self.trace.add(node, "route", f"default via the router {router}")
        self.trace.add("router", "route", f"{cidr} via {self.address(owner)} ({owner})")
        return owner, packet

    def _egress(self, node: str, ip: str) -> None:
        router = self.in_family(str(self.topology.network.router.ip))
        network = self.topology.network
        if self._is_pod_address(ip):
            self.trace.add(node, "route", f"default via the router {router}")
            self.trace.add("router", "route", f"no node's pod CIDR contains {ip}")
            return
        host = next((name for name, address in self.hosts.items() if address == ip), None)
        if host is not None:
            self.trace.add(node, "route", f"{ip} is {host}, on the same network")
            self.trace.add(host, "arrive", ip)
            self.trace.arrived = True
            return
        self.trace.add(node, "route", f"default via the router {router}, out of the cluster")
        if self.topology.on_machines:
            self.trace.add("router", "leave", f"to {ip}; what follows is not part of the cluster")
            self.trace.arrived = True
        elif self.family is IPV6:
            self.trace.add("router", "route", "the cluster's network ends here: egress supports only IPv4")
        elif not network.is_open:
            self.trace.add("router", "route", "the cluster's network ends here (network.outside: none)")
        elif ipaddress.IPv4Address(ip) in LINK_LOCAL and "linkLocal" not in network.outside_allow:
            self.trace.add("router", "rules", "refused: link-local, not in network.outsideAllow")
        else:
            self.trace.add("router", "stack", f"{INTERFACE}: continues as a connection from this machine")
            self.trace.add("machine", "leave", f"to {ip}, like any other program on this machine")
            self.trace.arrived = True


# Every packet passes through these chains, so they are omitted from the output.
_COMMON_CHAINS = frozenset(
    {
        "ipvs-input",
        "ipvs-output",
        "nat-prerouting",
        "nat-output",
        "nat-postrouting",
        "filter-prerouting",
        "filter-output-before",
        "filter-input",
        "filter-forward",
        "filter-output",
        "mark-for-masquerade",
        "endpoints-check",
        *iptables_compiler.HOOKED,
        iptables_compiler.SERVICES,
        iptables_compiler.POSTROUTING,
        iptables_compiler.FIREWALL,
        iptables_compiler.EXTERNAL,
        iptables_compiler.REFUSED,
        iptables_compiler.MARK,
    }
)


def follow(
    objects: Snapshot,
    topology: Topology,
    source: str,
    target: str,
    modes: Mapping[str, str] | None = None,
    *,
    resolve: Resolve = socket.gethostbyname,
    family: IPFamily = IPV4,
    lookup: Lookup | None = None,
) -> Trace:
    """Compute the path of one connection.

    `modes` gives the proxy mode of each node whose mode differs from the topology's. Raises TraceError if the
    source or target does not exist. A dropped packet is not an error.
    """
    follower = _Follower(objects, topology, modes or {}, resolve, family, lookup)
    follower.family = follower.family_for(parse_end(target))
    if follower.family is IPV6 and topology.network.ipv6 is None:
        raise TraceError(f"this cluster has no IPv6; `{hardway('up --ip-family dual')}` adds it")
    sender = follower.source(parse_end(source))
    try:
        wanted = follower.target(sender, parse_end(target))
    except TraceError as error:
        if not follower.trace.hops or follower.trace.hops[-1].step != "DNS":
            raise
        follower.trace.add("source pod", "stop", str(error))
        return follower.trace
    resolution = list(follower.trace.hops)
    first = follower.run(sender, wanted)
    for choice in range(1, min(follower.choices, MAX_ENDPOINTS)):
        other = replace(follower, choice=choice, trace=Trace(list(resolution)))
        first.alternatives.append(other.run(sender, wanted))
    return first


def sender_of(objects: Snapshot, topology: Topology, source: str) -> Pod:
    """Return the pod that the source argument refers to. Raises TraceError if there is no such pod."""
    return _Follower(objects, topology, {}).source(parse_end(source))


def proxy_modes(nodes: Sequence[ClusterHost]) -> dict[str, str]:
    """Return the kube-proxy mode configured on each node, omitting nodes whose file cannot be read."""

    def mode_of(node: ClusterHost) -> str:
        with contextlib.suppress(*HOST_ERRORS, yaml.YAMLError, KeyError, TypeError):
            return str(yaml.safe_load(node.read_config(PROXY_CONFIG) or "")["mode"])
        return ""

    with ThreadPoolExecutor(AT_ONCE) as pool:
        return {node.host: mode for node, mode in zip(nodes, pool.map(mode_of, nodes), strict=True) if mode}


def _destination(packet: Packet) -> str:
    return host_port(packet.destination, packet.port)


def _follow_cnames(records: Records, name: str, record_type: str) -> tuple[Result, str]:
    """Resolve a chain of ExternalName Services. Return the result, and the final name if it is external."""
    result = records.resolve(name, record_type)
    seen = set()
    while name not in seen and result.answers and result.answers[0].type == "CNAME":
        seen.add(name)
        name = str(result.answers[0].data)
        result = records.resolve(name, record_type)
    return result, name if result.status is Status.NOT_OURS else ""


def _port_of(service: Service, end: _End) -> tuple[int, str]:
    """Return the number and protocol of the Service port that the target names, or else of its first port."""
    for each in service["spec"].get("ports") or []:
        if end.port in ("", str(each["port"]), each.get("name") or ""):
            return int(each["port"]), str(each.get("protocol", "TCP")).lower()
    return _number(end.port, 80), "tcp"


def _number(text: str, default: int) -> int:
    if text and not text.isdigit():
        raise TraceError(f"{text!r} is neither a port number nor the name of one of the target's ports")
    return int(text) if text else default


def _first_port(pod: Pod) -> int:
    ports = (port for each in pod["spec"].get("containers") or [] for port in each.get("ports") or [])
    return int(next((port["containerPort"] for port in ports), 80))
