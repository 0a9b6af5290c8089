"""The kernel's virtual servers, as `ipvsadm` lists them, and the commands that change them. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import orjson

from kubeproxy.ipvs.compiler import Frontend, Plan
from kubeproxy.rules import ServiceKey, Target

_OPTION = {"tcp": "-t", "udp": "-u", "sctp": "--sctp-service"}
_PROTOCOLS = {6: "tcp", 17: "udp", 132: "sctp"}
# Flag 1 makes a hash pass over endpoints that are draining. Flag 2 hashes the client's port too.
_FLAGS = {"sh": " -b flag-1", "mh": " -b flag-1,flag-2"}
_VIRTUAL = re.compile(r"(TCP|UDP|SCTP) +([\d.]+):(\d+) +(\S+)(?:.* persistent (\d+))?")
_REAL = re.compile(r" +-> +([\d.]+):(\d+) +\S+ +(\d+) +(\d+) +(\d+)")


class Real(NamedTuple):
    """An endpoint of a virtual server. With weight 0 it gets no new connections."""

    weight: int
    connections: int


@dataclass(frozen=True, slots=True)
class Virtual:
    """A virtual server. `persistence` is the seconds for which a client keeps its endpoint."""

    scheduler: str
    persistence: int = 0
    reals: dict[Target, Real] = field(default_factory=dict)


def parse(listing: str) -> dict[ServiceKey, Virtual]:
    """Parse `ipvsadm -L -n`. Servers for IPv6 and for firewall marks are left out."""
    found: dict[ServiceKey, Virtual] = {}
    last = Virtual("")
    for line in listing.splitlines():
        if real := _REAL.match(line):
            last.reals[Target(real[1], int(real[2]))] = Real(int(real[3]), int(real[4]) + int(real[5]))
        elif head := _VIRTUAL.match(line):
            last = Virtual(head[4], int(head[5] or 0))
            found[ServiceKey(head[2], head[1].lower(), int(head[3]))] = last
        elif not line.startswith(" "):
            last = Virtual("")
    return found


def keys_in(listing: bytes) -> set[ServiceKey]:
    """The keys in `nft --json --numeric list map`. Raises ValueError, KeyError for any other input."""
    maps = (entry["map"] for entry in orjson.loads(listing)["nftables"] if "map" in entry)
    keys = (key["concat"] for each in maps for key, _ in each.get("elem") or ())
    return {ServiceKey(ip, _PROTOCOLS.get(protocol, protocol), int(port)) for ip, protocol, port in keys}


def removals(present: Collection[ServiceKey], ours: Collection[ServiceKey], wanted: Plan) -> list[str]:
    """The commands that delete our servers that are not wanted. Those of other programs stay."""
    return [f"-D {_named(key)}" for key in present if key in ours and key not in wanted]


def changes(present: Mapping[ServiceKey, Virtual], wanted: Plan, scheduler: str) -> list[str]:
    """The commands that add the wanted servers, and change those that differ."""
    return [
        line
        for key, frontend in wanted.items()
        for line in _change(key, present.get(key), frontend, scheduler)
    ]


def differences(present: Mapping[ServiceKey, Virtual], wanted: Plan, scheduler: str) -> list[str]:
    """The wanted servers that are missing or changed. Endpoints that drain do not count."""
    found: list[str] = []
    for key, frontend in wanted.items():
        server = present.get(key, Virtual(""))
        targets = {target for target, real in server.reals.items() if real.weight}
        has_same_options = (server.scheduler, server.persistence) == (scheduler, frontend.persistence)
        if not has_same_options or targets != set(frontend.targets):
            found.append(f"virtual server {key.ip}:{key.port}/{key.protocol}")
    return found


def _change(key: ServiceKey, has: Virtual | None, frontend: Frontend, scheduler: str) -> Iterator[str]:
    name, reals = _named(key), has.reals if has else {}
    if has is None or (has.scheduler, has.persistence) != (scheduler, frontend.persistence):
        persistent = f" -p {frontend.persistence}" if frontend.persistence else ""
        yield f"{'-E' if has else '-A'} {name} -s {scheduler}{persistent}{_FLAGS.get(scheduler, '')}"
    for target in frontend.targets:
        if target not in reals or reals[target].weight != 1:
            yield f"{'-e' if target in reals else '-a'} {name} -r {target.ip}:{target.port} -m -w 1"
    # Deleting an endpoint closes its connections, so it drains first. A flow of UDP or SCTP may never end,
    # and dh refuses new connections while their endpoint drains.
    drains = key.protocol == "tcp" and scheduler != "dh"
    for target in sorted(reals.keys() - set(frontend.targets)):
        if not (drains and reals[target].connections):
            yield f"-d {name} -r {target.ip}:{target.port}"
        elif reals[target].weight:
            yield f"-e {name} -r {target.ip}:{target.port} -m -w 0"


def _named(key: ServiceKey) -> str:
    return f"{_OPTION[key.protocol]} {key.ip}:{key.port}"
