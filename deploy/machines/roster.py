"""The workers of a cluster on machines, with those that joined by themselves."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

from deploy.access.api import Api
from deploy.machines import approval
from deploy.machines.ssh import MachineError, Remote, user_of
from deploy.topology import Host, Topology


def workers(topology: Topology, admin: Path) -> list[Host]:
    """All workers. `admin` is the administrator's kubeconfig. Raises Unreachable, APIError."""
    hosts = list(topology.nodes)
    if not admin.exists():  # before the first `up`
        return hosts
    with contextlib.closing(Api.from_kubeconfig(admin)) as api:
        return hosts + joined_among(topology, api.get("/api/v1/nodes")["items"])


def joined_among(topology: Topology, nodes: list[Any]) -> list[Host]:
    """The hosts of those nodes that the topology does not have."""
    known = {host.name for host in topology.nodes}
    found = approval.addresses(nodes).items()
    return [
        _host(topology, name, min(addresses)) for name, addresses in found if addresses and name not in known
    ]


def joined(topology: Topology, api: Api, name: str) -> Host:
    """The host of a worker that joined by itself."""
    found = approval.addresses(api.get("/api/v1/nodes")["items"]).get(name)
    if not found:
        raise ValueError(f"no host and no node is called {name!r}")
    return _host(topology, name, min(found))


def _host(topology: Topology, name: str, address: str) -> Host:
    """Its machine is reached as the other hosts are."""
    user = user_of(topology.hosts[0])
    return Host(name, "worker", address, machine=f"ssh://{user}@{address}" if user else f"ssh://{address}")


def problem(host: Host) -> str:
    """The reason why a machine cannot be used now, or nothing."""
    try:
        Remote(host).run("true")
    except MachineError as error:
        return str(error)
    return ""
