"""A cluster of fake hosts for `status` and `why`. Its daemons are servers on loopback, with real TLS."""

from __future__ import annotations

import argparse
import contextlib
import io
import json
import re
from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

from apimachinery.objects import Object
from componentbase import wellknown
from deploy.access.unitstatus import UnitStatus
from deploy.hosts.inspection import OK, Attempt
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, Topology, load
from hardway.cli import exportlogs, status, why
from hardway.cli.context import Context
from hardway.probes import health
from hardway.status.inspector import Inspector
from kubeclient.resources import NODES
from tests.hardway.status.servers import Respond, ServedApi, cluster_dns, serving, tls
from tests.hardway.why import cluster
from tests.support.fakehost import FakeHost, FakeHosts
from tests.support.keys import write_keys

LAB = load(TOPOLOGIES / "lab.yaml")
SMALL = replace(LAB, hosts=tuple(host for host in LAB.hosts if not host.name.endswith(("-1", "-2"))))
UPTIME = 5000.0  # seconds since the boot of each host


class InFolder(State):
    """Keeps the files of a running cluster in its state folder, and not in /run."""

    @property
    def run(self) -> Path:
        return self.root / "run"


class InspectedHost(FakeHost):
    """Its kernel is set up well, and its connections succeed. `facts` overrides what an inspection sees."""

    def __init__(self, name: str, folder: Path, units: Iterable[str] = ()) -> None:
        super().__init__(name, folder, units)
        self.facts: dict[str, Any] = {}
        self.outcome = OK
        self.outcomes: dict[int, str] = {}  # overrides `outcome` for a port

    def inspect(self, argument: str, timeout: float) -> str:
        sysctls = {"net.ipv4.ip_forward": "1", "net.bridge.bridge-nf-call-iptables": "1"}
        attempts = (Attempt(*each) for each in json.loads(argument)["attempts"])
        replies = [[self.outcomes.get(each.port, self.outcome)] for each in attempts]
        usual = {"processes": [], "pods": {}, "replies": replies, "sysctls": sysctls}
        return super().inspect(argument, timeout) or json.dumps(usual | self.facts)

    def has_process(self, *argv: str, seconds: float = 0) -> None:
        """Let /proc show this command line and age for each process."""
        stat = ["1", "(a) b)", "S", *["0"] * 18, str(int((UPTIME - seconds) * 100)), "0"]
        (self.folder / "proc").write_text(
            f"{UPTIME} 1.0\n{' '.join(stat)}\n" + "".join(f"{w}\0" for w in argv)
        )
        self.install("cat", "exec /bin/cat proc")


class World(contextlib.ExitStack):
    """A healthy cluster. `members` has the response of each etcd member, and `api` serves the objects."""

    def __init__(self, folder: Path, topology: Topology = SMALL) -> None:
        super().__init__()
        self.topology, self.state = topology, InFolder(topology.name, folder / "state")
        self.hosts = {
            name: InspectedHost(name, folder / "hosts" / name, fake.statuses)
            for name, fake in FakeHosts(topology, folder / "planned").items()
        }
        self.pki = self.state.root / "pki"
        write_keys(self.state.root, topology.cluster_names())
        self.state.run.mkdir()
        self.state.router_netns.touch()
        ready = cluster.conditions(Ready="True")
        self.api = ServedApi([cluster.made(NODES, host.name, status=ready) for host in topology.nodes])
        self.dns_service, self.dns_endpoints = cluster_dns(topology)
        self.api.objects += [self.dns_service, self.dns_endpoints]
        self.api_port = self.enter_context(serving(self.api, tls(self.pki / "apiserver.pem")))
        self.lead_kubeconfig_to(self.api_port)
        plain_port = self.enter_context(serving(lambda path: (200, "ok")))
        healthy_port = self.enter_context(serving(lambda path: (200, "ok"), tls(self.pki / "apiserver.pem")))
        checks = (each for name, each in health.CHECKS.items() if name not in ("etcdlite", "apiserver"))
        self._health_ports = {each.port: healthy_port if each.has_tls else plain_port for each in checks}
        for fake in self.hosts.values():
            fake.ports |= self._health_ports
        self.members: dict[str, Object] = {}
        for number, host in enumerate(topology.by_role("controller"), 10):
            header = {"member_id": str(number), "revision": "7"}
            self.members[host.name] = {"header": header, "leader": "10", "raftTerm": "2", "dbSize": "4096"}
            self.hosts[host.name].ports[wellknown.API_PORT] = self.api_port
            certificate = f"{host.name}/etcd-server.pem"
            self.listen(host.name, wellknown.ETCD_PORT, self._member(host.name), certificate)

    def _member(self, host: str) -> Respond:
        return lambda path: (200, self.members[host]) if path == "/v3/maintenance/status" else (404, "")

    def listen(self, host: str, port: int, respond: Respond, certificate: str = "") -> None:
        """Let a daemon on a host serve a port, with TLS if it has a certificate."""
        context = tls(self.pki / certificate) if certificate else None
        self.hosts[host].ports[port] = self.enter_context(serving(respond, context))

    def lead_kubeconfig_to(self, port: int) -> None:
        file = self.state.kubeconfig
        file.write_text(re.sub(r"server: \S+", f"server: https://127.0.0.1:{port}", file.read_text()))

    def become(self, topology: Topology, units: Callable[[str], Iterable[UnitStatus]]) -> None:
        """Turn into another kind of cluster. `units` gives the units of each host."""
        self.topology = topology
        for host in topology.hosts:
            if host.name not in self.hosts:
                self.hosts[host.name] = InspectedHost(host.name, self.state.root.parent / host.name)
            self.hosts[host.name].ports |= self._health_ports
            self.hosts[host.name].statuses = {unit.name: unit for unit in units(host.name)}

    @property
    def inspector(self) -> Inspector:
        return status.inspector(self._context())

    def _context(self, **arguments: object) -> Context:
        return Context(
            self.topology,
            self.state,
            argparse.Namespace(**arguments),
            chooser=lambda topology, state, host: self.hosts[host.name],
        )

    def _printed(self, command: Callable[[Context], int], **arguments: object) -> tuple[int, str]:
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            return command(self._context(**arguments)), printed.getvalue()

    def text(self) -> str:
        return self._printed(status.status, output="text")[1]

    def status(self) -> dict[str, Any]:
        """Run `status -o json`. The result also has the exit code, and the fix for each fatal problem."""
        code, printed = self._printed(status.status, output="json")
        found = json.loads(printed)
        fixes = {each["detail"]: each["remedy"] for each in found["troubles"] if each["fatal"]}
        warnings = [each for each in found["troubles"] if not each["fatal"]]
        warned = [each["detail"] for each in warnings if each["name"] not in ("disk", "machine")]
        return {**found, "code": code, "fixes": fixes, "warnings": warned}

    def why(self, name: str) -> dict[str, Any]:
        """Run `why -o json`. The notes about the load of the test machine are left out."""
        found = json.loads(
            self._printed(why.why, object=[name], namespace=None, all_paths=False, output="json")[1]
        )
        return {**found, "notes": [each for each in found["notes"] if not each.startswith("The machine")]}

    def export_logs(self, folder: Path) -> dict[str, str]:
        """Run `export-logs`, and return the text of each file by its name."""
        for host in self.hosts.values():
            host.state_folder = self.state.host(host.host)
        self._printed(exportlogs.export_logs, folder=folder, topology=TOPOLOGIES / "lab.yaml")
        files = (each for each in folder.rglob("*") if each.is_file())
        return {str(each.relative_to(folder)): each.read_text() for each in files}
