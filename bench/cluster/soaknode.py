"""The soak test's cluster with a real node: its start, and the processes of its daemons."""

from __future__ import annotations

import contextlib
import http.client
import re
import socket
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from componentbase import tlsutil, wellknown
from deploy.access.control import Control
from deploy.bringup import clusters
from deploy.plan import sizes
from deploy.plan.state import State
from deploy.system import cgroups
from deploy.topology import ROUTER, Topology, parse
from pki import kubeconfig

NAME = "soak"
TIMEOUT = 900.0
SCRAPE_TIMEOUT = 5.0
TASKS = re.compile(r"^python_asyncio_tasks (\d+)", re.MULTILINE)
# The port at which each unit serves its metrics, and whether that needs TLS.
METRICS = {
    "etcdlite": (2381, False),
    "apiserver": (6443, True),
    "controllers": (10257, True),
    "cloudcontroller": (10258, True),
    "scheduler": (10259, True),
    "kubelet": (wellknown.KUBELET_PORT, True),
    "kubeproxy": (wellknown.PROXY_METRICS_PORT, False),
    "networkpolicy": (10247, False),
}
# These programs are not units, but run as long as the cluster or a pod does.
LASTING = ("python3", "containerd-shim", "docker-registry", "haproxy")


@dataclass(frozen=True)
class Daemon:
    """The processes of one daemon. `dial` connects to the port of its metrics, if it has one."""

    pids: list[int]
    dial: Callable[[], socket.socket] | None = None
    tls: ssl.SSLContext | None = None

    def count_tasks(self) -> int | None:
        """Return the number of asyncio tasks, or None if the daemon does not report it now. Blocks."""
        if self.dial is None:
            return None
        try:
            with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
                connection.sock = self.tls.wrap_socket(self.dial()) if self.tls else self.dial()
                connection.request("GET", "/metrics")
                found = TASKS.search(connection.getresponse().read().decode(errors="replace"))
        except OSError, http.client.HTTPException:
            return None
        return int(found[1]) if found else None


def insecure_context(admin: Path) -> ssl.SSLContext:
    """Return the administrator's TLS context, for daemons on loopback whose certificates are self-signed."""
    config = kubeconfig.load(admin)
    return tlsutil.client_context(None, config.cert_pem, config.key_pem, insecure=True)


@dataclass(frozen=True)
class Cluster:
    """A local cluster with one controller and one worker, and without egress."""

    topology: Topology
    state: State

    @property
    def hardway(self) -> list[str]:
        return [sys.executable, "-m", "hardway", "--name", NAME, "--state", str(self.state.root)]

    @property
    def kubectl(self) -> list[str]:
        cache = self.state.root.parent / "kubectl"
        return ["kubectl", "--kubeconfig", str(self.state.kubeconfig), "--cache-dir", str(cache)]

    def pids(self) -> set[int]:
        return cgroups.processes(cgroups.find(), self.state.cgroup)

    def daemons(self) -> dict[str, Daemon]:
        """Return the daemons that run now, by `HOST/NAME`. Raises HostDown."""
        found: dict[str, Daemon] = {}
        for host in (*(each.name for each in self.topology.hosts), ROUTER):
            control = Control(host, self.state.socket(host))
            for pid, name in self._name_processes(control):
                found.setdefault(f"{host}/{name}", self._daemon(control, name)).pids.append(pid)
        return found

    def _name_processes(self, control: Control) -> Iterator[tuple[int, str]]:
        supervisor = control.pid()
        yield supervisor, "supervisor"
        units = {unit.pid: name for name, unit in control.units().items()}
        depth = len(_namespace_pids(supervisor))
        for pid in sorted(
            cgroups.processes(cgroups.find(), self.state.host_cgroup(control.host)) - {supervisor}
        ):
            with contextlib.suppress(OSError):  # a short-lived process has exited
                numbers, program = _namespace_pids(pid), Path(f"/proc/{pid}/comm").read_text().strip()
                if len(numbers) == depth and numbers[-1] in units:
                    yield pid, units[numbers[-1]]
                elif program in LASTING:
                    module = re.search(r"\0-m\0([\w.]+)", Path(f"/proc/{pid}/cmdline").read_text())
                    yield pid, module[1] if module else program

    def _daemon(self, control: Control, name: str) -> Daemon:
        if name not in METRICS:
            return Daemon([])
        port, has_tls = METRICS[name]
        tls = insecure_context(self.state.kubeconfig) if has_tls else None
        return Daemon([], partial(control.dial, port, SCRAPE_TIMEOUT), tls)


def _namespace_pids(pid: int) -> list[int]:
    """Return a process's IDs in each of its PID namespaces, from the outermost to its own."""
    found = re.search(r"^NSpid:(.*)", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    return [int(each) for each in found[1].split()] if found else []


@contextlib.contextmanager
def running(folder: Path, event_ttl: str) -> Iterator[Cluster]:
    """Start the cluster with its state in `folder`, and remove it afterwards. Raises SubprocessError."""
    document = sizes.sized(sizes.named(clusters.read(clusters.DEFAULT), NAME), 1, 1)
    document["network"] = {**document["network"], "outside": "none"}
    document["kubelet"] = {"imageMaximumGCAge": "3m"}
    document["units"] = {"apiserver": {"flags": {"event-ttl": event_ttl}}}
    cluster = Cluster(parse(document), State(NAME, folder / NAME))
    clusters.write(cluster.state.root, document)
    try:
        subprocess.run([*cluster.hardway, "up"], check=True, timeout=TIMEOUT)
        yield cluster
    finally:
        subprocess.run([*cluster.hardway, "clean"], check=True, timeout=TIMEOUT)
