"""Mode userspace in the node's network namespace, with requests from pods, the host and a client outside."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from tests.kubeproxy.network import (
    CLIENT_IP,
    NODE_IP,
    POD_ONE,
    POD_TWO,
    SERVICE_IP,
    Network,
    build_network,
)
from tests.kubeproxy.objects import endpoint, service, slice_of

pytestmark = [
    pytest.mark.medium,
    pytest.mark.needs("root"),
]

# Reads what is to be served line by line: a Service and its EndpointSlices.
DRIVER = """
import asyncio, json, sys
from kubeproxy.compiler import Settings
from kubeproxy.model import service_ports
from kubeproxy import addresses
from kubeproxy.userspace import compiler
from kubeproxy.userspace.backend import Userspace

async def main():
    settings = Settings(cluster_cidrs=("10.200.0.0/16",))
    async with Userspace(settings) as backend:
        while line := await asyncio.to_thread(sys.stdin.readline):
            said = json.loads(line)
            ports = service_ports(said["service"], said["slices"], "node") if said["service"] else []
            fragments = [compiler.compile_port(port, settings) for port in ports]
            await backend.program(None, compiler.assemble(fragments, settings))
            print("programmed", flush=True)
    await addresses.remove(addresses.Device())

asyncio.run(main())
"""
ONE, TWO = endpoint(POD_ONE, "node"), endpoint(POD_TWO, "node")
OUTSIDE_IP = "203.0.113.4"


class Relayed(Network):
    """A network whose node runs the back end."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        super().__init__(stack, "userspace")
        self._driver: subprocess.Popen[str] | None = None

    def start(self) -> None:
        command = (*self._enter("node"), sys.executable, "-c", DRIVER)
        self._driver = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        )

    def stop(self) -> None:
        """Stop the back end and remove its traces, as with --cleanup."""
        if self._driver is not None:
            self._driver.communicate(timeout=60)
            assert self._driver.returncode == 0

    def set_service(self, *endpoints: Any, **spec: Any) -> None:
        ports = [
            {"name": "http", "port": 80, "nodePort": 30080, "protocol": "TCP"},
            {"name": "udp", "port": 53, "nodePort": 30053, "protocol": "UDP"},
        ]
        udp = slice_of("web", *endpoints, port_name="udp", protocol="UDP")
        self._send(
            service=service(ip=SERVICE_IP, type="NodePort", ports=ports, **spec),
            slices=[slice_of("web", *endpoints), udp],
        )

    def lead_nowhere(self) -> None:
        self._send(service=None, slices=[])

    def _send(self, **logged: Any) -> None:
        assert self._driver is not None
        assert self._driver.stdin is not None
        assert self._driver.stdout is not None
        self._driver.stdin.write(json.dumps(logged) + "\n")
        assert self._driver.stdout.readline() == "programmed\n"

    def labelled(self) -> set[str]:
        listing = self.inside("node", "ip", "-json", "-4", "address", "show", "dev", "lo")
        (lo,) = json.loads(listing)
        return {each["local"] for each in lo["addr_info"] if each["label"] == "lo:kubeproxy"}


@pytest.fixture(scope="module")
def net() -> Iterator[Relayed]:
    with contextlib.ExitStack() as stack:
        net = Relayed(stack)
        build_network(net)
        # An address that an earlier proxy has added.
        net.inside("node", "ip", "address", "add", "10.32.0.99/32", "dev", "lo", "label", "lo:kubeproxy")
        net.start()
        yield net
        net.stop()
        assert net.labelled() == set()


def test_everybody_reaches_the_service_and_backends_see_the_node(net: Relayed) -> None:
    net.set_service(TWO, externalIPs=[OUTSIDE_IP])
    assert net.labelled() == {SERVICE_IP, OUTSIDE_IP}
    for client in ("one", "two", "node", "client"):
        for address in (SERVICE_IP, OUTSIDE_IP):
            assert net.request(client, address, 80) == ["two 10.200.0.1"], (client, address)
            assert net.request(client, address, 53, "udp") == ["two 10.200.0.1"], (client, address)


def test_node_ports_on_the_nodes_addresses_alone(net: Relayed) -> None:
    net.set_service(ONE)
    for client, address in (("client", NODE_IP), ("two", "10.200.0.1"), ("node", "198.51.100.1")):
        assert net.request(client, address, 30080) == ["one 10.200.0.1"], (client, address)
        assert net.request(client, address, 30053, "udp") == ["one 10.200.0.1"], (client, address)
    assert net.request("node", "127.0.0.1", 30080) == ["ConnectionRefusedError"]
    assert net.request("one", SERVICE_IP, 30080) == ["ConnectionRefusedError"]


def test_without_endpoints_and_on_other_ports_it_refuses(net: Relayed) -> None:
    net.set_service()
    for client in ("one", "node", "client"):
        assert net.request(client, SERVICE_IP, 80) == ["ConnectionRefusedError"], client
        assert net.request(client, SERVICE_IP, 53, "udp") == ["ConnectionRefusedError"], client
    net.set_service(ONE)
    assert net.request("one", SERVICE_IP, 81) == ["ConnectionRefusedError"]


def test_local_policy_turns_away_those_outside_only(net: Relayed) -> None:
    net.set_service(endpoint(POD_TWO, "elsewhere"), externalTrafficPolicy="Local")
    assert net.request("client", NODE_IP, 30080) == ["ConnectionResetError"], CLIENT_IP
    assert net.request("one", NODE_IP, 30080) == ["two 10.200.0.1"]
    assert net.request("node", NODE_IP, 30080) == ["two 10.200.0.1"]
    net.set_service(TWO, externalTrafficPolicy="Local")
    assert net.request("client", NODE_IP, 30080) == ["two 10.200.0.1"]


def test_a_service_that_goes_takes_its_address_along(net: Relayed) -> None:
    net.set_service(ONE)
    assert net.labelled() == {SERVICE_IP}
    net.lead_nowhere()
    assert net.labelled() == set()
