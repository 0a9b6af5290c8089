"""What the server does: its server blocks and their plugins. Flags and a Corefile both become this. Pure.

Names and zones are in lower case, and end with a dot.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from clusterdns.cache import CAPACITY
from clusterdns.querylog import LogRule
from clusterdns.records import DEFAULT_TTL
from clusterdns.rewrite import Rule

REVERSE = ("in-addr.arpa.", "ip6.arpa.")
Zones = tuple[str, ...]


def absolute(name: str) -> str:
    return name.lower().strip(".") + "."


def zone_of(name: str, zones: Iterable[str]) -> str:
    """The longest of the zones that contains a name, or ""."""
    longest = ""
    for zone in zones:
        if len(zone) > len(longest) and (zone in (".", name) or name.endswith(f".{zone}")):
            longest = zone
    return longest


@dataclass
class Kubernetes:
    """In the zones of `fallthrough`, the next plugin gets the names that do not exist."""

    zones: Zones
    fallthrough: Zones = ()
    pods: str = "disabled"
    ttl: int = DEFAULT_TTL
    endpoint_pod_names: bool = False

    @property
    def domains(self) -> list[str]:
        """The zones of the cluster's names. PTR records point into the first."""
        return [zone for zone in self.zones if not zone_of(zone, REVERSE)]


@dataclass
class Hosts:
    """`lines` are entries beside those of the file, which is read every `reload` seconds."""

    zones: Zones
    file: str = "/etc/hosts"
    lines: list[str] = field(default_factory=list)
    fallthrough: Zones = ()
    ttl: int = 3600
    reload: float = 5.0
    reverse: bool = True


@dataclass
class Template:
    """`patterns` are compiled expressions. The three sections have a Go template for each record."""

    type: str
    zones: Zones
    patterns: list[Any] = field(default_factory=list)
    answer: list[str] = field(default_factory=list)
    authority: list[str] = field(default_factory=list)
    additional: list[str] = field(default_factory=list)
    rcode: str = "NOERROR"
    fallthrough: Zones = ()


@dataclass
class ZoneFile:
    """A file of the plugin `file`, which is read again every `reload` seconds."""

    path: str
    text: str
    reload: float = 60.0
    fallthrough: Zones = ()


@dataclass
class Forward:
    """`to` has addresses, and paths of files like resolv.conf. An empty `protocol` is that of the client.

    The `policy` is one of CoreDNS: "sequential", "random" or "round_robin".
    """

    zone: str = "."
    to: tuple[str, ...] = ()
    excepted: Zones = ()
    protocol: str = ""
    policy: str = "sequential"
    max_concurrent: int = 0
    max_fails: int = 2
    health_check: float = 0.5


@dataclass
class Caching:
    """The limits for one kind of responses, `success` or `denial`."""

    max_ttl: int
    capacity: int = CAPACITY
    disabled: Zones = ()


@dataclass
class Block:
    """One server block. `addresses` are its zones, each with a port.

    After a forwarding loop, `on_loop` is what happens: "exit", "stop forwarding", or "" if nobody looks for
    one.
    """

    addresses: list[tuple[str, int]]
    bind: tuple[str, ...] = ("0.0.0.0",)
    plugins: list[str] = field(default_factory=list)  # their names
    log: list[tuple[Zones, LogRule]] = field(default_factory=list)
    rewrite: list[Rule] = field(default_factory=list)
    cache_zones: Zones = ()
    cache: dict[str, Caching] = field(default_factory=dict)
    templates: list[Template] = field(default_factory=list)
    hosts: Hosts | None = None
    kubernetes: Kubernetes | None = None
    files: dict[str, ZoneFile] = field(default_factory=dict)  # by their zone
    on_loop: str = ""
    forward: list[Forward] = field(default_factory=list)

    @property
    def zones(self) -> Zones:
        return tuple(dict.fromkeys(zone for zone, _ in self.addresses))
