"""`--cloud-config` of the cloud `lab`: its router, addresses for load balancers, and machines.

cluster: lab
router: {netns: /run/hardway/router.netns}
balancers: {pool: 10.240.1.0/27}                     # without it there are no load balancers
instances:
  - {name: worker-0, address: 10.240.0.20, type: host, zone: "", region: ""}
  - {name: worker-1, address: "10.240.0.21,fd00:10:240::21"}   # dual stack
  - {name: worker-2, address: 10.240.0.22, providerID: other://a}   # instead of lab://lab/worker-2
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from typing import Any

from apimachinery.userfiles import configfile
from cloudcontroller.cloud import Instance

SCHEMA = {
    "cluster": object,  # a name, which may be a number
    "router": {"netns": str},
    "balancers": {"pool": str},
    "instances": [dict.fromkeys(("name", "address", "providerID", "type", "zone", "region"), object)],
}


class BadCloudConfig(ValueError):
    """The file is unusable; the message names the field."""


@dataclass(frozen=True, slots=True)
class LabConfig:
    """The content of the file. `instances` is by name; `network` is the pool as one range."""

    netns: str
    cluster: str = "lab"
    network: ipaddress.IPv4Network | None = None
    instances: Mapping[str, Instance] = field(default_factory=dict)

    @property
    def pool(self) -> tuple[IPv4Address, ...]:
        """The addresses for balancers: the range without its first and last address."""
        return tuple(self.network.hosts()) if self.network else ()


def load(path: str) -> LabConfig:
    """Read the file. Raises BadCloudConfig, OSError."""
    file = configfile.load(path, BadCloudConfig)
    with file.locating(BadCloudConfig):
        return parse(file.decode(SCHEMA))


def parse(top: Mapping[str, Any]) -> LabConfig:
    """The settings in a decoded file. Raises BadCloudConfig."""
    router, balancers = top.get("router", {}), top.get("balancers", {})
    cluster = str(top.get("cluster") or "lab")
    if not router.get("netns"):
        raise BadCloudConfig("router.netns is required")
    instances: dict[str, Instance] = {}
    for index, entry in enumerate(top.get("instances") or ()):
        name, instance = _instance(f"instances[{index}]", cluster, entry)
        instances[name] = instance
    return LabConfig(router["netns"], cluster, _pool(balancers.get("pool")), instances)


def _pool(text: Any) -> ipaddress.IPv4Network | None:
    if text is None:
        return None
    try:
        return ipaddress.IPv4Network(str(text))
    except ValueError as error:
        raise BadCloudConfig(f"balancers.pool: {error}") from error


def _instance(where: str, cluster: str, entry: Mapping[str, Any]) -> tuple[str, Instance]:
    name, address = entry.get("name"), entry.get("address")
    if not name or not address:
        raise BadCloudConfig(f"{where}: name and address are required")
    return str(name), Instance(
        provider_id=str(entry.get("providerID") or f"lab://{cluster}/{name}"),
        addresses=(
            *(("InternalIP", each.strip()) for each in str(address).split(",")),
            ("Hostname", str(name)),
        ),
        instance_type=str(entry.get("type") or ""),
        zone=str(entry.get("zone") or ""),
        region=str(entry.get("region") or ""),
    )
