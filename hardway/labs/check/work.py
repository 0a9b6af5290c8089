"""Provides the lab checks with access to the reader's cluster, and removes their test pods afterwards."""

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
    """The cluster that `hardway lab check` is checking, and the test resources to clean up afterwards."""

    plan: Plan
    chooser: Callable[[Topology, State, Host], LocalHost] = local_access_to
    pods: dict[str, str] = field(default_factory=dict)  # the API path of each node's test pod
    without_bridge: set[Host] = field(default_factory=set)  # nodes on which the test pod was the first pod

    @cached_property
    def api(self) -> Api:
        return Api.from_kubeconfig(self.plan.state.kubeconfig)

    @cached_property
    def machine(self) -> configs.Machine:
        return doctor.machine()

    def access(self, host: Host) -> LocalHost:
        """Return an object for accessing a host. Raises one of HOST_ERRORS if the host is not up."""
        access = self.chooser(self.plan.topology, self.plan.state, host)
        access.init_pid()
        return access

    def file(self, host: Host, path: str) -> Path:
        """Return the local path at which a host's file can be read. Raises one of HOST_ERRORS."""
        return self.access(host).root / path.lstrip("/")

    def network(self, host: Host) -> str:
        """Return the path of a host's network namespace. Raises one of HOST_ERRORS."""
        return f"/proc/{self.access(host).init_pid()}/ns/net"

    def hosts_of(self, unit: str, only: str = "") -> list[Host]:
        """Return the hosts that should run the daemon `unit`. If `only` is set, return just that host."""
        topology = self.plan.topology
        hosts = [host for host in topology.hosts if unit in unit_names(topology, host)]
        return [host for host in hosts if only in ("", host.name)]

    def has_bridge(self, host: Host) -> bool:
        return f"{POD_BRIDGE}:" in Path(f"/proc/{self.access(host).init_pid()}/net/dev").read_text()

    def _remove_bridge(self, host: Host) -> None:
        """Remove the bridge that was created for the test pod, unless the node now has other pods.

        The bridge keeps the address range that it was created with, and the reader may still change the
        range.
        """
        pods = self.api.get(f"/api/v1/pods?fieldSelector=spec.nodeName={host.name}")["items"]
        own = self.pods.get(host.name, "").rpartition("/")[2]
        if [pod["metadata"]["name"] for pod in pods] == [own]:
            self.access(host).run(["ip", "link", "delete", POD_BRIDGE], timeout=10)

    def close(self) -> None:
        """Delete the test pods. If that fails, their `activeDeadlineSeconds` eventually stops them."""
        for host in self.without_bridge:
            with contextlib.suppress(Unreachable, APIError, TimeoutExpired, *HOST_ERRORS):
                self._remove_bridge(host)
        for path in self.pods.values():
            with contextlib.suppress(Unreachable, APIError):
                self.api.request("DELETE", f"{path}?gracePeriodSeconds=0")
        if "api" in vars(self):
            self.api.close()
