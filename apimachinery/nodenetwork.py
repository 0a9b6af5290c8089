"""A Node's address and the ranges of its pods, for those who make routes from them. Pure.

The API accepts any text as a Node's address, and an old store may hold a range that is none. Such a value is
left out here, so that it costs only its own node the route. `unusable` lists them for the log.
"""

from __future__ import annotations

import ipaddress

from apimachinery import objects as o
from apimachinery.objects import AnyObject

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
Network = ipaddress.IPv4Network | ipaddress.IPv6Network


def internal_ip(node: AnyObject, version: int) -> str | None:
    """The first InternalIP of this version of IP."""
    for text in _internal_addresses(node):
        address = _parse_address(text)
        if address is not None and address.version == version:
            return str(address)
    return None


def pod_networks(node: AnyObject) -> list[Network]:
    networks = (_parse_network(text) for text in o.pod_cidrs(node))
    return [network for network in networks if network is not None]


def unusable(node: AnyObject) -> list[str]:
    """The values that `internal_ip` and `pod_networks` leave out."""
    addresses = [text for text in _internal_addresses(node) if _parse_address(text) is None]
    return addresses + [text for text in o.pod_cidrs(node) if _parse_network(text) is None]


def _internal_addresses(node: AnyObject) -> list[str]:
    addresses = o.status(node).get("addresses") or ()
    return [each.get("address") or "" for each in addresses if each.get("type") == "InternalIP"]


def _parse_address(text: str) -> Address | None:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return None
    return None if address.is_unspecified or address.is_multicast else address


def _parse_network(text: str) -> Network | None:
    try:
        return ipaddress.ip_network(text, strict=False)
    except ValueError:
        return None
