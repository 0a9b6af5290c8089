"""Watches the hosts and the etcd members of a local cluster."""

from __future__ import annotations

import asyncio
import ssl
from dataclasses import dataclass
from functools import partial

from componentbase.wellknown import ETCD_PORT
from deploy.access import etcdmember
from deploy.hostkinds import Chooser, access_to
from deploy.plan.state import State
from deploy.system import namespaces
from deploy.topology import Host, Topology
from hardway.console.watcher import Show
from hardway.probes import units

TIMEOUT = 1.5


@dataclass(frozen=True)
class LocalHosts:
    """A Watcher for a running cluster."""

    topology: Topology
    state: State
    chooser: Chooser = access_to

    def host(self, host: Host) -> units.HostUnits:
        return units.read(self.topology, self.state, host, self.chooser)

    async def members(self, show: Show) -> None:
        """Ask all members in parallel, so that a silent member does not delay the others. Raises OSError."""
        context = await asyncio.to_thread(etcdmember.client_context, self.state.root / "pki")
        async with asyncio.TaskGroup() as group:
            asked = [
                group.create_task(asyncio.to_thread(self._ask, host, context), name=f"etcd on {host.name}")
                for host in self.topology.by_role("controller")
            ]
        show([task.result() for task in asked])

    def _ask(self, host: Host, context: ssl.SSLContext) -> etcdmember.Member:
        """The request comes from the router, so a member that is cut off from the network is silent."""
        connect = partial(namespaces.dial, self.state.router_netns, host.address, ETCD_PORT, TIMEOUT)
        return etcdmember.ask(host.name, connect, host.address, context)
