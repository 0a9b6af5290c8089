"""etcd and one apiserver on loopback, for trying daemons and clients by hand and in tests.

    python -m tests.apiserver.devserver --port 6443 --dir /tmp/dev

starts the real etcd (package etcd-server), makes a PKI in the directory, starts `python -m apiserver` and
prints the paths of its kubeconfigs. Ctrl-C stops both. The state and the logs stay in the directory.
"""

from __future__ import annotations

import argparse
import contextlib
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import httpx

from componentbase import tlsutil
from pki.layout import ClusterNames, Inventory, generate
from tests.support import commandlines
from tests.support.launcher import START_SECONDS, Daemon
from tests.support.ports import free_port

OURS = (sys.executable, "-m", "apiserver")


@dataclass(frozen=True)
class Running:
    """The running servers: their addresses, and the files that clients need."""

    port: int
    etcd_port: int
    directory: Path
    inventory: Inventory
    processes: tuple[subprocess.Popen[bytes], ...]

    @property
    def admin(self) -> Path:
        return self.inventory.admin_kubeconfig


def names(port: int, node: str) -> ClusterNames:
    server = f"https://127.0.0.1:{port}"
    return ClusterNames(
        name="dev",
        controllers={"controller-0": "127.0.0.1"},
        workers={node: "127.0.0.1"},
        service_ip="10.32.0.1",
        server=server,
        outside_server=server,
    )


def _etcd(directory: Path, pki: Path, url: str, store: str) -> Daemon:
    program = ["etcd", "--log-level=error"] if store == "etcd" else commandlines.ours("etcdlite")
    own = pki / "controller-0"
    flags = commandlines.etcd("dev", directory / store, url, {"dev": f"http://127.0.0.1:{free_port()}"})
    flags |= commandlines.etcd_tls(own / "etcd-server.pem", own / "etcd-server-key.pem", pki / "etcd-ca.pem")
    return Daemon([*program, *commandlines.arguments(flags)], directory / "etcd.log")


def apiserver_flags(inventory: Inventory, etcd_port: int, port: int) -> list[str]:
    pki = inventory.directory
    flags = commandlines.apiserver(pki, port, [f"https://127.0.0.1:{etcd_port}"])
    flags["kubelet-certificate-authority"] = pki / "ca.pem"
    flags["requestheader-client-ca-file"] = pki / "front-proxy-ca.pem"
    return commandlines.arguments(flags)


def wait_ready(apiserver: Daemon, port: int, inventory: Inventory, seconds: float) -> None:
    """Wait until /readyz returns ok. Raises what `Daemon.wait_until` raises."""
    context = tlsutil.client_context(inventory.path("ca.pem"))
    with httpx.Client(verify=context, trust_env=False, timeout=2) as client:

        def is_ready() -> bool:
            try:
                return client.get(f"https://127.0.0.1:{port}/readyz").is_success
            except httpx.HTTPError:
                return False

        apiserver.wait_until(is_ready, seconds)


@contextlib.contextmanager
def running(
    directory: Path,
    port: int = 0,
    node: str = "worker-0",
    *,
    store: str = "etcd",
    command: Sequence[str] = OURS,
    overrides: Sequence[str] = (),
) -> Iterator[Running]:
    """Start both, wait until they are ready, and stop them after the block.

    `command` runs the apiserver. The flags in `overrides` come last, so they replace the usual values.
    """
    if store == "etcd" and shutil.which("etcd") is None:
        raise RuntimeError("etcd is not installed (package etcd-server)")
    directory.mkdir(parents=True, exist_ok=True)
    port, etcd_port = port or free_port(), free_port()
    inventory = generate(directory, names(port, node))
    etcd = _etcd(directory, inventory.directory, f"https://127.0.0.1:{etcd_port}", store)
    flags = [*apiserver_flags(inventory, etcd_port, port), *overrides]
    apiserver = Daemon([*command, *flags], directory / "apiserver.log")
    for daemon in (etcd, apiserver):
        daemon.log.unlink(missing_ok=True)
    with etcd.running() as etcd_process, apiserver.running() as apiserver_process:
        wait_ready(apiserver, port, inventory, START_SECONDS)
        yield Running(port, etcd_port, directory, inventory, (etcd_process, apiserver_process))


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--port", type=int, default=0, help="port of the apiserver (default: a free one)")
    parser.add_argument("--dir", type=Path, required=True, help="directory for state, PKI and logs")
    parser.add_argument(
        "--node", default="worker-0", help="name of the node to make a kubelet kubeconfig for"
    )
    parser.add_argument("--store", choices=("etcd", "etcdlite"), default="etcd")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with (
        contextlib.suppress(KeyboardInterrupt),
        running(options.dir, options.port, options.node, store=options.store) as server,
    ):
        pki = server.inventory.directory
        print(f"apiserver  https://127.0.0.1:{server.port}")
        print(f"etcd       https://127.0.0.1:{server.etcd_port}")
        for path in (server.admin, pki / "controller-manager.kubeconfig", pki / "scheduler.kubeconfig"):
            print(f"kubeconfig {path}")
        for path in [*sorted(pki.glob(f"{options.node}/*.kubeconfig")), pki / "kube-proxy.kubeconfig"]:
            print(f"kubeconfig {path}")
        print(f"export KUBECONFIG={server.admin}", flush=True)
        api = server.processes[1]
        api.wait()
    return 0


if __name__ == "__main__":
    sys.exit(main())
