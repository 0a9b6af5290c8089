"""A control plane on loopback: three etcd members and one apiserver as separate processes with mutual TLS.

A measurement can add other daemons. The targets were measured with the same parts. There are no network
namespaces, so they do not influence the figures.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bench.harness.processes import cpu_seconds, pss
from etcdlite.client.endpoints import Endpoint, read_credentials
from etcdlite.pb import rpc_pb2 as rpc
from kubeclient.rest import ConnectionFailed, RestClient
from pki.layout import ClusterNames, Inventory, generate
from tests.support.ports import free_port

ROOT = Path(__file__).resolve().parents[2]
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
    profile when they exit (`bench.harness.sampled`). For the packages in `real`, the real program runs.
    """

    directory: Path
    inventory: Inventory
    port: int
    sampled: frozenset[str] = frozenset()
    tree: Path = ROOT  # the source of the daemons
    python: str = sys.executable
    real: frozenset[str] = frozenset()
    processes: dict[str, subprocess.Popen[bytes]] = field(default_factory=dict)
    restarts: int = 0
    _started: dict[str, tuple[str, dict[str, str]]] = field(default_factory=dict)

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
        return self._started[name][1][flag]

    def profile(self, name: str) -> Path:
        return self.directory / f"{name}.profile"

    def start(self, name: str, package: str, flags: dict[str, str]) -> subprocess.Popen[bytes]:
        """Start a daemon. Its log is a file in the directory, with its name."""
        run = (
            ["bench.harness.sampled", str(self.profile(name)), package] if name in self.sampled else [package]
        )
        program = [REAL[package]] if package in self.real else [self.python, "-m", *run]
        argv = [*program, *(f"--{flag}={value}" for flag, value in flags.items())]
        with (self.directory / f"{name}.log").open("ab") as log:
            # In a session of its own, so that the terminal's Ctrl-C does not reach it before `stop` does.
            process = subprocess.Popen(argv, cwd=self.tree, stdout=log, stderr=log, start_new_session=True)
        self.processes[name] = process
        self._started[name] = package, flags
        return process

    def revive(self, names: Iterable[str]) -> None:
        """Restart daemons that have exited, like a supervisor. A leader that loses its lease exits."""
        for name in list(names):
            self.restarts += 1
            self.start(name, *self._started[name])

    def stop(self, *names: str) -> None:
        for name in names:
            process = self.processes.pop(name)
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
            try:
                process.wait(30)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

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
                "root-ca-file": str(self.pki("ca.pem")),
                "service-account-private-key-file": str(self.pki("service-account-key.pem")),
                "cluster-signing-cert-file": str(self.pki("ca.pem")),
                "cluster-signing-key-file": str(self.pki("ca-key.pem")),
                **_dashed(flags),
            },
        )

    async def lead_from(self, member: int) -> None:
        """Make this etcd member the leader. Raises RpcError."""
        tls = read_credentials(
            *(self.flag("apiserver", f"etcd-{name}file") for name in ("ca", "cert", "key"))
        )
        members = [Endpoint(url, tls) for url in self.flag("apiserver", "etcd-servers").split(",")]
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
        return (self.directory / f"{name}.log").read_text(errors="replace")[-2000:]

    def died(self) -> list[str]:
        return [name for name, process in self.processes.items() if process.poll() is not None]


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


def _start_etcd(plane: Plane, flags: Mapping[str, str]) -> list[str]:
    clients = [f"https://127.0.0.1:{free_port()}" for _ in range(MEMBERS)]
    peers = [f"https://127.0.0.1:{free_port()}" for _ in range(MEMBERS)]
    for number in range(MEMBERS):
        own = plane.pki(f"member-{number}")
        authority = str(plane.pki("etcd-ca.pem"))
        plane.start(
            f"etcdlite-{number}",
            "etcdlite",
            {
                "name": f"member-{number}",
                "data-dir": str(plane.directory / f"etcd-{number}"),
                "listen-client-urls": clients[number],
                "advertise-client-urls": clients[number],
                "listen-peer-urls": peers[number],
                "initial-advertise-peer-urls": peers[number],
                "initial-cluster": ",".join(f"member-{each}={url}" for each, url in enumerate(peers)),
                "cert-file": str(own / "etcd-server.pem"),
                "key-file": str(own / "etcd-server-key.pem"),
                "trusted-ca-file": authority,
                "client-cert-auth": "true",
                "peer-cert-file": str(own / "etcd-peer.pem"),
                "peer-key-file": str(own / "etcd-peer-key.pem"),
                "peer-trusted-ca-file": authority,
                "peer-client-cert-auth": "true",
                **flags,
            },
        )
    return clients


def _start_apiserver(plane: Plane, members: Sequence[str], flags: Mapping[str, str]) -> None:
    plane.start(
        "apiserver",
        "apiserver",
        {
            "advertise-address": "127.0.0.1",
            "allow-privileged": "true",
            "bind-address": "127.0.0.1",
            "secure-port": str(plane.port),
            "authorization-mode": "Node,RBAC",
            "enable-admission-plugins": "NamespaceLifecycle,ServiceAccount,NodeRestriction",
            "client-ca-file": str(plane.pki("ca.pem")),
            "etcd-servers": ",".join(members),
            "etcd-cafile": str(plane.pki("etcd-ca.pem")),
            "etcd-certfile": str(plane.pki("apiserver-etcd-client.pem")),
            "etcd-keyfile": str(plane.pki("apiserver-etcd-client-key.pem")),
            "encryption-provider-config": str(plane.pki("encryption-config.yaml")),
            "kubelet-client-certificate": str(plane.pki("apiserver-kubelet-client.pem")),
            "kubelet-client-key": str(plane.pki("apiserver-kubelet-client-key.pem")),
            "kubelet-preferred-address-types": "InternalIP",
            "service-account-issuer": "https://kubernetes.default.svc.cluster.local",
            "service-account-key-file": str(plane.pki("service-account.pem")),
            "service-account-signing-key-file": str(plane.pki("service-account-key.pem")),
            "service-cluster-ip-range": "10.32.0.0/24",
            "tls-cert-file": str(plane.pki("apiserver.pem")),
            "tls-private-key-file": str(plane.pki("apiserver-key.pem")),
            **flags,
        },
    )


async def _ready(plane: Plane) -> None:
    deadline, last = time.monotonic() + START_SECONDS, "no response"
    async with RestClient.from_kubeconfig(plane.admin) as client:
        while time.monotonic() < deadline:
            if died := plane.died():
                last = "\n".join(plane.last_words(name) for name in died)
                raise RuntimeError(f"{', '.join(died)} exited before the apiserver was ready:\n{last}")
            try:
                response = await client.raw("GET", "/readyz")
            except ConnectionFailed as error:
                last = str(error)
            else:
                if response.status == 200:
                    return
                last = response.content.decode()
            await asyncio.sleep(0.1)
    raise TimeoutError(f"the apiserver is not ready within {START_SECONDS:g} s: {last}")


@contextlib.contextmanager
def running(
    sampled: Iterable[str] = (),
    tree: Path = ROOT,
    apiserver: Mapping[str, str] | None = None,
    python: str = sys.executable,
    real: Iterable[str] = (),
    etcd: Mapping[str, str] | None = None,
) -> Iterator[Plane]:
    """A plane with etcd and an apiserver that is ready. All its processes stop with the context.

    `apiserver` and `etcd` are additional flags of those daemons.
    """
    with tempfile.TemporaryDirectory(prefix="hardway-bench-") as folder:
        directory, port = Path(folder), free_port()
        inventory = generate(directory, _names(port))
        plane = Plane(directory, inventory, port, frozenset(sampled), tree, python, frozenset(real))
        try:
            _start_apiserver(plane, _start_etcd(plane, etcd or {}), apiserver or {})
            asyncio.run(_ready(plane))
            yield plane
        finally:
            plane.stop(*reversed(plane.processes))
