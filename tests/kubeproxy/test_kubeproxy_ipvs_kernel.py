"""Real packets through IPVS, beyond the suite that all modes pass. `make test-guest` has a kernel for it."""

from __future__ import annotations

import pytest

from kubeproxy import nftables, policy
from kubeproxy.config import SCHEDULERS, IpvsOptions
from kubeproxy.ipvs import backend
from tests.kubeproxy import test_kubeproxy_policy as policies
from tests.kubeproxy.test_kubeproxy_kernel import (
    NODE_IP,
    ONE,
    POD_ONE,
    POD_TWO,
    SERVICE_IP,
    TWO,
    IpvsLab,
    compiled,
    lab,
)

__all__ = ["lab"]
pytestmark = [
    pytest.mark.needs("root", "nft", "ipvs"),
    pytest.mark.slow,
    pytest.mark.parametrize("lab", ["ipvs"], indirect=True),
]


@pytest.mark.parametrize("scheduler", SCHEDULERS)
def test_each_scheduler_leaves_an_endpoint_that_is_gone(
    lab: IpvsLab, scheduler: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lab, "options", IpvsOptions(scheduler))
    lab.program(compiled(ONE))
    assert f"{SERVICE_IP}:80 -s {scheduler}" in lab.listing()
    assert lab.ask("client", SERVICE_IP, 80) == ["one 10.200.0.1"]
    lab.change(compiled(ONE), compiled(TWO))
    assert lab.ask("client", SERVICE_IP, 80, count=6) == ["two 10.200.0.1"] * 6
    assert not lab.on_node(lab.backend.program(lab.plan(compiled(TWO)), lab.plan(compiled(TWO))))


def test_policies_hold_for_connections_through_a_service(lab: IpvsLab) -> None:
    lab.program(compiled(TWO))
    pods = [
        policy.Pod("shop", "one", POD_ONE, {"app": "front"}, "node"),
        policy.Pod("shop", "two", POD_TWO, {"app": "web"}, "node"),
    ]
    for peer, answer in (("other", "TimeoutError"), ("front", f"two {POD_ONE}")):
        allowing = policies.policy("web", ingress=[{"from": [policies.app(peer)]}])
        rules = policy.compile_policies([allowing], pods, {"shop": {}}, "node", ipvs=True)
        lab.inside("node", "nft", "-f", "-", stdin=nftables.full(rules, table=policy.TABLE))
        assert lab.ask("one", SERVICE_IP, 80) == [answer]
        assert lab.ask("node", SERVICE_IP, 80) == ["two 10.200.0.1"], "a node always reaches its pods"
    lab.inside("node", "nft", "delete", "table", *policy.TABLE.split())


def test_a_host_port_does_not_take_a_service_with_its_number(lab: IpvsLab) -> None:
    lab.program(compiled(TWO))
    rule = f"fib daddr type local tcp dport 80 dnat to {POD_ONE}:8080"
    table = f"table ip hostport {{\n chain in {{ type nat hook prerouting priority -100; {rule}; }}\n}}\n"
    lab.inside("node", "nft", "-f", "-", stdin=table)
    assert [lab.ask("client", ip, 80)[0].split()[0] for ip in (NODE_IP, SERVICE_IP)] == ["one", "two"]
    lab.inside("node", "nft", "delete", "table", "ip", "hostport")


def test_a_new_address_of_the_node_gets_the_node_ports(lab: IpvsLab) -> None:
    lab.program(compiled(TWO))
    lab.inside("node", "ip", "address", "add", "10.240.0.21/24", "dev", "lan")
    assert lab.on_node(lab.backend.present())
    assert lab.ask("client", "10.240.0.21", 30080) == ["two 10.200.0.1"]


def test_only_our_servers_are_removed(lab: IpvsLab) -> None:
    lab.program(compiled(TWO))
    foreign = f"-A -t {NODE_IP}:25 -s wlc"
    lab.inside("node", "ipvsadm", *foreign.split())
    lab.program([])
    assert lab.inside("node", "ipvsadm", "--save", "-n").strip() == foreign
    lab.program(compiled(TWO))
    lab.on_node(backend.remove())
    assert lab.inside("node", "ipvsadm", "--save", "-n").strip() == foreign
    assert "kube-ipvs" not in lab.inside("node", "ip", "link") + lab.inside("node", "nft", "list", "tables")
    assert not lab.on_node(lab.backend.present())
