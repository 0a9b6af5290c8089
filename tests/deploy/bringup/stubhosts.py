"""Running hosts for the commands that only a local cluster has, such as `up` and `down`.

These commands use a host's process: they write through its root, enter its namespaces and signal it. A
`FakeHost` has no process, so each host here is the small program `stubhost.py`. The tests need root.
"""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from componentbase import wellknown
from deploy import topology
from deploy.access.control import Control
from deploy.access.goals import Reporter
from deploy.bringup import clusters
from deploy.hosts import started
from deploy.plan import sizes
from deploy.plan.state import State
from deploy.plan.units import unit_names
from deploy.topology import API_PORT, ROUTER, Topology
from tests.support.keys import write_keys
from tests.support.needs import require

DOCUMENT = sizes.sized(clusters.read(clusters.DEFAULT), 1, 2) | {"runtime": "embedded"}
SMALL = topology.closed_by(topology.parse(DOCUMENT), "none")
UNSHARE = ("unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc")
FOLDERS = {"/etc": "etc", "/etc/systemd/system": "systemd", "/var/lib": "var-lib", "/var/log": "var-log"}


class Lines(Reporter):
    """Keeps the lasting lines and the details of a command."""

    def __init__(self, *, brief: bool = False) -> None:
        super().__init__(brief=brief)
        self.lines: list[str] = []
        self.details: list[str] = []

    def step(self, text: str) -> None:
        self.lines.append(text)

    def detail(self, text: str) -> None:
        self.details.append(text)


@dataclass(frozen=True)
class TemporaryState(State):
    """A state whose sockets and lock are not in the machine's /run."""

    sockets: Path = Path()

    @property
    def run(self) -> Path:
        return self.sockets

    @property
    def lock_file(self) -> Path:
        return self.sockets.with_suffix(".lock")

    def with_keys(self) -> None:
        """Make the state folder with the keys of SMALL."""
        self.make()
        write_keys(self.root, SMALL.cluster_names())


class StubHosts:
    """The hosts of one cluster. They record what they do in one journal, so that a test sees the order."""

    def __init__(self, state: TemporaryState, folder: Path) -> None:
        self.state, self._folder = state, folder
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    @contextlib.contextmanager
    def running(self) -> Iterator[StubHosts]:
        require("root")
        self._folder.mkdir()
        (self._folder / "journal").touch()
        try:
            yield self
        finally:
            for process in self._processes.values():
                process.kill()
                process.communicate()
            shutil.rmtree(self.state.run, ignore_errors=True)

    def start(self, cluster: Topology, *names: str, units: Sequence[str] | None = None) -> None:
        """Start hosts, by default with their planned units, all of which run."""
        self.state.run.mkdir(exist_ok=True)
        for host in cluster.hosts:
            if host.name in names:
                started.remember(self.state, cluster, host)
        for name in names:
            planned = [unit_names(cluster, host) for host in cluster.hosts if host.name == name]
            settings = self._settings(cluster, name) | {
                "units": units if units is not None else [*planned, ()][0]
            }
            program = [sys.executable, "-I", "-S", str(Path(__file__).with_name("stubhost.py"))]
            command = [*UNSHARE, *program, json.dumps(settings)]
            if stopped := self._processes.get(name):
                stopped.communicate()
            self._processes[name] = subprocess.Popen(command, stdout=subprocess.PIPE)
        for name in names:
            output = self._processes[name].stdout
            assert output and output.readline() == b"ready\n"
        if ROUTER in names:
            self.state.router_netns.symlink_to(f"/proc/{self.control(ROUTER).pid()}/ns/net")

    def _settings(self, cluster: Topology, name: str) -> dict[str, object]:
        mounts = {place: self.state.host(name) / part for place, part in FOLDERS.items()}
        mounts = {"": self.tree(name), **mounts, "/proc": Path("/proc")}
        for source in mounts.values():
            source.mkdir(parents=True, exist_ok=True)
        controllers = {host.name: host.address for host in cluster.by_role("controller")}
        health = [("127.0.0.1", wellknown.ETCD_METRICS_PORT)] if name in controllers else []
        keys = [str(self.state.root / "pki" / each) for each in ("apiserver.pem", "apiserver-key.pem")]
        return {
            "name": name,
            "socket": str(self.state.socket(name)),
            "journal": str(self._folder / "journal"),
            "tree": str(self.tree(name)),
            "mounts": {place: str(source) for place, source in mounts.items()},
            "health": [(address, API_PORT) for address in controllers.values()] if name == ROUTER else health,
            "certificate": keys if name == ROUTER else [],
            "dns": [cluster.network.cluster_dns for host in cluster.nodes if host.name == name],
        }

    def tree(self, name: str) -> Path:
        """The files that a running host has on its overlay, such as /mnt. Its folder does not show them."""
        return self._folder / name

    def control(self, name: str) -> Control:
        return Control(name, self.state.socket(name))

    def change(self, name: str, unit: str = "", **fields: object) -> None:
        """Set fields in a host's status, or in that of a unit. A unit that `hangs` never exits."""
        self.control(name).call("change", unit=unit, **fields)

    def up(self) -> list[str]:
        return [name for name in self._processes if self.control(name).is_up()]

    def not_running(self, name: str) -> list[str]:
        return [unit.name for unit in self.control(name).units().values() if not unit.is_running]

    def journal(self, *verbs: str) -> list[str]:
        """The lines "HOST VERB ..." with one of these verbs, or all."""
        lines = (self._folder / "journal").read_text().splitlines()
        return [line for line in lines if not verbs or line.split()[1] in verbs]
