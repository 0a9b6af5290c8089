"""`hardway trace`: the path of a packet, found by interpreting the rules that the proxy compiles."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from deploy.hostkinds import access_to
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, parse
from hardway.probes.snapshot import Snapshot
from hardway.trace.packet import PROXY_CONFIG, TraceError, follow, parse_end, proxy_modes
from kubeproxy.family import IPV4, IPV6, IPFamily
from tests.hardway.probes.objects import (
    ADDRESS,
    NEAR,
    NODE_0,
    NODE_1,
    OPEN,
    TOPOLOGY,
    deny,
    endpoints,
    pod,
    world,
)


def steps(source: str, target: str, objects: Snapshot | None = None) -> tuple[list[str], bool]:
    found = follow(world() if objects is None else objects, TOPOLOGY, source, target)
    return [f"{hop.where} {hop.step}" for hop in found.hops], found.arrived


@pytest.mark.parametrize(
    ("target", "expected", "arrived"),
    [
        (
            "svc/near",
            [
                "source pod DNS",
                "pod default/client send",
                "worker-0 rules",
                "worker-0 bridge",
                "pod default/near arrive",
            ],
            True,
        ),
        (
            "far",
            [
                "source pod DNS",
                "pod default/client send",
                "worker-0 rules",
                "worker-0 route",
                "router route",
                "worker-1 bridge",
                "pod default/far arrive",
            ],
            True,
        ),
        (
            "pod/far",
            [
                "pod default/client send",
                "worker-0 route",
                "router route",
                "worker-1 bridge",
                "pod default/far arrive",
            ],
            True,
        ),
        ("svc/empty", ["source pod DNS", "pod default/client send", "worker-0 rules"], False),
        (
            "names",
            [
                "source pod DNS",
                "pod default/client send",
                "worker-0 route",
                "router route",
                "worker-1 bridge",
                "pod default/far arrive",
            ],
            True,
        ),
        ("svc/out", ["source pod DNS", "source pod stop"], False),
        (
            "host/worker-1",
            ["source pod name", "pod default/client send", "worker-0 route", "worker-1 arrive"],
            True,
        ),
        ("192.0.2.1", ["pod default/client send", "worker-0 route", "router route"], False),
        ("10.200.0.77", ["pod default/client send", "worker-0 bridge"], False),
        ("10.200.9.9", ["pod default/client send", "worker-0 route", "router route"], False),
        (
            "controller-0",
            ["source pod name", "pod default/client send", "worker-0 route", "controller-0 arrive"],
            True,
        ),
    ],
)
def test_the_way(target: str, expected: list[str], arrived: bool) -> None:
    assert steps("client", target) == (expected, arrived)


def test_an_overlay_leads_from_node_to_node() -> None:
    overlay = replace(TOPOLOGY, network=replace(TOPOLOGY.network, pod_network="overlay"))
    found = follow(world(), overlay, "client", "pod/far")
    assert [f"{hop.where} {hop.step}" for hop in found.hops] == [
        "pod default/client send",
        "worker-0 route",
        "worker-0 tunnel",
        "worker-1 bridge",
        "pod default/far arrive",
    ]
    assert f"{ADDRESS[NODE_0]} -> {ADDRESS[NODE_1]}:4789" in found.hops[2].detail
    near = follow(world(), overlay, "client", "pod/near")
    assert near.arrived and "tunnel" not in [hop.step for hop in near.hops]


def test_egress_from_the_cluster() -> None:
    found = follow(
        world(), OPEN, "client", "www.example.org:443", resolve={"www.example.org": "192.0.2.1"}.__getitem__
    )
    assert [f"{hop.where} {hop.step}" for hop in found.hops] == [
        "source pod DNS",
        "pod default/client send",
        "worker-0 route",
        "router stack",
        "machine leave",
    ]
    assert found.arrived


def test_closed_egress_is_named() -> None:
    metadata = follow(world(), OPEN, "client", "169.254.10.1")
    assert not metadata.arrived
    assert metadata.hops[-1].detail == "refused: link-local, not in network.outsideAllow"
    allowed = replace(OPEN, network=replace(OPEN.network, outside_allow=("linkLocal",)))
    assert follow(world(), allowed, "client", "169.254.10.1").arrived
    assert "network.outside: none" in follow(world(), TOPOLOGY, "client", "192.0.2.1").hops[-1].detail


def test_a_policy_holds_for_addresses_outside() -> None:
    """An `ipBlock` with an exception for 192.0.2.0/24."""
    block = {"cidr": "0.0.0.0/0", "except": ["192.0.2.0/24"]}
    egress = {
        "metadata": {"namespace": "default", "name": "out", "uid": "out"},
        "spec": {"podSelector": {}, "policyTypes": ["Egress"], "egress": [{"to": [{"ipBlock": block}]}]},
    }
    assert not follow(world((egress,)), OPEN, "client", "192.0.2.1").arrived
    assert follow(world((egress,)), OPEN, "client", "198.51.100.1").arrived


def test_a_node_port_of_another_node_is_translated_there() -> None:
    found = follow(world(), TOPOLOGY, "client", "host/worker-1:30080")
    assert found.arrived
    (rules,) = (hop for hop in found.hops if hop.step == "rules")
    assert rules.where == NODE_1
    assert f"{ADDRESS[NODE_1]}:30080 becomes 10.200.1.4:8080" in rules.detail
    assert "external-" in rules.detail


def test_what_each_hop_says() -> None:
    text = str(follow(world(), TOPOLOGY, "client", "far"))
    for part in (
        f"far.default.svc.cluster.local at {TOPOLOGY.network.cluster_dns}: 10.32.0.21",
        "10.32.0.21:80 becomes 10.200.1.4:8080 (services > pick-tcp-1)",
        f"10.200.1.0/24 via {ADDRESS[NODE_1]} (worker-1)",
        "10.200.1.4:8080 from 10.200.0.2",
    ):
        assert part in text
    assert text.endswith("\narrives")


def test_a_policy_of_the_target_drops_on_its_node() -> None:
    found = follow(world((deny("far"),)), TOPOLOGY, "client", "far")
    assert not found.arrived
    assert (found.hops[-1].where, found.hops[-1].step) == (NODE_1, "policy")


def test_a_policy_that_allows_is_named() -> None:
    allowing = deny("near", ingress=[{"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}])
    found = follow(world((allowing,)), TOPOLOGY, "client", "near")
    assert found.arrived
    assert any(hop.step == "policy" and "default/for-near" in hop.detail for hop in found.hops)


def test_a_pod_behind_a_service_can_be_the_source() -> None:
    ways, arrived = steps("svc/far", "pod/near")
    assert ways[0] == "pod default/far send"
    assert arrived


@pytest.mark.parametrize(
    ("source", "target", "named"),
    [
        ("nobody", "near", "default/nobody"),
        ("client", "pod/nobody", "no pod default/nobody"),
        ("client", "nowhere", "nowhere"),
        ("client", "svc/a/b/c", "does not have the form"),
        ("client", "host/worker-1:http", "'http'"),
    ],
)
def test_ends_that_do_not_exist_are_named(source: str, target: str, named: str) -> None:
    with pytest.raises(TraceError, match=named):
        follow(world(), TOPOLOGY, source, target)


def test_a_pod_without_an_address_cannot_send() -> None:
    waiting = pod("waiting", "", NODE_0)
    with pytest.raises(TraceError, match="no address yet"):
        follow(world(pods=(waiting,)), TOPOLOGY, "waiting", "near")


def test_ends_as_they_are_written() -> None:
    assert parse_end("pod/shop/web:http")[:4] == ("pod", "shop", "web", "http")
    assert parse_end("shop/web")[:4] == ("", "shop", "web", "")
    assert parse_end("host/worker-0:22")[:4] == ("host", "default", "worker-0", "22")


RELAYED = replace(TOPOLOGY, network=replace(TOPOLOGY.network, proxy_mode="userspace"))


@pytest.mark.parametrize("target", ["svc/near", "svc/empty", "host/worker-0:30080"])
def test_a_node_that_relays_has_no_rules_to_follow_and_says_so(target: str) -> None:
    with pytest.raises(TraceError, match=r"worker-0 relays .* \(its proxy's mode: userspace\)"):
        follow(world(), RELAYED, "client", target)


def test_a_pod_is_reached_past_the_relays_and_past_policies() -> None:
    found = follow(world((deny("far"),)), RELAYED, "client", "pod/far")
    assert found.arrived
    said = [hop.detail for hop in found.hops if hop.step == "policy"]
    assert said == ["not enforced: no packet filter (its proxy's mode: userspace)"]
    assert follow(world(), RELAYED, "client", "host/worker-0:22").arrived


def test_a_node_is_traced_in_the_mode_of_its_own_proxy() -> None:
    only_far = {NODE_1: "userspace"}
    assert follow(world(), TOPOLOGY, "client", "svc/near", only_far).arrived
    with pytest.raises(TraceError, match="worker-1 relays"):
        follow(world(pods=(pod("client", "10.200.1.2", NODE_1), NEAR)), TOPOLOGY, "client", "near", only_far)
    assert follow(world(), RELAYED, "client", "svc/near", {NODE_0: "nftables"}).arrived
    ruled = follow(world(), RELAYED, "client", "svc/far", {NODE_0: "iptables", NODE_1: "iptables"})
    assert ruled.arrived
    [changed] = [hop.detail for hop in ruled.hops if hop.step == "rules"]
    assert changed.startswith("10.32.0.21:80 becomes 10.200.1.4:8080 (nat/KUBE-SVC-")


def test_modes_are_read_from_the_hosts(tmp_path: Path) -> None:
    state = State("lab", tmp_path)
    for name, text in ((NODE_0, "mode: userspace"), (NODE_1, "mode: [")):
        file = state.host(name) / PROXY_CONFIG[1:]
        file.parent.mkdir(parents=True)
        file.write_text(text)
    assert proxy_modes([access_to(TOPOLOGY, state, node) for node in TOPOLOGY.nodes]) == {NODE_0: "userspace"}


@pytest.mark.parametrize(("mode", "ends_at"), [("nftables", NODE_0), ("iptables", "router")])
def test_only_nftables_drops_a_cluster_ip_that_no_service_has(mode: str, ends_at: str) -> None:
    objects = replace(world(), service_cidrs=[{"spec": {"cidrs": ["10.32.0.0/24", "fd00::/108"]}}])
    found = follow(objects, TOPOLOGY, "client", "10.32.0.99", {NODE_0: mode})
    assert found.hops[-1].where == ends_at


@pytest.mark.parametrize("name", ["near", "far"])
def test_the_zone_of_the_node_chooses_among_hinted_endpoints(name: str) -> None:
    both = endpoints("near", ("10.200.0.3", NODE_0), ("10.200.1.4", NODE_1))
    for endpoint, zone in zip(both["endpoints"], ("near", "far"), strict=True):
        endpoint["hints"] = {"forZones": [{"name": zone}]}
    objects = replace(world(), endpoint_slices=[both])
    objects.nodes[0]["metadata"]["labels"] = {"topology.kubernetes.io/zone": name}
    hops, _ = steps("client", "svc/near", objects)
    assert hops[-1] == f"pod default/{name} arrive"


def dual_stack_world() -> Snapshot:
    objects = world(pods=(pod("client", "10.200.0.2", NODE_0), pod("far", "10.200.1.4", NODE_1)))
    for number, (one_node, one_pod) in enumerate(zip(objects.nodes, objects.pods, strict=True)):
        one_node["spec"]["podCIDRs"] = [one_node["spec"]["podCIDR"], f"fd00:10:200:{number + 1}::/64"]
        one_pod["status"]["podIPs"] = [
            {"ip": one_pod["status"]["podIP"]},
            {"ip": f"fd00:10:200:{number + 1}::9"},
        ]
    objects.services[1]["spec"]["clusterIPs"] = ["10.32.0.21", "fd00:10:32::21"]
    objects.endpoint_slices.append(endpoints("far", ("fd00:10:200:2::9", NODE_1)) | {"addressType": "IPv6"})
    return objects


@pytest.mark.parametrize("mode", ["nftables", "iptables"])
@pytest.mark.parametrize(("target", "family"), [("svc/far", IPV6), ("[fd00:10:32::21]:80", IPV4)])
def test_a_trace_follows_ipv6(mode: str, target: str, family: IPFamily) -> None:
    document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
    document["network"] |= {"ipFamily": "dual", "proxyMode": mode}
    found = follow(dual_stack_world(), parse(document), "client", target, family=family)
    assert found.arrived
    assert "[fd00:10:32::21]:80 becomes [fd00:10:200:2::9]:8080" in str(found)
    assert "fd00:10:200:2::/64 via fd00:10:240::21" in str(found)
    with pytest.raises(TraceError, match="has no IPv6"):
        follow(dual_stack_world(), TOPOLOGY, "client", target, family=family)
