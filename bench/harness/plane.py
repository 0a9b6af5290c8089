"""A control plane on loopback: three etcd members and one apiserver as separate processes with mutual TLS.

A measurement can add other daemons. The targets were measured with the same parts. There are no network
namespaces, so they do not influence the figures.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bench.harness import counted
from bench.harness.processes import cpu_seconds, pss
from etcdlite.client.endpoints import Endpoint, read_credentials
from etcdlite.pb import rpc_pb2 as rpc
from pki.layout import ClusterNames, Inventory, generate
from tests.apiserver.devserver import wait_ready
from tests.support import commandlines
from tests.support.launcher import ROOT, Daemon
from tests.support.ports import free_port

START_SECONDS = 60.0
MEMBERS = 3
POD_CIDR = "10.64.0.0/10"
"""Space for 16,384 nodes with a /24 each."""
REAL = {
    "etcdlite": "etcd",
    "apiserver": "kube-apiserver",
    "scheduler": "kube-scheduler",
    "controllers": "kube-controller-manager",
}
"""The program that can take the place of a package, with the same flags."""
# The real apiserver refuses to publish a loopback address.
NO_ENDPOINTS = {"endpoint-reconciler-type": "none"}


@dataclass
class Plane:
    """A running control plane.

    `processes` are named after their daemon (`etcdlite-0`, `apiserver`, ...). Those in `sampled` write a
    profile when they exit (`bench.harness.sampled`). With `counts_calls`, all run under
    `bench.harness.counted`. For the packages in `real`, the real program runs.
    """

    directory: Path
    inventory: Inventory
    port: int
    sampled: frozenset[str] = frozenset()
    tree: Path = ROOT  # the source of the daemons
    python: str = sys.executable
    real: frozenset[str] = frozenset()
    counts_calls: bool = False
    processes: dict[str, Daemon] = field(default_factory=dict)
    restarts: int = 0
    _flags: dict[str, commandlines.Flags] = field(default_factory=dict)

    @property
    def server(self) -> str:
        return f"https://127.0.0.1:{self.port}"

    @property
    def admin(self) -> Path:
        return self.inventory.admin_kubeconfig

    def pki(self, name: str) -> Path:
        return self.inventory.directory / name

    def flag(self, name: str, flag: str) -> str:
        """The value of a flag with which a daemon was started."""
        return str(self._flags[name][flag])

    def profile(self, name: str) -> Path:
        return self.directory / f"{name}.profile"

    def start(self, name: str, package: str, flags: commandlines.Flags) -> None:
        """Start a daemon. Its log is a file in the directory, with its name."""
        program = self._program(name, package)
        daemon = Daemon([*program, *commandlines.arguments(flags)], self.directory / f"{name}.log", self.tree)
        self.processes[name] = daemon
        self._flags[name] = flags
        daemon.start()

    def _program(self, name: str, package: str) -> list[str]:
        if package in self.real:
            return [REAL[package]]
        if self.counts_calls:
            # With -P, the file's folder hides no module.
            return [self.python, "-P", counted.__file__, str(self.profile(name)), package]
        if name in self.sampled:
            return [self.python, "-m", "bench.harness.sampled", str(self.profile(name)), package]
        return [self.python, "-m", package]

    def revive(self, names: Iterable[str]) -> None:
        """Restart daemons that have exited, like a supervisor. A leader that loses its lease exits."""
        for name in list(names):
            self.restarts += 1
            self.processes[name].start()

    def stop(self, *names: str) -> None:
        for name in names:
            self.processes.pop(name).close()

    def start_scheduler(self, **flags: str) -> None:
        self.start(
            "scheduler",
            "scheduler",
            {
                "kubeconfig": str(self.pki("scheduler.kubeconfig")),
                "secure-port": str(free_port()),
                "bind-address": "127.0.0.1",
                "leader-elect": "true",
                **_dashed(flags),
            },
        )

    def start_controllers(self, **flags: str) -> None:
        self.start(
            "controllers",
            "controllers",
            {
                "kubeconfig": str(self.pki("controller-manager.kubeconfig")),
                "secure-port": str(free_port()),
                "bind-address": "127.0.0.1",
                "leader-elect": "true",
                "use-service-account-credentials": "true",
                "allocate-node-cidrs": "true",
                "cluster-cidr": POD_CIDR,
                "service-cluster-ip-range": "10.32.0.0/24",
                **commandlines.controller_manager_keys(self.inventory.directory),
                **_dashed(flags),
            },
        )

    def etcd_endpoints(self) -> list[Endpoint]:
        """A client for each etcd member, with the apiserver's credentials. The caller shuts them."""
        tls = read_credentials(
            *(self.flag("apiserver", f"etcd-{name}file") for name in ("ca", "cert", "key"))
        )
        return [Endpoint(url, tls) for url in self.flag("apiserver", "etcd-servers").split(",")]

    async def lead_from(self, member: int) -> None:
        """Make this etcd member the leader. Raises RpcError."""
        members = self.etcd_endpoints()
        async with asyncio.timeout(START_SECONDS):
            while not all([await each.probe() for each in members]):  # noqa: ASYNC110 -- another process
                await asyncio.sleep(0.1)
        move = rpc.MoveLeaderRequest(targetID=members[member].status.header.member_id).SerializeToString()
        for each in members:
            if each.leads:
                await each.unary("/etcdserverpb.Maintenance/MoveLeader", move, timeout=START_SECONDS)
            await each.shut()

    def cpu(self) -> dict[str, float]:
        """CPU seconds of each process so far."""
        return {name: cpu_seconds(process.pid) for name, process in self.processes.items()}

    def memory(self) -> dict[str, int]:
        """Proportional memory of each process, in bytes."""
        return {name: pss(process.pid) for name, process in self.processes.items()}

    def last_words(self, name: str) -> str:
        """The end of a daemon's log."""
        return self.processes[name].log_tail()

    def died(self) -> list[str]:
        return [name for name, process in self.processes.items() if process.has_exited]


def _dashed(flags: Mapping[str, str]) -> dict[str, str]:
    return {flag.replace("_", "-"): value for flag, value in flags.items()}


def _names(port: int) -> ClusterNames:
    server = f"https://127.0.0.1:{port}"
    return ClusterNames(
        name="bench",
        controllers={f"member-{number}": "127.0.0.1" for number in range(MEMBERS)},
        workers={},
        service_ip="10.32.0.1",
        server=server,
        outside_server=server,
    )


def _start_etcd(plane: Plane, more_flags: Mapping[str, str]) -> list[str]:
    clients = [f"https://127.0.0.1:{free_port()}" for _ in range(MEMBERS)]
    peers = {f"member-{number}": f"https://127.0.0.1:{free_port()}" for number in range(MEMBERS)}
    authority = plane.pki("etcd-ca.pem")
    for number, name in enumerate(peers):
        own = plane.pki(name)
        flags = commandlines.etcd(name, plane.directory / f"etcd-{number}", clients[number], peers)
        flags |= commandlines.etcd_tls(own / "etcd-server.pem", own / "etcd-server-key.pem", authority)
        flags |= commandlines.etcd_tls(own / "etcd-peer.pem", own / "etcd-peer-key.pem", authority, peer=True)
        plane.start(f"etcdlite-{number}", "etcdlite", {**flags, **more_flags})
    return clients


def _start_apiserver(plane: Plane, members: Sequence[str], more_flags: Mapping[str, str]) -> None:
    flags = commandlines.apiserver(plane.inventory.directory, plane.port, members)
    plane.start("apiserver", "apiserver", {**flags, **more_flags})
    wait_ready(plane.processes["apiserver"], plane.port, plane.inventory, START_SECONDS)


@contextlib.contextmanager
def running(
    sampled: Iterable[str] = (),
    tree: Path = ROOT,
    apiserver: Mapping[str, str] | None = None,
    python: str = sys.executable,
    real: Iterable[str] = (),
    etcd: Mapping[str, str] | None = None,
    counts_calls: bool = False,
) -> Iterator[Plane]:
    """A plane with etcd and an apiserver that is ready. All its processes stop with the context.

    `apiserver` and `etcd` are additional flags of those daemons.
    """
    with tempfile.TemporaryDirectory(prefix="hardway-bench-") as folder:
        directory, port = Path(folder), free_port()
        inventory = generate(directory, _names(port))
        plane = Plane(
            directory, inventory, port, frozenset(sampled), tree, python, frozenset(real), counts_calls
        )
        try:
            _start_apiserver(plane, _start_etcd(plane, etcd or {}), apiserver or {})
            yield plane
        finally:
            plane.stop(*reversed(plane.processes))
