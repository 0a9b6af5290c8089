"""The rule for an IP address in any kind. Upstream: `IsValidIPForLegacyField`."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator

from apimachinery import field
from apimachinery.errors import Cause

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
STRICT = "StrictIPCIDRValidation"
"""Without this feature gate, every form that `parse_ip` reads is accepted."""
IP_TEXT = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"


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


def is_exact(text: str) -> bool:
    """True if every parser reads the address in the same way."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def strict_ip(path: str, value: str) -> Iterator[Cause]:
    address = parse_ip(value)
    if address is None:
        yield field.invalid(path, value, IP_TEXT)
    elif not is_exact(value):
        yield field.invalid(path, value, "must not have leading 0s")
    elif ":" in value and address.version == 4:
        yield field.invalid(path, value, "must not be an IPv4-mapped IPv6 address")


def gated_ip(path: str, value: str, known: Collection[str] = ()) -> Iterator[Cause]:
    """For pods, whose rules cannot read the gates. Values that are already stored (`known`) are accepted."""
    if value not in known:
        for cause in strict_ip(path, value):
            yield cause if parse_ip(value) is None else field.while_gate(STRICT, cause)


def ip_warnings(path: str, value: str) -> Iterator[str]:
    """Warn about an accepted address that other programs may read differently."""
    address = parse_ip(value)
    if address is None or str(address) == value:
        return
    quoted, better = field.quote(value), field.quote(str(address))
    if not is_exact(value) or address.version == 4:
        yield f"{path}: non-standard IP address {quoted} is invalid: use {better}"
    else:
        yield f"{path}: IPv6 address {quoted} should be in RFC 5952 canonical format ({better})"
