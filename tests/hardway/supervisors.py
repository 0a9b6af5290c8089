"""Fake supervisors for the commands that only a local cluster has, such as `restart`, `debug` and `chaos`."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from deploy import topology
from deploy.access.control import Control, HostDown, Refused
from deploy.bringup import clusters
from deploy.bringup.plan import Plan
from deploy.hosts.access import SimulatedHost
from deploy.plan import sizes
from deploy.plan.state import State
from deploy.plan.units import Unit, unit_names
from deploy.topology import ROUTER, Host, Topology
from hardway.chaos.cluster import Cluster
from tests.deploy.bringup.stubhosts import TemporaryState

FILE = topology.TOPOLOGIES / "lab.yaml"
LAB = topology.load(FILE)
NO_PROCESS = 2**31 - 1
RUNNING = {"state": "running", "pid": 7, "seconds": 60, "restarts": 0, "last_exit": ""}
NO_ENDPOINT = ("--secure-port=0",)  # so that no health check connects anywhere


def sized(controllers: int, workers: int, **fields: object) -> Topology:
    return topology.parse(sizes.sized(clusters.read(clusters.DEFAULT), controllers, workers) | fields)


class FolderState(State):
    """Keeps the files of a running cluster and its lock in the state folder, and not in /run."""

    @property
    def run(self) -> Path:
        return self.root / "run"

    @property
    def lock_file(self) -> Path:
        return self.root / "lock"


class Supervisor(Control):
    """Responds to the commands of `Control`. All hosts write their signals and starts into one journal.

    A unit that is told to stop has stopped only after the next request for its status.
    """

    def __init__(self, name: str, units: Sequence[str], journal: list[str], sources: Path) -> None:
        super().__init__(name, Path("/nonexistent"))
        self.journal, self.is_down = journal, False
        self.init_pid = NO_PROCESS
        self.entries: dict[str, dict[str, Any]] = {unit: dict(RUNNING) for unit in units}
        self.described = {unit: Unit(name=unit, package="toy", arguments=NO_ENDPOINT) for unit in units}
        self.code = {"root": str(sources), "edited": [], "changed": {}}
        self.code["packages"] = dict.fromkeys(units, "toy")
        self.environment: dict[str, str] = {}
        self.requests: dict[str, dict[str, Any]] = {}  # the last of each command
        self.started_with: dict[str, dict[str, Any]] = {}  # the options of each unit's last start
        self.reservations: dict[str, Sequence[str]] = {}
        self.after_start: dict[str, Any] = {}  # fields that a unit has after its next start
        self.on_request: Callable[[str], None] = lambda command: None
        self.ports: dict[int, int] = {}  # a port of the host -> a port of this machine's loopback

    def _reach(self, command: str) -> None:
        self.on_request(command)
        if self.is_down:
            raise HostDown(f"host {self.host} is not up")

    def is_up(self) -> bool:
        return not self.is_down

    def pid(self) -> int:
        self._reach("pid")
        return self.init_pid

    def refresh(self) -> None:
        """The host sees the machine's files already."""

    def dial(self, port: int, timeout: float, address: str = "127.0.0.1") -> socket.socket:
        self._reach("dial")
        if port not in self.ports:
            raise ConnectionRefusedError(111, "Connection refused")
        return socket.create_connection(("127.0.0.1", self.ports[port]), 10)

    def call(self, command: str, **arguments: Any) -> dict[str, Any]:
        self._reach(command)
        self.requests[command] = arguments
        return getattr(self, f"_on_{command}")(**arguments) or {}

    def _on_status(self) -> dict[str, Any]:
        units = {
            name: {"reserved": name in self.reservations} | entry for name, entry in self.entries.items()
        }
        for name, entry in units.items():
            if entry["state"] == "stopping":
                self.make_stopped(name)
        return {"units": units}

    def _on_code(self) -> dict[str, Any]:
        return self.code

    def _on_describe(self, unit: str) -> dict[str, Any]:
        return {"unit": self.described[unit].to_json(), "environment": self.environment}

    def _on_stop(self, unit: str, signal: int = signal.SIGTERM) -> None:
        if self.entries[unit]["state"] not in ("stopping", "stopped"):
            self.entries[unit]["state"] = "stopping"
            self._note_signal(signal, unit)

    def _on_signal(self, unit: str, signal: int) -> None:
        if self.entries[unit]["pid"] is None:
            raise Refused("there is nothing to signal")
        self._note_signal(signal, unit)

    def _on_start(self, unit: str, **options: Any) -> None:
        if self.entries[unit]["state"] == "stopping":
            raise Refused(f"{unit} is still stopping")
        if self.entries[unit]["state"] != "running":
            self.entries[unit].update(RUNNING | self.after_start)
            self.started_with[unit] = options
            changes = {"wrap": tuple(options.get("wrap", ())), "environment": options.get("environment", {})}
            self.described[unit] = replace(self.described[unit], **changes)
            self.journal.append(f"start {self.host}/{unit}")

    def _note_signal(self, number: int, unit: str) -> None:
        self.journal.append(f"{signal.Signals(number).name[3:]} {self.host}/{unit}")

    def make_stopped(self, unit: str) -> None:
        self.entries[unit].update(state="stopped", pid=None)

    @contextlib.contextmanager
    def reserve(self, name: str, undo: Sequence[str] = ()) -> Iterator[None]:
        """When the reservation ends, the unit gets the state that it had before."""
        self._reach("reserve")
        before, self.reservations[name] = dict(self.entries.get(name, {})), undo
        yield
        del self.reservations[name]
        if before:
            self.entries[name] = before | self.after_start


def _not_running(hosts: dict[str, Supervisor]) -> list[str]:
    entries = ((name, *entry) for name, host in hosts.items() for entry in host.entries.items())
    return [f"{name}/{unit}" for name, unit, entry in entries if entry["state"] != "running"]


@dataclass(frozen=True)
class MemoryPlan(Plan):
    """The file tree of each host is its folder in the state folder."""

    hosts: dict[str, Supervisor] = field(default_factory=dict)
    journal: list[str] = field(default_factory=list)

    def control(self, host: Host) -> Supervisor:
        return self.hosts[host.name]

    def root(self, host: Host) -> Path:
        return self.state.host(host.name)

    def stopped(self) -> list[str]:
        return _not_running(self.hosts)

    def reserved(self) -> list[str]:
        return [f"{name}/{unit}" for name, host in self.hosts.items() for unit in host.reservations]

    def change(self, host: str, unit: str, **fields: Any) -> None:
        """Set fields of a unit's command line."""
        self.hosts[host].described[unit] = replace(self.hosts[host].described[unit], **fields)


def running(cluster: Topology, folder: Path) -> MemoryPlan:
    """All planned units run the package `toy`, which is in `folder`/sources."""
    plan, sources = MemoryPlan(cluster, FolderState("lab", folder / "state")), folder / "sources"
    (sources / "toy").mkdir(parents=True)
    for name in ("__init__.py", "app.py"):
        (sources / "toy" / name).touch()
    for name, units in (*((host.name, unit_names(cluster, host)) for host in cluster.hosts), (ROUTER, ())):
        plan.hosts[name] = Supervisor(name, units, plan.journal, sources)
        plan.hosts[name].init_pid = os.getpid()
        for part in ("run", "var-log", "etc/kubernetes/manifests"):
            (plan.state.host(name) / part).mkdir(parents=True)
    plan.state.run.mkdir()
    plan.state.router_netns.touch()
    return plan


class Supervisors(dict[str, Supervisor]):
    """The supervisors of the labs' cluster, by host name, with a `Cluster` for chaos that uses them."""

    def __init__(self, folder: Path) -> None:
        self.journal: list[str] = []
        self.state = TemporaryState(LAB.name, folder / "state", folder / "run")
        self._folder = folder
        for name, units in {
            ROUTER: ["gateway"],
            **{host.name: unit_names(LAB, host) for host in LAB.hosts},
        }.items():
            self[name] = Supervisor(name, units, self.journal, folder)
            self.root(name).mkdir()
        self.state.make()
        self.state.run.mkdir(exist_ok=True)
        self.state.router_netns.touch()
        self.cluster = _Cluster(LAB, self.state, FILE, self)

    def root(self, name: str) -> Path:
        return self._folder / name

    def not_running(self) -> list[str]:
        return _not_running(self)


@dataclass
class _Host(SimulatedHost):
    supervisors: Any = None

    @property
    def control(self) -> Supervisor:
        return self.supervisors[self.host]

    @property
    def root(self) -> Path:
        self.init_pid()
        return self.supervisors.root(self.host)


@dataclass(frozen=True)
class _Cluster(Cluster):
    supervisors: Any = field(default=None, compare=False)

    def host(self, name: str) -> _Host:
        return _Host(self.topology, self.state, self.topology.host(name), self.supervisors)

    def control(self, host: str) -> Supervisor:
        return self.supervisors[host]

    def root(self, host: str) -> Path:
        self.pid(host)
        return self.supervisors.root(host)
