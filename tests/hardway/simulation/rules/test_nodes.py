"""The rules for silent and deleted nodes, and for Services."""

from __future__ import annotations

from functools import partial

import pytest

from hardway.simulation.judges.rules import nodes, services
from kubeproxy.rules import Chain, DnatSpread, Hook, Rule, RuleSet, Target
from tests.hardway.simulation.examples import HEARTBEAT, POD, PORTS, SERVICE, SILENT, SLICE, TAINTED
from tests.hardway.simulation.rules.judging import (
    ACCEPTED,
    EXCUSED,
    IGNORED,
    behind,
    findings,
    finished,
    foreign,
    meta,
    spec,
    status,
    totals,
    unready,
    verdict,
    without,
)
from tests.hardway.simulation.states import NOW, Write, make, merged, node, pod, terminating

NODES, SLICES = nodes.CONTROLLER, "endpointslice-controller"
TAINTS = [{"key": nodes.UNREACHABLE, "effect": "NoExecute"}]
UNREACHABLE, HASTY = spec(SILENT, taints=TAINTS), pod("p", None, "quick failover")


def test_a_node_is_given_up_only_after_its_grace_period():
    judge = partial(verdict, nodes.heartbeats_are_honoured, (node(), SILENT, NODES))
    assert "marked unreachable 47 s" in judge(Write(None, HEARTBEAT, ago=47))
    assert judge(Write(None, HEARTBEAT, ago=48)) == judge(Write(None, HEARTBEAT, ago=3)) == ACCEPTED
    assert judge(HEARTBEAT, Write(HEARTBEAT, None, ago=9)) == ACCEPTED
    assert judge(Write(None, meta(HEARTBEAT, name="b"), ago=9)) == ACCEPTED
    lagging = [verdict(nodes.heartbeats_are_honoured, behind((node(), SILENT), each)) for each in (47, 48)]
    assert lagging == [ACCEPTED, EXCUSED]
    for write in ((SILENT, SILENT), (node(), unready(node())), (node(), None)):
        assert verdict(nodes.heartbeats_are_honoured, write) == IGNORED


def test_only_a_node_that_was_seen_unready_is_tainted():
    judge, tainting = partial(verdict, nodes.ready_nodes_are_left_alone), (node(), node(taints=TAINTS), NODES)
    assert "although a is Ready" in judge(tainting, Write(SILENT, node(), ago=14))
    assert judge(tainting, Write(SILENT, node(), ago=12)) == judge(tainting, (None, node())) == ACCEPTED
    for write in ((node(), TAINTED, NODES), (POD, POD, NODES), (unready(POD), unready(POD), NODES)):
        assert judge(write) == IGNORED
    assert judge((POD, unready(POD))) == judge((POD, None, NODES)) == IGNORED


@pytest.mark.parametrize(
    ("age", "is_marked", "is_late"), [(10, False, False), (13, True, False), (14, True, True)]
)
def test_a_node_renews_its_lease_every_ten_seconds(age, is_marked, is_late):
    renewal = Write(None, HEARTBEAT, ago=age)
    assert bool(findings(nodes.silent_nodes_are_marked, renewal)) == is_marked
    assert bool(findings(nodes.nodes_are_ready, renewal)) == is_late
    assert findings(nodes.silent_nodes_are_marked, SILENT, renewal) == ""


def test_the_taints_of_a_node_follow_its_ready_condition():
    find = partial(findings, nodes.taints_follow_conditions)
    assert "does not have the unreachable taint" in find(SILENT)
    assert "is Ready, but has the taints" in find(node(taints=TAINTS))
    assert find() == find(UNREACHABLE) == ""


def test_a_pod_with_a_short_toleration_leaves_a_tainted_node():
    find = partial(findings, nodes.intolerant_pods_are_evicted)
    patient = spec(POD, tolerations=[{"operator": "Exists", "tolerationSeconds": 20}])
    assert "has not been evicted" in find(UNREACHABLE, HASTY)
    assert find(UNREACHABLE, patient) == find(UNREACHABLE, finished(POD)) == find(pod("p", node="b")) == ""
    assert find(node(taints=[{"key": "gpu", "effect": "NoSchedule"}]), POD) == ""
    assert findings(nodes.unreachable_pods_are_marked, SILENT, unready(POD), pod("q", node="b")) == ""
    assert findings(nodes.pods_of_deleted_nodes_go, pod("p", node="")) == ""


def test_a_pod_is_evicted_only_after_its_toleration():
    judge = partial(verdict, nodes.taint_eviction_has_a_cause, (HASTY, None, NODES))
    assert "before the end of its toleration" in judge(Write(node(), UNREACHABLE, ago=6))
    assert judge(Write(node(), UNREACHABLE, ago=8)) == judge(Write(None, UNREACHABLE, ago=6)) == ACCEPTED
    assert judge((node(), TAINTED)) == judge(TAINTED, wrong_clocks_until=NOW) == ACCEPTED
    assert judge(UNREACHABLE, wrong_clocks_until=NOW) == EXCUSED
    assert "tolerates all taints" in judge(wrong_clocks_until=NOW)
    for write in ((POD, None), (POD, POD, NODES)):
        assert verdict(nodes.taint_eviction_has_a_cause, write) == IGNORED


def test_the_pods_of_a_deleted_node_are_collected_after_a_quarantine():
    judge = partial(verdict, nodes.pods_of_existing_nodes_stay, (POD, None, nodes.POD_COLLECTOR))
    assert "less than 40 s" in judge(
        node("b"), Write(node("b"), None, ago=90), Write(node(), node(), ago=80), Write(node(), None, ago=36)
    )
    assert judge(Write(node(), None, ago=37)) == judge((node(), None), began_at=NOW - 37) == ACCEPTED
    assert judge(Write(node(), None, ago=50), Write(None, node(), ago=40), (node(), None)) == ACCEPTED
    assert verdict(nodes.pods_of_existing_nodes_stay, (finished(POD), None, nodes.POD_COLLECTOR)) == IGNORED


# -- Services ------------------------------------------------------------------------------------------------

HEADLESS = spec(SERVICE, clusterIP="None", clusterIPs=["None"])
ENDPOINTS = make("Endpoints", "s", subsets=[{"addresses": [{"ip": "10.0.0.1"}], "ports": [{"port": 8080}]}])


def renamed(obj, name):
    return meta(obj, name=name, uid=name)


def test_no_two_services_share_an_address_or_a_node_port():
    judge, exposed = (
        partial(verdict, services.addresses_are_unique),
        spec(HEADLESS, ports=[{"nodePort": 30080}]),
    )
    assert (
        judge((None, exposed), renamed(exposed, "t"))
        == "got the node port 30080, which Service default/t already uses"
    )
    assert judge((SERVICE, spec(SERVICE, clusterIP="10.32.0.6"))) == "changed its clusterIP"
    assert judge((SERVICE, SERVICE)) == judge((SERVICE, spec(SERVICE, clusterIP=""))) == ACCEPTED
    assert judge((None, HEADLESS), renamed(HEADLESS, "t")) == ACCEPTED
    assert judge((SERVICE, None)) == IGNORED


def test_an_address_stays_allocated_while_its_service_has_it():
    address = make("IPAddress", "10.32.0.5")
    assert verdict(services.addresses_stay_allocated, (address, None), HEADLESS) == ACCEPTED
    assert verdict(services.addresses_stay_allocated, (address, address), SERVICE) == IGNORED
    assert totals(services.address_is_allocated, HEADLESS) == ""


def test_an_endpoint_is_dropped_only_if_its_pod_may_have_been_unfit():
    def listing(**fields):
        return merged(SLICE, endpoints=[SLICE["endpoints"][0] | fields, {"addresses": ["10.0.0.9"]}])

    dropping = (listing(), listing(conditions={"ready": False}), SLICES)
    judge = partial(verdict, services.healthy_endpoints_stay, dropping, SERVICE, POD)
    assert "dropped the healthy" in judge()
    for fact in (renamed(SLICE, "s-2"), foreign(POD), (unready(POD), POD), (None, node())):
        assert judge(fact) == ACCEPTED
    assert judge(Write(SERVICE, SERVICE, ago=3)) == judge(terminating(SERVICE)) == IGNORED
    for write in ((None, SLICE, SLICES), (SLICE, None)):
        assert verdict(services.healthy_endpoints_stay, write, SERVICE, POD) == IGNORED


def test_the_endpoints_of_a_service_are_its_selected_running_pods():
    find = partial(findings, services.endpoints_follow_pods, SERVICE)
    assert (
        find(POD, SLICE, ENDPOINTS)
        == find(spec(SERVICE, ports=[PORTS[0] | {"targetPort": 8080}]), POD, SLICE, ENDPOINTS)
        == ""
    )
    for other in (foreign(POD), finished(POD), status(POD, podIP=""), unready(pod("p", node="b"))):
        assert find(other) == ""
    assert (
        find(POD, spec(SERVICE, type="ExternalName"))
        == find(SLICE, without(SERVICE, "spec", "selector"))
        == ""
    )
    assert "lists 10.0.0.1:8080 on a as not ready" in find(unready(POD))
    assert "as not serving and ready" in find(unready(POD), spec(SERVICE, publishNotReadyAddresses=True))
    assert findings(services.endpoints_follow_pods, ENDPOINTS) == ""


def test_only_the_slices_and_ports_of_the_service_itself_count():
    find, left = (
        partial(findings, services.endpoints_follow_pods),
        meta(SLICE, labels={services.HEADLESS: ""}),
    )
    other_port = [{"name": "other", "port": 8080}]
    assert find(SERVICE, left) == find(SERVICE, merged(SLICE, ports=other_port)) == ""
    assert find(SERVICE, meta(SLICE, labels={"kubernetes.io/service-name": "t"})) == ""
    assert find(SERVICE, merged(ENDPOINTS, subsets=[ENDPOINTS["subsets"][0] | {"ports": other_port}])) == ""
    assert "selects no pod" in find(HEADLESS, left)


READY_HERE, READY_THERE = ("10.0.0.1", "a", {}), ("10.0.0.2", "b", {})
DRAINING = ("10.0.0.3", "a", {"ready": False, "serving": True, "terminating": True})
NEAR = {"trafficDistribution": "PreferClose"}


@pytest.mark.parametrize(
    ("fields", "endpoints", "targets", "is_right"),
    [
        ({}, [READY_HERE, READY_THERE, DRAINING], [READY_HERE, READY_THERE], True),
        ({}, [READY_HERE, READY_THERE], [READY_HERE], False),
        ({}, [DRAINING], [DRAINING], True),
        ({}, [("10.0.0.3", "a", {"ready": False, "terminating": True})], [], True),
        ({}, [("10.0.0.3", "a", {"ready": False, "serving": True})], [], True),
        ({"internalTrafficPolicy": "Local"}, [READY_HERE, READY_THERE], [READY_HERE], True),
        (NEAR, [READY_HERE, READY_THERE], [READY_HERE], True),
        (NEAR, [READY_HERE], [], False),
        (NEAR, [READY_HERE], [READY_THERE], False),
        ({"clusterIP": "None"}, [READY_HERE], [], True),
    ],
)
def test_a_node_sends_packets_to_the_usable_endpoints(fields, endpoints, targets, is_right):
    listed = [{"addresses": [ip], "nodeName": host, "conditions": state} for ip, host, state in endpoints]
    spread = Rule((), DnatSpread(tuple(Target(ip, 8080) for ip, _, _ in targets)))
    rules = RuleSet({"all": Chain((spread,) if targets else (), Hook("nat", "prerouting", 0))})
    facts = spec(SERVICE, **fields), merged(SLICE, endpoints=listed)
    assert (not findings(services.proxies_follow_endpoints, *facts, proxy_rules={"a": rules})) == is_right


def test_a_node_port_needs_rules_of_its_own():
    exposed = spec(SERVICE, ports=[PORTS[0] | {"nodePort": 30080}])
    assert "not route packets for the node port 30080" in findings(
        services.proxies_follow_endpoints, exposed, SLICE
    )
