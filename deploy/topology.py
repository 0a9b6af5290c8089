"""The description of a cluster, read from one YAML file. Pure, except for `load`."""

from __future__ import annotations

import hashlib
import ipaddress
import itertools
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import yaml

from pki.layout import ClusterNames

RUNTIMES = ("auto", "containerd", "embedded")
CONTROL_PLANES = ("units", "pods")
PROXY_MODES = ("nftables", "iptables", "userspace")
# The ways of packets between the pods of different nodes.
POD_NETWORKS = ("routes", "overlay")
# The pods' range if `network.pods` names one of these ways instead of a range.
USUAL_PODS = "10.200.0.0/16"
ROLES = ("controller", "worker", "balancer")
# The values of `network.outside` and `network.outsideAllow`: the latter are closed unless listed.
OUTSIDE = ("machine", "none")
GUARDED = ("loopback", "linkLocal")
OUTSIDE_VARIABLE = "HARDWAY_OUTSIDE"
ROUTER = "router"
API_PORT = 6443
DEFAULT_NAME = "lab"
# The port of the local registry in a cluster with the default name, and those from which other names get one.
REGISTRY_PORT, REGISTRY_PORTS = 5000, range(12000, 15000)
# The MTU of pods in an overlay: that of the lab's cables, less the headers of a tunnel.
OVERLAY_MTU = 1500 - 50
# A host's name is also the name of its port on the bridge. IFNAMSIZ allows 15 characters.
HOST_NAME = re.compile(r"[a-z]([a-z0-9-]{0,13}[a-z0-9])?")
# An image registry as it is written in image names, and the URL of a mirror.
REGISTRY = re.compile(r"[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[0-9]{1,5})?")
MIRROR = re.compile(r"https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[A-Za-z0-9._/-]*)?")
SERVERS = {"docker.io": "registry-1.docker.io"}  # where a server is not called as in the names of its images
# The way onto a machine: ssh://USER@ADDRESS:PORT. User and port may be absent.
MACHINE = re.compile(r"ssh://(?:([a-z_][a-z0-9_-]*)@)?([A-Za-z0-9][A-Za-z0-9.-]*)(?::([0-9]{1,5}))?")
TOPOLOGIES = Path(__file__).parent / "topologies"


class TopologyError(ValueError):
    """The topology is not valid; the message names the field."""


@dataclass(frozen=True)
class Host:
    """One simulated machine, or with `machine` (an ssh URL) a real one.

    Without `pod_cidr`, the controller-manager allocates the range of its pods.
    """

    name: str
    role: str
    address: str
    pod_cidr: str | None = None
    machine: str = ""


@dataclass(frozen=True, kw_only=True)
class Network:
    """The address plan of the lab."""

    router: ipaddress.IPv4Interface
    pods: ipaddress.IPv4Network
    node_mask_size: int
    services: ipaddress.IPv4Network
    cluster_dns: str
    cluster_domain: str
    proxy_mode: str = "nftables"  # KubeProxyConfiguration.mode
    pod_network: str = "routes"  # of POD_NETWORKS
    load_balancers: ipaddress.IPv4Network | None = None  # addresses for Services of type LoadBalancer
    # what pods and hosts can reach outside the lab: the same as the machine, or none
    outside: str = "machine"
    outside_allow: tuple[str, ...] = ()  # of GUARDED

    @property
    def is_open(self) -> bool:
        """True if there is a way out of the lab."""
        return self.outside != "none"

    @property
    def is_overlay(self) -> bool:
        """True if packets for pods of other nodes go through a tunnel."""
        return self.pod_network == "overlay"

    @property
    def pod_mtu(self) -> int | None:
        """The MTU of pods' interfaces, None for the kernel's default."""
        return OVERLAY_MTU if self.is_overlay else None

    @property
    def service_ip(self) -> str:
        """The address of the Service `kubernetes`: the first of the service range."""
        return str(self.services[1])


@dataclass(frozen=True)
class UnitOverride:
    """Changes to one unit: another program, and flags that are set (string) or dropped (None)."""

    exec: str | None = None
    flags: Mapping[str, str | None] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Registry:
    """The way to one image registry. `mirrors` are URLs and are tried first.

    `ca` is a file of the machine: the CA that signs for the registry and its mirrors.
    """

    name: str
    mirrors: tuple[str, ...] = ()
    ca: str = ""
    plain_http: bool = False

    @property
    def server(self) -> str:
        """The URL of the registry itself."""
        return f"{'http' if self.plain_http else 'https'}://{SERVERS.get(self.name, self.name)}"

    @property
    def urls(self) -> tuple[str, ...]:
        """The URLs of the mirrors, then that of the registry. Each appears once."""
        return tuple(dict.fromkeys((*self.mirrors, self.server)))


@dataclass(frozen=True, kw_only=True)
class Topology:
    """A whole cluster."""

    name: str
    network: Network
    hosts: tuple[Host, ...]
    outside: tuple[str, int]
    units: Mapping[str, UnitOverride]
    kubelet: Mapping[str, Any] = field(default_factory=dict)  # fields of KubeletConfiguration
    runtime: str = (
        "auto"  # the container runtime; `deploy.access.runtimes` decides what `auto` means on a machine
    )
    registries: Mapping[str, Registry] = field(default_factory=dict)
    local_registry: int | None = None  # its port at localhost
    control_plane: str = (
        "units"  # what runs the daemons of the controllers: pid 1, or kubelets as static pods
    )

    @property
    def local_registry_name(self) -> str:
        """The local registry in the names of images, or "" if there is none."""
        return f"localhost:{self.local_registry}" if self.local_registry else ""

    @property
    def has_static_pods(self) -> bool:
        """True if the daemons of the controllers are static pods."""
        return self.control_plane == "pods"

    def runs_pods(self, host: Host) -> bool:
        """True if the host is a node of the cluster: a worker, and with static pods also a controller."""
        return host.role == "worker" or (host.role == "controller" and self.has_static_pods)

    @property
    def nodes(self) -> tuple[Host, ...]:
        """The hosts that run pods, in the order of the file."""
        return tuple(host for host in self.hosts if self.runs_pods(host))

    def by_role(self, role: str) -> tuple[Host, ...]:
        """The hosts of one role, in the order of the file."""
        return tuple(host for host in self.hosts if host.role == role)

    def host(self, name: str) -> Host:
        """The host called `name`. Raises TopologyError."""
        for host in self.hosts:
            if host.name == name:
                return host
        known = ", ".join(host.name for host in self.hosts)
        raise TopologyError(f"no host {name!r} in topology {self.name!r} (there are {known})")

    @property
    def on_machines(self) -> bool:
        """True if the hosts are machines of their own, false if they are simulated here."""
        return any(host.machine for host in self.hosts)

    @property
    def server(self) -> str:
        """The API's URL for the daemons: the balancer."""
        return f"https://{self.by_role('balancer')[0].address}:{API_PORT}"

    @property
    def outside_server(self) -> str:
        """The API's URL for the administrator, in the machine's own network."""
        return f"https://{self.outside[0]}:{self.outside[1]}"

    def cluster_names(self) -> ClusterNames:
        """The names and addresses for the certificates."""
        balancers = self.by_role("balancer")
        return ClusterNames(
            name=self.name,
            controllers={host.name: host.address for host in self.by_role("controller")},
            workers={host.name: host.address for host in self.nodes},
            service_ip=self.network.service_ip,
            server=self.server,
            outside_server=self.outside_server,
            domain=self.network.cluster_domain,
            extra_names=tuple(host.name for host in balancers),
            extra_ips=tuple(dict.fromkeys([*(host.address for host in balancers), self.outside[0]])),
        )


class _Section:
    """A mapping of the file. It returns typed fields, and `done` refuses fields that were not asked for."""

    def __init__(self, where: str, value: object) -> None:
        if not isinstance(value, Mapping):
            raise TopologyError(f"{where}: must be a mapping")
        self.where = where
        self.value = value
        self.seen: set[str] = set()

    def take(self, key: str, default: Any = ...) -> Any:
        self.seen.add(key)
        if key in self.value:
            return self.value[key]
        if default is ...:
            raise TopologyError(f"{self.where}{key}: required")
        return default

    def string(self, key: str, default: Any = ...) -> str:
        value = self.take(key, default)
        if not isinstance(value, str) or not value:
            raise TopologyError(f"{self.where}{key}: must be a non-empty string")
        return value

    def done(self) -> None:
        for key in self.value:
            if key not in self.seen:
                raise TopologyError(f"{self.where}{key}: unknown field")


def _address(where: str, text: str) -> ipaddress.IPv4Address:
    try:
        return ipaddress.IPv4Address(text)
    except ValueError as error:
        raise TopologyError(f"{where}: {text!r} is not an IPv4 address") from error


def _network_of(where: str, text: str) -> ipaddress.IPv4Network:
    try:
        return ipaddress.IPv4Network(text)
    except ValueError as error:
        raise TopologyError(f"{where}: {text!r} is not an IPv4 network") from error


def _optional_network(where: str, value: object) -> ipaddress.IPv4Network | None:
    return None if value is None else _network_of(where, str(value))


def loopback_of(name: str) -> str:
    """The first three bytes of a cluster's addresses on the machine's loopback."""
    digest = hashlib.sha256(name.encode()).digest()
    return f"127.{1 + digest[0] % 239}.{digest[1]}"


def _load_balancers(value: object, name: str) -> ipaddress.IPv4Network | None:
    """The addresses for load balancers. `auto` computes them from the cluster's name."""
    if value != "auto":
        return _optional_network("network.loadBalancers", value)
    return ipaddress.IPv4Network("127.240.1.0/27" if name == DEFAULT_NAME else f"{loopback_of(name)}.32/27")


def _parse_network(value: object, name: str) -> Network:
    section = _Section("network.", value)
    router_text = section.string("router")
    try:
        router = ipaddress.IPv4Interface(router_text)
    except ValueError as error:
        raise TopologyError(f"network.router: {router_text!r} is not an address with a prefix") from error
    pods, way = section.string("pods"), section.string("podNetwork", "routes")
    if pods in POD_NETWORKS:
        pods, way = USUAL_PODS, pods
    network = Network(
        router=router,
        pods=_network_of("network.pods", pods),
        node_mask_size=int(section.take("nodeMaskSize", 24)),
        services=_network_of("network.services", section.string("services")),
        cluster_dns=str(_address("network.clusterDNS", section.string("clusterDNS"))),
        cluster_domain=section.string("clusterDomain", "cluster.local"),
        proxy_mode=section.string("proxyMode", "nftables"),
        pod_network=way,
        load_balancers=_load_balancers(section.take("loadBalancers", None), name),
        outside=section.string("outside", "machine"),
        outside_allow=_allowed(section.take("outsideAllow", None) or ()),
    )
    section.done()
    if network.outside not in OUTSIDE:
        raise TopologyError(f"network.outside: must be one of {', '.join(OUTSIDE)}")
    if network.proxy_mode not in PROXY_MODES:
        raise TopologyError(f"network.proxyMode: must be one of {', '.join(PROXY_MODES)}")
    if network.pod_network not in POD_NETWORKS:
        raise TopologyError(f"network.podNetwork: must be one of {', '.join(POD_NETWORKS)}")
    if not network.pods.prefixlen < network.node_mask_size <= 30:
        raise TopologyError(f"network.nodeMaskSize: must lie between {network.pods.prefixlen + 1} and 30")
    if _address("network.clusterDNS", network.cluster_dns) not in network.services:
        raise TopologyError("network.clusterDNS: must lie in network.services")
    _check_disjoint(network)
    return network


def _allowed(value: object) -> tuple[str, ...]:
    if not isinstance(value, list | tuple) or any(each not in GUARDED for each in value):
        raise TopologyError(f"network.outsideAllow: must be a list of {', '.join(GUARDED)}")
    return tuple(value)


def _check_disjoint(network: Network) -> None:
    """Refuse ranges that overlap, since each is routed differently. Raises TopologyError."""
    ranges = {"router": network.router.network, "pods": network.pods, "services": network.services}
    if network.load_balancers is not None:
        ranges["loadBalancers"] = network.load_balancers
    for one, other in itertools.combinations(ranges, 2):
        if ranges[one].overlaps(ranges[other]):
            raise TopologyError(f"network.{other}: overlaps network.{one}")


def _parse_host(index: int, value: object, network: Network) -> Host:
    where = f"hosts[{index}]."
    section = _Section(where, value)
    machine = section.take("machine", "")
    way = MACHINE.fullmatch(str(machine))
    if machine and way is None:
        raise TopologyError(f"{where}machine: {machine!r} is not ssh://USER@ADDRESS")
    own = section.string("address", way[2] if way else ...)
    host = Host(section.string("name"), section.string("role"), own, machine=str(machine))
    pod_cidr = section.take("podCIDR", None)
    section.done()
    if not HOST_NAME.fullmatch(host.name):
        raise TopologyError(f"{where}name: {host.name!r} must be a lower-case label of at most 15 characters")
    if host.role not in ROLES:
        raise TopologyError(f"{where}role: {host.role!r} is not one of {', '.join(ROLES)}")
    address = _address(f"{where}address", host.address)
    anywhere = bool(machine) and network.is_overlay
    if address == network.router.ip or not (anywhere or address in network.router.network):
        hint = "; with network.podNetwork: overlay, machines can be in other networks" if machine else ""
        raise TopologyError(
            f"{where}address: {address} must be a free address of {network.router.network}{hint}"
        )
    if address in network.pods or address in network.services:
        raise TopologyError(f"{where}address: {address} is in the range of pods or services")
    if pod_cidr is None:
        return host
    cidr = _network_of(f"{where}podCIDR", str(pod_cidr))
    if not cidr.subnet_of(network.pods) or cidr.prefixlen != network.node_mask_size:
        raise TopologyError(f"{where}podCIDR: must be a /{network.node_mask_size} of network.pods")
    return replace(host, pod_cidr=str(cidr))


def _parse_hosts(value: object, network: Network) -> tuple[Host, ...]:
    if not isinstance(value, list) or not value:
        raise TopologyError("hosts: must be a non-empty list")
    hosts = tuple(_parse_host(index, entry, network) for index, entry in enumerate(value))
    for attribute in ("name", "address"):
        seen: set[str] = set()
        for host in hosts:
            if (item := getattr(host, attribute)) in seen:
                raise TopologyError(f"hosts: {attribute} {item} appears twice")
            seen.add(item)
    counts = {role: sum(host.role == role for host in hosts) for role in ROLES}
    if counts["controller"] == 0:
        raise TopologyError("hosts: at least one controller is needed")
    if counts["balancer"] != 1:
        raise TopologyError("hosts: exactly one balancer is needed")
    lacking = [host.name for host in hosts if not host.machine]
    if lacking and len(lacking) < len(hosts):
        raise TopologyError(f"hosts: {lacking[0]} has no machine, others have one; it must be all or none")
    return hosts


def _parse_outside(text: str) -> tuple[str, int]:
    address, _, port = text.rpartition(":")
    if not port.isdigit() or not 0 < int(port) < 65536:
        raise TopologyError(f"outside: {text!r} is not address:port")
    return str(_address("outside", address)), int(port)


def _parse_registries(value: object) -> dict[str, Registry]:
    registries: dict[str, Registry] = {}
    for name, entry in _Section("registries.", value).value.items():
        where = f"registries.{name}"
        if not isinstance(name, str) or not REGISTRY.fullmatch(name):
            raise TopologyError(f"{where}: must be a host, with its port if it has one")
        section = _Section(f"{where}.", entry)
        mirrors, ca = section.take("mirrors", None) or (), section.take("ca", "")
        plain_http = section.take("plainHTTP", False)
        section.done()
        if not isinstance(mirrors, list | tuple) or not all(MIRROR.fullmatch(str(url)) for url in mirrors):
            raise TopologyError(f"{where}.mirrors: must be a list of URLs: https://HOST or http://HOST")
        if not isinstance(ca, str) or (ca and not ca.startswith("/")):
            raise TopologyError(f"{where}.ca: must be the full path of a file")
        if not isinstance(plain_http, bool):
            raise TopologyError(f"{where}.plainHTTP: must be true or false")
        registries[name] = Registry(name=name, mirrors=tuple(mirrors), ca=ca, plain_http=plain_http)
    return registries


def _local_registry(value: object, name: str, *, on_machines: bool) -> int | None:
    """The port of the local registry, or None. `auto` computes it from the cluster's name."""
    if value == "none" or (value == "auto" and on_machines):
        return None
    if value == "auto":
        number = int.from_bytes(hashlib.sha256(name.encode()).digest()[2:6])
        return REGISTRY_PORT if name == DEFAULT_NAME else REGISTRY_PORTS[number % len(REGISTRY_PORTS)]
    if not isinstance(value, int) or not 1024 <= value < 65536:
        raise TopologyError("localRegistry: must be auto, none, or a port from 1024 to 65535")
    return value


def _parse_units(value: object) -> dict[str, UnitOverride]:
    units: dict[str, UnitOverride] = {}
    for name, entry in _Section("units.", value).value.items():
        section = _Section(f"units.{name}.", entry)
        program, flags = section.take("exec", None), section.take("flags", {})
        section.done()
        if not isinstance(flags, Mapping):
            raise TopologyError(f"units.{name}.flags: must be a mapping")
        texts = {
            str(flag): None if setting is None else _flag_text(setting) for flag, setting in flags.items()
        }
        units[str(name)] = UnitOverride(None if program is None else str(program), texts)
    return units


def _flag_text(value: object) -> str:
    """The value as text for a flag. Booleans become true or false."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def parse(document: object) -> Topology:
    """Parse the content of a topology file. Raises TopologyError."""
    section = _Section("", document)
    name = section.string("name")
    if not HOST_NAME.fullmatch(name):
        raise TopologyError(f"name: {name!r} must be a lower-case label of at most 15 characters")
    network = _parse_network(section.take("network"), name)
    hosts = _parse_hosts(section.take("hosts"), network)
    balancer = next(host for host in hosts if host.role == "balancer")
    outside = balancer.address if balancer.machine else "127.0.0.1"
    registry = _local_registry(
        section.take("localRegistry", "auto"), name, on_machines=bool(balancer.machine)
    )
    topology = Topology(
        name=name,
        network=network,
        hosts=hosts,
        outside=_parse_outside(section.string("outside", f"{outside}:{API_PORT}")),
        units=_parse_units(section.take("units", None) or {}),
        kubelet=dict(_Section("kubelet.", section.take("kubelet", None) or {}).value),
        runtime=section.string("runtime", "auto"),
        registries=_parse_registries(section.take("registries", None) or {}),
        local_registry=registry,
        control_plane=section.string("controlPlane", "units"),
    )
    section.done()
    if topology.control_plane not in CONTROL_PLANES:
        raise TopologyError(f"controlPlane: must be one of {', '.join(CONTROL_PLANES)}")
    if topology.runtime not in RUNTIMES:
        raise TopologyError(f"runtime: must be one of {', '.join(RUNTIMES)}")
    if topology.on_machines:
        _check_machines(topology, balancer)
    return topology


def _check_machines(topology: Topology, balancer: Host) -> None:
    """Refuse settings that only a lab on one machine has. Raises TopologyError."""
    network = topology.network
    for field_, refused in (
        ("network.loadBalancers", network.load_balancers is not None),
        ("network.outside", network.outside != "machine"),
        ("network.outsideAllow", bool(network.outside_allow)),
        ("network.proxyMode: userspace", network.proxy_mode == "userspace"),
        ("runtime: embedded", topology.runtime == "embedded"),
        ("controlPlane: pods", topology.has_static_pods),
        ("registries", bool(topology.registries)),
        ("localRegistry", topology.local_registry is not None),
    ):
        if refused:
            raise TopologyError(f"{field_}: not supported for hosts with `machine`")
    if topology.outside != (balancer.address, API_PORT):
        raise TopologyError(f"outside: must be {balancer.address}:{API_PORT}, the balancer, or absent")


def closed_by(topology: Topology, word: str) -> Topology:
    """Apply `word`, the value of $HARDWAY_OUTSIDE: `none` closes the way out. Raises TopologyError."""
    if word not in ("", "none"):
        raise TopologyError(f"{OUTSIDE_VARIABLE}: must be none or empty, not {word!r}")
    return replace(topology, network=replace(topology.network, outside="none")) if word else topology


def load(path: Path) -> Topology:
    """Read a topology file. $HARDWAY_OUTSIDE=none closes the way out, whatever the file says.

    Raises TopologyError (with the file's name), OSError.
    """
    try:
        loaded = parse(yaml.safe_load(path.read_bytes()))
        return closed_by(loaded, os.environ.get(OUTSIDE_VARIABLE, ""))
    except yaml.YAMLError as error:
        raise TopologyError(f"{path}: not YAML: {error}") from error
    except TopologyError as error:
        raise TopologyError(f"{path}: {error}") from error
