"""The router's namespace, with hosts that are only network namespaces."""

import contextlib
import errno
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from deploy.hosts import network
from deploy.system import namespaces
from deploy.topology import TOPOLOGIES, load

pytestmark = [pytest.mark.medium, pytest.mark.needs("root", "ip", "nft")]
TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
POD = str(TOPOLOGY.network.pods[5])
CONNECTIONS = 20  # the kernel by itself would report the missing route to about five of them


def failure_of_connection(pid: int) -> int | None:
    try:
        namespaces.dial(f"/proc/{pid}/ns/net", POD, 8443, 10.0).close()
    except OSError as error:
        return error.errno
    return 0


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[list[int]]:
    """The pids of the first two workers."""
    router, command = tmp_path / "router", ["unshare", "--net", "sh", "-c", "echo ready; read -r _"]
    network.open_router(router, TOPOLOGY.network)
    with contextlib.ExitStack() as stack:
        stack.callback(network.close_router, router)
        pids = []
        for worker in TOPOLOGY.nodes[:2]:
            host = stack.enter_context(
                subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            )
            host.stdout.readline()
            network.connect_host(router, worker, TOPOLOGY.network, host.pid)
            pids.append(host.pid)
        yield pids


def test_every_connection_to_a_pod_without_a_route_fails_without_a_timeout(hosts: list[int]) -> None:
    with ThreadPoolExecutor(CONNECTIONS) as threads:
        failures = list(threads.map(failure_of_connection, [hosts[0]] * CONNECTIONS))
    assert failures == [errno.ENETUNREACH] * CONNECTIONS


@pytest.mark.needs("br_netfilter")  # with it, the router's rules also see the frames that it only bridges
def test_a_route_of_a_host_reaches_a_pod_to_which_the_router_has_none(hosts: list[int]) -> None:
    sender, receiver = (f"/proc/{pid}/ns/net" for pid in hosts)
    network.run(receiver, [f"address add {POD} dev lo"])
    network.run(sender, [f"route add {POD} via {TOPOLOGY.nodes[1].address}"])
    assert failure_of_connection(hosts[0]) == errno.ECONNREFUSED
