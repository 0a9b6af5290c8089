"""Installs the daemons on each simulated host, with the files, certificates and flags of a real cluster.

Each host keeps its files in its own directory, which is prefixed to the paths in flags and configuration
files.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

import apiserver.app
import controllers.app
import etcdlite.app
import scheduler.app
from apimachinery import yamldoc
from componentbase import tasks, tlsutil, wellknown
from deploy import topology as topologies
from deploy.bringup.clusters import DEFAULT
from deploy.plan import configs, sizes, units
from deploy.topology import Topology
from etcdlite.server.server import EtcdServer
from hardway.simulation import balancer, node
from hardway.simulation.machine.processes import Machine
from hardway.simulation.runtime import SimulatedRuntime
from pki.layout import Inventory

Flags = Mapping[str, str | None]
"""Command-line flags by name, without the leading dashes. A value of None removes the flag."""

UNITS: Final = {
    "controller": ("etcdlite", "apiserver", "controllers", "scheduler"),
    "worker": ("kubelet", "kubeproxy"),
    "balancer": ("haproxy",),
}
# There is no cloud provider. The audit log is off because it would only fill the real disk, and observers
# get the same requests.
_OTHER_FLAGS: Final[Mapping[str, Flags]] = {
    "apiserver": {"audit-log-path": None, "audit-policy-file": None},
    "controllers": {"cloud-provider": None},
    "kubelet": {"cloud-provider": None, "root-dir": wellknown.KUBELET_ROOT},
}
_WITHOUT_CGROUPS: Final = configs.Machine(restrict_oom=False, limits=False, seccomp=False)


def make_topology(controllers: int, workers: int, flags: Mapping[str, Flags]) -> Topology:
    """Return the default topology with the given host counts and extra flags per unit.

    Raises TopologyError if it is invalid.
    """
    document = sizes.sized(yamldoc.load(DEFAULT.read_bytes()), controllers, workers)
    document["units"] = {
        unit: {"flags": {**_OTHER_FLAGS.get(unit, {}), **flags.get(unit, {})}}
        for unit in {**_OTHER_FLAGS, **flags}
    }
    return topologies.parse(document)


class Installation:
    """The daemons installed on one simulated host, with their files, container runtime and packet filter."""

    def __init__(
        self,
        machine: Machine,
        topology: Topology,
        planned: topologies.Host,
        pki: Inventory,
        hardware: node.Hardware,
    ) -> None:
        self._hardware = hardware
        self._machine = machine
        self._topology = topology
        self.host = machine.add_host(planned.name, planned.address)
        all_units = units.units_for(topology, planned, cgroup_root="/")
        self.units = {unit.name: unit for unit in all_units if unit.name in UNITS[planned.role]}
        number = topology.by_role(planned.role).index(planned)
        subnet = str(topology.network.pods[256 * number]).rpartition(".")[0]
        self.runtime = SimulatedRuntime(machine, self.host, subnet, planned.address)
        self.packet_filter = node.PacketFilter(hardware.rule_seconds)
        for path, source in pki.host_files(planned.name).items():
            self._write(path, source.read_text())
        for path, text in configs.files_for(topology, planned, _WITHOUT_CGROUPS).items():
            is_yaml = path.endswith(".yaml")
            self._write(path, yamldoc.text(self._rerooted(yamldoc.load(text.encode()))) if is_yaml else text)

    def path(self, on_host: str) -> Path:
        return self.host.disk.root / on_host.lstrip("/")

    def _write(self, on_host: str, text: str) -> None:
        path = self.path(on_host)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")

    def _rerooted(self, value: object) -> object:
        if isinstance(value, dict):
            return {key: self._rerooted(inner) for key, inner in value.items()}
        if isinstance(value, str) and value.startswith(("/etc/", "/var/")):
            return str(self.path(value))
        return value

    def run_main(self, unit: str, flags: Flags) -> int:
        """Call a unit's `main` function with its planned flags, overridden by `flags`."""
        mains: dict[str, Callable[[Sequence[str]], int]] = {
            "etcdlite": self._etcd_main,
            "apiserver": apiserver.app.main,
            "controllers": controllers.app.main,
            "scheduler": scheduler.app.main,
            "kubelet": lambda argv: node.kubelet_main(
                argv, self.runtime, f"boot-{self.host.boots}", self._hardware
            ),
            "kubeproxy": lambda argv: node.proxy_main(argv, self.packet_filter),
            "haproxy": self._balancer_main,
        }
        planned = {name: self._rerooted(value) for name, value in self.units[unit].flags.items()}
        merged = {**planned, **flags}
        return mains[unit]([f"--{name}={value}" for name, value in merged.items() if value is not None])

    def _etcd_main(self, argv: Sequence[str]) -> int:
        """Run an etcd member.

        Unlike the real `main`, this exposes the server to observers and lets errors about damaged files
        propagate.
        """
        values = etcdlite.app.declare_flags().parse(argv)

        async def serve() -> None:
            async with etcdlite.app.opened(values) as server:
                self._machine.current.state[EtcdServer] = server
                await server.run()

        return tasks.run(serve)

    def _balancer_main(self, argv: Sequence[str]) -> int:
        servers = [host.address for host in self._topology.by_role("controller")]
        context = tlsutil.client_context(self.path(f"{units.PKI}/ca.pem"))
        return tasks.run(lambda: balancer.run(servers, context))
