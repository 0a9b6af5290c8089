"""The labs' cluster for a test, on addresses of its own, so that several can run at once."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path

from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, load
from hardway.labs import executor, ownstate, text
from tests.bare.hosts import Hosts
from tests.e2e.cluster import Cluster
from tests.support.ports import free_port

PATIENCE = 2.0  # the pages' deadlines are for a machine that runs nothing else
PASSED = "everything is as it must be"


@contextlib.contextmanager
def unbuilt() -> Iterator[Cluster]:
    """Yield a cluster that has no hosts yet, and finally remove all that the labs have made of it."""
    port = free_port()
    load_balancers = IPv4Address("127.0.0.0") + (port << 8)  # as unique as the port
    # The lab "join" adds a line to this file, so it must keep its layout.
    topology = (
        (TOPOLOGIES / "lab.yaml")
        .read_text()
        .replace(executor.OUTSIDE, f"127.0.0.1:{port}")
        .replace("localRegistry: auto", f"localRegistry: {free_port()}")
        .replace("loadBalancers: auto", f"loadBalancers: {load_balancers}/27")
    )
    with tempfile.TemporaryDirectory(prefix="hardway-labs-") as folder:
        cluster = Cluster(Path(folder, "lab.yaml"), Path(folder, "state"))
        cluster.topology.write_text(topology)
        try:
            yield cluster
        finally:
            clean(cluster)


def clean(cluster: Cluster) -> None:
    """Remove the cluster, and those that the labs "static" and "kubeadm" start beside it."""
    second = Cluster(cluster.state / "pki" / "second.yaml", Path(f"{cluster.state}-second"))
    for each in (second, cluster):
        if each.state.exists():
            each.hardway("clean", "--grace-period=0")
    if (bare := Path(f"{cluster.state}-kubeadm")).exists():
        Hosts(State("kubeadm", bare)).must("clean")


@contextlib.contextmanager
def terminal(cluster: Cluster) -> Iterator[executor.Terminal]:
    """Yield the terminal of a reader who has entered the labs."""
    state = State("lab", cluster.state)
    opened = executor.Terminal(cluster.topology, load(cluster.topology), state, patience=PATIENCE)
    with contextlib.closing(opened):
        opened.type(text.WORKSTATION, ownstate.ENTER)
        yield opened
