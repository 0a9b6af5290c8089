"""The interface through which the console reads the state of a cluster's hosts and etcd members."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from deploy.access.etcdmember import Member
from deploy.topology import Host
from hardway.probes.units import HostUnits

Show = Callable[[Sequence[Member]], None]


class Watcher(Protocol):
    """Reads the state of a cluster's hosts and etcd members for the console."""

    def host(self, host: Host) -> HostUnits:
        """Return the units of a host. This may block."""

    async def members(self, show: Show) -> None:
        """Call `show` at least once with the status of all etcd members. The console calls this in a loop."""
