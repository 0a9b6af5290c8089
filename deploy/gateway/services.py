"""Computes the ports on the machine that lead to Services, and the pods behind each. Pure.

Such a port is called a port forward. Its address depends on the type of the Service:

LoadBalancer   the address in its status; one inside the cluster, 10.240.1.3, opens as 127.240.1.3
NodePort       the address at which the machine reaches the API

A LoadBalancer with the annotation LOCALHOST also opens on 127.0.0.1, for `NAME.localhost` in browsers.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Any, NamedTuple

from controllers.ingress.loadbalancers import LOCALHOST

Object = Mapping[str, Any]
SERVICE_LABEL = "kubernetes.io/service-name"
# Ports below 1024 that are not available on the machine open SHIFT higher: 80 at 8080, 443 at 8443.
PRIVILEGED, SHIFT = 1024, 8000
ON_LOCALHOST = "localhost"  # the kind of such a port forward


class Front(NamedTuple):
    """The address and port of a port forward on the machine. `protocol` is TCP or UDP."""

    protocol: str
    address: str
    port: int


class Target(NamedTuple):
    """A pod's address in the cluster."""

    address: str
    port: int


@dataclass(frozen=True, slots=True)
class PortForward:
    """One port of a Service. If `sticky`, all clients use the same pod, because they all come from one
    address here.
    """

    service: str  # namespace/name
    port_name: str
    kind: str  # LoadBalancer, NodePort or localhost
    targets: tuple[Target, ...] = ()
    sticky: bool = False
    sources: tuple[str, ...] = ()  # spec.loadBalancerSourceRanges
    serving: tuple[Target, ...] = ()  # a UDP flow stays with these too, though some get no new ones

    def admits(self, client: str) -> bool:
        """True if this client may connect."""
        return not self.sources or any(
            IPv4Address(client) in IPv4Network(each, False) for each in self.sources
        )


def machine_address(address: str) -> str:
    """The address on the machine's loopback for the address of a load balancer."""
    return f"127.{address.partition('.')[2]}"


def _ready(endpoints: Sequence[Object], with_terminating: bool) -> list[Object]:
    """The endpoints that get connections: ready ones, else those that still serve while they terminate
    (KEP-1669).
    """
    conditions = [(each, each.get("conditions") or {}) for each in endpoints]
    ready = [each for each, said in conditions if said.get("ready", True) is not False]
    terminating = [each for each, said in conditions if said.get("serving") and said.get("terminating")]
    return ready + terminating if with_terminating else ready or terminating


def targets(slices: Iterable[Object], port: Object, *, with_terminating: bool = False) -> tuple[Target, ...]:
    """The pods behind one port of a Service."""
    found: list[tuple[Object, int]] = []
    for each in slices:
        if each.get("addressType") != "IPv4":
            continue
        for offered in each.get("ports") or ():
            same = (offered.get("name") or "") == (port.get("name") or "")
            if same and offered.get("port") and offered.get("protocol", "TCP") == port.get("protocol", "TCP"):
                found += [(endpoint, int(offered["port"])) for endpoint in each.get("endpoints") or ()]
    numbers = {id(endpoint): number for endpoint, number in found}
    chosen = _ready([endpoint for endpoint, _ in found], with_terminating)
    return tuple(sorted({Target(each["addresses"][0], numbers[id(each)]) for each in chosen}))


def _fronts(service: Object, port: Object, node_address: str) -> Iterator[tuple[Front, str]]:
    spec, protocol = service["spec"], str(port.get("protocol", "TCP"))
    balancer = (service.get("status") or {}).get("loadBalancer") or {}
    if spec.get("type") == "LoadBalancer":
        for ingress in balancer.get("ingress") or ():
            if ingress.get("ip"):
                address = machine_address(str(ingress["ip"]))
                yield Front(protocol, address, int(port["port"])), "LoadBalancer"
        if (service["metadata"].get("annotations") or {}).get(LOCALHOST) == "true":
            yield Front(protocol, "127.0.0.1", int(port["port"])), ON_LOCALHOST
    if spec.get("type") in ("NodePort", "LoadBalancer") and port.get("nodePort"):
        yield Front(protocol, node_address, int(port["nodePort"])), "NodePort"


def forwards(
    services: Iterable[Object], slices: Iterable[Object], node_address: str
) -> dict[Front, PortForward]:
    """The wanted port forwards. SCTP ports have none. If two Services want one, the older gets it."""
    behind: dict[str, list[Object]] = {}
    for each in slices:
        owner = (each["metadata"].get("labels") or {}).get(SERVICE_LABEL, "")
        behind.setdefault(f"{each['metadata'].get('namespace')}/{owner}", []).append(each)
    found: dict[Front, PortForward] = {}
    for service in sorted(services, key=lambda each: each["metadata"].get("creationTimestamp", "")):
        name = f"{service['metadata'].get('namespace')}/{service['metadata']['name']}"
        spec = service["spec"]
        for port in spec.get("ports") or ():
            pods = targets(behind.get(name, ()), port)
            serving = targets(behind.get(name, ()), port, with_terminating=True)
            for front, kind in _fronts(service, port, node_address):
                if front.protocol in ("TCP", "UDP"):
                    sources = spec.get("loadBalancerSourceRanges") or () if kind != "NodePort" else ()
                    sticky = spec.get("sessionAffinity") == "ClientIP"
                    found.setdefault(
                        front,
                        PortForward(
                            name, port.get("name") or "", kind, pods, sticky, tuple(sources), serving
                        ),
                    )
    return found


def url(front: Front, port: int, name: str) -> str:
    """The URL of a port forward: http or https for TCP, else protocol and socket."""
    if front.protocol != "TCP":
        return f"{front.protocol.lower()}://{front.address}:{port}"
    if name.startswith("https") or port in (443, 8443):
        return f"https://{front.address}" + ("" if port == 443 else f":{port}")
    return f"http://{front.address}" + ("" if port == 80 else f":{port}")
