"""Lists the workers of a cluster on machines, including those that joined with a token."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

from deploy.access.api import Api
from deploy.machines import approval
from deploy.machines.ssh import MachineError, Remote, user_of
from deploy.topology import Host, Topology


def workers(topology: Topology, admin: Path) -> list[Host]:
    """Return all workers, using the `admin` kubeconfig to find joined ones.

    Raises Unreachable or APIError.
    """
    hosts = list(topology.nodes)
    if not admin.exists():  # before the first `up`
        return hosts
    with contextlib.closing(Api.from_kubeconfig(admin)) as api:
        return hosts + joined_among(topology, api.get("/api/v1/nodes")["items"])


def joined_among(topology: Topology, nodes: list[Any]) -> list[Host]:
    """Return a Host for each of these Nodes that is not in the topology."""
    known = {host.name for host in topology.nodes}
    found = approval.addresses(nodes).items()
    return [
        _host(topology, name, min(addresses)) for name, addresses in found if addresses and name not in known
    ]


def joined(topology: Topology, api: Api, name: str) -> Host:
    """Return the Host of a worker that joined with a token. Raises ValueError if there is no such node."""
    found = approval.addresses(api.get("/api/v1/nodes")["items"]).get(name)
    if not found:
        raise ValueError(f"there is no host or node named {name!r}")
    return _host(topology, name, min(found))


def _host(topology: Topology, name: str, address: str) -> Host:
    """Create the Host for a joined worker, with the same ssh user as the topology's first host."""
    user = user_of(topology.hosts[0])
    return Host(name, "worker", address, machine=f"ssh://{user}@{address}" if user else f"ssh://{address}")


def problem(host: Host) -> str:
    """Return the reason why a command cannot be run on the machine, or "" if it can."""
    try:
        Remote(host).run("true")
    except MachineError as error:
        return str(error)
    return ""
