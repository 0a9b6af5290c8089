"""Reads and validates a topology file.

`fields` declares the individual fields. This module checks the rules that involve several fields.
"""

from __future__ import annotations

import contextlib
import hashlib
import ipaddress
import itertools
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from apimachinery.userfiles.nodes import Invalid, Node, content_of, document, reading
from apimachinery.userfiles.shapes import members
from componentbase import gates, version
from deploy import migration
from deploy.topology import origin
from deploy.topology.fields import (
    BOTH_ROLES,
    MACHINE,
    POD_NETWORKS,
    TOPOLOGY,
    UNITS,
    USUAL_PODS,
)
from deploy.topology.model import (
    API_PORT,
    DEFAULT_NAME,
    IPV6_SUBNET,
    Handler,
    Host,
    HostPort,
    IPv6Ranges,
    Network,
    Registry,
    Share,
    Topology,
    TopologyError,
    UnitOverride,
    api_address_of,
    loopback_of,
)

OUTSIDE_VARIABLE = "HARDWAY_OUTSIDE"
# The local registry's port for the default cluster name, and the range from which other names get a port.
REGISTRY_PORT, REGISTRY_PORTS = 5000, range(12000, 15000)
TOPOLOGIES = Path(__file__).parent.parent / "topologies"
DEFAULT = TOPOLOGIES / "lab.yaml"


Fields = Mapping[str, Any]
"""The parsed values of one Record from the `fields` module."""
# A share cannot be mounted over these folders of a host, or anywhere inside those in NOT_SHARED.
RESERVED_PATHS = (
    *("/", "/etc", "/etc/cni", "/etc/systemd", "/etc/systemd/system", "/run", "/tmp", "/usr"),
    *("/var", "/var/lib", "/var/log"),
)
NOT_SHARED = ("/proc", "/sys", "/dev", "/run/hardway")
# Settings that only a local cluster on one machine can have.
NOT_ON_MACHINES: Mapping[str, Callable[[Topology], object]] = {
    "network.loadBalancers": lambda found: found.network.load_balancers,
    "network.outside: none": lambda found: not found.network.is_open,
    "network.outsideAllow": lambda found: found.network.outside_allow,
    "network.proxyMode: ipvs": lambda found: found.network.proxy_mode == "ipvs",
    "network.proxyMode: userspace": lambda found: found.network.proxy_mode == "userspace",
    "network.proxyMode: none": lambda found: not found.network.has_proxy,
    "network.podNetwork: none": lambda found: not found.network.has_pod_network,
    "network.ipFamily: dual": lambda found: found.network.ipv6,
    "network.dnsSearch": lambda found: found.network.dns_search is not None,
    "runtime: embedded": lambda found: found.runtime == "embedded",
    "runtimeClasses": lambda found: found.handlers,
    "controlPlane: pods": lambda found: found.has_static_pods,
    "registries": lambda found: found.registries,
    "hostPorts": lambda found: found.host_ports,
    "publishNodePorts: false": lambda found: not found.publishes_node_ports,
    "shares": lambda found: found.shares,
    "localRegistry": lambda found: found.local_registry,
    "machineRegistries": lambda found: found.machine_registries,
    "pushFromPods": lambda found: found.push_from_pods,
    f"hosts[].role: {BOTH_ROLES}": lambda found: any(host.is_also_worker for host in found.hosts),
    "hosts[].labels": lambda found: any(host.labels for host in found.hosts),
    "substituteAnyTag": lambda found: found.substitute_any_tag,
}
# Settings that only support IPv4.
NOT_IN_DUAL_STACK: Mapping[str, Callable[[Topology], object]] = {
    "network.proxyMode: ipvs": lambda found: found.network.proxy_mode == "ipvs",
    "network.proxyMode: userspace": lambda found: found.network.proxy_mode == "userspace",
    "network.podNetwork: overlay": lambda found: found.network.is_overlay,
    "network.podNetwork: none": lambda found: not found.network.has_pod_network,
    "hosts[].podCIDR": lambda found: any(host.pod_cidr for host in found.hosts),
}
UNIQUE_LOCAL = ipaddress.IPv6Network("fc00::/7")
GLOBAL_UNICAST = ipaddress.IPv6Network("2000::/3")


# -- hosts -------------------------------------------------------------------------------------------------


def _host(where: str, given: Fields) -> Host:
    name, machine, cidr = given["name"], given["machine"], given["podCIDR"]
    role = given["role"].partition("+")[0]
    address = given["address"] or _address_in(where, machine)
    units = _units(f"{where}.units", given["units"])
    for unit in units:
        if unit not in UNITS[role] and not (role == "controller" and unit in UNITS["worker"]):
            raise Invalid(f"{where}.units.{unit}", f"a {role} has no such unit")
    return Host(
        name,
        role,
        str(address),
        None if cidr is None else str(cidr),
        machine,
        units,
        is_also_worker=given["role"] == BOTH_ROLES,
        labels=given["labels"],
        taints=given["taints"],
    )


def _address_in(where: str, machine: str) -> ipaddress.IPv4Address:
    way = MACHINE.fullmatch(machine)
    if way is None:
        raise Invalid(f"{where}.address", "required")
    try:
        return ipaddress.IPv4Address(way[2])
    except ValueError:
        problem = (
            f"{way[2]!r} is not an IPv4 address; set `address` to the address at which the other hosts "
            "reach this one"
        )
        raise Invalid(f"{where}.machine", problem) from None


def _hosts(given: Sequence[Fields]) -> tuple[Host, ...]:
    hosts = tuple(_host(f"hosts[{at}]", each) for at, each in enumerate(given))
    seen: set[str] = set()
    for at, host in enumerate(hosts):
        for part, value in (("name", host.name), ("address", host.address)):
            if value in seen:
                raise Invalid(f"hosts[{at}].{part}", f"{value} appears twice")
            seen.add(value)
    roles = [host.role for host in hosts]
    if "controller" not in roles:
        raise Invalid("hosts", "at least one controller is needed")
    if roles.count("balancer") != 1:
        raise Invalid("hosts", "exactly one balancer is needed")
    lacking = [at for at, host in enumerate(hosts) if not host.machine]
    if 0 < len(lacking) < len(hosts):
        problem = (
            f"{hosts[lacking[0]].name} has no `machine`, but other hosts do; set it on all hosts or on none"
        )
        raise Invalid(f"hosts[{lacking[0]}]", problem)
    return hosts


def _check_place(where: str, host: Host, network: Network) -> None:
    """Raise Invalid if a host's address or pod CIDR does not fit the cluster's network ranges."""
    address, subnet = ipaddress.IPv4Address(host.address), network.router.network
    anywhere = bool(host.machine) and network.is_overlay
    if address == network.router.ip or not (anywhere or address in subnet):
        hint = "; with network.podNetwork: overlay, machines can be in other networks" if host.machine else ""
        raise Invalid(
            f"{where}.address", f"{address} must be a free address in {subnet} (network.router){hint}"
        )
    if address in network.pods or address in network.services:
        raise Invalid(f"{where}.address", f"{address} is in the pod or Service range")
    if host.pod_cidr is not None:
        cidr = ipaddress.IPv4Network(host.pod_cidr)
        if not cidr.subnet_of(network.pods) or cidr.prefixlen != network.node_mask_size:
            raise Invalid(f"{where}.podCIDR", f"must be a /{network.node_mask_size} of network.pods")


# -- the network -------------------------------------------------------------------------------------------


def _usual_router(hosts: Sequence[Host]) -> ipaddress.IPv4Interface:
    """Return the default router address, which is the first free address in the first host's /24."""
    subnet, taken = (
        ipaddress.IPv4Interface(f"{hosts[0].address}/24").network,
        {host.address for host in hosts},
    )
    free = next((address for address in subnet.hosts() if str(address) not in taken), subnet[1])
    return ipaddress.IPv4Interface(f"{free}/24")


def _load_balancers(value: str | ipaddress.IPv4Network | None, name: str) -> ipaddress.IPv4Network | None:
    """Return the load balancer address range, or None. For `auto`, it is derived from the cluster's name."""
    if value == "auto":
        return ipaddress.IPv4Network(
            "127.240.1.0/27" if name == DEFAULT_NAME else f"{loopback_of(name)}.32/27"
        )
    return None if isinstance(value, str) else value


def _network(given: Fields, name: str, hosts: Sequence[Host]) -> Network:
    pods, way, services = given["pods"], given["podNetwork"], given["services"]
    if isinstance(pods, str):
        if way not in (pods, POD_NETWORKS[0]):
            raise Invalid("network.pods", f"{pods} contradicts network.podNetwork: {way}")
        pods, way = USUAL_PODS, pods
    shortest = pods.prefixlen + (sum(host.role != "balancer" for host in hosts) > 1)
    if given["nodeMaskSize"] < shortest:
        raise Invalid("network.nodeMaskSize", f"must be between {shortest} and 30")
    if services.prefixlen > 30:
        raise Invalid("network.services", "must have at least four addresses")
    dns = given["clusterDNS"] or services[min(10, services.num_addresses - 2)]
    if dns not in services:
        raise Invalid("network.clusterDNS", "must be within network.services")
    network = Network(
        router=given["router"] or _usual_router(hosts),
        pods=pods,
        node_mask_size=given["nodeMaskSize"],
        services=services,
        cluster_dns=str(dns),
        cluster_domain=given["clusterDomain"],
        dns_search=given["dnsSearch"],
        proxy_mode=given["proxyMode"],
        ipvs_scheduler=given["ipvsScheduler"],
        pod_network=way,
        has_policies=given["policies"],
        load_balancers=_load_balancers(given["loadBalancers"], name),
        outside=given["outside"],
        outside_allow=given["outsideAllow"],
        ipv6=_ipv6(given["ipv6"], hosts) if given["ipFamily"] == "dual" else None,
    )
    _check_disjoint(network)
    return network


def _ipv6(given: Fields, hosts: Sequence[Host]) -> IPv6Ranges:
    for name, network in given.items():
        if not (network.subnet_of(UNIQUE_LOCAL) or network.subnet_of(GLOBAL_UNICAST)):
            raise Invalid(f"network.ipv6.{name}", f"must be within {UNIQUE_LOCAL} or {GLOBAL_UNICAST}")
    ranges = IPv6Ranges(**given)
    if ranges.hosts.prefixlen != IPV6_SUBNET:
        raise Invalid("network.ipv6.hosts", f"must be a /{IPV6_SUBNET}")
    # The real controller manager supports at most 2 ** 16 node ranges.
    longest = IPV6_SUBNET - (len(hosts) - 1).bit_length()
    if not IPV6_SUBNET - 16 <= ranges.pods.prefixlen <= longest:
        raise Invalid("network.ipv6.pods", f"must be from /48 to /{longest}, so that each host can get a /64")
    if not IPV6_SUBNET <= ranges.services.prefixlen <= 126:
        raise Invalid("network.ipv6.services", "must be from /64 to /126")
    for one, other in itertools.combinations(given, 2):
        if given[one].overlaps(given[other]):
            raise Invalid(f"network.ipv6.{other}", f"overlaps network.ipv6.{one} ({given[one]})")
    return ranges


def _check_disjoint(network: Network) -> None:
    """Raise Invalid if any two of the host, pod, Service and load balancer ranges overlap."""
    ranges = {"router": network.router.network, "pods": network.pods, "services": network.services}
    if network.load_balancers is not None:
        ranges["loadBalancers"] = network.load_balancers
    for one, other in itertools.combinations(ranges, 2):
        if ranges[one].overlaps(ranges[other]):
            raise Invalid(f"network.{other}", f"overlaps network.{one} ({ranges[other]} and {ranges[one]})")


# -- the whole file ----------------------------------------------------------------------------------------


def _local_registry(value: str | int, name: str, *, on_machines: bool) -> int | None:
    """Return the local registry's port, or None. For `auto`, it is derived from the cluster's name."""
    if value == "auto" and not on_machines:
        number = int.from_bytes(hashlib.sha256(name.encode()).digest()[2:6])
        return REGISTRY_PORT if name == DEFAULT_NAME else REGISTRY_PORTS[number % len(REGISTRY_PORTS)]
    return None if isinstance(value, str) else value


def _push_from_pods(given: Fields) -> bool:
    if given["pushFromPods"] and given["localRegistry"] == "none":
        raise Invalid("pushFromPods", "needs the local registry, but `localRegistry` is none")
    return bool(given["pushFromPods"])


def _units(where: str, given: Mapping[str, Fields]) -> dict[str, UnitOverride]:
    """Parse the per-unit overrides. Flag names may be written with or without leading dashes."""
    units = {}
    for name, entry in given.items():
        flags: dict[str, str | None] = {}
        for flag, value in entry["flags"].items():
            if flag.lstrip("-") in flags:
                raise Invalid(f"{where}.{name}.flags.{flag}", "appears twice")
            flags[flag.lstrip("-")] = value
        units[name] = UnitOverride(entry["exec"], flags)
    return units


def _handlers(given: Mapping[str, Fields], runtime: str) -> dict[str, Handler]:
    for name, entry in given.items():
        where = f"runtimeClasses.{name}"
        if runtime == "embedded":
            raise Invalid(where, "needs containerd, but `runtime` is embedded")
        if name == "runc":
            raise Invalid(where, "is the default handler; choose another name")
        if bool(entry["program"]) == bool(entry["shim"]):
            raise Invalid(where, "must have either `program` or `shim`")
        if entry["shim"] and entry["flags"]:
            raise Invalid(f"{where}.flags", "only a `program` takes flags")
    return {
        name: Handler(each["program"], tuple(each["flags"]), each["shim"]) for name, each in given.items()
    }


def _registry(name: str, given: Fields) -> Registry:
    return Registry(
        name=name,
        mirrors=given["mirrors"],
        ca=given["ca"],
        plain_http=given["plainHTTP"],
        skip_verify=given["skipVerify"],
    )


def is_reserved(path: str) -> bool:
    """Return True if a host needs this normalized path for its own files, so that no share can be there."""
    return path in RESERVED_PATHS or any(Path(path).is_relative_to(part) for part in NOT_SHARED)


def _shares(given: Sequence[Fields], hosts: Sequence[Host], base: Path) -> tuple[Share, ...]:
    shares: list[Share] = []
    names = {host.name for host in hosts}
    for number, fields in enumerate(given):
        folder = Path(os.path.normpath(base.absolute() / os.path.expanduser(fields["folder"])))  # noqa: PTH111
        at = "/" + os.path.normpath(fields["at"] or folder).lstrip("/")
        if is_reserved(at):
            raise Invalid(
                f"shares[{number}].at",
                f"{at} is reserved for the host's own files; choose another path, such as /mnt/data",
            )
        if unknown := set(fields["hosts"]) - names:
            raise Invalid(f"shares[{number}].hosts", f"there is no host {min(unknown)}")
        share = Share(folder, at, fields["writable"], tuple(fields["hosts"]))
        if any(one.at == at and set(one.hosts or names) & set(share.hosts or names) for one in shares):
            raise Invalid(f"shares[{number}].at", f"another share is already mounted at {at}")
        shares.append(share)
    return tuple(shares)


def _host_ports(given: Sequence[Fields], hosts: Sequence[Host]) -> tuple[HostPort, ...]:
    addresses = {host.name: host.address for host in hosts}
    found: dict[tuple[str, str, int], HostPort] = {}
    for number, fields in enumerate(given):
        where, host = f"hostPorts[{number}]", fields["host"]
        if host and host not in addresses:
            raise Invalid(f"{where}.host", f"there is no host {host}")
        if not host and fields["protocol"] == "UDP":
            raise Invalid(f"{where}.host", "required for UDP")
        listener = (fields["protocol"], fields["listenAddress"], fields["listenPort"] or fields["port"])
        if listener in found:
            raise Invalid(
                where, "an earlier entry already uses this port on the machine; choose another `listenPort`"
            )
        found[listener] = HostPort(*listener, addresses.get(host, ""), fields["port"])
    return tuple(found.values())


def checked_gates(given: Mapping[str, bool], minor: int = version.MINORS[0]) -> Mapping[str, bool]:
    """Return the value of `featureGates`. Raises Invalid for a gate that would not have its effect.

    The file does not always tell the cluster's version, so only `up` refuses a gate that it has removed.
    """
    for name, value in given.items():
        if not gates.accepts(name, value, minor=minor):
            raise Invalid(f"featureGates.{name}", gates.refusal(name, value, minor=minor))
        if without_effect := gates.notes({name: value}):
            raise Invalid(f"featureGates.{name}", without_effect[0])
    return given


def _fields(root: Node) -> Fields:
    """Read the file's fields. If it lists no hosts, it describes changes to the default cluster."""
    written = members(root, "")
    if "apiVersion" in written and written["apiVersion"].text.startswith("kind.x-k8s.io/"):
        raise Invalid("apiVersion", "this is kind's format; run `hardway-kind create cluster --config FILE`")
    given = TOPOLOGY.read(root, "")
    if "hosts" in written:
        if given["name"] is None:
            raise Invalid("name", "required")
        if not given["hosts"]:
            raise Invalid("hosts", "must not be empty")
        return given
    default = TOPOLOGY.read(document(content_of(DEFAULT)), "")
    name, network = given["name"] or DEFAULT_NAME, given["network"]
    usual, chosen = default["network"]["router"], network["router"] or default["network"]["router"]
    shift = int(chosen.network.network_address) - int(usual.network.network_address)
    return given | {
        "name": name,
        "hosts": [host | {"address": host["address"] + shift} for host in default["hosts"]],
        "outside": given["outside"] or api_address_of(name),
        "network": network | {"loadBalancers": network["loadBalancers"] or "auto"},
    }


def _topology(given: Fields, base: Path) -> Topology:
    name, hosts = given["name"], _hosts(given["hosts"])
    network = _network(given["network"], name, hosts)
    for at, host in enumerate(hosts):
        _check_place(f"hosts[{at}]", host, network)
    balancer = next(host for host in hosts if host.role == "balancer")
    topology = Topology(
        name=name,
        network=network,
        hosts=hosts,
        outside=given["outside"] or (balancer.address if balancer.machine else "127.0.0.1", API_PORT),
        units=_units("units", given["units"]),
        kubelet=dict(given["kubelet"]),
        kube_proxy=dict(given["kubeProxy"]),
        kubernetes_version=given["kubernetesVersion"],
        feature_gates=checked_gates(given["featureGates"]),
        certificate_names=given["certSANs"],
        default_storage_class=given["defaultStorageClass"],
        runtime=given["runtime"],
        handlers=_handlers(given["runtimeClasses"], given["runtime"]),
        registries={name: _registry(name, entry) for name, entry in given["registries"].items()},
        host_ports=_host_ports(given["hostPorts"], hosts),
        publishes_node_ports=given["publishNodePorts"],
        shares=_shares(given["shares"], hosts, base),
        local_registry=_local_registry(given["localRegistry"], name, on_machines=bool(balancer.machine)),
        machine_registries=tuple(given["machineRegistries"]),
        push_from_pods=_push_from_pods(given),
        substitute_any_tag=given["substituteAnyTag"],
        control_plane=given["controlPlane"],
        tracing=given["tracing"],
        tracing_endpoint=given["tracingEndpoint"],
        left_out=frozenset(name for name, wanted in given["addons"].items() if not wanted),
    )
    _check_combinations(topology)
    if topology.on_machines:
        _check_machines(topology, balancer)
    return topology


def _check_combinations(topology: Topology) -> None:
    network, hosts = topology.network, topology.hosts
    for at, host in enumerate(hosts):
        for part, value in (("labels", host.labels), ("taints", host.taints)):
            if value and not topology.runs_pods(host):
                raise Invalid(f"hosts[{at}].{part}", f"{host.name} runs no pods, so it has no node")
    if network.has_pod_network and not network.has_policies:
        raise Invalid("network.policies", "can be false only with `podNetwork: none`")
    if not network.has_proxy and any(topology.change_of(host, "kubeproxy").exec for host in hosts):
        raise Invalid(
            "network.proxyMode",
            "cannot be none if the unit kubeproxy has `exec`, because that program needs a mode",
        )
    for setting, is_used in NOT_IN_DUAL_STACK.items() if network.ipv6 else ():
        if is_used(topology):
            raise Invalid("network.ipFamily", f"dual is not supported with {setting}")


def _check_machines(topology: Topology, balancer: Host) -> None:
    for setting, is_used in NOT_ON_MACHINES.items():
        if is_used(topology):
            where, _, value = setting.partition(": ")
            raise Invalid(where, f"{value and f'{value}: '}not supported for hosts with `machine`")
    if topology.outside != (balancer.address, API_PORT):
        raise Invalid("outside", f"must be {balancer.address}:{API_PORT} (the balancer), or omitted")


def from_document(root: Node, base: Path) -> Topology:
    """Return the topology in a document whose relative paths start at `base`. Raises Invalid."""
    return _topology(_fields(root), base)


def _read(source: Path | Node, base: Path) -> tuple[Topology, Node]:
    with reading(source, TopologyError) as root:
        return from_document(root, base), root


def opened(path: Path) -> tuple[Topology, Node]:
    """Return the topology in a file, and its YAML document. Raises TopologyError or OSError."""
    base = origin.read(path).file.parent if path.name == origin.APPLIED else path.parent
    try:
        return _read(path, base)
    except TopologyError:
        with contextlib.suppress(ValueError):
            if path.is_file() and (converted := migration.kept_topology(content_of(path))):
                return _read(Node.of(converted), base)
        raise


def parse(content: object, base: Path = Path()) -> Topology:
    """Parse the content of a topology file in the folder `base`. Raises TopologyError."""
    return _read(Node.of(content), base)[0]


def closed_by(topology: Topology, word: str) -> Topology:
    """Apply the value of $HARDWAY_OUTSIDE to a topology: `none` disables egress. Raises TopologyError."""
    if word not in ("", "none"):
        raise TopologyError(f"{OUTSIDE_VARIABLE}: must be none or empty, not {word!r}")
    return replace(topology, network=replace(topology.network, outside="none")) if word else topology


def load(path: Path) -> Topology:
    """Read a topology file. $HARDWAY_OUTSIDE=none disables egress, regardless of the file's setting.

    Raises TopologyError, which names the file, line and field, or OSError.
    """
    return closed_by(opened(path)[0], os.environ.get(OUTSIDE_VARIABLE, ""))
