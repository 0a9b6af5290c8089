"""The tunnels between nodes: their tables, and the agent that follows the Nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from pathlib import Path
from random import Random
from typing import Any

import pytest

from apimachinery.objects import Object
from kubeclient.resources import NODES
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from kubeproxy.overlay import app
from kubeproxy.overlay.app import Controller
from kubeproxy.overlay.device import Device, DeviceError
from kubeproxy.overlay.plan import Tables, changes, compute_tables, hardware_address
from tests.kubeproxy.nodes import node
from tests.support.fakeapi.api import FakeApi

OWN = "10.240.0.20"
PEER, PEER_HARDWARE = "10.240.0.21", "02:00:0a:f0:00:15"


def applied(tables: Tables, forwarding: list[str], lines: list[str]) -> Tables:
    """The kernel's entries after these commands. An entry that is deleted must exist."""
    found = {name: dict(getattr(tables, name)) for name in ("routes", "neighbours", "forwarding")}
    kinds = {"route": "routes", "neighbour": "neighbours", "fdb": "forwarding"}
    values = {"route": "via", "neighbour": "lladdr", "fdb": "dst"}
    for words in map(str.split, [*forwarding, *lines]):
        kind, verb, key = words[:3]
        if verb == "delete":
            del found[kinds[kind]][key]
        else:
            found[kinds[kind]][key] = words[words.index(values[kind]) + 1]
    return Tables(**found)


def test_one_peer_is_one_entry_in_each_table() -> None:
    nodes = [node("a", OWN, "10.200.0.0/24"), node("b", PEER, "10.200.1.0/24")]
    wanted = compute_tables(nodes, OWN, Tables())
    assert wanted == Tables({"10.200.1.0/24": PEER}, {PEER: PEER_HARDWARE}, {PEER_HARDWARE: PEER})
    assert changes(Tables(), wanted, OWN) == (
        [f"fdb replace {PEER_HARDWARE} dev vxlan0 dst {PEER} self permanent"],
        [
            f"neighbour replace {PEER} lladdr {PEER_HARDWARE} dev vxlan0 nud permanent",
            f"route replace 10.200.1.0/24 via {PEER} dev vxlan0 onlink src {OWN} proto 203",
        ],
    )
    assert changes(wanted, wanted, OWN) == ([], [])


@pytest.mark.parametrize(
    ("peer", "routes"),
    [
        (node("b", PEER), {}),
        (node("b", "", "10.200.1.0/24"), {"10.200.1.0/24": PEER}),  # as known from before
        (node("b", "", "10.200.2.0/24"), {}),
        (node("b", "fd00::1", "fd01::/64"), {}),
        (node("b", "10.240.0.9", "fd01::/64", "10.200.1.0/24"), {"10.200.1.0/24": "10.240.0.9"}),
        ({"metadata": {"name": "b"}, "spec": {"podCIDR": "10.200.1.0/24"}}, {"10.200.1.0/24": PEER}),
        ({"metadata": {"name": "b"}}, {}),
    ],
)
def test_nodes_without_an_address_or_a_range(peer: Object, routes: dict[str, str]) -> None:
    present = Tables({"10.200.1.0/24": PEER}, {PEER: PEER_HARDWARE}, {PEER_HARDWARE: PEER})
    assert compute_tables([peer], OWN, present).routes == routes


@pytest.mark.parametrize("seed", range(50))
def test_the_commands_turn_any_tables_into_the_wanted_ones(seed: int) -> None:
    random = Random(seed)
    present = Tables()
    for _ in range(5):
        ranges = random.sample([f"10.200.{number}.0/24" for number in range(8)], random.randint(0, 8))
        nodes = [node(each, f"10.240.0.{random.randint(20, 26)}", each) for each in ranges]
        wanted = compute_tables(nodes, OWN, present)
        present = applied(present, *changes(present, wanted, OWN))
        assert present == wanted
        assert set(present.neighbours) == set(present.routes.values())


def test_hardware_addresses_are_unicast_and_locally_administered() -> None:
    assert hardware_address("255.255.255.255") == "02:00:ff:ff:ff:ff"


class Kernel(Device):
    """A device in memory, which refuses the first commands."""

    def __init__(self, refusals: int = 0) -> None:
        super().__init__(OWN)
        self.held, self.refusals, self.changed = Tables(), refusals, asyncio.Event()

    async def ensure(self) -> bool:
        return False

    async def tables(self) -> Tables:
        return self.held

    async def close_to_pods(self, ends: Collection[str]) -> None:
        raise DeviceError("no nftables here")

    async def change(self, present: Tables, wanted: Tables) -> None:
        if self.refusals:
            self.refusals -= 1
            raise DeviceError("refused")
        self.held = wanted
        self.changed.set()

    async def until(self, *ranges: str) -> None:
        """Wait until there are routes to these ranges, and no others."""
        while set(self.held.routes) != set(ranges):
            self.changed.clear()
            await asyncio.wait_for(self.changed.wait(), 60)


@pytest.mark.parametrize("refusals", [0, 1])
def test_nodes_come_and_go(refusals: int, caplog: pytest.LogCaptureFixture) -> None:
    """Also without nftables. That is reported once."""

    async def scenario() -> None:
        api, kernel = FakeApi(), Kernel(refusals)
        api.put(NODES, node("a", OWN, "10.200.0.0/24"))
        api.put(NODES, node("b", PEER, "10.200.1.0/24"))
        async with RestClient(Target("http://api"), transport=api) as client, asyncio.TaskGroup() as group:
            keeping = group.create_task(Controller(client, kernel).run())
            await kernel.until("10.200.1.0/24")
            api.put(NODES, node("c", "10.240.0.22"))
            api.put(NODES, node("c", "10.240.0.22", "10.200.2.0/24"))
            await kernel.until("10.200.1.0/24", "10.200.2.0/24")
            api.drop(NODES, "b")
            await kernel.until("10.200.2.0/24")
            keeping.cancel()

    asyncio.run(scenario())
    assert caplog.text.count("pods can send into the tunnels") == 1


def test_the_cni_configuration_gets_the_range_of_its_node(tmp_path: Path) -> None:
    (template := tmp_path / "10-pods.conf").write_text('{"subnet": "$POD_CIDR"}')

    async def scenario() -> None:
        api, kernel = FakeApi(), Kernel(0)
        api.put(NODES, node("a", OWN, "10.200.0.0/24"))
        api.put(NODES, node("b", PEER, "10.200.1.0/24"))
        async with RestClient(Target("http://api"), transport=api) as client, asyncio.TaskGroup() as group:
            controller = Controller(client, kernel, cni=app.CniConfig(template, tmp_path / "net.d"))
            with pytest.raises(OSError, match="--pod-network-cidr"):
                await controller.sync()
            keeping = group.create_task(controller.run())
            await kernel.until("10.200.1.0/24")
            await controller.sync()
            keeping.cancel()

    asyncio.run(scenario())
    assert (tmp_path / "net.d/10-pods.conf").read_text() == '{"subnet": "10.200.0.0/24"}'


@pytest.mark.parametrize(
    ("flags", "logged"),
    [
        (["--kubeconfig=x"], "--node-ip must be an IPv4 address, not ''"),
        (["--kubeconfig=x", "--node-ip=fd00::1"], "--node-ip must be an IPv4 address, not 'fd00::1'"),
        ([f"--node-ip={OWN}"], "--kubeconfig is required"),
    ],
)
def test_unusable_flags_are_named(
    flags: list[str], logged: str, capsys: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    assert app.main(flags) == 2
    assert logged in capsys.readouterr().err


def test_a_tunnel_ends_at_the_first_internal_address_of_ipv4() -> None:
    peer = node("b", "", "10.200.1.0/24")
    peer["status"]["addresses"] = [
        {"type": "ExternalIP", "address": "192.0.2.1"},
        {"type": "Hostname", "address": "b"},
        *({"type": "InternalIP", "address": address} for address in ("fd00::1", PEER, "10.240.0.9")),
    ]
    assert compute_tables([peer], OWN, Tables()).routes == {"10.200.1.0/24": PEER}


def test_a_node_with_an_invalid_value_costs_no_other_its_tunnel() -> None:
    bad = [node("a", "a.example.com", "10.200.1.0/24"), node("b", "10.240.0.32", "10.200.2/24")]
    tables = compute_tables([*bad, node("c", "10.240.0.33", "10.200.3.1/24")], OWN, Tables())
    assert tables.routes == {"10.200.3.0/24": "10.240.0.33"}
