"""One apiserver on the real etcd for the tests of all clients, and a shared CustomResourceDefinition."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.apiserver.devserver import Running, running
from tests.support.needs import require

Kubectl = Callable[..., str]

WIDGETS: dict[str, Any] = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.clients.example.com"},
    "spec": {
        "group": "clients.example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget", "shortNames": ["wg"], "categories": ["all"]},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "subresources": {
                    "status": {},
                    "scale": {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"},
                },
                "additionalPrinterColumns": [{"name": "Size", "type": "integer", "jsonPath": ".spec.size"}],
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "description": "A widget of the tests.",
                        "properties": {
                            "spec": {
                                "type": "object",
                                "properties": {
                                    "size": {
                                        "type": "integer",
                                        "maximum": 10,
                                        "description": "How large it is.",
                                    },
                                    "color": {"type": "string", "default": "red"},
                                    "replicas": {"type": "integer"},
                                },
                            },
                            "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
                        },
                    }
                },
            }
        ],
    },
}


@pytest.fixture(scope="package")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    require("etcd", "kubectl")
    with running(tmp_path_factory.mktemp("clients")) as started:
        yield started


@pytest.fixture(scope="package")
def kubectl(server: Running) -> Kubectl:
    def call(*arguments: str, stdin: str = "", fails: bool = False) -> str:
        command = [
            "kubectl",
            f"--kubeconfig={server.admin}",
            f"--cache-dir={server.directory / 'cache'}",
            *arguments,
        ]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=60, check=False)
        assert (done.returncode != 0) is fails, f"{arguments}: {done.stdout} {done.stderr}"
        return done.stderr if fails else done.stdout

    return call


@pytest.fixture(scope="package")
def widgets(kubectl: Kubectl) -> str:
    """Create the CRD and wait until it is established. Returns its group and version."""
    kubectl("apply", "-f", "-", stdin=json.dumps(WIDGETS))
    kubectl("wait", "--for=condition=Established", "crd/widgets.clients.example.com", "--timeout=10s")
    return "clients.example.com/v1"
