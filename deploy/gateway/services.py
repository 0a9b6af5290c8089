"""Computes which ports on the machine are forwarded into the cluster, and their targets. Pure.

A port forward never targets a pod directly, because choosing a pod is the job of a node's kube-proxy.

                             listens on                                    forwards to
NodePort                     the API's address on the machine              the same port on a node
LoadBalancer, 127.240.1.3    127.240.1.3                                   the Service's node port
LoadBalancer, 10.240.1.3     127.240.1.3                                   10.240.1.3
`hostPorts` of the topology  the configured address                        the configured port on a host

A LoadBalancer with the annotation LOCALHOST also listens on 127.0.0.1, for `NAME.localhost` in browsers.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network, IPv6Network, ip_address, ip_network
from typing import Any, NamedTuple

from apimachinery import objects as o
from apimachinery import publishing
from apimachinery.api import Endpoint, EndpointSlice, Node, Service, ServicePort
from apimachinery.ipfamilies import IPV4, IPV6, choose_family, family_of
from controllers.ingress.loadbalancers import LOCALHOST
from deploy.topology import HostPort

SERVICE_LABEL = "kubernetes.io/service-name"
# If a port below 1024 is unavailable on the machine, SHIFT is added to it: 80 becomes 8080, 443 becomes 8443.
PRIVILEGED, SHIFT = 1024, 8000
ON_LOCALHOST, HOST_PORT = "localhost", "hostPort"  # kinds of port forwards, besides the Service types
Row = dict[str, Any]  # a port forward in the gateway's report


class Front(NamedTuple):
    """The address and port of a port forward on the machine. `protocol` is TCP or UDP."""

    protocol: str
    address: str
    port: int


class Target(NamedTuple):
    """An address in the cluster. If `via` is set, packets are sent to that node regardless of the routes."""

    address: str
    port: int
    via: str = ""


@dataclass(frozen=True, slots=True)
class PortForward:
    """The forwarding rule for one port of a Service, or for a host port."""

    service: str  # namespace/name
    port_name: str
    kind: str  # LoadBalancer, NodePort, localhost or hostPort
    targets: tuple[Target, ...] = ()  # used round-robin
    fallbacks: tuple[Target, ...] = ()  # tried in order after the targets
    sources: tuple[str, ...] = ()  # spec.loadBalancerSourceRanges
    pods: int = 0  # the number of serving endpoints
    displaced: tuple[PortForward, ...] = ()  # other port forwards that want the same port on the machine

    def admits(self, client: str) -> bool:
        """Return True if the Service's source ranges allow this client address to connect."""
        ranges = (ip_network(each.strip(), strict=False) for each in self.sources)
        return not self.sources or any(IPv4Address(client) in each for each in ranges)

    def order(self, turn: int) -> tuple[Target, ...]:
        """Return the targets in the order in which connection number `turn` tries them."""
        first = turn % len(self.targets) if self.targets else 0
        return self.targets[first:] + self.targets[:first] + self.fallbacks


class Settings(NamedTuple):
    """The topology's settings that affect the port forwards."""

    node_address: str  # the address on the machine at which node ports are exposed, or "" for none
    networks: Sequence[IPv4Network | IPv6Network]  # the host and routed load balancer networks
    host_ports: Sequence[HostPort] = ()

    def is_inside(self, address: str) -> bool:
        """True if `address` is in a cluster network. An object's status can contain any address."""
        try:
            return any(ip_address(address) in each for each in self.networks)
        except ValueError:
            return False


def machine_address(address: str) -> str:
    """Map a load balancer's address to the corresponding loopback address on the machine."""
    return f"127.{address.partition('.')[2]}"


def host_port_name(port: int) -> str:
    """Return what stands in place of a Service's name in the port forward of a host port."""
    return f"port {port}"


def _node_addresses(nodes: Iterable[Node], settings: Settings, family: str) -> dict[str, str]:
    """Return the addresses of the Ready nodes, keyed by node name.

    If no node is Ready, all nodes are returned, because their kube-proxy rules may still work.
    """
    everyone, ready = {}, {}
    for node in sorted(nodes, key=o.name):
        for each in node.get("status", {}).get("addresses") or ():
            is_wanted = each["type"] == "InternalIP" and family_of(each["address"]) == family
            if is_wanted and settings.is_inside(each["address"]):
                everyone[o.name(node)] = each["address"]
                if o.condition_status(node, "Ready") == "True":
                    ready[o.name(node)] = each["address"]
    return ready or everyone


def _is_ready(endpoint: Endpoint) -> bool:
    return endpoint.get("conditions", {}).get("ready") is not False


def _serving(slices: Iterable[EndpointSlice], port: ServicePort, family: str) -> Iterator[Endpoint]:
    """Yield a port's endpoints that are ready, or still serving while they terminate (KEP-1669)."""
    for each in slices:
        names = [offered.get("name") or "" for offered in each.get("ports") or ()]
        if each.get("addressType") == family and port.get("name", "") in names:
            for endpoint in each.get("endpoints") or ():
                if _is_ready(endpoint) or endpoint.get("conditions", {}).get("serving"):
                    yield endpoint


def _through_nodes(
    service: Service, port: ServicePort, endpoints: Sequence[Endpoint], nodes: Mapping[str, str]
) -> PortForward:
    """Build the port forward that reaches a Service's port through the nodes."""
    spec = service["spec"]

    def target(node: str) -> Target:
        if port.get("nodePort"):
            return Target(nodes[node], port["nodePort"])
        # A port without a node port belongs to a LoadBalancer, and load balancers are IPv4-only.
        address = next(
            (each for each in spec.get("clusterIPs") or () if "." in each), spec.get("clusterIP", "")
        )
        return Target(address, port["port"], via=nodes[node])

    usable = list(nodes)
    if spec.get("externalTrafficPolicy") == "Local":  # a node without a pod drops the packets
        with_pods = {each.get("nodeName") for each in endpoints}
        usable = [node for node in usable if node in with_pods]
    # Prefer nodes with a ready pod, so that a drained node gets no new connections and can be removed.
    preferred = {each.get("nodeName") for each in endpoints if _is_ready(each)}
    if spec.get("sessionAffinity") == "ClientIP":
        preferred = set()  # each kube-proxy only remembers its own clients, so avoid round-robin
    return PortForward(
        service=o.key(service),
        port_name=port.get("name", ""),
        kind="NodePort",
        targets=tuple(target(node) for node in usable if node in preferred),
        fallbacks=tuple(target(node) for node in usable if node not in preferred),
        pods=len(endpoints),
    )


def _forwards_for_port(
    service: Service, port: ServicePort, to_nodes: PortForward, settings: Settings
) -> Iterator[tuple[Front, PortForward]]:
    spec, protocol = service["spec"], port.get("protocol", "TCP")
    if spec.get("type") == "LoadBalancer":
        # If the router cannot reach the address, the gateway acts as the load balancer itself.
        own = replace(to_nodes, kind="LoadBalancer", sources=tuple(spec.get("loadBalancerSourceRanges", ())))
        forward = own
        published = (each.get("ip", "") for each in o.dig(service, "status", "loadBalancer", "ingress") or ())
        for address in dict.fromkeys([*published, publishing.assigned_address(service)]):
            if address and ":" not in address:
                direct = replace(own, targets=(Target(address, port["port"]),), fallbacks=(), sources=())
                forward = direct if settings.is_inside(address) else own
                yield Front(protocol, machine_address(address), port["port"]), forward
        if o.annotations_of(service).get(LOCALHOST) == "true":
            yield Front(protocol, "127.0.0.1", port["port"]), replace(forward, kind=ON_LOCALHOST)
    if port.get("nodePort") and settings.node_address:
        yield Front(protocol, settings.node_address, port["nodePort"]), to_nodes


def is_exposed(service: Service | None) -> bool:
    """Return True if the Service is a NodePort or LoadBalancer, and so can have port forwards."""
    return service is not None and service["spec"].get("type") in ("NodePort", "LoadBalancer")


def service_key(endpoint_slice: EndpointSlice) -> str:
    """Return `namespace/name` of the Service that a slice belongs to."""
    return f"{o.namespace(endpoint_slice)}/{o.labels(endpoint_slice).get(SERVICE_LABEL)}"


def forwards(
    services: Iterable[Service], slices: Iterable[EndpointSlice], nodes: Sequence[Node], settings: Settings
) -> dict[Front, PortForward]:
    """Return the desired port forwards. SCTP ports are skipped.

    If several forwards need the same port, the topology's `hostPorts` take precedence, then the oldest
    Service.
    """
    addresses = {family: _node_addresses(nodes, settings, family) for family in (IPV4, IPV6)}
    found: dict[Front, PortForward] = {}
    for mapping in settings.host_ports:
        hosts = [mapping.host_address] if mapping.host_address else addresses[IPV4].values()
        targets = tuple(Target(host, mapping.port) for host in hosts)
        front = Front(mapping.protocol, mapping.listen_address, mapping.listen_port)
        scheme = "https" if mapping.port == 443 else ""
        found[front] = PortForward(host_port_name(mapping.port), scheme, HOST_PORT, fallbacks=targets)
    behind: dict[str, list[EndpointSlice]] = {}
    for each in slices:
        behind.setdefault(service_key(each), []).append(each)
    exposed = filter(is_exposed, services)
    for service in sorted(exposed, key=lambda each: each["metadata"].get("creationTimestamp") or ""):
        family = choose_family(service, service["spec"].get("ipFamilies") or (), preferred=IPV4)
        for port in service["spec"].get("ports") or ():
            is_reachable = family == IPV4 or port.get("nodePort")
            if is_reachable and port.get("protocol") != "SCTP":
                endpoints = list(_serving(behind.get(o.key(service), ()), port, family))
                to_nodes = _through_nodes(service, port, endpoints, addresses[family])
                for front, forward in _forwards_for_port(service, port, to_nodes, settings):
                    first = found.setdefault(front, forward)
                    if first.service != forward.service:
                        found[front] = replace(first, displaced=(*first.displaced, forward))
    return found


def url(front: Front, port: int, name: str) -> str:
    """Return the URL of a port forward: http or https for TCP, and otherwise `protocol://address:port`."""
    if front.protocol != "TCP":
        return f"{front.protocol.lower()}://{front.address}:{port}"
    if name.startswith("https") or port in (443, 8443):
        return f"https://{front.address}" + ("" if port == 443 else f":{port}")
    return f"http://{front.address}" + ("" if port == 80 else f":{port}")
