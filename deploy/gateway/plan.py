"""Computes the routes, firewall rules, units and proxy variables for a cluster's egress, without I/O.

    pod, host --> router's kernel: rules, masquerade --> `outside0` --> user-space stack --> sockets of
                  the machine

The stack is an ordinary process on the machine, so it can reach whatever other programs there can reach.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from ipaddress import IPv4Network
from urllib.parse import urlsplit, urlunsplit

from deploy.plan.units import ROUTER_NETNS, Unit, overlay
from deploy.topology import ROUTER, Host, Network, Registry, Topology
from ociimage import ownimages
from pki.layout import COMMANDS_KUBECONFIG

INTERFACE = "outside0"
# The link between the router and the user-space stack. It is link-local, so it cannot collide with any
# routable address.
WIRE = IPv4Network("169.254.77.0/24")
# The address at which the stack exposes the machine's loopback, if the topology allows that.
LOOPBACK_ALIAS = str(WIRE[2])
LINK_LOCAL = IPv4Network("169.254.0.0/16")
TABLE = "ip hardway-outside"
ROUTE_RULES = range(1000, 1006)  # priorities of the router's policy rules: two per range of the cluster
MTU = 65520
DNS_PORT = 53
# The resolver resolves this name to an address of the machine.
MACHINE_NAME = "host.hardway.internal"
PKI_FOLDER = "/run/hardway/pki"
NODE_SOCKETS = "/run/hardway/nodes"
REPORT = "/var/lib/doors.json"
# The local registry's status file for `hardway status`, its storage, and the router port for hosts' pulls.
REGISTRY_REPORT, REGISTRY_STORAGE, REGISTRY_PORT = "/var/lib/registry.json", "/var/lib/registry", 5000
COLLECT = "/hardway/collect"  # a POST to this path of the local registry frees the space of deleted images
# The router port that serves substitute images, and the public registry that they replace.
SUBSTITUTES_PORT, PUBLIC_REGISTRY = 5001, Registry(name="docker.io")
# The gateway serves hardway.internal/toolbox as its repository hardway/toolbox.
OWN_REGISTRY, OWN_REPOSITORIES = ownimages.REGISTRY, ownimages.LEGACY_ACCOUNT
# Environment variables that pass the gateway its `accounts` socket and the UIDs that may use the registry.
ACCOUNTS_VARIABLE, OWNERS_VARIABLE = "HARDWAY_ACCOUNTS_FD", "HARDWAY_OWNERS"
PROXIES = ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy")


def cluster_ranges(network: Network) -> tuple[IPv4Network, ...]:
    """Return the cluster's host, pod, Service and load balancer address ranges."""
    ranges = [network.router.network, network.pods, network.services]
    return (*ranges, network.load_balancers) if network.load_balancers else tuple(ranges)


def rules_of_routes(network: Network) -> list[str]:
    """Return the router's policy routing rules, for `ip -batch`, that keep cluster addresses from leaving.

    An unused cluster address must be unreachable, rather than reach the same address in the machine's
    network.
    """
    lines: list[str] = []
    for number, each in enumerate(cluster_ranges(network)[1:]):
        if not each.is_loopback:
            first = ROUTE_RULES[2 * number]
            lines.append(f"rule add pref {first} to {each} lookup main suppress_prefixlength 0")
            lines.append(f"rule add pref {first + 1} to {each} unreachable")
    return lines


def _guards(network: Network, registry: int | None) -> Iterator[str]:
    if "loopback" in network.outside_allow:
        if registry:  # the stack runs as the cluster's owner, who may push
            yield f"ip daddr {LOOPBACK_ALIAS} tcp dport {registry} reject with icmp type admin-prohibited"
        yield f"ip daddr {LOOPBACK_ALIAS} accept"
    closed = WIRE if "linkLocal" in network.outside_allow else LINK_LOCAL
    yield f"ip daddr {closed} reject with icmp type admin-prohibited"


def rules(network: Network, registry: int | None = None) -> str:
    """Return the router's nftables rules, which reject blocked addresses and masquerade all other egress.

    `registry` is the port of the local registry on the machine.
    """
    guards = "\n".join(f'        oifname "{INTERFACE}" {rule}' for rule in _guards(network, registry))
    return f"""\
table {TABLE}
delete table {TABLE}
table {TABLE} {{
    chain forwarded {{
        type filter hook forward priority filter; policy accept;
{guards}
    }}
    chain sent {{
        type filter hook output priority filter; policy accept;
{guards}
    }}
    chain leaving {{
        type nat hook postrouting priority srcnat; policy accept;
        oifname "{INTERFACE}" masquerade
    }}
}}
"""


def stack(network: Network) -> Unit:
    """Return the slirp4netns unit, which relays the router's TCP, UDP and ping via the machine's sockets."""
    options = [
        "--configure",
        f"--mtu={MTU}",
        f"--cidr={WIRE}",
        "--disable-dns",
        "--netns-type=path",
        "--enable-sandbox",
    ]
    if "loopback" not in network.outside_allow:
        options.append("--disable-host-loopback")
    return Unit(name="slirp4netns", program="slirp4netns", arguments=(*options, ROUTER_NETNS, INTERFACE))


def public_registry(topology: Topology) -> Registry:
    """Return the topology's settings for docker.io, the registry whose images the gateway can substitute."""
    return topology.registries.get(PUBLIC_REGISTRY.name, PUBLIC_REGISTRY)


def registry_address(topology: Topology) -> str:
    """Return the address and port of the local registry inside the cluster."""
    return f"{topology.network.router.ip}:{REGISTRY_PORT}"


def gateway(topology: Topology, environment: Mapping[str, str]) -> Unit:
    """Return the gateway's unit."""
    network = topology.network
    for_its_cluster = {
        "kubeconfig": f"{PKI_FOLDER}/{COMMANDS_KUBECONFIG}",
        "node-address": topology.outside[0] if topology.publishes_node_ports else "",
        "report": REPORT,
        "hosts": str(network.router.network),
        "stand-ins-listen": f"{network.router.ip}:{SUBSTITUTES_PORT}",
    }
    if network.load_balancers and not network.load_balancers.is_loopback:
        for_its_cluster["load-balancers"] = str(network.load_balancers)
    if network.ipv6:
        for_its_cluster["hosts-ipv6"] = str(network.ipv6.hosts)
    if topology.substitute_any_tag:
        for_its_cluster["substitute-any-tag"] = "true"
    if any(topology.change_of(node, "kubelet").exec for node in topology.nodes):
        for_its_cluster["report-substitutes"] = "true"
    if topology.host_ports:
        for_its_cluster["host-ports"] = ",".join(map(str, topology.host_ports))
    # Bare hosts have a registry of their own, and the gateway has no credentials for their API.
    flags = {"netns": ROUTER_NETNS, **({} if topology.is_bare else for_its_cluster)}
    if topology.local_registry:
        flags["registry-port"] = str(topology.local_registry)
        flags["registry-listen"] = registry_address(topology)
    if topology.machine_registries:
        flags["machine-registries"] = ",".join(map(str, topology.machine_registries))
    if topology.push_from_pods:
        flags["registry-pods"] = str(network.pods)
    if network.is_open:
        flags["dns-listen"] = f"{network.router.ip}:{DNS_PORT}"
        flags["machine-name"] = MACHINE_NAME
        flags["stand-ins-unless"] = ",".join(public_registry(topology).urls)
        if "loopback" in network.outside_allow:
            flags["machine-address"] = LOOPBACK_ALIAS
        if local := local_proxies(environment):
            flags["proxies"] = ",".join(sorted(local))
            flags["proxy-listen"] = str(network.router.ip)
            flags["proxy-clients"] = str(network.router.network)
    # The gateway downloads in the machine's network, so the user's proxy settings apply unchanged.
    proxies = {name: environment[name] for name in (*PROXIES, "NO_PROXY", "no_proxy") if name in environment}
    return Unit(name="gateway", package="deploy.gateway", flags=flags, environment=proxies)


def units(topology: Topology, environment: Mapping[str, str]) -> tuple[Unit, ...]:
    """Return the units that run on the router."""
    found = [gateway(topology, environment)]
    if topology.network.is_open:
        found.insert(0, stack(topology.network))
    if topology.network.is_overlay:
        # Hosts that are not nodes reach pods through the router, which has its own tunnel endpoint.
        address = str(topology.network.router.ip)
        found.append(overlay(f"{PKI_FOLDER}/{COMMANDS_KUBECONFIG}", address, netns=ROUTER_NETNS))
    return tuple(found)


def _proxy_address(url: str) -> tuple[str, int]:
    """Return the host and port of a proxy URL, whose scheme is optional. Raises ValueError."""
    parts = urlsplit(url if "//" in url else f"//{url}")
    return parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)


def _is_loopback(host: str) -> bool:
    return host == "localhost" or host.startswith("127.")


def local_proxies(environment: Mapping[str, str]) -> set[str]:
    """Return the configured proxies that are on the machine's loopback, as `host:port`. Raises ValueError."""
    found = {_proxy_address(url) for url in _proxies(environment).values()}
    return {f"{host}:{port}" for host, port in found if _is_loopback(host)}


def _proxies(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the proxy variables that are set in the environment.

    Raises ValueError for an invalid URL. The message omits the URL, which may contain a password.
    """
    found = {name: environment[name] for name in PROXIES if environment.get(name)}
    for name, url in found.items():
        try:
            _proxy_address(url)
        except ValueError:
            raise ValueError(f"{name} is not a valid proxy URL") from None
    return found


def _seen_from_hosts(url: str, router: str) -> str:
    """Rewrite a proxy URL for use on hosts: a loopback proxy is reached through the router's address."""
    host, port = _proxy_address(url)
    if not _is_loopback(host):
        return url
    parts = urlsplit(url if "//" in url else f"http://{url}")
    user = f"{parts.netloc.rpartition('@')[0]}@" if "@" in parts.netloc else ""
    return urlunsplit(parts._replace(netloc=f"{user}{router}:{port}"))


def proxy_environment(topology: Topology, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the proxy environment variables for programs on hosts, with the cluster's addresses in NO_PROXY.

    Without egress the values are empty, and without a proxy the result is empty. Raises ValueError.
    """
    found, network = _proxies(environment), topology.network
    if not found:
        return {}
    if not network.is_open:
        return dict.fromkeys(found, "")
    ours = [
        "localhost",
        "127.0.0.0/8",
        *map(str, cluster_ranges(network)),
        f".{network.cluster_domain}",
        ".svc",
    ]
    theirs = environment.get("NO_PROXY") or environment.get("no_proxy") or ""
    direct = ",".join([*filter(None, theirs.split(",")), *ours, *(host.name for host in topology.hosts)])
    urls = {name: _seen_from_hosts(url, str(network.router.ip)) for name, url in found.items()}
    return {**urls, "NO_PROXY": direct, "no_proxy": direct}


def router_host(topology: Topology) -> Host:
    """Return the Host entry for the router, whose programs can use both the machine and cluster networks."""
    return Host(ROUTER, ROUTER, str(topology.network.router.ip))
