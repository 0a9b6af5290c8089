"""Tells the neighbours of a new pod which MAC address its IP addresses have now.

An earlier pod may have had the same IP address. The node and the other pods would then send to its MAC
address for up to a minute. The CNI plugin `bridge` should prevent that, but its version 1.1 does not.
Upstream's kubelet leaves this to the plugin.
"""

from __future__ import annotations

import ipaddress
import socket
import struct
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from componentbase import linux

INTERFACE = "eth0"
BROADCAST = b"\xff" * 6
ETH_P_IP, ETH_P_ARP = 0x0800, 0x0806
ARPHRD_ETHER = 1
ARP_REQUEST = 1

ALL_NODES = "ff02::1"
NEIGHBOUR_ADVERTISEMENT = 136
OVERRIDE = 1 << 29  # the receiver replaces the MAC address that it knows
TARGET_LINK_LAYER_ADDRESS = 2
HOP_LIMIT = 255  # with less, the receiver assumes that it has passed a router, and drops it


def announce(namespace: str, addresses: Sequence[str]) -> None:
    """Announce the addresses from the pod's network namespace. Blocks. Raises OSError."""
    with ThreadPoolExecutor(1) as thread:  # a thread of its own, since it stays in that namespace
        thread.submit(_announce_inside, namespace, addresses).result()


def _announce_inside(namespace: str, addresses: Sequence[str]) -> None:
    linux.join(namespace, linux.CLONE_NEWNET)
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as link:
        link.bind((INTERFACE, 0))
        *_, hardware_type, mac = link.getsockname()
        if hardware_type != ARPHRD_ETHER:
            return
        for address in map(ipaddress.ip_address, addresses):
            if isinstance(address, ipaddress.IPv4Address):
                link.sendto(_gratuitous_arp(mac, address), (INTERFACE, ETH_P_ARP, 0, 0, BROADCAST))
            else:
                _advertise(mac, address)


def _gratuitous_arp(mac: bytes, address: ipaddress.IPv4Address) -> bytes:
    """Build an ARP request for the sender's own address (RFC 5227, section 2.3)."""
    header = struct.pack("!HHBBH", ARPHRD_ETHER, ETH_P_IP, len(mac), len(address.packed), ARP_REQUEST)
    sender = mac + address.packed
    target = bytes(len(mac)) + address.packed
    return header + sender + target


def _advertise(mac: bytes, address: ipaddress.IPv6Address) -> None:
    """Send an unsolicited neighbour advertisement (RFC 4861, section 7.2.6). The kernel adds the checksum."""
    header = struct.pack("!BxxxI", NEIGHBOUR_ADVERTISEMENT, OVERRIDE)
    option = bytes([TARGET_LINK_LAYER_ADDRESS, 1]) + mac  # its length is in units of 8 bytes
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as icmp:
        icmp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, HOP_LIMIT)
        icmp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        icmp.bind((str(address), 0))
        icmp.sendto(header + address.packed + option, (ALL_NODES, 0, 0, socket.if_nametoindex(INTERFACE)))
