"""The cluster that the console shows. Its topology can change while the console runs."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass

from deploy.access.host import ClusterHost
from deploy.bringup import applied
from deploy.plan.state import State
from deploy.topology import Host, Topology
from deploy.topology.origin import APPLIED
from hardway.console.chaosfaults import ChaosFaults
from hardway.console.tracing import Tracing
from hardway.console.watcher import Watcher


@dataclass(frozen=True, kw_only=True)
class Subject:
    """One topology of the cluster, and the objects through which the console accesses its hosts."""

    topology: Topology
    watcher: Watcher
    injector: ChaosFaults
    tracing: Tracing
    access: Callable[[Host], ClusterHost]


class Follower:
    """Keeps `subject` at the topology that a command such as `up` or `worker add` has last applied."""

    def __init__(self, topology: Topology, state: State, connect: Callable[[Topology], Subject]) -> None:
        self._root, self._connect = state.root, connect
        self._text = b""
        self.subject = connect(topology)

    def refresh(self) -> None:
        """Replace `subject` if the applied topology has changed. Blocks. Raises TopologyError."""
        with contextlib.suppress(FileNotFoundError):  # after `clean`, the page shows that the hosts are off
            text = (self._root / APPLIED).read_bytes()
            if text != self._text and (topology := applied.load(self._root)):
                subject, self._text = self._connect(topology), text
                if subject.topology != self.subject.topology:
                    self.subject = subject
