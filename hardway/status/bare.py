"""`hardway status` for bare hosts. Their units are systemd's, and their certificates the user's."""

from __future__ import annotations

import ssl
from collections.abc import Iterator, Sequence
from dataclasses import replace

from componentbase import tlsutil
from deploy.access.host import HOST_ERRORS
from deploy.bare import installed
from deploy.bare.access import BareHost
from deploy.plan.state import State
from deploy.topology import Host, Topology
from hardway.probes.daemons import real_name
from hardway.probes.facts import Finding
from hardway.status.report import Inspector, Row

ETCD_FILES = ("ca.crt", "healthcheck-client.crt", "healthcheck-client.key")


def inspector(topology: Topology, state: State) -> Inspector:
    """The inspector for any local cluster."""
    return BareInspector(topology, state) if topology.is_bare else Inspector(topology, state)


class BareInspector(Inspector):
    def units(self) -> list[Row]:
        rows: list[Row] = []
        for host in self.topology.hosts:
            try:
                found = [*self._services(host), *self._static_pods(host)]
            except (*HOST_ERRORS, OSError) as error:
                found = [("-", "down", "", "", str(error))]
            rows += [(host.name, host.address, *row) for row in found or [("-", "not installed", "", "", "")]]
        return rows

    def unsupervised(self, units: Sequence[Row] | None = None) -> list[Finding]:
        """Name the cures of bare hosts, which have no `hardway start`."""
        return [
            replace(
                each,
                cure=f"hardway logs {each.host} {real_name(each.unit)}" if each.unit else "hardway bare up",
            )
            for each in super().unsupervised(units)
        ]

    def _services(self, host: Host) -> Iterator[Row]:
        for name, unit in BareHost(self.state, host.name).services(installed.DAEMONS).items():
            since = f"{unit.seconds or 0:.0f}s" if unit.is_running else ""
            yield name, unit.state, since, str(unit.restarts), unit.last_exit

    def _static_pods(self, host: Host) -> Iterator[Row]:
        """The API may be down, so the processes tell."""
        if host.role != "controller" or not self.topology.has_static_pods:
            return
        running = BareHost(self.state, host.name).running(installed.CONTROL_PLANE)
        for name in installed.CONTROL_PLANE:
            log = installed.pod_log(self.state, host, name)
            restarts = log.stem if log else ""
            if name in running:
                yield name, "running", "", restarts, ""
            else:
                yield name, "stopped", "", restarts, f"see /etc/kubernetes/manifests/{name}.yaml"

    def _etcd_client(self, host: Host) -> tuple[str, ssl.SSLContext | None]:
        """The tutorial's etcd has no TLS."""
        ca, certificate, key = (
            installed.file_of(self.state, host, f"/etc/kubernetes/pki/etcd/{name}") for name in ETCD_FILES
        )
        return "127.0.0.1", tlsutil.client_context(ca, certificate, key) if ca else None
