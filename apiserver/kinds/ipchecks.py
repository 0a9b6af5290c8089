"""Rules for IP addresses and CIDR ranges, which several kinds share.

Old fields accept every unambiguous form of an address (`ip`, `cidr`). New fields accept only the canonical
one (`canonical_ip`, `canonical_cidr`). Values that are already stored (`known`) are accepted unchanged.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds.addresses import STRICT, Address, is_exact, parse_ip, strict_ip
from componentbase import features

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

_NO_CIDR = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"
_UNSPECIFIED = "may not be unspecified ({})"
_LOOPBACK = "may not be in the loopback range (127.0.0.0/8, ::1/128)"
_LINK_LOCAL = "may not be in the link-local range (169.254.0.0/16, fe80::/10)"
_LINK_MULTICAST = "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"
_MULTICAST_V4, _MULTICAST_V6 = ipaddress.ip_network("224.0.0.0/24"), ipaddress.ip_network("ff02::/16")


# -- addresses ----------------------------------------------------------------------------------------------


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


def ip(path: str, value: str, known: Collection[str] = ()) -> Iterator[Cause]:
    if value not in known and (features.enabled(STRICT) or parse_ip(value) is None):
        yield from strict_ip(path, value)


def canonical_ip(path: str, value: str) -> Iterator[Cause]:
    problems = list(strict_ip(path, value))
    yield from problems
    if not problems and value != str(parse_ip(value)):
        yield field.invalid(path, value, f"must be in canonical form ({field.quote(str(parse_ip(value)))})")


def cidr(path: str, value: str, known: Collection[str] = ()) -> Iterator[Cause]:
    if value not in known and (features.enabled(STRICT) or parse_cidr(value) is None):
        yield from _strict_cidr(path, value)


def _strict_cidr(path: str, value: str) -> Iterator[Cause]:
    found = parse_cidr(value)
    head, _, length = value.partition("/")
    if found is None:
        yield field.invalid(path, value, _NO_CIDR)
    elif not is_exact(head) or length != str(int(length)):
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
    if not is_exact(head) or length != str(int(length)) or (":" in head and address.version == 4):
        yield f"{path}: non-standard CIDR value {quoted} is invalid: use {better}"
    elif not ambiguous:
        yield f"{path}: IPv6 CIDR value {quoted} should be in RFC 5952 canonical format ({better})"
