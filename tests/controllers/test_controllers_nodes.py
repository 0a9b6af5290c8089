"""Tables for nodes: missing heartbeats, taints, zones, evictions, addresses, pods without a node."""

from __future__ import annotations

import logging
import math
from typing import Any

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.tolerations import tolerates
from componentbase import features, virtualtime
from controllers import (
    podgc,
)
from controllers import taints as tt
from controllers.nodeipam import CidrSet, CidrSetFull, NodeIPAMController, cidr_sets
from controllers.nodelifecycle import NodeLifecycleController, eviction, health, nodetaints, tainting, zones
from controllers.options import Options
from kubeclient.resources import NODES
from tests.controllers import make
from tests.controllers.bench import BROKEN, CONFLICT, Bench
from tests.controllers.world import World

NOW = o.parse_time("2026-01-01T01:00:00Z")


@pytest.mark.parametrize(
    ("toleration", "wanted"),
    [
        ({"operator": "Exists"}, True),
        ({"key": "k", "operator": "Exists"}, True),
        ({"key": "k", "value": "v"}, True),
        ({"key": "k", "value": "w"}, False),
        ({"key": "k", "value": "v", "effect": "NoSchedule"}, False),
        ({"value": "v"}, True),  # as `ToleratesTaint`; validation refuses this toleration
    ],
)
def test_tolerations(toleration: Object, wanted: bool) -> None:
    assert tolerates(toleration, {"key": "k", "value": "v", "effect": "NoExecute"}) is wanted


def test_silence_is_measured_on_our_own_clock() -> None:
    grace, node = health.GracePeriods(40, 60), make.node("n1")
    lease = {"spec": {"renewTime": "2020-01-01T00:00:00Z"}}  # a host whose clock is years behind
    seen = health.observe_heartbeats(node, lease, None, 100.0, grace)
    assert not health.is_silent(health.observe_heartbeats(node, lease, seen, 139.0, grace), 139.0)
    assert health.is_silent(health.observe_heartbeats(node, lease, seen, 141.0, grace), 141.0)
    renewed = health.observe_heartbeats(
        node, {"spec": {"renewTime": "2020-01-01T00:00:01Z"}}, seen, 141.0, grace
    )
    assert not health.is_silent(renewed, 180.0)
    assert health.observe_heartbeats(make.node("n2", ready=""), None, None, 0.0, grace).grace == 60


def test_unknown_conditions_are_set_once() -> None:
    node = make.node("n1")
    conditions = health.compute_unknown_conditions(node, NOW)
    assert conditions is not None
    by_type = {c["type"]: (c["status"], c["reason"]) for c in conditions}
    assert by_type["Ready"] == ("Unknown", "NodeStatusUnknown")
    assert by_type["DiskPressure"] == ("Unknown", "NodeStatusNeverUpdated")
    assert health.compute_unknown_conditions({**node, "status": {"conditions": conditions}}, NOW + 5) is None


def test_foreign_taints_stay_and_times_are_kept() -> None:
    foreign = {"key": "dedicated", "effect": "NoSchedule"}
    node = make.node("n1", ready="Unknown", taints=[foreign], unschedulable=True)
    once = nodetaints.compute_no_schedule(node, NOW)
    assert once is not None and foreign in once
    assert {t["key"] for t in once} == {"dedicated", tt.UNREACHABLE, tt.UNSCHEDULABLE}
    assert (
        nodetaints.compute_no_schedule({**node, "spec": {**node["spec"], "taints": once}}, NOW + 60) is None
    )
    back = make.node("n1", taints=once)
    assert nodetaints.compute_no_schedule(back, NOW) == [foreign]


@pytest.mark.parametrize(
    ("ready", "not_ready", "state"),
    [
        (3, 0, "NORMAL"),
        (2, 1, "NORMAL"),
        (1, 2, "NORMAL"),
        (2, 3, "PARTIAL"),
        (4, 3, "NORMAL"),
        (0, 1, "FULL"),
    ],
)
def test_zone_states(ready: int, not_ready: int, state: str) -> None:
    nodes = [make.node(f"a{n}") for n in range(ready)] + [
        make.node(f"b{n}", ready="Unknown") for n in range(not_ready)
    ]
    assert zones.compute_states(nodes, 0.55) == {":": zones.ZoneState[state]}


def test_eviction_rates_by_zone() -> None:
    rates, full, partial, normal = (
        zones.Rates(0.1, 0.01, 50, 0.55),
        zones.ZoneState.FULL,
        zones.ZoneState.PARTIAL,
        zones.ZoneState.NORMAL,
    )
    assert zones.compute_rates({"a": full, "b": full}, {}, rates) == {"a": 0.0, "b": 0.0}
    assert zones.compute_rates({"a": full, "b": normal}, {}, rates) == {"a": 0.1, "b": 0.1}
    assert zones.compute_rates({"a": partial, "b": normal}, {"a": 60}, rates)["a"] == 0.01
    assert zones.compute_rates({"a": partial, "b": normal}, {"a": 6}, rates)["a"] == 0.0


def for_seconds(seconds: int, key: str = tt.UNREACHABLE) -> Object:
    return {"key": key, "operator": "Exists", "tolerationSeconds": seconds}


@pytest.mark.parametrize(
    ("tolerations", "seconds"),
    [
        ([], 0),
        ([{"operator": "Exists"}], math.inf),
        ([for_seconds(300)], 300),
        ([for_seconds(-1)], 0),
        ([for_seconds(300, tt.NOT_READY)], 0),
        ([{"operator": "Exists"}, for_seconds(5)], math.inf),
        ([for_seconds(9), for_seconds(5)], 9),
    ],
)
def test_how_long_a_pod_may_stay(tolerations: list[Object], seconds: float) -> None:
    pod = make.pod("p")
    pod["spec"]["tolerations"] = tolerations
    assert eviction.tolerated_for(pod, [{"key": tt.UNREACHABLE, "effect": "NoExecute"}]) == seconds
    assert eviction.tolerated_for(pod, [{"key": tt.UNREACHABLE, "effect": "NoSchedule"}]) == math.inf


@pytest.mark.parametrize(("pod_age", "taint_age", "waited"), [(500, 100, 100), (20, 100, 20), (500, None, 0)])
def test_the_wait_starts_when_pod_and_taint_meet(pod_age: int, taint_age: int | None, waited: int) -> None:
    pod = make.pod("p", creationTimestamp=o.format_time(NOW - pod_age))
    added = {"timeAdded": o.format_time(NOW - taint_age)} if taint_age else {}
    assert eviction.tainted_since(pod, [{"key": "k", "effect": "NoExecute", **added}], NOW) == NOW - waited


def test_a_released_cidr_comes_last_and_a_larger_one_takes_all_its_blocks() -> None:
    cidrs = CidrSet("10.200.0.0/21", 24)
    assert cidrs.allocate("a") == "10.200.0.0/24"
    cidrs.release("a")
    assert cidrs.occupy("10.200.4.0/22", "large") and cidrs.occupy("10.200.1.128/25", "small")
    assert [cidrs.allocate(name) for name in "bcd"] == ["10.200.2.0/24", "10.200.3.0/24", "10.200.0.0/24"]
    cidrs.release("b")
    cidrs.release("c")
    assert cidrs.allocate("c") == "10.200.3.0/24"


def test_cidrs_are_unique_stable_and_come_back() -> None:
    cidrs = CidrSet("10.200.0.0/22", 24)
    assert cidrs.occupy("10.200.1.0/24", "b")
    assert not cidrs.occupy("10.200.1.0/24", "other") and not cidrs.occupy("10.9.0.0/24", "x")
    assert [cidrs.allocate(n) for n in ("a", "c", "d", "a")] == [
        "10.200.0.0/24",
        "10.200.2.0/24",
        "10.200.3.0/24",
        "10.200.0.0/24",
    ]
    with pytest.raises(CidrSetFull):
        cidrs.allocate("e")
    cidrs.release("b")
    with pytest.raises(CidrSetFull):
        cidrs.allocate("e")
    cidrs.release("other")
    assert cidrs.allocate("e") == "10.200.1.0/24"


def test_the_service_range_is_never_given_and_bad_masks_are_refused() -> None:
    cidrs = CidrSet("10.32.0.0/22", 24)
    cidrs.reserve("10.32.0.0/23")
    assert cidrs.allocate("a") == "10.32.2.0/24"
    with pytest.raises(ValueError, match="--node-cidr-mask-size"):
        CidrSet("10.200.0.0/24", 16)


def test_pod_garbage_by_reason() -> None:
    finished = [
        make.pod(f"f{n}", phase="Succeeded", creationTimestamp=f"2026-01-01T00:00:0{n}Z") for n in range(4)
    ]
    dead = make.node("n2", ready="Unknown", taints=[{"key": tt.OUT_OF_SERVICE, "effect": "NoExecute"}])
    stuck = make.pod("stuck", node="n2", deletionTimestamp=make.START)
    plan = podgc.compute_plan([*finished, stuck, make.pod("lost", node="n9")], {"n2": dead}, {"n9"}, 3)
    assert [o.name(p) for p in plan.terminated] == ["f0"]
    assert [o.name(p) for p in plan.orphaned] == ["lost"] and plan.out_of_service == (stuck,)


def test_a_node_is_silent_only_after_its_whole_grace() -> None:
    assert [health.is_silent(health.NodeHealth("", "", 10, 40), now) for now in (50, 51)] == [False, True]


def test_only_a_wrong_beta_label_is_written() -> None:
    labels = {"kubernetes.io/os": "linux", "beta.kubernetes.io/os": "linux", "kubernetes.io/arch": "arm64"}
    assert tainting.compute_beta_labels(make.node("n1", labels=labels)) == {
        "beta.kubernetes.io/arch": "arm64"
    }


@pytest.mark.parametrize(("effect", "marked"), [(tt.NO_EXECUTE, True), (tt.NO_SCHEDULE, False)])
def test_a_mark_has_our_key_and_evicts(effect: str, marked: bool) -> None:
    taints = [{"key": "own", "effect": tt.NO_EXECUTE}, {"key": tt.NOT_READY, "effect": effect}]
    assert nodetaints.is_tainted_for_eviction(make.node("n1", taints=taints)) == marked


@pytest.mark.parametrize(("ready", "unready", "rate"), [(4, 3, 0.1), (3, 3, 0), (3, 4, 0.01), (0, 1, 0)])
def test_the_rate_if_half_is_too_much_and_six_nodes_are_few(ready: int, unready: int, rate: float) -> None:
    nodes = [make.node("n1")] * ready + [make.node("n2", ready="False")] * unready
    assert zones.compute_rates(
        zones.compute_states(nodes, 0.5), zones.count_nodes(nodes), zones.Rates(0.1, 0.01, 6, 0.5)
    ) == {":": rate}


@pytest.mark.parametrize(
    ("cidr", "is_free"),
    [
        ("10.200.0.0/24", True),
        ("10.200.0.0/23", False),
        ("10.200.2.0/23", True),
        ("10.200.4.0/24", False),
        ("10.199.255.0/24", False),
        ("::10.200.0.0/120", False),
    ],
)
def test_a_range_is_free_only_if_all_its_blocks_are(cidr: str, is_free: bool) -> None:
    cidrs = CidrSet("10.200.0.0/22", 24)
    cidrs.occupy("10.200.1.0/24", "other")
    assert cidrs.occupy(cidr, "node") == is_free


@pytest.mark.parametrize("mask", [24, 32])
def test_a_block_may_be_the_whole_range_or_one_address(mask: int) -> None:
    assert CidrSet("10.200.0.0/24", mask).allocate("a") == f"10.200.0.0/{mask}"


def test_a_second_family_does_not_free_the_block_of_the_first() -> None:
    cidrs = CidrSet("10.200.0.0/23", 24)
    for cidr in ("10.200.0.0/24", "fd00::/64"):
        cidrs.occupy(cidr, "dual")
    assert cidrs.allocate("next") == "10.200.1.0/24"


@pytest.mark.parametrize(
    ("nodes", "verbs"),
    [
        ([make.node("n1")], "patch"),
        ([make.node("n1", podCIDRs=["10.200.1.0/24"])], ""),
        ([make.deleted(make.node("n1"))], ""),
        ([], ""),
    ],
)
def test_only_a_living_node_without_a_cidr_gets_one(nodes: list[Object], verbs: str) -> None:
    bench = Bench(NodeIPAMController, options=Options(cluster_cidr="10.200.0.0/16"), nodes=nodes)
    assert (bench.sync("n1"), bench.verbs()) == (None, verbs)


BOTH = "10.200.0.0/16,fd00:1::/56"


@pytest.mark.parametrize(
    ("flags", "ranges"),
    [
        ({"cluster_cidr": BOTH}, ["10.200.0.0/24", "fd00:1::/64"]),
        ({"cluster_cidr": "fd00:1::/56,10.200.0.0/16"}, ["fd00:1::/64", "10.200.0.0/24"]),
        ({"cluster_cidr": "fd00:1::/56"}, ["fd00:1::/64"]),
        ({"cluster_cidr": BOTH, "node_cidr_mask_size_ipv6": 60}, ["10.200.0.0/24", "fd00:1::/60"]),
        (
            {"cluster_cidr": BOTH, "service_cluster_ip_range": "fd00:1::/112"},
            ["10.200.0.0/24", "fd00:1:0:1::/64"],
        ),
    ],
)
def test_a_node_gets_a_range_of_each_family(flags: dict[str, Any], ranges: list[str]) -> None:
    bench = Bench(NodeIPAMController, options=Options(**flags), nodes=[make.node("n1")])
    bench.sync("n1")
    assert bench.client.patch.call_args.args[2]["spec"] == {"podCIDR": ranges[0], "podCIDRs": ranges}


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ({"cluster_cidr": "10.1.0.0/16,10.2.0.0/16"}, "must be of different IP family"),
        ({"cluster_cidr": f"{BOTH},10.2.0.0/16"}, "more than two"),
    ],
)
def test_ranges_that_cannot_work_are_refused(flags: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        cidr_sets(Options(**flags))


# -- single passes of the lifecycle controller ---------------------------------------------------------------


class Monitor(Bench):
    """Nodes with these statuses of Ready. None falls silent, and the cache shows each write at once."""

    def __init__(self, *statuses: str, **flags: Any) -> None:
        nodes = [make.node(f"n{number}", ready=ready) for number, ready in enumerate(statuses)]
        options = Options(node_monitor_grace_period=9999, **flags)
        super().__init__(NodeLifecycleController, options=options, nodes=nodes)
        self.nodes = self.informers["nodes"].store
        self.client.update.side_effect = self.store

    def store(self, _: object, node: Object) -> Object:
        self.nodes.put(node)
        return node

    def report(self, name: str, ready: str) -> None:
        self.nodes.put(self.nodes.get(name) | {"status": make.node(name, ready=ready)["status"]})

    def tainted_after(self, seconds: float = 0) -> int:
        self.clock.advance(seconds)
        virtualtime.run(self.controller.step(), self.clock)
        return sum(map(nodetaints.is_tainted_for_eviction, self.nodes.list()))


def test_one_node_is_tainted_every_ten_seconds_but_a_taint_changes_at_once() -> None:
    monitor = Monitor("False", "False", "True")
    assert [monitor.tainted_after(seconds) for seconds in (0, 9, 2)] == [1, 1, 2]
    monitor.report("n0", "Unknown")
    monitor.report("n1", "True")
    assert monitor.tainted_after() == 1
    assert [taint["key"] for taint in tt.taints(monitor.nodes.get("n0"))] == [tt.UNREACHABLE]


def test_a_small_zone_that_is_mostly_down_evicts_nothing() -> None:
    assert Monitor("False", "False", "False", "True").tainted_after() == 0


def test_an_excluded_node_does_not_end_a_full_disruption() -> None:
    monitor = Monitor("False")
    monitor.nodes.put(make.node("n1", labels={zones.EXCLUDED: ""}))
    assert monitor.tainted_after() == 0
    monitor.nodes.put(make.node("n2"))
    assert monitor.tainted_after() == 1


@pytest.mark.parametrize(
    ("error", "ready", "verbs"),
    [(BROKEN, "False", "update"), (CONFLICT, "False", "update get update"), (CONFLICT, "True", "update get")],
)
def test_after_a_conflict_the_current_node_decides(error: Exception, ready: str, verbs: str) -> None:
    monitor = Monitor("False", "True")
    monitor.client.update.side_effect = error
    monitor.client.get.return_value = make.node("n0", ready=ready)
    assert (monitor.tainted_after(), monitor.verbs()) == (0, verbs)


def leases(*renewals: str) -> Object:
    return {
        "items": [
            {"metadata": make.meta("n0", "kube-node-lease"), "spec": {"renewTime": at}} for at in renewals
        ]
    }


@pytest.mark.parametrize(
    ("stored", "gate", "ready"),
    [
        (leases("cached"), True, "Unknown"),
        (leases(), True, "Unknown"),
        (leases("later"), True, "True"),
        (BROKEN, True, "True"),
        (leases("later"), False, "Unknown"),
    ],
)
def test_the_stored_lease_must_confirm_the_silence(stored: object, gate: bool, ready: str) -> None:
    monitor = Monitor("True")
    monitor.cache("leases", *leases("cached")["items"])
    monitor.client.list.side_effect = [stored]
    monitor.client.update.side_effect = lambda _, node, **__: monitor.store(_, node)
    with features.configured([f"NodeControllerLeaseCircuitBreaker={gate}"]):
        monitor.tainted_after()
        assert monitor.verbs() == ""
        monitor.tainted_after(10_000)
    assert o.condition_status(monitor.nodes.get("n0"), "Ready") == ready


def test_each_change_of_a_node_is_one_event() -> None:
    monitor = Monitor("True")
    for ready in ("True", "True", "False", "False"):
        monitor.report("n0", ready)
        monitor.tainted_after()
    monitor.nodes.put(make.node("n0"))  # with another UID
    monitor.tainted_after()
    assert monitor.events.reasons == ["RegisteredNode", "NodeNotReady"]
    monitor.nodes.remove("n0")
    monitor.tainted_after()
    assert monitor.events.reasons[2:] == ["RemovingNode"]


@pytest.mark.parametrize(
    ("name", "ready", "message"),
    [
        ("n0", "True", "Node is healthy again"),
        ("n0", "False", "Node is NotReady"),
        ("n1", "False", "Evictions are suspended"),
    ],
)
def test_the_log_says_why_a_taint_has_changed(
    name: str, ready: str, message: str, caplog: pytest.LogCaptureFixture
) -> None:
    monitor = Monitor("Unknown", "True")
    caplog.set_level(logging.DEBUG)
    monitor.tainted_after()
    monitor.report(name, ready)
    monitor.tainted_after()
    assert caplog.messages[-1].startswith(message)
    assert caplog.text.count("zone is now in new state") == (2 if name == "n1" else 1)


@pytest.mark.parametrize(("seconds", "tainted"), [(5, [1, 1, 2]), (11, [2, 2, 3])])
def test_a_new_rate_grants_no_extra_eviction(seconds: int, tainted: list[int]) -> None:
    monitor = Monitor("False", "False", "True", "True", large_cluster_size_threshold=3)
    assert monitor.tainted_after() == 1
    monitor.report("n2", "False")  # from now on, one node in 100 seconds
    assert [monitor.tainted_after(wait) for wait in (seconds, 99, 2)] == tainted


def test_a_node_that_comes_back_takes_only_its_own_block() -> None:
    cidrs = CidrSet("10.200.0.0/23", 24)
    cidrs.allocate("a")
    cidrs.release("a")
    assert [cidrs.allocate(name) for name in "ab"] == ["10.200.0.0/24", "10.200.1.0/24"]


def test_the_start_and_the_end_of_a_full_disruption_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    monitor = Monitor("True")
    caplog.set_level(logging.INFO)
    for ready in ("True", "False", "False", "True", "True"):
        monitor.report("n0", ready)
        monitor.tainted_after()
    assert [caplog.text.count(f"{verb} master disruption") for verb in ("Entering", "Exiting")] == [1, 1]


def test_a_node_with_an_invalid_range_stops_no_allocation() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(NODES, make.node("n1", podCIDR="10.200.1/24"))
        world.api.put(NODES, make.node("n2"))
        async with world.running(NodeIPAMController, options=Options(cluster_cidr="10.200.0.0/16")):
            await world.until(lambda: all("podCIDR" in node["spec"] for node in world.api.all(NODES)))

    virtualtime.run(scenario())
