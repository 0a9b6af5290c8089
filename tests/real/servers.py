"""Starts the real kube-apiserver, or ours, with the same flags. Each gets its own etcd, all on loopback.

A test that uses this has the mark `needs("kube-apiserver")`.
"""

from __future__ import annotations

from contextlib import AbstractContextManager
from pathlib import Path

from tests.apiserver import devserver

_NO_ENDPOINTS = "--endpoint-reconciler-type=none"  # the real one refuses to publish a loopback address


def real(directory: Path, *flags: str) -> AbstractContextManager[devserver.Running]:
    """The real kube-apiserver. Its PKI, kubeconfigs and logs are in the directory."""
    return devserver.running(directory, command=("kube-apiserver", _NO_ENDPOINTS, *flags))


def ours(directory: Path, *flags: str) -> AbstractContextManager[devserver.Running]:
    return devserver.running(directory, command=(*devserver.OURS, _NO_ENDPOINTS, *flags))
