"""The context passed to each `hardway` command handler: the selected cluster and the parsed arguments."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from deploy import hostkinds
from deploy.access.host import ClusterHost
from deploy.bringup import applied, clusters, selection
from deploy.hostkinds import Chooser, access_to, named_host
from deploy.plan.state import State
from deploy.topology import Host, Topology


def use_draft(arguments: argparse.Namespace, draft: clusters.Draft) -> Topology:
    """Make the command use a topology draft that is not saved yet, and return the loaded topology.

    Raises TopologyError if the draft is invalid.
    """
    arguments.topology = draft.root / clusters.KEPT
    arguments.draft = draft
    return draft.load()


@dataclass(frozen=True)
class Context:
    """The selected cluster and parsed arguments of a command. `arguments.topology` is the topology file."""

    topology: Topology
    state: State
    arguments: argparse.Namespace
    notes: tuple[str, ...] = ()  # explain how this machine makes the cluster differ from its topology
    closed: str = ""  # why egress is disabled although the topology enables it
    chooser: Chooser = access_to
    reread: Callable[[Context], Context] = lambda context: context  # returns the cluster as it is now

    @property
    def admin_kubeconfig(self) -> Path:
        """Return the path of the admin kubeconfig that Hardway's commands use.

        Raises ConnectionError if another cluster is using this cluster's API address.
        """
        selection.refuse_taken_address(self.topology, self.state)
        return self.state.kubeconfig

    def recorder(self) -> Callable[..., None]:
        """Return a function that records the topology file's current content as the applied topology.

        If the topology is a draft, the function saves it first. It accepts `into` like `Snapshot.record`.
        """
        draft: clusters.Draft | None = getattr(self.arguments, "draft", None)
        if draft is None:
            return partial(applied.Snapshot.of(self.arguments.topology).record, self.state.root)
        return lambda into=None: applied.Snapshot.of(draft.save()).record(self.state.root, into)

    def access(self, host: Host | None = None) -> ClusterHost:
        """Return the interface for operating on a host, by default the host given on the command line."""
        return self.chooser(self.topology, self.state, host or self.host())

    def host(self) -> Host:
        """Return the host given on the command line. Raises ValueError if there is no such host."""
        return named_host(self.topology, self.arguments.host)

    @contextlib.contextmanager
    def locked(self, purpose: str = "") -> Iterator[Context]:
        """Lock the cluster, and yield a context with its current hosts. Raises Busy.

        This is for the steps of a `concurrent` command. Any other command already holds the lock.
        """
        with hostkinds.lock(self.topology, self.state, purpose):
            yield self.reread(self)
