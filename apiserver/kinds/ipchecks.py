"""Rules for IP addresses and CIDR ranges, which several kinds share.

Old fields accept every unambiguous form of an address (`ip`, `cidr`). New fields accept only the canonical
one (`canonical_ip`, `canonical_cidr`). Values that are already stored (`known`) are accepted unchanged.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds.checks import IP_TEXT
from componentbase import features

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
Network = ipaddress.IPv4Network | ipaddress.IPv6Network

_NO_CIDR = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"
_UNSPECIFIED = "may not be unspecified ({})"
_LOOPBACK = "may not be in the loopback range (127.0.0.0/8, ::1/128)"
_LINK_LOCAL = "may not be in the link-local range (169.254.0.0/16, fe80::/10)"
_LINK_MULTICAST = "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"
_MULTICAST_V4, _MULTICAST_V6 = ipaddress.ip_network("224.0.0.0/24"), ipaddress.ip_network("ff02::/16")


# -- addresses ----------------------------------------------------------------------------------------------


def parse_ip(text: str) -> Address | None:
    """An address in any form: decimal parts may have leading zeros, and IPv4 may be written as IPv6."""
    head, colon, tail = text.rpartition(":")
    if "." in tail:
        parts = tail.split(".")
        if not all(part.isascii() and part.isdigit() for part in parts):
            return None
        tail = ".".join(str(int(part[-20:])) for part in parts)
    if "%" in text:
        return None
    try:
        found = ipaddress.ip_address(head + colon + tail)
    except ValueError:
        return None
    mapped = found.ipv4_mapped if isinstance(found, ipaddress.IPv6Address) else None
    return mapped or found


def parse_cidr(text: str) -> tuple[Address, Network] | None:
    """The address before the slash and its network. None if the text is not valid."""
    head, _, length = text.partition("/")
    address = parse_ip(head)
    if address is None or not (length.isascii() and length.isdigit()):
        return None
    bits = int(length[-20:]) - (96 if ":" in head and address.version == 4 else 0)
    if not 0 <= bits <= address.max_prefixlen:
        return None
    return address, ipaddress.ip_network((address, bits), strict=False)


def _is_exact(text: str) -> bool:
    """True if every parser reads the address in the same way."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def ip(path: str, value: str, known: Collection[str] = ()) -> Iterator[Cause]:
    if value not in known and (features.enabled("StrictIPCIDRValidation") or parse_ip(value) is None):
        yield from _strict_ip(path, value)


def _strict_ip(path: str, value: str) -> Iterator[Cause]:
    address = parse_ip(value)
    if address is None:
        yield field.invalid(path, value, IP_TEXT)
    elif not _is_exact(value):
        yield field.invalid(path, value, "must not have leading 0s")
    elif ":" in value and address.version == 4:
        yield field.invalid(path, value, "must not be an IPv4-mapped IPv6 address")


def canonical_ip(path: str, value: str) -> Iterator[Cause]:
    problems = list(_strict_ip(path, value))
    yield from problems
    if not problems and value != str(parse_ip(value)):
        yield field.invalid(path, value, f"must be in canonical form ({field.quote(str(parse_ip(value)))})")


def cidr(path: str, value: str, known: Collection[str] = ()) -> Iterator[Cause]:
    if value not in known and (features.enabled("StrictIPCIDRValidation") or parse_cidr(value) is None):
        yield from _strict_cidr(path, value)


def _strict_cidr(path: str, value: str) -> Iterator[Cause]:
    found = parse_cidr(value)
    head, _, length = value.partition("/")
    if found is None:
        yield field.invalid(path, value, _NO_CIDR)
    elif not _is_exact(head) or length != str(int(length)):
        yield field.invalid(path, value, "must not have leading 0s in IP or prefix length")
    elif ":" in head and found[0].version == 4:
        yield field.invalid(path, value, "must not have an IPv4-mapped IPv6 address")
    elif found[0] != found[1].network_address:
        yield field.invalid(path, value, "must not have bits set beyond the prefix length")


def canonical_cidr(path: str, value: str) -> Iterator[Cause]:
    problems = list(_strict_cidr(path, value))
    yield from problems
    found = parse_cidr(value)
    if not problems and found and value != str(found[1]):
        yield field.invalid(path, value, f"must be in canonical form ({field.quote(str(found[1]))})")


def ordinary_ip(path: str, value: str) -> Iterator[Cause]:
    """An address that other hosts can send traffic to."""
    address = parse_ip(value)
    if address is None:
        yield field.invalid(path, value, "must be a valid IP address")
        return
    if address.is_unspecified:
        yield field.invalid(path, value, _UNSPECIFIED.format(value))
    if address.is_loopback:
        yield field.invalid(path, value, _LOOPBACK)
    if address.is_link_local:
        yield field.invalid(path, value, _LINK_LOCAL)
    if address in _MULTICAST_V4 or address in _MULTICAST_V6:
        yield field.invalid(path, value, _LINK_MULTICAST)


def ip_warnings(path: str, value: str) -> Iterator[str]:
    """Warn about an accepted address that other programs may read differently."""
    address = parse_ip(value)
    if address is None or str(address) == value:
        return
    quoted, better = field.quote(value), field.quote(str(address))
    if not _is_exact(value) or address.version == 4:
        yield f"{path}: non-standard IP address {quoted} is invalid: use {better}"
    else:
        yield f"{path}: IPv6 address {quoted} should be in RFC 5952 canonical format ({better})"


def cidr_warnings(path: str, value: str) -> Iterator[str]:
    found = parse_cidr(value)
    if found is None or str(found[1]) == value:
        return
    address, network = found
    quoted, better = field.quote(value), field.quote(str(network))
    ambiguous = address != network.network_address
    if ambiguous:
        single = field.quote(f"{address}/{address.max_prefixlen}")
        yield f"{path}: CIDR value {quoted} is ambiguous in this context (should be {better} or {single}?)"
    head, _, length = value.partition("/")
    if not _is_exact(head) or length != str(int(length)) or (":" in head and address.version == 4):
        yield f"{path}: non-standard CIDR value {quoted} is invalid: use {better}"
    elif not ambiguous:
        yield f"{path}: IPv6 CIDR value {quoted} should be in RFC 5952 canonical format ({better})"
