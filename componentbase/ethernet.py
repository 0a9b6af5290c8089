"""Chooses the MAC addresses of the interfaces that we make. Pure."""

from __future__ import annotations

import ipaddress

PREFIX = "02:68"  # 02 marks a unicast address that no manufacturer has


def mac_address(address: str | ipaddress.IPv4Address) -> str:
    """Derive a fixed MAC address from an IPv4 address.

    Neighbours remember a MAC address for most of a minute, and their packets are lost if it changes.
    Linux gives each new interface a random one, and a bridge the lowest one among its current ports.
    """
    return f"{PREFIX}:{ipaddress.IPv4Address(address).packed.hex(':')}"
