"""The two IP families. The proxy has the same rules for each, in tables of their own. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from functools import lru_cache
from typing import Any, NamedTuple


class IPFamily(NamedTuple):
    """A family, with its names in the API and in the kernel's tools."""

    name: str  # in a Service and in an EndpointSlice
    version: int
    nft: str  # of a table, and of the header in a rule
    iptables: str  # the program
    loopback: str

    def has(self, address: str) -> bool:
        """True if the text is an address of this family."""
        return _version_of(address) == self.version

    def addresses(self, texts: Iterable[str | None]) -> tuple[str, ...]:
        """Those of this family, in their order and in the form in which the kernel's tools print them."""
        own = (text for text in texts if text and self.has(text))
        if self.version == 6:  # IPv4 has only one spelling
            own = (str(ipaddress.IPv6Address(text)) for text in own)
        return tuple(dict.fromkeys(own))

    def ranges(self, texts: Iterable[str]) -> tuple[str, ...]:
        """CIDRs in canonical form. Those of the other family never match and are left out."""
        networks = (ipaddress.ip_network(text.strip(), strict=False) for text in texts)
        return tuple(sorted({str(network) for network in networks if network.version == self.version}))

    def merged_ranges(self, texts: Iterable[str]) -> tuple[str, ...]:
        """The `ranges` without overlaps."""
        networks: list[Any] = [ipaddress.ip_network(text) for text in self.ranges(texts)]
        return self.ranges(map(str, ipaddress.collapse_addresses(networks)))


IPV4 = IPFamily("IPv4", 4, "ip", "iptables", "127.0.0.0/8")
IPV6 = IPFamily("IPv6", 6, "ip6", "ip6tables", "::1/128")
FAMILIES = (IPV4, IPV6)


def of_table(table: str) -> IPFamily:
    """The family of an nftables table such as `ip6 kube-proxy`."""
    return IPV6 if table.startswith(f"{IPV6.nft} ") else IPV4


def of_address(address: str) -> IPFamily:
    return IPV6 if ":" in address else IPV4


def within(ip: str, networks: Iterable[str]) -> bool:
    address = ipaddress.ip_address(ip)
    return any(address in _network(each) for each in networks)


def serves_node_ports(ip: str, networks: tuple[str, ...]) -> bool:
    """True if this IPv4 address of the node is not a loopback, and is within nodePortAddresses."""
    return not within(ip, (IPV4.loopback,)) and (not networks or within(ip, networks))


_network = lru_cache(maxsize=4096)(ipaddress.ip_network)


@lru_cache(maxsize=65536)
def _version_of(text: str) -> int | None:
    try:
        return ipaddress.ip_address(text).version
    except ValueError:
        return None
