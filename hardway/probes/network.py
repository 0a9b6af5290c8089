"""Checks a host's sysctls, network interfaces, routes and CNI configuration. No I/O."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any, NamedTuple

from apimachinery.nodenetwork import Network
from deploy.advice import hardway
from deploy.bringup.finding import Finding, Topic
from deploy.hosts.network import BRIDGE as ROUTER_BRIDGE
from hardway.probes.facts import HostFacts
from kubeproxy.family import IPV4, IPFamily
from kubeproxy.overlay.plan import DEVICE as TUNNEL

POD_BRIDGE = "cni0"
OUR_LINKS = ("eth0", POD_BRIDGE, ROUTER_BRIDGE, TUNNEL)


def _on(facts: HostFacts, *command: object) -> str:
    return f"`{hardway('exec', facts.host, '--', *command)}`"


def _switched_off(facts: HostFacts, name: str, effect: str) -> Finding | None:
    if facts.sysctls.get(name) != "0":
        return None
    fix = f"Run {_on(facts, 'sysctl', '-w', f'{name}=1')}."
    return Finding(Topic.SETTING, facts.host, f"{name} is 0, so {effect}", fix)


def forwarding(facts: HostFacts, family: IPFamily = IPV4) -> Finding | None:
    """Return a finding if IP forwarding is disabled on a node or on the router."""
    names = ["net.ipv6.conf.all.forwarding"]
    if family is IPV4:
        names = ["net.ipv4.ip_forward", *(f"net.ipv4.conf.{link}.forwarding" for link in OUR_LINKS)]
    found = (_switched_off(facts, name, "it does not forward pod traffic") for name in names)
    return next(filter(None, found), None)


def bridge_filter(facts: HostFacts, family: IPFamily = IPV4) -> Finding | None:
    """Return a finding if bridged traffic between the node's pods bypasses the node's packet filter."""
    config = bridge_config(facts.cni_text)
    if config is None or config.is_routed:
        return None
    effect = "packets between its own pods bypass the Service and NetworkPolicy rules"
    return _switched_off(facts, f"net.bridge.bridge-nf-call-{family.iptables}", effect)


def links(facts: HostFacts, names: Collection[str] = OUR_LINKS) -> Iterator[Finding]:
    """Yield a finding for each of the named network interfaces that is down."""
    for link in facts.links:
        name = link["ifname"]
        if name in names and "UP" not in link["flags"]:
            fix = f"Run {_on(facts, 'ip', 'link', 'set', name, 'up')}."
            yield Finding(Topic.SETTING, facts.host, f"the link {name} is down", fix)


def bridge_ports(facts: HostFacts) -> Iterator[Finding]:
    """Yield a finding for each bridge port that is down. The port of a new pod is briefly down at startup."""
    return links(facts, [link["ifname"] for link in facts.links if link.get("master") in OUR_LINKS])


# -- pod CIDRs -----------------------------------------------------------------------------------------------


class BridgeConfig(NamedTuple):
    """The configuration of the `bridge` CNI plugin.

    `is_routed` is true if traffic between pods on the same node is routed through the node.
    """

    bridge: str
    subnets: list[Network]
    is_routed: bool


def bridge_config(text: str) -> BridgeConfig | None:
    """Parse a CNI configuration file. Returns None if it is invalid or does not use the `bridge` plugin."""
    try:
        document = json.loads(text)
        plugin = document.get("plugins", [document])[0]
        if plugin["type"] != "bridge":
            return None
        ipam = plugin["ipam"]
        ranges = [ipam] if "subnet" in ipam else [each for group in ipam["ranges"] for each in group]
        subnets = [ip_network(each["subnet"], strict=False) for each in ranges]
        routes = [ip_network(each["dst"], strict=False) for each in ipam.get("routes", ())]
    except ValueError, LookupError, TypeError, AttributeError:
        return None
    is_routed = any(half in routes for subnet in subnets for half in subnet.subnets())
    return BridgeConfig(plugin.get("bridge", POD_BRIDGE), subnets, is_routed)


def pod_range(facts: HostFacts, cidr: str) -> Finding | None:
    """Return a finding if the CNI configuration or the bridge has addresses outside the node's podCIDR."""
    config, wanted = bridge_config(facts.cni_text), ip_network(cidr)
    if config is None:
        return None
    for subnet in config.subnets:
        if subnet.version == wanted.version and not (subnet[0] in wanted and subnet[-1] in wanted):
            text = f"{facts.cni_file} gives pods the range {subnet}, but the node's podCIDR is {wanted}"
            fix = "Correct the file, and delete the pods that have an address in that range."
            return Finding(Topic.POD_RANGE, facts.host, text, fix)
    addresses = (
        each for link in facts.links if link["ifname"] == config.bridge for each in link["addr_info"]
    )
    for each in addresses:
        address = ip_interface(f"{each['local']}/{each['prefixlen']}")
        if address.version == wanted.version and not address.is_link_local and address.ip not in wanted:
            text = f"{config.bridge} has the address {address}, outside the node's podCIDR {wanted}"
            command = _on(facts, "ip", "address", "del", address, "dev", config.bridge)
            fix = f"No pod can start until you run {command}."
            return Finding(Topic.POD_RANGE, facts.host, text, fix)
    return None


# -- routes --------------------------------------------------------------------------------------------------


def route_to(facts: HostFacts, address: str) -> Mapping[str, Any] | None:
    """Return the main-table route that the kernel would choose: longest prefix first, then lowest metric."""
    target, matching = ip_address(address), []
    for route in facts.routes:
        everything = "::/0" if "pref" in route else "0.0.0.0/0"  # only IPv6 routes have a preference
        network = ip_network(everything if route["dst"] == "default" else route["dst"])
        if "table" not in route and target in network:
            matching.append(((-network.prefixlen, route.get("metric", 0)), route))
    return min(matching, key=lambda each: each[0])[1] if matching else None


def route(
    hosts: Mapping[str, HostFacts], start: str, owner: str, pods: Network, address: str
) -> Finding | None:
    """Check the routes from the host `start` to an address in `pods`, the pod CIDR of the node `owner`.

    The path is either direct or passes one router. Returns None if the routes are correct, or if a host on
    the path was not inspected.
    """
    if start not in hosts or owner not in hosts:
        return None
    facts, what = hosts[start], f"{pods} (the pods of {owner})"
    chosen = route_to(facts, address) or {}
    gateway = chosen.get("gateway", "")
    is_delivered = chosen.get("dev") and not gateway if start == owner else hosts[owner].has_address(gateway)
    if kind := chosen.get("type"):
        fix = f"Run {_on(facts, 'ip', 'route', 'del', kind, chosen['dst'])}."
        return Finding(Topic.ROUTE, start, f"the route `{kind} {chosen['dst']}` stops packets to {what}", fix)
    if is_delivered or "nexthops" in chosen:
        return None
    fix = f"See {_on(facts, 'ip', 'route')}."
    if chosen and chosen["dst"] != "default":
        way = f"via {gateway}" if gateway else f"to the link {chosen.get('dev')}"
        return Finding(
            Topic.ROUTE, start, f"the route to {what} goes {way}, which does not reach those pods", fix
        )
    if chosen and start != owner and not _is_router(facts):
        # Only Hardway's own router can be inspected. Any other gateway is assumed to have the route.
        routers = (each.host for each in hosts.values() if _is_router(each) and each.has_address(gateway))
        return route(hosts, next(routers, ""), owner, pods, address)
    default = "" if chosen or _is_router(facts) else ", and no default route"
    return Finding(Topic.ROUTE, start, f"there is no route to {what}{default}", fix)


def _is_router(facts: HostFacts) -> bool:
    return any(link["ifname"] == ROUTER_BRIDGE for link in facts.links)
