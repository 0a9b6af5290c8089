"""Finds the folders of the machine that the topology shares with a host, which mounts them at startup."""

from __future__ import annotations

from deploy.hosts.tree import Bind
from deploy.topology import ROUTER, Host, Topology


def for_host(topology: Topology, host: Host) -> dict[str, Bind]:
    """Return a host's shared folders by mount point. Raises ValueError if any shared folder is missing."""
    for share in topology.shares:
        if not share.folder.exists():
            raise ValueError(f"shares: {share.folder} does not exist on this machine")
    wanted = topology.shares_of(host)
    return {share.at: Bind(share.folder, share.writable) for share in wanted if host.name != ROUTER}
