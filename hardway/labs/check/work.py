"""Gives the probes of one check their access to the reader's cluster."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from deploy.access.api import Api, APIError, Unreachable
from deploy.bringup import doctor
from deploy.bringup.plan import Plan
from deploy.plan import configs
from deploy.plan.units import unit_names
from deploy.topology import Host


@dataclass
class Work:
    """Holds the cluster that is checked. `pods` has the API paths of the check's own pods, by node."""

    plan: Plan
    pods: dict[str, str] = field(default_factory=dict)

    @cached_property
    def api(self) -> Api:
        return Api.from_kubeconfig(self.plan.state.kubeconfig)

    @cached_property
    def machine(self) -> configs.Machine:
        return doctor.machine()

    def file(self, host: Host, path: str) -> Path:
        """Locate a file of a host. Raises HostDown."""
        return self.plan.root(host) / path.lstrip("/")

    def network(self, host: Host) -> str:
        """Locate the network namespace of a host. Raises HostDown."""
        return f"/proc/{self.plan.control(host).pid()}/ns/net"

    def hosts_of(self, unit: str, only: str = "") -> list[Host]:
        """List the hosts on which a daemon belongs, or `only` the one with this name."""
        topology = self.plan.topology
        hosts = [host for host in topology.hosts if unit in unit_names(topology, host)]
        return [host for host in hosts if only in ("", host.name)]

    def close(self) -> None:
        """Delete the check's pods. If that fails, their deadline ends them."""
        for path in self.pods.values():
            with contextlib.suppress(Unreachable, APIError):
                self.api.request("DELETE", f"{path}?gracePeriodSeconds=0")
        if "api" in vars(self):
            self.api.close()
