"""The interface between the page and the hosts of a cluster."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from deploy.access.etcdmember import Member
from deploy.topology import Host
from hardway.probes.units import HostUnits

Show = Callable[[Sequence[Member]], None]


class Watcher(Protocol):
    """Looks at the hosts, and at the etcd members."""

    def host(self, host: Host) -> HostUnits:
        """Return the units of a host. This may block."""

    async def members(self, show: Show) -> None:
        """Call `show` with the members of all controllers, at least once. The caller repeats this."""
