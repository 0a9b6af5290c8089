"""Runs a table that is written for IPv4 in IPv6 too."""

from __future__ import annotations

import dataclasses
import ipaddress
import re
from typing import Any, cast

import pytest

from kubeproxy.family import FAMILIES, IPV4, IPFamily

both_families = pytest.mark.parametrize("family", FAMILIES, ids=lambda family: family.name)

_PREFIX = ipaddress.IPv6Address("fd00::")
_ADDRESS = re.compile(r"(?<![\d.])(?P<ip>(?:\d+\.){3}\d++)(?!\.)(?:/(?P<length>\d+))?")
_SWAPPED = {"IPv4": "IPv6", "IPv6": "IPv4", "::/0": "0.0.0.0/0", "0.0.0.0/0": "::/0"}


def translated[T](family: IPFamily, value: T) -> T:
    """Copy a value with all its addresses and ranges in this family: 10.0.0.1 becomes fd00::a00:8001."""
    return value if family is IPV4 else cast(T, _in_ipv6(value))


def _in_ipv6(value: Any) -> Any:
    if isinstance(value, str):
        return _SWAPPED.get(value) or _ADDRESS.sub(_address, value)
    if isinstance(value, dict):
        return {_in_ipv6(key): _in_ipv6(each) for key, each in value.items()}
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        fields = {each.name: getattr(value, each.name) for each in dataclasses.fields(value)}
        return dataclasses.replace(value, **_in_ipv6(fields))
    if hasattr(value, "_make"):  # a named tuple
        return value._make(map(_in_ipv6, value))
    if isinstance(value, (list, tuple, set, frozenset)):
        return type(value)(map(_in_ipv6, value))
    return value


def _address(match: re.Match[str]) -> str:
    old = ipaddress.IPv4Address(match["ip"])
    # With this bit, the last group has four digits. So the texts keep their order.
    new = "::1" if old.is_loopback else str(_PREFIX + (int(old) ^ 0x8000))
    if match["length"]:
        return str(ipaddress.IPv6Network((new, 96 + int(match["length"])), strict=False))
    return new
