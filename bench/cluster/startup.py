"""The whole cluster: start time, and the restart of an etcd member.

The limit beside it is the start of as many bare interpreters.
"""

from __future__ import annotations

import contextlib
import http.client
import signal
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import yaml

from componentbase import tlsutil
from deploy.access.control import Control
from deploy.hosts.restarts import STABLE
from deploy.plan.state import State
from deploy.system import namespaces
from deploy.topology import TOPOLOGIES, Host, Topology, parse
from deploy.topology.fields import UNITS

API_ADDRESS = "127.0.0.1:26443"
RESTART_TIMEOUT, RESTART_POLL = 10.0, 0.005
IMPORTS = "import fastapi, uvicorn, httpx, grpc, orjson, cryptography.x509"


@dataclass(frozen=True)
class Cluster:
    """A cluster to measure, in a temporary directory."""

    topology: Topology
    state: State
    file: Path

    @property
    def kubeconfig(self) -> Path:
        return self.state.root / "pki" / "admin.kubeconfig"

    def hardway(self, *command: str) -> str:
        """Run the `hardway` command on this cluster. Returns its output."""
        where = ["--topology", str(self.file), "--state", str(self.state.root)]
        argv = [sys.executable, "-m", "hardway", *where, *command]
        return subprocess.run(argv, check=True, capture_output=True, text=True, timeout=600).stdout

    def up(self) -> float:
        """Start the cluster. Returns the seconds that it took."""
        started = time.monotonic()
        print(self.hardway("up"), flush=True)
        return time.monotonic() - started


@contextlib.contextmanager
def temporary(
    controllers: int = 3, workers: int = 3, units: dict[str, object] | None = None
) -> Iterator[Cluster]:
    """A cluster that is not started yet, with changed `units` by host. At the end, all of it is stopped."""
    with tempfile.TemporaryDirectory(prefix="hardway-bench-") as folder:
        document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
        document["name"], document["outside"] = "bench", API_ADDRESS
        counts = {"controller": controllers, "worker": workers, "balancer": 1}
        by_role = {role: [host for host in document["hosts"] if host["role"] == role] for role in counts}
        document["hosts"] = [host for role, count in counts.items() for host in by_role[role][:count]]
        for host in document["hosts"]:
            host["units"] = (units or {}).get(host["name"], {})
        cluster = Cluster(
            parse(document), State("bench", Path(folder) / "state"), Path(folder) / "bench.yaml"
        )
        cluster.file.write_text(yaml.safe_dump(document))
        try:
            yield cluster
        finally:
            cluster.hardway("clean")


def interpreter_seconds(count: int) -> float:
    """Seconds for starting `count` interpreters with the daemons' imports, two at a time for two cores."""
    started = time.monotonic()
    for _ in range(count // 2):
        pair = [subprocess.Popen([sys.executable, "-c", IMPORTS]) for _ in range(2)]
        for process in pair:
            process.wait()
    return time.monotonic() - started


def _reads(cluster: Cluster, host: Host, context: ssl.SSLContext) -> bool:
    """True if the host's etcd member serves a linearizable read over a new connection."""
    with (
        contextlib.suppress(OSError, http.client.HTTPException),
        namespaces.dial(cluster.state.router_netns, host.address, 2379, RESTART_TIMEOUT) as sock,
        contextlib.closing(http.client.HTTPConnection(host.address)) as connection,
    ):
        connection.sock = context.wrap_socket(sock, server_hostname=host.address)
        connection.request("POST", "/v3/kv/range", b'{"key": "AA=="}')
        return connection.getresponse().status == 200
    return False


def restart_seconds(cluster: Cluster, host: Host) -> float:
    """Kill the host's etcd member. Returns the seconds until it responds again. Raises TimeoutError."""
    control = Control(host.name, cluster.state.socket(host.name))
    files = Path(f"/proc/{control.pid()}/root/etc/etcd")
    context = tlsutil.client_context(files / "ca.pem", files / "peer.pem", files / "peer-key.pem")
    started = time.monotonic()
    control.call("signal", unit="etcdlite", signal=signal.SIGKILL)
    while not _reads(cluster, host, context):
        if time.monotonic() > started + RESTART_TIMEOUT:
            raise TimeoutError(f"the etcd member of {host.name} does not respond")
        time.sleep(RESTART_POLL)
    return time.monotonic() - started


def restarts(cluster: Cluster, rounds: int = 2) -> list[float]:
    """Restart each member in turn. None dies so often that its supervisor would wait longer."""
    controllers, found = cluster.topology.by_role("controller"), []
    for host in [*controllers] * rounds:
        found.append(restart_seconds(cluster, host))
        time.sleep(1.1 * STABLE / len(controllers))
    return found


def main() -> None:
    """Print the table."""
    with temporary(controllers=1, workers=1) as cluster:
        small = cluster.up()
    with temporary() as cluster:
        first = cluster.up()
        cluster.hardway("down")
        again = cluster.up()
        time.sleep(STABLE)
        units = sum(len(UNITS[host.role]) for host in cluster.topology.hosts)
        back = restarts(cluster)
    limit = interpreter_seconds(units)
    print(f"{'measure':44} {'value':>12} {'beside':>12}  {'ratio':>6}")
    _row("up, first time", f"{first:.1f} s", f"{limit:.1f} s", limit / first)
    _row("up, after down (state kept)", f"{again:.1f} s", f"{limit:.1f} s", limit / again)
    print(f"  beside: {units} bare interpreters with the daemons' imports, two at a time")
    _row("up of 1 controller and 1 worker, first time", f"{small:.1f} s", "8.0 s", 8.0 / small)
    for what, seconds in (("median", statistics.median(back)), ("slowest", max(back))):
        _row(f"killed etcd member responds again, {what}", f"{seconds:.2f} s", "0.30 s", 0.3 / seconds)


def _row(measure: str, value: str, beside: str, ratio: float) -> None:
    print(f"{measure:44} {value:>12} {beside:>12}  {ratio:6.2f}")
