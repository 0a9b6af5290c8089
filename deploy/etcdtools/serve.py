"""`hardway etcd snapshot serve`: lets kubectl browse the objects in an etcd snapshot.

It runs one etcd member on a private copy of the snapshot, and a read-only API server. Both listen on loopback
and require client certificates, because a snapshot contains Secrets and the machine may have other users. It
does not need root.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from componentbase import portable, tlsutil
from componentbase.ports import Reservation
from deploy import ROOT
from deploy.system import scratch
from etcdlite import defaults
from etcdlite.tools.commands import warn_of_copied_database
from etcdlite.tools.restore import Restore, restore
from kubeclient.blocking import Connection
from pki import layout

LOOPBACK = "127.0.0.1"
NAME = "snapshot"
START_SECONDS = 1800.0  # the API server decodes every object first, and etcd may hold 8 GB
POLL_INTERVAL = 0.2


class Daemon(NamedTuple):
    process: subprocess.Popen[bytes]
    log: Path


def serve(snapshot: Path, encryption: Path | None, *, skip_hash_check: bool) -> None:
    """Serve a temporary copy of a snapshot read-only until interrupted. Raises the errors of `restore`."""
    with contextlib.suppress(KeyboardInterrupt), contextlib.ExitStack() as stack:
        folder = stack.enter_context(scratch.folder(prefix="hardway-snapshot-"))
        revision = _restore_copy(snapshot, folder / "etcd", skip_hash_check)
        if skip_hash_check:
            warn_of_copied_database(snapshot)
        etcd_port, port = (stack.enter_context(contextlib.closing(Reservation())).port for _ in range(2))
        etcd_url = f"https://{LOOPBACK}:{etcd_port}"
        pki = make_pki(folder, port)
        flags = serving_flags(pki, port) | _storage_flags(etcd_url, encryption)
        daemons = [
            stack.enter_context(_running("etcdlite", _etcd_flags(etcd_url), folder)),
            stack.enter_context(_running("apiserver", flags, folder)),
        ]
        _wait_until_ready(daemons, port, pki)
        print(f"Serving revision {revision}, read-only, until Ctrl-C. In another terminal:")
        print(f"export KUBECONFIG={shlex.quote(str(pki.admin_kubeconfig))}", flush=True)
        while True:
            _check_alive(daemons)
            time.sleep(POLL_INTERVAL)


def _restore_copy(snapshot: Path, data_dir: Path, skip_hash_check: bool) -> int:
    wanted = Restore(
        snapshot=snapshot,
        data_dir=data_dir,
        name=defaults.NAME,
        initial_cluster={defaults.NAME: [defaults.PEER_URL]},
        initial_cluster_token=NAME,
        skip_hash_check=skip_hash_check,
    )
    return restore(wanted).revision


def make_pki(folder: Path, port: int) -> layout.Inventory:
    url = f"https://{LOOPBACK}:{port}"
    names = layout.ClusterNames(
        name=NAME,
        controllers={NAME: LOOPBACK},
        workers={},
        service_ip=LOOPBACK,
        server=url,
        outside_server=url,
    )
    return layout.generate(folder, names)


def _etcd_flags(url: str) -> dict[str, str]:
    flags = {
        "data-dir": "etcd",
        "listen-client-urls": url,
        "advertise-client-urls": url,
        "listen-peer-urls": f"https://{LOOPBACK}:0",
        "quota-backend-bytes": "-1",
        "client-cert-auth": "true",
    }
    for prefix in ("", "peer-"):
        flags[f"{prefix}cert-file"] = f"pki/{NAME}/etcd-server.pem"
        flags[f"{prefix}key-file"] = f"pki/{NAME}/etcd-server-key.pem"
        flags[f"{prefix}trusted-ca-file"] = "pki/etcd-ca.pem"
    return flags


def serving_flags(pki: layout.Inventory, port: int) -> dict[str, str]:
    """Return the flags for a read-only API server that accepts only client certificates from this PKI."""
    return {
        "read-only": "true",
        "bind-address": LOOPBACK,
        "advertise-address": LOOPBACK,
        "secure-port": str(port),
        "anonymous-auth": "false",  # the snapshot's roles may grant anonymous users anything
        "authorization-mode": "Node,RBAC",
        "client-ca-file": str(pki.path("ca.pem")),
        "tls-cert-file": str(pki.path("apiserver.pem")),
        "tls-private-key-file": str(pki.path("apiserver-key.pem")),
        "service-account-issuer": "https://kubernetes.default.svc",
        "service-account-key-file": str(pki.path("service-account.pem")),
        "service-account-signing-key-file": str(pki.path("service-account-key.pem")),
    }


def _storage_flags(etcd_url: str, encryption: Path | None) -> dict[str, str]:
    return {
        "etcd-servers": etcd_url,
        "etcd-cafile": "pki/etcd-ca.pem",
        "etcd-certfile": "pki/etcd-client.pem",  # its user is root, in case etcd had authentication enabled
        "etcd-keyfile": "pki/etcd-client-key.pem",
        "encryption-provider-config": str(encryption.absolute()) if encryption else "",
    }


@contextlib.contextmanager
def _running(package: str, flags: Mapping[str, str], folder: Path) -> Iterator[Daemon]:
    log = folder / f"{package}.log"
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
    with log.open("wb") as output:
        process = subprocess.Popen(
            # -P keeps the `pki` folder in the working directory from shadowing the package of that name.
            [sys.executable, "-P", "-m", package, *(f"--{name}={value}" for name, value in flags.items())],
            cwd=folder,
            env={**environment, "PYTHONPATH": str(ROOT)},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            preexec_fn=portable.die_with_parent,
        )
    try:
        yield Daemon(process, log)
    finally:
        process.kill()
        process.wait()


def _check_alive(daemons: Sequence[Daemon]) -> None:
    for daemon in daemons:
        if daemon.process.poll() is not None:
            last_line = daemon.log.read_text(errors="replace").strip().rpartition("\n")[2]
            raise ChildProcessError(f"{daemon.log.stem} has exited: {last_line}")


def _wait_until_ready(daemons: Sequence[Daemon], port: int, pki: layout.Inventory) -> None:
    context = tlsutil.client_context(pki.path("ca.pem"), pki.path("admin.pem"), pki.path("admin-key.pem"))
    connection = Connection(LOOPBACK, port, context, timeout=10, user_agent="hardway")
    with contextlib.closing(connection):
        checks = connection.wait_until_ready(START_SECONDS, POLL_INTERVAL, lambda: _check_alive(daemons))
        _report_unreadable(checks)
        _report_other_prefix(connection)


def _report_other_prefix(connection: Connection) -> None:
    """Warn if the `default` namespace is missing, as in an empty snapshot or one with a different prefix."""
    if connection.request("GET", "/api/v1/namespaces/default").status == 404:
        print(
            "Warning: the snapshot has no cluster data under /registry, so kubectl will show nothing."
            " Another --etcd-prefix, such as OpenShift's /kubernetes.io, is not supported."
        )


def _report_unreadable(checks: str) -> None:
    for line in checks.splitlines():
        if "storage-readable" in line and not line.endswith(" ok"):
            print(f"Warning: {line.partition(': ')[2]}. Encrypted objects need --encryption-provider-config.")
