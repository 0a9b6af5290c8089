"""Gives faults access to a running cluster: its hosts and its leaders. Calls block."""

from __future__ import annotations

import contextlib
import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Protocol

from apimachinery.leases import LEADER_LEASES
from componentbase import wellknown
from deploy.access import probes
from deploy.access.api import Api, APIError, Unreachable
from deploy.access.control import Control, HostDown
from deploy.access.host import ClusterHost
from deploy.advice import hardway
from deploy.bringup import selection, settlement
from deploy.hostkinds import access_to
from deploy.machines import plan as machine_plan
from deploy.plan.state import State
from deploy.plan.units import unit_names
from deploy.topology import Topology
from deploy.topology import load as load_topology
from hardway.chaos.targets import View

# Daemons with leader election: unit name -> lease.
ELECTED = {"scheduler": "kube-scheduler", "controllers": "kube-controller-manager"}
SSH_TIMEOUT = 15.0  # seconds for a request to a machine, which includes the login

# While the holder of the cluster's lock announces this purpose, the end of a fault may start hosts.
UNDOING_FAULTS = "undoing faults"


class Layout(Protocol):
    """The hosts and units of a cluster, which may be a simulated one."""

    @property
    def topology(self) -> Topology: ...

    def hosts(self, role: str) -> tuple[str, ...]: ...

    def units(self, host: str) -> tuple[str, ...]: ...


def hosts_of(cluster: Layout) -> View:
    """Return the cluster's hosts grouped by role, without looking up the leaders."""
    return View(cluster.hosts("controller"), cluster.hosts("worker"), cluster.hosts("balancer"))


@dataclass(frozen=True)
class Cluster:
    """A running cluster. `topology_file` lets the watchdog or the console load it in another process."""

    topology: Topology
    state: State
    topology_file: Path

    @classmethod
    def load(cls, topology_file: Path, state_folder: Path) -> Cluster:
        """Load the cluster in a helper process that a command has started.

        Raises TopologyError if the topology file is invalid.
        """
        loaded = load_topology(topology_file)
        return cls.settled(loaded, State(loaded.name, state_folder), topology_file)

    @classmethod
    def settled(cls, topology: Topology, state: State, topology_file: Path) -> Cluster:
        """Return the cluster of a topology, in which a local cluster's `auto` settings are resolved."""
        if not topology.on_machines:
            topology = settlement.settle(topology, state).topology
        return cls(topology, state, topology_file)

    @classmethod
    def open(
        cls, name: str | None = None, *, state: str | Path | None = None, topology: str | Path | None = None
    ) -> Cluster:
        """Open the running cluster that `hardway` selects with `--name`, `--state` and `--topology`.

        Raises TopologyError if the topology is invalid, HostDown if the cluster is not up, and
        PermissionError if the caller is not root.
        """
        if os.geteuid() != 0:
            raise PermissionError("injecting faults from Python requires root: run the program with sudo")
        chosen_state = Path(state) if state else None
        topology = topology or os.environ.get("HARDWAY_TOPOLOGY")
        chosen = selection.Selection(name, chosen_state, Path(topology).absolute() if topology else None)
        folder = chosen.folder()
        loaded, topology_file = chosen.current(folder)
        cluster = cls.settled(loaded, State(loaded.name, folder), topology_file)
        selection.provide_kubeconfig(loaded, cluster.state)
        if not loaded.on_machines and not any(cluster.is_up(host.name) for host in loaded.hosts):
            up = hardway("up", on=chosen.for_advice(cluster.state.root))
            raise HostDown(f"the cluster in {cluster.state.root} is not up: run `sudo {up}` to start it")
        return cluster

    @property
    def kubeconfig(self) -> Path:
        return self.state.kubeconfig

    @property
    def folder(self) -> Path:
        """Return the directory for active faults, histories and reports."""
        return self.state.chaos

    def hosts(self, role: str) -> tuple[str, ...]:
        # A host with both roles counts as a controller, because its faults hit the control plane.
        return tuple(host.name for host in self.topology.hosts if host.role == role)

    def address(self, host: str) -> str:
        return self.topology.host(host).address

    def units(self, host: str) -> tuple[str, ...]:
        entry = self.topology.host(host)
        if self.topology.on_machines:
            return tuple(unit.name for unit in machine_plan.units(self.topology, entry))
        return unit_names(self.topology, entry)

    def host(self, name: str) -> ClusterHost:
        """Return a host, which may be a local host or a machine."""
        return access_to(self.topology, self.state, self.topology.host(name))

    def control(self, host: str) -> Control:
        """Return the connection to a local host's supervisor, for the faults that machines cannot have."""
        return Control(host, self.state.socket(host))

    def pid(self, host: str) -> int:
        """Return the machine-level PID of the host's init process. Raises HostDown if the host is down."""
        return self.control(host).pid()

    def network(self, host: str) -> str:
        """Return the path of the host's network namespace. Raises HostDown if the host is down."""
        return f"/proc/{self.pid(host)}/ns/net"

    def root(self, host: str) -> Path:
        """Return the path of the host's root file system. Raises HostDown if the host is down."""
        return Path(f"/proc/{self.pid(host)}/root")

    def is_up(self, host: str) -> bool:
        return self.control(host).is_up()

    def etcd_leader(self) -> str | None:
        """Return the first controller whose etcd member reports that it is the leader, or None.

        Two members can briefly both report that. Their terms are not compared.
        """
        return next(filter(self._leads, self.hosts("controller")), None)

    def _leads(self, host: str) -> bool:
        timeout = SSH_TIMEOUT if self.topology.on_machines else probes.TIMEOUT
        port = wellknown.ETCD_METRICS_PORT
        reply = probes.ask_in(self.host(host), "127.0.0.1", port, "/metrics", timeout=timeout)
        leading = ("etcd_server_is_leader 1", "etcd_server_is_leader 1.0")
        return any(line in leading for line in reply.body.splitlines())

    def holder(self, unit: str) -> str | None:
        """Return the host that runs the active scheduler or controller manager.

        Returns None if the API server does not respond.
        """
        try:
            with contextlib.closing(Api.from_kubeconfig(self.kubeconfig)) as api:
                lease = api.get(f"{LEADER_LEASES}/{ELECTED[unit]}")
        except Unreachable, APIError:
            return None
        identity = str((lease.get("spec") or {}).get("holderIdentity") or "")
        host = identity.split("_")[0]
        return host if host in self.hosts("controller") else None

    def view(self, *, leaders: bool = True) -> View:
        """Return the hosts and leaders that target selectors choose from.

        Looking up the leaders takes a few requests.
        """
        if not leaders:
            return hosts_of(self)
        leader = self.etcd_leader()
        holders = {unit: host for unit in ELECTED if (host := self.holder(unit))}
        return replace(hosts_of(self), leader=leader, holders=holders)
