"""Flags that take one range of addresses, or one of each IP family. Pure."""

from __future__ import annotations

import ipaddress

Network = ipaddress.IPv4Network | ipaddress.IPv6Network


def parse_ranges(text: str, flag: str) -> tuple[Network, ...]:
    """The ranges in `10.0.0.0/24,fd00::/112`. The first is the primary one. Raises ValueError."""
    parts = text.split(",")
    if len(parts) > 2:
        raise ValueError(f"{flag} must not contain more than two entries")
    ranges = []
    for number, part in enumerate(parts):
        try:
            ranges.append(ipaddress.ip_network(part.strip()))
        except ValueError as error:
            raise ValueError(f"{flag}[{number}] is not a valid cidr: {error}") from None
    if len(ranges) == 2 and ranges[0].version == ranges[1].version:
        raise ValueError(f"{flag}[0] and {flag}[1] must be of different IP family")
    return tuple(ranges)
