"""Real packets through IPVS, beyond the suite that all modes pass. `make test-guest` has a kernel for it."""

from __future__ import annotations

import pytest

from kubeproxy import nftables, policy
from kubeproxy.config import SCHEDULERS, IpvsOptions
from kubeproxy.ipvs import backend
from tests.kubeproxy import policies
from tests.kubeproxy.network import (
    NODE_IP,
    ONE,
    POD_ONE,
    POD_TWO,
    SERVICE_IP,
    TWO,
    IpvsNetwork,
    compiled,
)

pytestmark = [
    pytest.mark.needs("root", "nft", "ipvs"),
    pytest.mark.slow,
    pytest.mark.parametrize("net", ["ipvs"], indirect=True),
]


@pytest.mark.parametrize("scheduler", SCHEDULERS)
def test_each_scheduler_leaves_an_endpoint_that_is_gone(
    net: IpvsNetwork, scheduler: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(net, "options", IpvsOptions(scheduler))
    net.program(compiled(ONE))
    assert f"{SERVICE_IP}:80 -s {scheduler}" in net.listing()
    assert net.request("client", SERVICE_IP, 80) == ["one 10.200.0.1"]
    net.change(compiled(ONE), compiled(TWO))
    assert net.request("client", SERVICE_IP, 80, count=6) == ["two 10.200.0.1"] * 6
    assert not net.on_node(net.backend.program(net.plan(compiled(TWO)), net.plan(compiled(TWO))))


def test_policies_hold_for_connections_through_a_service(net: IpvsNetwork) -> None:
    net.program(compiled(TWO))
    pods = [
        policy.Pod("shop", "one", POD_ONE, {"app": "front"}, "node"),
        policy.Pod("shop", "two", POD_TWO, {"app": "web"}, "node"),
    ]
    for peer, reply in (("other", "TimeoutError"), ("front", f"two {POD_ONE}")):
        allowing = policies.policy("web", ingress=[{"from": [policies.app(peer)]}])
        rules = policy.compile_policies([allowing], pods, {"shop": {}}, "node", ipvs=True)
        net.inside("node", "nft", "-f", "-", stdin=nftables.full(rules, table=policy.TABLE))
        assert net.request("one", SERVICE_IP, 80) == [reply]
        assert net.request("node", SERVICE_IP, 80) == ["two 10.200.0.1"], "a node always reaches its pods"
    net.inside("node", "nft", "delete", "table", *policy.TABLE.split())


def test_a_host_port_does_not_take_a_service_with_its_number(net: IpvsNetwork) -> None:
    net.program(compiled(TWO))
    rule = f"fib daddr type local tcp dport 80 dnat to {POD_ONE}:8080"
    table = f"table ip hostport {{\n chain in {{ type nat hook prerouting priority -100; {rule}; }}\n}}\n"
    net.inside("node", "nft", "-f", "-", stdin=table)
    assert [net.request("client", ip, 80)[0].split()[0] for ip in (NODE_IP, SERVICE_IP)] == ["one", "two"]
    net.inside("node", "nft", "delete", "table", "ip", "hostport")


def test_a_new_address_of_the_node_gets_the_node_ports(net: IpvsNetwork) -> None:
    net.program(compiled(TWO))
    net.inside("node", "ip", "address", "add", "10.240.0.21/24", "dev", "lan")
    assert not net.on_node(net.backend.differences({}))
    assert net.request("client", "10.240.0.21", 30080) == ["two 10.200.0.1"]


def test_only_our_servers_are_removed(net: IpvsNetwork) -> None:
    net.program(compiled(TWO))
    foreign = f"-A -t {NODE_IP}:25 -s wlc"
    net.inside("node", "ipvsadm", *foreign.split())
    net.program([])
    assert net.inside("node", "ipvsadm", "--save", "-n").strip() == foreign
    net.program(compiled(TWO))
    net.on_node(backend.remove())
    assert net.inside("node", "ipvsadm", "--save", "-n").strip() == foreign
    assert "kube-ipvs" not in net.inside("node", "ip", "link") + net.inside("node", "nft", "list", "tables")
    assert net.on_node(net.backend.differences({}))
