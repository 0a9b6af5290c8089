"""The context of a command of `hardway`: its cluster and its arguments."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from deploy.access.control import Control
from deploy.access.runtimes import Choice
from deploy.outside.plan import router_host
from deploy.plan.state import State
from deploy.topology import ROUTER, Host, Topology


@dataclass(frozen=True)
class Context:
    """The cluster and the arguments of one command."""

    topology: Topology
    state: State
    arguments: argparse.Namespace
    chosen: Choice
    closed: str = ""  # the reason why the way out of the lab is closed although the topology wants one

    @property
    def admin_kubeconfig(self) -> Path:
        """The administrator's kubeconfig of this cluster."""
        return self.state.root / "pki" / "admin.kubeconfig"

    def control(self) -> Control:
        """The control connection to the named host."""
        host = self.host()
        return Control(host.name, self.state.socket(host.name))

    def host(self) -> Host:
        """The named host. The router counts as one, because it runs daemons too."""
        name = self.arguments.host
        return router_host(self.topology) if name == ROUTER else self.topology.host(name)


Command = Callable[[Context], int]
