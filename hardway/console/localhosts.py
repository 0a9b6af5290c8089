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
    """Reads the state of the hosts and etcd members of a local cluster for the console."""

    topology: Topology
    state: State
    chooser: Chooser = access_to

    def host(self, host: Host) -> units.HostUnits:
        return units.read(self.topology, self.state, host, self.chooser)

    async def members(self, show: Show) -> None:
        """Query all etcd members in parallel, and pass their status to `show`. Raises OSError.

        The queries are parallel so that the timeouts of unresponsive members do not add up.
        """
        context = await asyncio.to_thread(etcdmember.client_context, self.state.root / "pki")
        async with asyncio.TaskGroup() as group:
            asked = [
                group.create_task(asyncio.to_thread(self._ask, host, context), name=f"etcd on {host.name}")
                for host in self.topology.by_role("controller")
            ]
        show([task.result() for task in asked])

    def _ask(self, host: Host, context: ssl.SSLContext) -> etcdmember.Member:
        """Query an etcd member's status from the router's network, so that partitions show as unreachable."""
        connect = partial(namespaces.dial, self.state.router_netns, host.address, ETCD_PORT, TIMEOUT)
        return etcdmember.ask(host.name, connect, host.address, context)
