"""The order in which `up` starts hosts. It keeps a second core busy while Python imports the daemons."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.bringup.imagegoals import ImageArchive, Images
from deploy.hosts.start import HostError
from deploy.images import stock
from deploy.outside import plan as beside
from deploy.outside import router
from deploy.system.background import Background
from deploy.topology import Host
from pki.layout import Inventory

if TYPE_CHECKING:
    from deploy.bringup.up import Raise

CONTAINERD = "var-lib/containerd"  # its images, below a host's state
CHILD_TIMEOUT = 300.0  # seconds; each step of the child has a shorter deadline, and a better message


@dataclass(frozen=True)
class Launch:
    """One start of hosts, in two groups: the workers, and all others."""

    run: Raise
    inventory: Inventory
    images: Images

    def start(self, down: Sequence[Host]) -> None:
        """Start these hosts, and the router if it is down. Raises HostError, NetworkError, UpError."""
        workers = [host for host in down if host.role == "worker"]
        others = [host for host in down if host not in workers]
        new = [host for host in workers if self._lacks_images(host)]
        if new and not stock.find(self.images.dns.archive):
            self._workers_first(workers, others, new)
        elif workers and self.run.holds and (os.cpu_count() or 1) > 1:
            self._both_at_once(workers, others, new)
        else:
            self._group(others)
            self._note_stock(self._give_stock(new))
            self._group(workers)

    def _workers_first(self, workers: Sequence[Host], others: Sequence[Host], new: Sequence[Host]) -> None:
        """Let the `new` workers import their images while the daemons of the others are imported.

        That needs one core, so only as many workers begin as there are other cores. The rest begins while the
        store finds its leader.
        """
        archives = (self.images.basic, self.images.dns)
        imports = [self.run.image_goal(host, each) for host in new for each in archives]
        self._group(workers)
        for goal in imports:
            if goal.host in new[: (os.cpu_count() or 1) - 1]:
                goal.begin()
        self._group(others)
        for goal in imports:
            goal.begin()

    def _both_at_once(self, workers: Sequence[Host], others: Sequence[Host], new: Sequence[Host]) -> None:
        """Let a child start the workers, while this process imports the daemons of the others.

        The workers' clients of the API are held, so they do not miss the hosts that come later.
        """

        def start_workers() -> str:
            stocked = self._give_stock(new)
            self._group(workers)
            return " ".join(host.name for host in stocked)

        child = Background("starting the workers", start_workers).start()
        try:
            self.run.warm(unit for host in others for unit in self.run.units(host))
        finally:
            # Also after an error: `down` must not overtake a host that is still starting.
            lacking = child.lacking(CHILD_TIMEOUT)
            child.abandon()
        if lacking:
            raise HostError(lacking)
        self._note_stock([host for host in new if host.name in child.result.split()])
        self.run.raise_hosts(others, self.inventory)

    def _group(self, group: Sequence[Host]) -> None:
        """Import the daemons of these hosts, and start them. The router starts with the first group."""
        run = self.run
        gateway = () if router.control(run.state).is_up() else beside.units(run.topology, os.environ, "")
        if group or gateway:
            run.warm([*(unit for host in group for unit in run.units(host)), *gateway])
            run.raise_hosts(group, self.inventory)

    def _store_of(self, host: Host) -> Path:
        return self.run.state.host(host.name) / CONTAINERD

    def _lacks_images(self, host: Host) -> bool:
        return self.run.topology.runtime != "embedded" and not self._store_of(host).exists()

    def _give_stock(self, new: Sequence[Host]) -> list[Host]:
        """Give new workers the standard images. Returns those that have them. The others must import."""
        return [host for host in new if stock.give(self.images.dns.archive, self._store_of(host))]

    def _note_stock(self, stocked: Sequence[Host]) -> None:
        for host in stocked:
            for each in (self.images.basic, self.images.dns):
                self.run.imports[host.name, each.name] = ImageArchive(self.run, host, each)
