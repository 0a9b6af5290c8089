"""Edits a parsed topology file: renames the cluster, sets the number of hosts, or adds or removes a host.

Each cluster name gets its own loopback addresses on the machine, so clusters can run side by side with the
same ports.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from typing import Any

from deploy.advice import hardway
from deploy.topology import Topology, TopologyError, api_address_of
from deploy.topology.fields import BOTH_ROLES

Document = dict[str, Any]
# Each role's first address in the router's network, and its maximum number of hosts.
FIRST_ADDRESS = {"controller": 10, "worker": 20}
MAX_HOSTS = {"controller": 9, "worker": 200}


def refuse_too_many(topology: Topology, existing: Topology | None) -> None:
    """Raise TopologyError if a topology has more hosts than the limit, and more than the `existing` one.

    Earlier releases did not limit a topology file, and their clusters and backups must keep working.
    """
    for role, most in MAX_HOSTS.items():
        count = sum(host.role == role for host in topology.hosts)
        if count > max(most, sum(host.role == role for host in existing.hosts) if existing else 0):
            raise TopologyError(f"hosts: a cluster can have at most {most} {role}s, but this one has {count}")


def named(document: Mapping[str, Any], name: str) -> Document:
    """Return a copy of the topology document with a new cluster name and that name's loopback addresses."""
    if name == document["name"]:
        return dict(document)
    network = {**document["network"], "loadBalancers": "auto"}
    address, port = api_address_of(name)
    return {**document, "name": name, "outside": f"{address}:{port}", "network": network}


def role_of(host: Mapping[str, Any]) -> str:
    """Return the role under which a host is counted. One that has both roles counts as a controller."""
    return "controller" if host["role"] == BOTH_ROLES else str(host["role"])


def _count(document: Mapping[str, Any], role: str) -> int:
    return sum(role_of(host) == role for host in document["hosts"])


def _free(document: Mapping[str, Any], role: str) -> Iterator[tuple[str, str]]:
    """Yield unused names and addresses for additional hosts of a role."""
    base = ipaddress.IPv4Interface(document["network"]["router"]).network.network_address
    taken = {str(host[key]) for host in document["hosts"] for key in ("name", "address")}
    addresses = (str(base + number) for number in range(FIRST_ADDRESS[role], 255))
    free = (address for address in addresses if address not in taken)
    for number in range(MAX_HOSTS[role]):
        if f"{role}-{number}" not in taken:
            yield f"{role}-{number}", next(free)


def sized(document: Mapping[str, Any], controllers: int | None, workers: int | None) -> Document:
    """Return the topology document resized to these host counts. None keeps a count. Raises TopologyError."""
    for role, wanted in (("controller", controllers), ("worker", workers)):
        if wanted is None:
            continue
        if not 1 <= wanted <= MAX_HOSTS[role]:
            raise TopologyError(f"--{role}s: must be between 1 and {MAX_HOSTS[role]}")
        kept, seen = [], 0
        for host in document["hosts"]:
            seen += role_of(host) == role
            if role_of(host) != role or seen <= wanted:
                kept.append(host)
        document = {**document, "hosts": kept}
        while _count(document, role) < wanted:
            document = with_host(document, role)
    return dict(document)


def with_host(document: Mapping[str, Any], role: str, name: str = "") -> Document:
    """Add a host with this role to the topology, named `name` or numbered. Raises TopologyError."""
    if name and any(host["name"] == name for host in document["hosts"]):
        raise TopologyError(f"host {name} already exists; if it is down, run `{hardway('up')}` to start it")
    found = next(_free(document, role), None)
    if found is None or _count(document, role) >= MAX_HOSTS[role]:
        raise TopologyError(f"a cluster can have at most {MAX_HOSTS[role]} {role}s")
    host = {"name": name or found[0], "role": role, "address": found[1]}
    last = max(at for at, each in enumerate(document["hosts"]) if role_of(each) in (role, "controller"))
    hosts = [*document["hosts"][: last + 1], host, *document["hosts"][last + 1 :]]
    return {**document, "hosts": hosts}


def without_worker(document: Mapping[str, Any], name: str) -> Document:
    """Return the topology document with the named worker removed. Raises TopologyError."""
    workers = [host["name"] for host in document["hosts"] if host["role"] == "worker"]
    both = [host["name"] for host in document["hosts"] if host["role"] == BOTH_ROLES]
    if name in both:
        raise TopologyError(f"{name} is also a controller, and cannot be removed")
    if name not in workers:
        raise TopologyError(f"no worker {name!r} (there are {', '.join(workers)})")
    if len(workers) == 1 and not both:
        raise TopologyError(
            f"{name} is the last worker and cannot be removed; to stop the cluster, run `{hardway('down')}`"
        )
    return {**document, "hosts": [host for host in document["hosts"] if host["name"] != name]}
