"""How `hardway trace` chooses the ends of a connection, and the last hops on each kind of network."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from deploy.bringup.finding import Finding
from deploy.hosts.inspection import Reply
from hardway.probes.snapshot import Snapshot
from hardway.trace.hops import Answer, Trace, TraceError
from hardway.trace.packet import follow, parse_end, sender_of
from tests.hardway.probes.objects import (
    ADDRESS,
    CLIENT,
    FAR,
    NEAR,
    NODE_0,
    NODE_1,
    OPEN,
    TOPOLOGY,
    changed,
    deny,
    endpoints,
    node,
    pod,
    service,
    world,
)

MACHINES = replace(OPEN, hosts=tuple(replace(host, machine=f"root@{host.address}") for host in OPEN.hosts))
DNS_PORTS = [{"name": "http", "port": 80}, {"name": "dns", "port": 53, "protocol": "UDP"}]


def objects() -> Snapshot:
    """Return a cluster in which a pod and a Service are called `twin`, and have different addresses."""
    joined = changed(
        node("joined", 2),
        status={
            "addresses": [
                {"type": "InternalIP", "address": "10.240.0.99"},
                {"type": "ExternalIP", "address": "192.0.2.9"},
                {"type": "InternalIP", "address": "fd00::9"},
            ]
        },
    )
    return Snapshot(
        nodes=[node(NODE_0, 0), node(NODE_1, 1), joined],
        pods=[
            CLIENT,
            NEAR,
            FAR,
            pod("twin", "10.200.0.9", NODE_0),
            pod(NODE_1, "10.200.0.8", NODE_0),
            pod("bare", "10.200.0.7", NODE_0, containers=[{}]),
        ],
        namespaces=[{"metadata": {"name": "default"}}],
        services=[
            service("twin", "10.32.0.30", ports=DNS_PORTS, clusterIPs=["10.32.0.30"]),
            service("names", "None"),
        ],
        endpoint_slices=[
            endpoints("twin", ("10.200.0.3", NODE_0), ("10.200.1.4", NODE_1)),
            endpoints("names", ("10.200.1.4", NODE_1)),
        ],
        policies=[],
    )


def destination(trace: Trace) -> str:
    assert trace.sent is not None
    return f"{trace.sent.address}:{trace.sent.port}/{trace.sent.protocol}"


@pytest.mark.parametrize("text", ["", "a/b/c", "pod/a/b/c", "pod/", "a//"])
def test_an_end_has_one_or_two_names(text: str) -> None:
    with pytest.raises(TraceError, match="does not have the form"):
        parse_end(text)


@pytest.mark.parametrize(
    ("text", "end"),
    [
        ("pod", ("", "default", "pod", "", True)),
        ("pod/a", ("pod", "default", "a", "", False)),
        ("n/a:1", ("", "n", "a", "1", False)),
        ("[fd00::1]", ("", "default", "fd00::1", "", True)),
    ],
)
def test_a_kind_needs_a_name_after_it(text: str, end: Any) -> None:
    assert parse_end(text) == end


@pytest.mark.parametrize(("source", "name"), [("twin", "twin"), ("svc/twin", "near")])
def test_a_sender_is_a_pod_unless_a_service_is_asked_for(source: str, name: str) -> None:
    assert sender_of(objects(), TOPOLOGY, source)["metadata"]["name"] == name


@pytest.mark.parametrize(
    "sender", [pod("client", "", NODE_0), pod("client", "10.200.0.2", ""), CLIENT | {"status": None}]
)
def test_a_sender_needs_an_address_and_a_node(sender: Any) -> None:
    with pytest.raises(TraceError, match="has no address yet"):
        sender_of(world(pods=(sender,)), TOPOLOGY, "client")


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("twin", "10.32.0.30:80/tcp"),
        ("twin:dns", "10.32.0.30:53/udp"),
        ("twin:53", "10.32.0.30:53/udp"),
        ("twin:81", "10.32.0.30:81/tcp"),
        ("pod/twin", "10.200.0.9:8080/tcp"),
        ("pod/bare", "10.200.0.7:80/tcp"),
        ("names", "10.200.1.4:8080/tcp"),
        (NODE_1, "10.200.0.8:8080/tcp"),
        (f"host/{NODE_1}", f"{ADDRESS[NODE_1]}:80/tcp"),
        ("joined", "10.240.0.99:80/tcp"),
    ],
)
def test_a_name_means_a_service_then_a_pod_then_a_host(target: str, expected: str) -> None:
    assert destination(follow(objects(), TOPOLOGY, "client", target)) == expected


@pytest.mark.parametrize(
    ("target", "asked"),
    [
        ("twin", ["twin"]),
        ("default/twin", ["twin"]),
        ("a.example", ["a.example"]),
        ("svc/twin", []),
        ("far", []),
        ("joined", []),
    ],
)
def test_the_pod_resolves_only_what_a_program_would_resolve(target: str, asked: list[str]) -> None:
    names: list[str] = []
    follow(
        objects(),
        OPEN,
        "client",
        target,
        lookup=lambda _, name: names.append(name),
        resolve=lambda _: "192.0.2.1",
    )
    assert names == asked


@pytest.mark.parametrize(("address", "port"), [("10.32.0.30", 80), ("10.200.1.4", 8080), ("192.0.2.1", 80)])
def test_the_address_from_a_lookup_gets_the_port_of_its_owner(address: str, port: int) -> None:
    answer = Answer(Reply("ok", "10.32.0.10", "a.example", address), None)
    found = follow(objects(), TOPOLOGY, "client", "a.example", lookup=lambda *_: answer)
    assert destination(found) == f"{address}:{port}/tcp"
    assert found.hops[0] == ("source pod", "DNS", f"a.example at 10.32.0.10: {address}")
    assert found.evidence == ["observed: the pod's query for a.example: ok"]


def test_a_failed_lookup_ends_the_trace_with_its_cause() -> None:
    answer = Answer(Reply("timeout", "10.32.0.10", "twin"), Finding("dns", "", "DNS is down", "start it"))
    found = follow(objects(), TOPOLOGY, "client", "twin", lookup=lambda *_: answer)
    assert [hop.detail for hop in found.hops] == ["twin at 10.32.0.10: timeout", "twin: timeout"]
    assert (found.cause, found.fix, found.arrived) == ("DNS is down", "start it", False)


@pytest.mark.parametrize(
    ("topology", "name"), [(OPEN, "nodots"), (TOPOLOGY, "a.example")], ids=["short name", "no egress"]
)
def test_an_external_name_needs_a_domain_and_egress(topology: Any, name: str) -> None:
    with pytest.raises(TraceError, match="is not a service, pod, host or IPv4 address"):
        follow(objects(), topology, "client", name, resolve=lambda _: "192.0.2.1")


def test_each_endpoint_gets_one_path() -> None:
    found = follow(objects(), TOPOLOGY, "client", "twin")
    assert [each.endpoint for each in (found, *found.alternatives)] == [
        ("10.200.0.3", 8080),
        ("10.200.1.4", 8080),
    ]


ALLOWING = replace(OPEN, network=replace(OPEN.network, outside_allow=("linkLocal",)))


@pytest.mark.parametrize(
    ("topology", "target", "hops", "arrived"),
    [
        (OPEN, "169.254.1.1", "worker-0 route, router rules", False),
        (ALLOWING, "169.254.1.1", "worker-0 route, router stack, machine leave", True),
        (MACHINES, "192.0.2.1", "worker-0 source, worker-0 route, router leave", True),
        (MACHINES, "pod/far", "worker-0 route, worker-1 bridge, pod default/far arrive", True),
        (MACHINES, "10.240.0.99", "worker-0 source, worker-0 route, joined arrive", True),
        (OPEN, f"host/{NODE_0}", "worker-0 arrive", True),
    ],
)
def test_the_computed_path_depends_on_the_kind_of_network(
    topology: Any, target: str, hops: str, arrived: bool
) -> None:
    found = follow(objects(), topology, "client", target)
    steps = [f"{hop.where} {hop.step}" for hop in found.hops if hop.step not in ("name", "send")]
    assert (", ".join(steps), found.arrived) == (hops, arrived)


@pytest.mark.parametrize(("in_host", "last"), [(True, "arrive"), (False, "policy")])
def test_a_policy_never_drops_packets_of_its_own_node(in_host: bool, last: str) -> None:
    sender = pod("client", ADDRESS[NODE_0], NODE_0, hostNetwork=True) if in_host else CLIENT
    assert (
        follow(world((deny("near"),), pods=(sender, NEAR)), TOPOLOGY, "client", "pod/near").hops[-1].step
        == last
    )
