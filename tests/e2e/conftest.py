"""The cluster of the end-to-end tests, made with the command that users type.

A worker's files share a cluster, in any order. A file that breaks it has `own_cluster`, and gets a new one.
`own_cluster(hosts=...)` gives it only some of the hosts, and those in `real_kubelets` run that program.
Other keywords are fields of its topology.
"""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

import pytest
import yaml

from deploy.topology import TOPOLOGIES
from tests.e2e.cluster import Cluster
from tests.support.needs import require
from tests.support.ports import free_port

DAEMONS = (
    "apiserver",
    "cloudcontroller",
    "controllers",
    "kubelet",
    "kubeproxy",
    "metricsserver",
    "scheduler",
)
DEBUG = {"etcdlite": {"flags": {"log-level": "debug"}}} | {name: {"flags": {"v": 4}} for name in DAEMONS}


@contextlib.contextmanager
def _running(
    hosts: Collection[str], real_kubelets: Collection[str], fields: Mapping[str, object]
) -> Iterator[Cluster]:
    """These hosts of the cluster, or all. Name, state and port are its own, so other clusters can run."""
    with tempfile.TemporaryDirectory(prefix="hardway-e2e-") as folder:
        document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
        document["name"], document["outside"] = "e2e", f"127.0.0.1:{free_port()}"
        # In the cluster, where the clients of these tests are.
        document["network"]["loadBalancers"] = "10.240.1.0/27"
        document["localRegistry"] = free_port()
        document["units"] = DEBUG
        document["hosts"] = [host for host in document["hosts"] if not hosts or host["name"] in hosts]
        for host in document["hosts"]:
            if host["name"] in real_kubelets:
                require("kubelet")
                host["units"] = {"kubelet": {"exec": shutil.which("kubelet")}}
        topology = Path(folder) / "e2e.yaml"
        topology.write_text(yaml.safe_dump({**document, **fields}))
        made = Cluster(topology, Path(folder) / "state")
        try:
            print(made.hardway("up", timeout=300))
            yield made
            logs = made.state.glob("hosts/*/var-log/*.log")
            assert [log for log in logs if b"--- Logging error ---" in log.read_bytes()] == []
        finally:
            made.hardway("clean", timeout=120)


class Clusters:
    """At most one cluster at a time."""

    def __init__(self) -> None:
        self._stack = contextlib.ExitStack()
        self._cluster: Cluster | None = None

    def current(
        self, hosts: Collection[str] = (), real_kubelets: Collection[str] = (), **fields: object
    ) -> Cluster:
        self._cluster = self._cluster or self._stack.enter_context(_running(hosts, real_kubelets, fields))
        return self._cluster

    def close(self) -> None:
        self._cluster = None
        self._stack.close()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Files with a cluster of their own run last, so that the shared one starts only once."""
    items.sort(key=lambda item: item.get_closest_marker("own_cluster") is not None)


@pytest.fixture(scope="session")
def _clusters() -> Iterator[Clusters]:
    with contextlib.closing(Clusters()) as clusters:
        yield clusters


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, _clusters: Clusters) -> Iterator[Cluster]:
    require("containerd")
    if (own := request.node.get_closest_marker("own_cluster")) is None:
        yield _clusters.current()
        return
    _clusters.close()
    with contextlib.closing(_clusters):
        yield _clusters.current(**own.kwargs)
