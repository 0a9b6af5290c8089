"""The router's namespace, with one host that is only a network namespace."""

import errno
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from deploy.hosts import network
from deploy.system import namespaces
from deploy.topology import TOPOLOGIES, load

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
CONNECTIONS = 20  # the kernel by itself would report the missing route to about five of them


def failure_of_connection(pid: int) -> int | None:
    try:
        namespaces.dial(f"/proc/{pid}/ns/net", str(TOPOLOGY.network.pods[5]), 8443, 10.0).close()
    except OSError as error:
        return error.errno
    return 0


@pytest.mark.medium
@pytest.mark.needs("root", "ip", "nft")
def test_every_connection_to_a_pod_without_a_route_fails_without_a_timeout(tmp_path: Path) -> None:
    router, command = tmp_path / "router", ["unshare", "--net", "sh", "-c", "echo ready; read -r _"]
    network.open_router(router, TOPOLOGY.network)
    try:
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
            host.stdout.readline()
            network.connect_host(router, TOPOLOGY.by_role("controller")[0], TOPOLOGY.network, host.pid)
            with ThreadPoolExecutor(CONNECTIONS) as threads:
                failures = list(threads.map(failure_of_connection, [host.pid] * CONNECTIONS))
    finally:
        network.close_router(router)
    assert failures == [errno.ENETUNREACH] * CONNECTIONS
