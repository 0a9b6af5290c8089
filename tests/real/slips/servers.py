"""Starts an API server with five configuration files, and finds out by requests what they protect."""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from componentbase import tlsutil
from pki.selfsigned import ensure_pair
from tests.etcdlite.server import members
from tests.real.slips import files
from tests.support.launcher import Daemon, Exited
from tests.support.ports import free_port

START_SECONDS = 120
SECRETS = "/api/v1/namespaces/default/secrets"
CONTAINER = {"name": "c", "image": "i", "securityContext": {"privileged": True}}
PRIVILEGED_POD = {"metadata": {"name": "p"}, "spec": {"containers": [CONTAINER]}}


@dataclass(frozen=True)
class Server:
    command: Sequence[str]
    folder: Path
    etcd: str

    def observe(self, texts: Mapping[str, str]) -> dict[str, Any]:
        """The protections with these files, or the server's "refusal". The other files are correct."""
        port, log, audit_log = free_port(), self.folder / "log", self.folder / "audit.log"
        audit_log.unlink(missing_ok=True)
        command = [
            *self.command,
            *self._flags(texts),
            f"--secure-port={port}",
            f"--audit-log-path={audit_log}",
        ]
        tls = tlsutil.client_context(None, insecure=True)
        log.unlink(missing_ok=True)
        daemon = Daemon(command, log)
        client = httpx.Client(base_url=f"https://127.0.0.1:{port}", verify=tls, trust_env=False, timeout=30)
        with client, daemon.running():
            try:
                daemon.wait_until(lambda: _is_ready(client), START_SECONDS)
            except Exited:
                return {"refusal": log.read_text()[-600:]}
            seen = self._probe(client)
            daemon.stop()  # so that it completes its audit log
        return {**seen, "audit": _audit_levels(audit_log)}

    def _flags(self, texts: Mapping[str, str]) -> Iterator[str]:
        for kind, flag in files.FLAGS.items():
            yield f"{flag}={files.write(self.folder, kind, texts.get(kind, files.FILES[kind]), free_port())}"
        certificate, key = ensure_pair(self.folder / "server", "server", ("127.0.0.1",), ())
        tokens = self.folder / "tokens"
        tokens.write_text("admin,admin,1,system:masters\nann,ann,2\nbob,bob,3\n")
        yield from (
            "--advertise-address=127.0.0.1",
            "--allow-privileged=true",
            "--bind-address=127.0.0.1",
            "--disable-admission-plugins=ServiceAccount",
            "--endpoint-reconciler-type=none",
            f"--etcd-servers={self.etcd}",
            "--service-account-issuer=https://issuer.invalid",
            f"--service-account-key-file={certificate}",
            f"--service-account-signing-key-file={key}",
            "--service-cluster-ip-range=10.32.0.0/24",
            f"--tls-cert-file={certificate}",
            f"--tls-private-key-file={key}",
            f"--token-auth-file={tokens}",
        )

    def _probe(self, client: httpx.Client) -> dict[str, Any]:
        seen: dict[str, Any] = {}

        def send(name: str, user: str, path: str, body: Any = None) -> None:
            headers = {**_as_user(user), "Audit-ID": f"probe {name}"}
            seen[name] = client.request(
                "POST" if body else "GET", path, json=body, headers=headers
            ).status_code

        send("anonymous health", "", "/livez")
        send("anonymous version", "", "/version")
        send("denied by webhook", "ann", "/version")
        send("allowed by RBAC", "bob", "/version")
        send("denied by RBAC", "bob", SECRETS)
        send("privileged", "admin", "/api/v1/namespaces/default/pods?dryRun=All", PRIVILEGED_POD)
        send("exempt", "admin", "/api/v1/namespaces/kube-system/pods?dryRun=All", PRIVILEGED_POD)
        send("secret", "admin", SECRETS, {"metadata": {"name": "s"}})
        query = {"key": base64.b64encode(b"/registry/secrets/default/s").decode()}
        [stored] = client.post(f"{self.etcd}/v3/kv/range", json=query).json()["kvs"]
        seen["encrypted"] = base64.b64decode(stored["value"]).startswith(b"k8s:enc:")
        client.delete(f"{SECRETS}/s", headers=_as_user("admin")).raise_for_status()
        return seen


def _as_user(user: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {user}"} if user else {}


def _is_ready(client: httpx.Client) -> bool:
    paths = ("/readyz", "/api/v1/namespaces/default", "/api/v1/namespaces/kube-system")
    try:
        return all(client.get(path, headers=_as_user("admin")).is_success for path in paths)
    except httpx.TransportError:
        return False


def _audit_levels(log: Path) -> dict[str, str]:
    lines = log.read_text().splitlines() if log.exists() else []
    events = [json.loads(line) for line in lines if '"probe ' in line]
    return {event["auditID"].removeprefix("probe "): event["level"] for event in events}


@contextlib.contextmanager
def with_etcd(command: Sequence[str], folder: Path) -> Iterator[Server]:
    """All starts share one etcd, so that only the first has to create the cluster's objects."""
    with members.serving("etcd", folder / "etcd") as url:
        yield Server(command, folder, url)
