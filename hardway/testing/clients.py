"""Configures third-party Kubernetes clients for a test's namespace, importing each package on first use."""

from __future__ import annotations

import contextlib
import importlib
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from hardway.testing.namespace import Namespace
    from hardway.testing.operators.client import Client


def _package(name: str) -> Any:
    try:
        return importlib.import_module(name)
    except ImportError as error:
        if error.name != name.partition(".")[0]:
            raise
        pytest.fail(f"this fixture needs the package {error.name}, which is not installed", pytrace=False)


@contextlib.contextmanager
def kubernetes(namespace: Namespace) -> Iterator[Any]:
    with _package("kubernetes.config").new_client_from_config(str(namespace.kubeconfig)) as client:
        yield client
        client.rest_client.pool_manager.clear()  # the package leaves its connections open


def kubernetes_asyncio(namespace: Namespace) -> Any:
    configuration = _package("kubernetes_asyncio.client").Configuration()
    configuration.host = namespace.url
    configuration.ssl_ca_cert = str(namespace.ca_file)
    configuration.cert_file, configuration.key_file = str(namespace.cert_file), str(namespace.key_file)
    return configuration


def lightkube(namespace: Namespace) -> Any:
    package = _package("lightkube")
    return package.Client(package.KubeConfig.from_file(namespace.kubeconfig), namespace=namespace.name)


def kr8s(namespace: Namespace) -> Any:
    package = _package("kr8s")
    with warnings.catch_warnings():  # kr8s warns about any Kubernetes version newer than it knows
        warnings.filterwarnings("ignore", "Kubernetes version .* is not supported", UserWarning)
        return package.api(kubeconfig=str(namespace.kubeconfig), namespace=namespace.name)


@contextlib.contextmanager
def kopf(namespace: Namespace, test_module: str = "") -> Iterator[Callable[..., Any]]:
    _package("kopf")
    from hardway.testing import kopfs

    def run(*operators: str | Path, client: Client | None = None) -> Any:
        return kopfs.Runner(namespace, [*map(str, operators)], test_module, client)

    with kopfs.forgetting():
        yield run
