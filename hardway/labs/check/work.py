"""Gives the probes of one check their access to the reader's cluster."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from subprocess import TimeoutExpired

from deploy.access.api import Api, APIError, Unreachable
from deploy.access.host import HOST_ERRORS, LocalHost
from deploy.bringup import doctor
from deploy.bringup.plan import Plan
from deploy.hostkinds import local_access_to
from deploy.plan import configs
from deploy.plan.state import State
from deploy.plan.units import unit_names
from deploy.topology import Host, Topology
from hardway.probes.network import POD_BRIDGE


@dataclass
class Work:
    """Holds the cluster that is checked, and what the check must remove from it again."""

    plan: Plan
    chooser: Callable[[Topology, State, Host], LocalHost] = local_access_to
    pods: dict[str, str] = field(default_factory=dict)  # the API paths of the check's pods, by node
    without_bridge: set[Host] = field(default_factory=set)  # the nodes whose first pod is the check's

    @cached_property
    def api(self) -> Api:
        return Api.from_kubeconfig(self.plan.state.kubeconfig)

    @cached_property
    def machine(self) -> configs.Machine:
        return doctor.machine()

    def access(self, host: Host) -> LocalHost:
        """Return the access to a host that is up. Raises HOST_ERRORS."""
        access = self.chooser(self.plan.topology, self.plan.state, host)
        access.init_pid()
        return access

    def file(self, host: Host, path: str) -> Path:
        """Locate a file of a host. Raises HOST_ERRORS."""
        return self.access(host).root / path.lstrip("/")

    def network(self, host: Host) -> str:
        """Locate the network namespace of a host. Raises HOST_ERRORS."""
        return f"/proc/{self.access(host).init_pid()}/ns/net"

    def hosts_of(self, unit: str, only: str = "") -> list[Host]:
        """List the hosts on which a daemon belongs, or `only` the one with this name."""
        topology = self.plan.topology
        hosts = [host for host in topology.hosts if unit in unit_names(topology, host)]
        return [host for host in hosts if only in ("", host.name)]

    def has_bridge(self, host: Host) -> bool:
        return f"{POD_BRIDGE}:" in Path(f"/proc/{self.access(host).init_pid()}/net/dev").read_text()

    def _remove_bridge(self, host: Host) -> None:
        """Remove the bridge that the check's pod has caused, unless the node has another pod by now.

        The bridge keeps the range of its first pod, and the reader may still change that range.
        """
        pods = self.api.get(f"/api/v1/pods?fieldSelector=spec.nodeName={host.name}")["items"]
        own = self.pods.get(host.name, "").rpartition("/")[2]
        if [pod["metadata"]["name"] for pod in pods] == [own]:
            self.access(host).run(["ip", "link", "delete", POD_BRIDGE], timeout=10)

    def close(self) -> None:
        """Delete the check's pods. If that fails, their deadline ends them."""
        for host in self.without_bridge:
            with contextlib.suppress(Unreachable, APIError, TimeoutExpired, *HOST_ERRORS):
                self._remove_bridge(host)
        for path in self.pods.values():
            with contextlib.suppress(Unreachable, APIError):
                self.api.request("DELETE", f"{path}?gracePeriodSeconds=0")
        if "api" in vars(self):
            self.api.close()
