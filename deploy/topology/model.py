"""Immutable classes for a validated topology, with the addresses and names derived from it."""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any

from componentbase import version, wellknown
from deploy.topology.fields import (
    BOTH_ROLES,
    CONTROL_PLANES,
    OUTSIDE,
    POD_NETWORKS,
    PROXY_MODES,
    RUNTIMES,
    STORAGE_CLASSES,
)
from kubeproxy.config import USUAL_SCHEDULER
from pki.layout import ClusterNames

ROUTER = "router"
API_PORT = wellknown.API_PORT
DEFAULT_NAME = "lab"
# The MTU of pods on an overlay network: the MTU of the cluster's links, minus the tunnel headers.
OVERLAY_MTU = 1500 - 50
IPV6_SUBNET = 64  # the prefix length of the hosts' subnet, and of each node's pod subnet
SERVERS = {"docker.io": "registry-1.docker.io"}  # registries whose server has a different name


class TopologyError(ValueError):
    """The topology is invalid. The message names the field."""


@dataclass(frozen=True)
class Host:
    """A host in the topology: simulated, or a real machine if `machine` holds its SSH URL.

    Without `pod_cidr`, the controller manager allocates the host's pod range. A host that is both a
    controller and a worker has the role `controller`, and `is_also_worker`.
    """

    name: str
    role: str
    address: str
    pod_cidr: str | None = None
    machine: str = ""
    units: Mapping[str, UnitOverride] = field(default_factory=dict, hash=False)
    is_also_worker: bool = False
    labels: Mapping[str, str] = field(default_factory=dict, hash=False)
    taints: tuple[str, ...] = ()  # each is KEY=VALUE:EFFECT

    @property
    def written_role(self) -> str:
        """The role as a topology file spells it."""
        return BOTH_ROLES if self.is_also_worker else self.role

    def has_role(self, role: str) -> bool:
        return role in self.written_role.split("+")

    @property
    def takes_any_pod(self) -> bool:
        """True if the host is a worker, and no taint keeps pods without a toleration away."""
        return self.has_role("worker") and all(taint.endswith(":PreferNoSchedule") for taint in self.taints)


@dataclass(frozen=True, kw_only=True)
class IPv6Ranges:
    """The IPv6 ranges for the hosts, pods and Services of a dual-stack cluster."""

    hosts: ipaddress.IPv6Network
    pods: ipaddress.IPv6Network
    services: ipaddress.IPv6Network


@dataclass(frozen=True, kw_only=True)
class Network:
    """The cluster's network settings: address ranges, DNS, proxy mode and egress."""

    router: ipaddress.IPv4Interface
    pods: ipaddress.IPv4Network
    node_mask_size: int
    services: ipaddress.IPv4Network
    cluster_dns: str
    cluster_domain: str
    dns_search: tuple[str, ...] | None = None  # None means the machine's search domains
    proxy_mode: str = PROXY_MODES[0]  # KubeProxyConfiguration.mode
    ipvs_scheduler: str = USUAL_SCHEDULER
    pod_network: str = POD_NETWORKS[0]
    has_policies: bool = True  # False leaves NetworkPolicies to the user's pod network
    load_balancers: ipaddress.IPv4Network | None = None  # addresses for Services of type LoadBalancer
    # What pods and hosts can reach outside the local cluster: whatever the machine can, or nothing.
    outside: str = OUTSIDE[0]
    outside_allow: tuple[str, ...] = ()  # values from GUARDED
    ipv6: IPv6Ranges | None = None

    @property
    def ip_family(self) -> str:
        return "dual" if self.ipv6 else "ipv4"

    @property
    def pod_ranges(self) -> str:
        """The pod CIDRs of all IP families, comma-separated as the daemons' flags expect."""
        return f"{self.pods},{self.ipv6.pods}" if self.ipv6 else str(self.pods)

    @property
    def service_ranges(self) -> str:
        return f"{self.services},{self.ipv6.services}" if self.ipv6 else str(self.services)

    def addresses_of(self, address: str) -> tuple[str, ...]:
        """Return a host's or the router's IPv4 address, plus its derived IPv6 address with dual stack."""
        if self.ipv6 is None:
            return (address,)
        offset = int(ipaddress.IPv4Address(address)) - int(self.router.network.network_address)
        # Read the decimal digits as hexadecimal, so that both addresses visibly end in the same number.
        return address, str(self.ipv6.hosts[int(str(offset), 16)])

    @property
    def is_open(self) -> bool:
        """True if pods and hosts can reach networks outside the cluster."""
        return self.outside != "none"

    @property
    def lends_initiator(self) -> bool:
        """True if hosts may use the machine's iSCSI initiator, which can reach whatever the machine can."""
        return self.is_open and "iscsi" in self.outside_allow

    @property
    def has_pod_network(self) -> bool:
        """True if Hardway provides the pod network, and False if the user installs one."""
        return self.pod_network != "none"

    @property
    def has_proxy(self) -> bool:
        """True if Hardway's kube-proxy handles Services. Otherwise it only enforces NetworkPolicies."""
        return self.proxy_mode != "none"

    @property
    def is_overlay(self) -> bool:
        """True if traffic to pods on other nodes goes through a tunnel."""
        return self.pod_network == "overlay"

    @property
    def pod_mtu(self) -> int | None:
        """The MTU of the pods' interfaces, or None for the kernel's default."""
        return OVERLAY_MTU if self.is_overlay else None

    @property
    def service_ip(self) -> str:
        """The address of the `kubernetes` Service, which is the first address in the Service range."""
        return str(self.services[1])


@dataclass(frozen=True)
class UnitOverride:
    """Overrides for one unit: a replacement program, and flags to set (a string) or drop (None)."""

    exec: str | None = None
    flags: Mapping[str, str | None] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Registry:
    """The connection settings for one image registry. `mirrors` are URLs that are tried first.

    `ca` is the path, on the machine, of the CA certificate for the registry and its mirrors.
    """

    name: str
    mirrors: tuple[str, ...] = ()
    ca: str = ""
    plain_http: bool = False
    skip_verify: tuple[str, ...] = ()  # the servers whose certificates are not verified, as HOST[:PORT]

    @property
    def server(self) -> str:
        """The URL of the registry itself."""
        return f"{'http' if self.plain_http else 'https'}://{SERVERS.get(self.name, self.name)}"

    @property
    def urls(self) -> tuple[str, ...]:
        """The mirrors' URLs followed by the registry's own URL, without duplicates."""
        return tuple(dict.fromkeys((*self.mirrors, self.server)))


@dataclass(frozen=True)
class Handler:
    """A containerd runtime handler: either a runc-compatible `program` with `flags`, or a `shim` type."""

    program: str = ""
    flags: tuple[str, ...] = ()
    shim: str = ""


@dataclass(frozen=True)
class Share:
    """A folder on the machine that is mounted at `at` on the listed `hosts`, or on all if none is listed."""

    folder: Path
    at: str
    writable: bool = False
    hosts: tuple[str, ...] = ()

    def covers(self, host: str, path: PurePosixPath) -> bool:
        return path.is_relative_to(self.at) and (host in self.hosts or not self.hosts)


@dataclass(frozen=True)
class HostPort:
    """A port forward from the machine to a host's port, or to any node's if `host_address` is empty."""

    protocol: str
    listen_address: str
    listen_port: int
    host_address: str
    port: int

    def __str__(self) -> str:
        return f"{self.protocol}:{self.listen_address}:{self.listen_port}:{self.host_address}:{self.port}"

    @classmethod
    def parse(cls, text: str) -> HostPort:
        """Parse the colon-separated form that `str()` produces for the gateway's flag. Raises ValueError."""
        protocol, listen_address, listen_port, host_address, port = text.split(":")
        return cls(protocol, listen_address, int(listen_port), host_address, int(port))


@dataclass(frozen=True, kw_only=True)
class Topology:
    """The validated description of a cluster: its hosts, network and settings."""

    name: str
    network: Network
    hosts: tuple[Host, ...]
    outside: tuple[str, int]
    units: Mapping[str, UnitOverride]
    kubelet: Mapping[str, Any] = field(default_factory=dict)  # fields of KubeletConfiguration
    kube_proxy: Mapping[str, Any] = field(default_factory=dict)  # fields of KubeProxyConfiguration
    kubernetes_version: str = ""  # such as v1.34.2, if the file names one
    kept_version: str = ""  # the cluster's version if the file names none (`deploy.plan.versions`)
    feature_gates: Mapping[str, bool] = field(default_factory=dict)
    certificate_names: tuple[str, ...] = ()  # more DNS names and addresses of the API server
    default_storage_class: str = STORAGE_CLASSES[0]
    runtime: str = RUNTIMES[0]  # `deploy.access.runtimes` decides what `auto` means on a machine
    handlers: Mapping[str, Handler] = field(default_factory=dict)  # keyed by RuntimeClass name
    registries: Mapping[str, Registry] = field(default_factory=dict)
    shares: tuple[Share, ...] = ()
    host_ports: tuple[HostPort, ...] = ()
    publishes_node_ports: bool = True
    local_registry: int | None = None  # the local registry's port on localhost
    machine_registries: tuple[int | str, ...] = ()  # ports on localhost, or `fields.ADVERTISED`
    push_from_pods: bool = False
    substitute_any_tag: bool = False
    control_plane: str = CONTROL_PLANES[0]  # whether pid 1 or a kubelet runs the control plane
    tracing: bool = False
    tracing_endpoint: str = ""  # if empty, each host runs our own collector
    left_out: frozenset[str] = frozenset()  # the fields of `addons` that are false
    is_bare: bool = False  # true if it describes bare hosts (`deploy.bare`) rather than a topology file

    @property
    def release(self) -> str:
        """The version of Kubernetes that the daemons report and emulate."""
        return self.kubernetes_version or self.kept_version or version.NEWEST

    @property
    def local_registry_name(self) -> str:
        """The local registry's host and port as used in image names, or "" if there is none."""
        return f"localhost:{self.local_registry}" if self.local_registry else ""

    @property
    def has_static_pods(self) -> bool:
        """True if the control plane daemons run as static pods."""
        return self.control_plane == "pods"

    def change_of(self, host: Host, unit: str) -> UnitOverride:
        """Return a unit's overrides on this host: the per-host ones applied over the cluster-wide ones."""
        general, own = (units.get(unit, UnitOverride()) for units in (self.units, host.units))
        return UnitOverride(own.exec or general.exec, {**general.flags, **own.flags})

    def shares_of(self, host: Host) -> tuple[Share, ...]:
        """Return the shares that this host mounts."""
        return tuple(share for share in self.shares if host.name in share.hosts or not share.hosts)

    def runs_pods(self, host: Host) -> bool:
        """Return True if the host is a node: a worker, or a controller if the cluster uses static pods."""
        return host.has_role("worker") or (host.role == "controller" and self.has_static_pods)

    @property
    def nodes(self) -> tuple[Host, ...]:
        """The hosts that run pods, in the order of the topology file."""
        return tuple(host for host in self.hosts if self.runs_pods(host))

    def by_role(self, role: str) -> tuple[Host, ...]:
        """Return the hosts that have this role, in the order of the topology file."""
        return tuple(host for host in self.hosts if host.has_role(role))

    def host(self, name: str) -> Host:
        """Return the host called `name`. Raises TopologyError if there is none."""
        for host in self.hosts:
            if host.name == name:
                return host
        known = ", ".join(host.name for host in self.hosts)
        raise TopologyError(f"no host {name!r} in topology {self.name!r} (there are {known})")

    @property
    def on_machines(self) -> bool:
        """True if the hosts are separate machines, and False if they are simulated on this one."""
        return any(host.machine for host in self.hosts)

    @property
    def server(self) -> str:
        """The API server URL that the daemons use, which points to the load balancer."""
        return f"https://{self.by_role('balancer')[0].address}:{API_PORT}"

    @property
    def outside_server(self) -> str:
        """The API server URL that the administrator uses from the machine's own network."""
        return f"https://{self.outside[0]}:{self.outside[1]}"

    def cluster_names(self) -> ClusterNames:
        """Return the names and addresses that the cluster's certificates must cover."""
        balancers = self.by_role("balancer")
        addresses = [name for name in self.certificate_names if is_address(name)]
        names = [name for name in self.certificate_names if name not in addresses]
        return ClusterNames(
            name=self.name,
            controllers={host.name: host.address for host in self.by_role("controller")},
            workers={host.name: host.address for host in self.nodes},
            service_ip=self.network.service_ip,
            server=self.server,
            outside_server=self.outside_server,
            domain=self.network.cluster_domain,
            extra_names=(*(host.name for host in balancers), *names),
            extra_ips=(*(host.address for host in balancers), self.outside[0], *addresses),
        )


def is_address(name: str) -> bool:
    """Return True if the name is an IPv4 or IPv6 address."""
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


def loopback_of(name: str) -> str:
    """Derive the first three octets of a cluster's loopback addresses, `127.x.y`, from its name."""
    digest = hashlib.sha256(name.encode()).digest()
    return f"127.{1 + digest[0] % 239}.{digest[1]}"


def api_address_of(name: str) -> tuple[str, int]:
    """Return the address on this machine at which the cluster of this name serves its API by default."""
    return "127.0.0.1" if name == DEFAULT_NAME else f"{loopback_of(name)}.1", API_PORT
