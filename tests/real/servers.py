"""Starts the real kube-apiserver, or ours, with the same flags. Each gets its own etcd, all on loopback.

A test that uses this has the mark `needs("kube-apiserver")`.
"""

from __future__ import annotations

import functools
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path

import httpx
import yaml

from componentbase import tlsutil, version
from tests.apiserver import devserver
from tests.support.needs import version_of

_NO_ENDPOINTS = "--endpoint-reconciler-type=none"  # the real one refuses to publish a loopback address


@functools.cache
def minor() -> int:
    """The minor version of the real kube-apiserver."""
    return version_of("kube-apiserver")[1]


def is_older() -> bool:
    return minor() < version.MINORS[-1]


def real(
    directory: Path, *flags: str, overrides: Sequence[str] = ()
) -> AbstractContextManager[devserver.Running]:
    """The real kube-apiserver. Its PKI, kubeconfigs and logs are in the directory."""
    return devserver.running(
        directory, command=("kube-apiserver", _NO_ENDPOINTS, *flags), overrides=overrides
    )


def ours(
    directory: Path, *flags: str, overrides: Sequence[str] = ()
) -> AbstractContextManager[devserver.Running]:
    return devserver.running(directory, command=(*devserver.OURS, _NO_ENDPOINTS, *flags), overrides=overrides)


def client_of(kubeconfig: Path) -> httpx.Client:
    server = yaml.safe_load(kubeconfig.read_text())["clusters"][0]["cluster"]["server"]
    pki = kubeconfig.parent
    context = tlsutil.client_context(pki / "ca.pem", pki / "admin.pem", pki / "admin-key.pem")
    return httpx.Client(base_url=server, verify=context, trust_env=False, timeout=60)


def etcdctl(server: devserver.Running) -> list[str]:
    """The start of a command line for this server's etcd."""
    pki = server.inventory.directory
    return [
        "etcdctl",
        f"--endpoints=https://127.0.0.1:{server.etcd_port}",
        f"--cacert={pki}/etcd-ca.pem",
        f"--cert={pki}/etcd-client.pem",
        f"--key={pki}/etcd-client-key.pem",
    ]
