"""Kubernetes' own types in expressions (k8s.io/apiserver/pkg/cel/library). Pure.

They are quantities, versions, IP addresses, networks, URLs and formats.
"""

from __future__ import annotations

import ipaddress
import math
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from apimachinery import meta, quantity
from componentbase.cel import formats, types, urls, values
from componentbase.cel.functions import Failed, Overload
from componentbase.cel.operators import KINDS, PATTERN_STEP, step
from componentbase.cel.texts import MANY, once, twice
from componentbase.cel.types import BOOL, DOUBLE, INT, STRING, Type
from componentbase.cel.urls import URL
from componentbase.cel.values import NOTHING, Optional

QUANTITY, SEMVER = Type("object", "kubernetes.Quantity"), Type("object", "kubernetes.Semver")
URLS, FORMAT = Type("object", "kubernetes.URL"), Type("object", "kubernetes.NamedFormat")
IP, CIDR = types.opaque("net.IP"), types.opaque("net.CIDR")
TYPES = (QUANTITY, SEMVER, URLS, FORMAT, IP, CIDR)


def _holds(read: Callable[..., Any]) -> Callable[..., bool]:
    """A function that returns true if `read` accepts its arguments."""

    def run(*given: Any) -> bool:
        try:
            read(*given)
        except ValueError, Failed:
            return False
        return True

    return run


def _order(one: Any, other: Any) -> int:
    return 0 if one == other else -1 if one < other else 1


def _compared(kind: Type, key: Callable[[Any], Any]) -> Iterator[Overload]:
    table: tuple[tuple[str, Type, Callable[[Any, Any], Any]], ...] = (
        ("isGreaterThan", BOOL, lambda one, other: key(one) > key(other)),
        ("isLessThan", BOOL, lambda one, other: key(one) < key(other)),
        ("compareTo", INT, lambda one, other: _order(key(one), key(other))),
    )
    for name, result, run in table:
        yield Overload(name, (kind, kind), result, run, member=True)


# -- quantities ---------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, eq=False)
class Amount:
    """A quantity. If it is written with a fraction or a smaller unit, such as `1000m`, it is no integer."""

    held: quantity.Quantity
    whole: bool

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Amount) and self.held == other.held

    def __hash__(self) -> int:
        return hash(self.held)


def _amount(text: str) -> Amount:
    try:
        held = quantity.parse(text)
    except ValueError as error:
        raise Failed(str(error)) from None
    return Amount(held, re.fullmatch(r"[^.]*\.?(?<![num])", text) is not None)


def _plus(sign: int) -> Callable[[Amount, Any], Amount]:
    def run(one: Amount, given: Any) -> Amount:
        other = given if isinstance(given, Amount) else _amount(str(int(given)))
        held = one.held + other.held if sign > 0 else one.held - other.held
        return Amount(held, one.whole and other.whole)

    return run


def _is_whole(one: Amount) -> bool:
    return one.whole and -(1 << 63) <= one.held.amount < 1 << 63


def _as_integer(one: Amount) -> int:
    if not _is_whole(one):
        raise Failed("cannot convert value to integer")
    return int(one.held.amount)


def _as_float(one: Amount) -> float:
    try:
        return float(one.held.amount)
    except OverflowError:
        return math.inf if one.held.amount > 0 else -math.inf


def _quantities() -> Iterator[Overload]:
    yield Overload("quantity", (STRING,), QUANTITY, _amount, price=once)
    yield Overload("isQuantity", (STRING,), BOOL, _holds(_amount), price=once)
    # Kubernetes declares this as a function, not as a member.
    yield Overload("sign", (QUANTITY,), INT, lambda one: _order(one.held.amount, 0))
    yield from _compared(QUANTITY, lambda one: one.held.amount)
    yield Overload("asApproximateFloat", (QUANTITY,), DOUBLE, _as_float, member=True)
    yield Overload("asInteger", (QUANTITY,), INT, _as_integer, member=True)
    yield Overload("isInteger", (QUANTITY,), BOOL, _is_whole, member=True)
    for name, sign in (("add", 1), ("sub", -1)):
        for other in (QUANTITY, INT):
            yield Overload(name, (QUANTITY, other), QUANTITY, _plus(sign), member=True)


# -- versions -----------------------------------------------------------------------------------------------

_NUMBER = "(0|[1-9][0-9]*)"
_PART = "(?:0|[1-9][0-9]*|[0-9]*[A-Za-z-][0-9A-Za-z-]*)"
SEMVER_PATTERN = re.compile(
    rf"{_NUMBER}\.{_NUMBER}\.{_NUMBER}(?:-({_PART}(?:\.{_PART})*))?(?:\+[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?"
)


@dataclass(frozen=True, slots=True, order=True)
class Version:
    """A semantic version. A release is greater than its pre-releases, as semver.org says."""

    major: int
    minor: int
    patch: int
    before: tuple[tuple[int, int, str], ...]


_RELEASE = ((2, 0, ""),)


def _version(text: str, normalize: bool = False) -> Version:
    found = SEMVER_PATTERN.fullmatch(_normalized(text) if normalize else text)
    if found is None:
        raise Failed(f'invalid semantic version "{text}"')
    parts = found[4].split(".") if found[4] else []
    if any(part.isdigit() and len(part) > 20 for part in (found[1], found[2], found[3], *parts)):
        raise Failed(f'invalid semantic version "{text}": value out of range')
    before = tuple((0, int(part), "") if part.isdigit() else (1, 0, part) for part in parts)
    return Version(int(found[1]), int(found[2]), int(found[3]), before or _RELEASE)


def _normalized(text: str) -> str:
    """Remove a leading `v` and leading zeros, and add missing numbers: `v1.02` becomes `1.2.0`."""
    parts = text.removeprefix("v").split(".", 2)
    for at, part in enumerate(parts):
        if len(part) > 1:
            stripped = part.lstrip("0")
            parts[at] = stripped if stripped[:1].isdigit() else f"0{stripped}"
    if len(parts) < 3 and re.search("[+-]", parts[-1]):
        raise Failed("short version cannot contain PreRelease/Build meta data")
    return ".".join([*parts, "0", "0"][: max(3, len(parts))])


def _versions() -> Iterator[Overload]:
    for others in ((), (BOOL,)):
        yield Overload("semver", (STRING, *others), SEMVER, _version, price=once)
        yield Overload("isSemver", (STRING, *others), BOOL, _holds(_version), price=once)
    yield from _compared(SEMVER, lambda one: one)
    yield Overload("major", (SEMVER,), INT, lambda one: one.major, member=True)
    yield Overload("minor", (SEMVER,), INT, lambda one: one.minor, member=True)
    yield Overload("patch", (SEMVER,), INT, lambda one: one.patch, member=True)


# -- addresses and networks ---------------------------------------------------------------------------------

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
Network = ipaddress.IPv4Interface | ipaddress.IPv6Interface


def _address(text: str) -> Address:
    try:
        found = ipaddress.ip_address(text)
    except ValueError:
        raise Failed(f'IP Address "{text}" parse error during conversion from string') from None
    if "%" in text:
        raise Failed(f'IP address "{text}" with zone value is not allowed')
    if isinstance(found, ipaddress.IPv6Address) and found.ipv4_mapped is not None:
        raise Failed(f'IPv4-mapped IPv6 address "{text}" is not allowed')
    return found


def _network(text: str) -> Network:
    """Parse a network. The address keeps its host bits."""
    address, _, bits = text.partition("/")
    if not re.fullmatch("0|[1-9][0-9]{0,2}", bits):
        raise Failed("network address parse error during conversion from string")
    try:
        return ipaddress.ip_interface(f"{_address(address)}/{bits}")
    except ValueError:
        raise Failed("network address parse error during conversion from string") from None


def _holds_address(network: Network, given: Any) -> bool:
    address = _address(given) if isinstance(given, str) else given
    return address in network.network


def _holds_network(network: Network, given: Any) -> bool:
    other = _network(given) if isinstance(given, str) else given
    if other.version != network.version or other.network.prefixlen < network.network.prefixlen:
        return False
    return other.ip in network.network


def _masked(network: Network) -> Network:
    return ipaddress.ip_interface(str(network.network))


def _is_local_multicast(one: Address) -> bool:
    if one.version == 4:
        return one in ipaddress.ip_network("224.0.0.0/24")
    return int(one) >> 112 & 0xFF0F == 0xFF02


def _is_global(one: Address) -> bool:
    special = one.is_unspecified or one.is_loopback or one.is_multicast or one.is_link_local
    return not special and str(one) != "255.255.255.255"


def _compared_bytes(given: tuple[Any, ...]) -> int:
    return step(2 * 4) + (step(len(given[1])) if isinstance(given[1], str) else 0)


def _addresses() -> Iterator[Overload]:
    yield Overload("ip", (STRING,), IP, _address, price=once)
    yield Overload("isIP", (STRING,), BOOL, _holds(_address), price=once)
    yield Overload("ip.isCanonical", (STRING,), BOOL, lambda text: str(_address(text)) == text, price=twice)
    yield Overload("string", (IP,), STRING, str)
    yield Overload("family", (IP,), INT, lambda one: one.version, member=True)
    table: tuple[tuple[str, Callable[[Any], bool]], ...] = (
        ("isUnspecified", lambda one: one.is_unspecified),
        ("isLoopback", lambda one: one.is_loopback),
        ("isLinkLocalMulticast", _is_local_multicast),
        ("isLinkLocalUnicast", lambda one: one.is_link_local),
        ("isGlobalUnicast", _is_global),
    )
    for name, run in table:
        yield Overload(name, (IP,), BOOL, run, member=True)


def _networks() -> Iterator[Overload]:
    yield Overload("cidr", (STRING,), CIDR, _network, price=once)
    yield Overload("isCIDR", (STRING,), BOOL, _holds(_network), price=once)
    yield Overload("string", (CIDR,), STRING, str)
    yield Overload("ip", (CIDR,), IP, lambda one: one.ip, member=True)
    yield Overload("masked", (CIDR,), CIDR, _masked, member=True)
    yield Overload("prefixLength", (CIDR,), INT, lambda one: one.network.prefixlen, member=True)
    for other, network in ((IP, CIDR), (STRING, STRING)):
        yield Overload("containsIP", (CIDR, other), BOOL, _holds_address, member=True, price=_compared_bytes)
        yield Overload(
            "containsCIDR", (CIDR, network), BOOL, _holds_network, member=True, price=_compared_bytes
        )


# -- URLs ---------------------------------------------------------------------------------------------------


def _url(text: str) -> URL:
    try:
        return urls.parse(text)
    except ValueError as error:
        raise Failed(f"URL parse error during conversion from string: {error}") from None


def _urls() -> Iterator[Overload]:
    yield Overload("url", (STRING,), URLS, _url, price=once)
    yield Overload("isURL", (STRING,), BOOL, _holds(urls.parse_request))
    table: tuple[tuple[str, Callable[[URL], str]], ...] = (
        ("getScheme", lambda url: url.scheme),
        ("getHost", lambda url: url.host),
        ("getHostname", lambda url: url.hostname),
        ("getPort", lambda url: url.port),
        ("getEscapedPath", lambda url: url.escaped_path),
    )
    for name, run in table:
        yield Overload(name, (URLS,), STRING, run, member=True)
    yield Overload("getQuery", (URLS,), types.map_of(STRING, MANY), lambda url: url.parameters, member=True)


# -- formats ------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Format:
    name: str
    problems: Callable[[str], Any]  # returns the problems of a string
    pattern: int  # the pattern length for the cost of a check


def _start_of(check: Callable[[str], Any]) -> Callable[[str], Any]:
    """Check the prefix of a generated name. It may end with a dash."""
    return lambda text: check(text[:-1] + "a" if text.endswith("-") else text)


def _checked(name: str, problem: str) -> Callable[[str], list[str]]:
    return lambda text: [] if formats.FORMATS[name](text) else [problem]


def _uri(text: str) -> list[str]:
    try:
        urls.parse_request(text)
    except ValueError as error:
        return [str(error)]
    return []


_FORMATS = {
    "dns1123Label": Format("DNS1123Label", meta.dns1123_label, 30),
    "dns1123Subdomain": Format("DNS1123Subdomain", meta.dns1123_subdomain, 60),
    "dns1035Label": Format("DNS1035Label", meta.dns1035_label, 30),
    "qualifiedName": Format("QualifiedName", meta.qualified_name, 60),
    "dns1123LabelPrefix": Format("DNS1123LabelPrefix", _start_of(meta.dns1123_label), 30),
    "dns1123SubdomainPrefix": Format("DNS1123SubdomainPrefix", _start_of(meta.dns1123_subdomain), 60),
    "dns1035LabelPrefix": Format("DNS1035LabelPrefix", _start_of(meta.dns1035_label), 30),
    "labelValue": Format("LabelValue", meta.label_value, 40),
    "uri": Format("URI", _uri, 1000),
    "uuid": Format("uuid", _checked("uuid", "does not match the UUID format"), 80),
    "byte": Format("byte", _checked("byte", "invalid base64"), 90),
    "date": Format("date", _checked("date", "invalid date"), 70),
    "datetime": Format("datetime", _checked("datetime", "invalid datetime"), 70),
}


def _validate(one: Format, text: str) -> Optional:
    found = list(one.problems(text))
    return Optional(found) if found else NOTHING


def _constant(one: Format) -> Callable[[], Format]:
    return lambda: one


def _formats() -> Iterator[Overload]:
    def searched(given: tuple[Any, ...]) -> int:
        return step(1 + values.size(given[1])) * step(given[0].pattern, PATTERN_STEP)

    def named(name: str) -> Optional:
        return Optional(_FORMATS[name]) if name in _FORMATS else NOTHING

    result = types.optional(MANY)
    yield Overload("validate", (FORMAT, STRING), result, _validate, member=True, price=searched)
    yield Overload("format.named", (STRING,), types.optional(FORMAT), named)
    for name, one in _FORMATS.items():
        yield Overload(f"format.{name}", (), FORMAT, _constant(one))


KINDS.update({Amount: QUANTITY, Version: SEMVER, URL: URLS, Format: FORMAT})
KINDS.update(dict.fromkeys((ipaddress.IPv4Address, ipaddress.IPv6Address), IP))
KINDS.update(dict.fromkeys((ipaddress.IPv4Interface, ipaddress.IPv6Interface), CIDR))


def overloads() -> Iterator[Overload]:
    for library in (_quantities, _versions, _addresses, _networks, _urls, _formats):
        yield from library()
