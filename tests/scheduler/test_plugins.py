"""Single plugins at their edges, which the random clusters of `test_reference.py` seldom reach."""

from __future__ import annotations

from random import Random
from typing import Any

import numpy as np
import pytest

from apimachinery.objects import Object
from scheduler.columns import Columns
from scheduler.config import default_profile
from scheduler.constraints import compile_node_selector
from scheduler.core import decide
from scheduler.plugins.balanced_allocation import BalancedAllocation
from scheduler.plugins.image_locality import ImageLocality, canonical
from scheduler.plugins.inter_pod_affinity import InterPodAffinity
from scheduler.plugins.matching import normalise
from scheduler.plugins.node_affinity import NodeAffinity
from scheduler.plugins.node_ports import NodePorts
from scheduler.plugins.node_unschedulable import NodeUnschedulable
from scheduler.plugins.resources_fit import RequestedToCapacityRatio, ResourcesFit, most_allocated
from scheduler.plugins.taint_toleration import TaintToleration
from scheduler.plugins.topology_spread import TopologySpread
from scheduler.podinfo import compile_pod
from tests.scheduler.objects import node, pod

GPU, WEB = "example.com/gpu", {"app": "web"}


def cluster(*nodes: dict[str, Any], pods: Any = ()) -> Columns:
    """The nodes are named 0, 1, 2."""
    columns = Columns()
    for index, options in enumerate(nodes):
        columns.set_node(node(str(index), **options))
    for each in pods:
        columns.add_pod(compile_pod(each), each["spec"]["nodeName"])
    return columns


def zones(*names: str) -> list[dict[str, Any]]:
    return [{"labels": {"zone": name} if name else {}} for name in names]


def webs(places: str) -> list[Object]:
    return [pod(f"w{index}", labels=WEB, node_name=place) for index, place in enumerate(places)]


def filtered(plugin: Any, columns: Columns, **wanted: Any) -> str:
    """A sign for each node: + fits, - does not, ! does not even after preemption."""
    result = plugin.filter(compile_pod(pod("p", **wanted)), columns, columns.every)
    rows = range(columns.top)
    return "".join(
        "+" if not result or result.passes[at] else "!" if result.is_final(at) else "-" for at in rows
    )


def scored(plugin: Any, columns: Columns, **wanted: Any) -> list[float]:
    scores = plugin.score(compile_pod(pod("p", **wanted)), columns, columns.every)
    return np.broadcast_to(0 if scores is None else scores, columns.top).tolist()


def requesting(requests: dict[str, str]) -> list[Object]:
    return [{"name": "c", "image": "x", "resources": {"requests": requests}}]


def zone_is(operator: str, *values: str) -> Object:
    return {"matchExpressions": [{"key": "zone", "operator": operator, "values": list(values)}]}


def name_is(operator: str, *names: str) -> Object:
    return {"matchFields": [{"key": "metadata.name", "operator": operator, "values": [n]} for n in names]}


def on_nodes(*terms: Object) -> Object:
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}


@pytest.mark.parametrize(
    ("term", "expected"),
    [
        (zone_is("Gt", "2"), "!!+!!"),
        (zone_is("Lt", "2"), "+!!!!"),
        (zone_is("In", "1", "3"), "+!+!!"),
        (zone_is("NotIn", "1"), "!++++"),
        (name_is("In", "1"), "!+!!!"),
        (name_is("NotIn", "1"), "+!+++"),
        ({}, "!!!!!"),
    ],
)
def test_node_terms(term: Object, expected: str) -> None:
    columns = cluster(*zones("1", "2", "3", "x", ""))
    assert filtered(NodeAffinity(), columns, affinity=on_nodes(term)) == expected


@pytest.mark.parametrize(
    ("terms", "reason", "left"),
    [
        ([name_is("In", "0"), name_is("In", "1")], "node(s) didn't satisfy plugin(s) [NodeAffinity]", "01"),
        ([name_is("In", "0", "1")], "pod affinity terms conflict", ""),
        ([name_is("In", "0"), name_is("NotIn", "1")], None, ""),
    ],
)
def test_terms_that_name_nodes_narrow_the_search(terms: list[Object], reason: str | None, left: str) -> None:
    refusal = NodeAffinity().pre_filter(compile_pod(pod("p", affinity=on_nodes(*terms))), Columns())
    assert (refusal and (refusal.reason, refusal.except_nodes)) == (reason and (reason, set(left)))


def test_the_affinity_of_the_profile_adds_to_that_of_the_pod() -> None:
    terms = compile_node_selector({"nodeSelectorTerms": [zone_is("In", "a", "b")]})
    plugin, columns = NodeAffinity(terms, ((7, terms[0]),)), cluster(*zones("a", "b", "c"))
    assert filtered(plugin, columns, nodeSelector={"zone": "a"}) == "+!!"
    assert plugin.pre_score(compile_pod(pod("p")), columns)
    assert scored(plugin, columns) == [100, 100, 0]


def near(kind: str, *selectors: dict[str, str], weight: int = 0) -> Object:
    terms = [{"topologyKey": "zone", "labelSelector": {"matchLabels": each}} for each in selectors]
    if not weight:
        return {kind: {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    weighed = [{"weight": weight, "podAffinityTerm": term} for term in terms]
    return {kind: {"preferredDuringSchedulingIgnoredDuringExecution": weighed}}


@pytest.mark.parametrize(
    ("affinity", "placed", "expected"),
    [
        (near("podAffinity", WEB), [], "++!"),  # the first of its group
        (near("podAffinity", WEB, {"tier": "db"}), [], "!!!"),
        (near("podAffinity", WEB), webs("1"), "!+!"),
        (near("podAntiAffinity", WEB), webs("1"), "+-+"),
        (near("podAffinity", WEB) | near("podAntiAffinity", WEB), webs("1"), "!-!"),
        ({}, [pod("shy", node_name="0", affinity=near("podAntiAffinity", WEB))], "-++"),
    ],
)
def test_required_pod_affinity(affinity: Object, placed: list[Object], expected: str) -> None:
    columns = cluster(*zones("a", "b", ""), pods=placed)
    assert filtered(InterPodAffinity(), columns, labels=WEB, affinity=affinity) == expected


@pytest.mark.parametrize(
    ("plugin", "affinity", "expected"),
    [
        (InterPodAffinity(), {}, [25, 100, 0]),
        (InterPodAffinity(0), {}, [0, 100, 0]),
        (InterPodAffinity(ignore_preferred=True), {}, [0, 0, 0]),
        (InterPodAffinity(ignore_preferred=True), near("podAntiAffinity", WEB, weight=1), [40, 100, 0]),
    ],
)
def test_placed_pods_attract(plugin: InterPodAffinity, affinity: Object, expected: list[int]) -> None:
    needs = pod("needs", node_name="0", affinity=near("podAffinity", WEB))
    likes = pod("likes", node_name="1", affinity=near("podAffinity", WEB, weight=4))
    columns = cluster(*zones("a", "b", "c"), pods=[needs, likes, *webs("2")])
    assert scored(plugin, columns, labels=WEB, affinity=affinity) == expected


def spread(action: str, **more: Any) -> dict[str, Any]:
    rule = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": action}
    return {
        "labels": WEB,
        "topologySpreadConstraints": [rule | {"labelSelector": {"matchLabels": WEB}} | more],
    }


NOT_IN_C = {"affinity": on_nodes(zone_is("NotIn", "c"))}


@pytest.mark.parametrize(
    ("places", "rule", "more", "expected"),
    [
        ("001", {}, {}, "--+!"),
        ("001", {"maxSkew": 2}, {}, "-++!"),
        ("001", {"labelSelector": {}}, {}, "+++!"),
        ("001", {"nodeTaintsPolicy": "Honor"}, {}, "-++!"),
        ("001", {}, NOT_IN_C, "-++!"),
        ("001", {"nodeAffinityPolicy": "Ignore"}, NOT_IN_C, "--+!"),
        ("012", {"minDomains": 3}, {}, "+++!"),
        ("012", {"minDomains": 4}, {}, "---!"),
    ],
)
def test_skew(places: str, rule: Object, more: Object, expected: str) -> None:
    tainted = {"labels": {"zone": "c"}, "taints": [{"key": "k", "effect": "NoSchedule"}]}
    columns = cluster(*zones("a", "b"), tainted, {}, pods=webs(places))
    filtered(TopologySpread(), columns, **spread("DoNotSchedule"), **more)  # its counts must not be reused
    assert filtered(TopologySpread(), columns, **spread("DoNotSchedule", **rule), **more) == expected


@pytest.mark.parametrize(
    ("places", "rule", "expected"),
    [
        ("", {}, [100, 100, 0]),
        ("0", {}, [0, 100, 0]),
        ("00001", {}, [16, 100, 0]),  # 4 and 1 times ln 4 round to 6 and 1
        ("00001", {"maxSkew": 3}, [37, 100, 0]),
        ("0", {"topologyKey": "rack"}, [0, 0, 0]),
    ],
)
def test_soft_spread(places: str, rule: Object, expected: list[int]) -> None:
    columns = cluster(*zones("a", "b", ""), pods=webs(places))
    assert scored(TopologySpread(), columns, **spread("ScheduleAnyway", **rule)) == expected


@pytest.mark.parametrize(
    ("tolerated", "fits", "scores"),
    [("", "+!++", [100, 100, 50, 0]), ("a", "+!++", [100, 100, 100, 0]), ("ab", "++++", [100] * 4)],
)
def test_each_taint_needs_a_toleration(tolerated: str, fits: str, scores: list[int]) -> None:
    sets = [("", ""), ("ab", "NoSchedule"), ("a", "PreferNoSchedule"), ("ab", "PreferNoSchedule")]
    columns = cluster(
        *({"taints": [{"key": key, "effect": effect} for key in keys]} for keys, effect in sets)
    )
    tolerations = [{"key": key, "operator": "Exists"} for key in tolerated]
    assert filtered(TaintToleration(), columns, tolerations=tolerations) == fits
    assert scored(TaintToleration(), columns, tolerations=tolerations) == scores


def test_one_toleration_of_several_opens_a_cordoned_node() -> None:
    tolerations = [{"key": key, "operator": "Exists"} for key in ("k", "node.kubernetes.io/unschedulable")]
    assert filtered(NodeUnschedulable(), cluster({"unschedulable": True}), tolerations=tolerations) == "+"


def test_one_taken_port_is_enough() -> None:
    columns = cluster({}, {}, pods=[pod("a", node_name="0", ports=[80, 81])])
    assert filtered(NodePorts(), columns, ports=[81, 82]) == "-+"


@pytest.mark.parametrize(
    ("requests", "expected"),
    [
        ({"cpu": "1"}, "+--"),
        ({"cpu": "1001m"}, "-!-"),
        ({"cpu": "4"}, "-!-"),
        ({"cpu": "4", "memory": "9Gi"}, "!!!"),
        ({"cpu": "0"}, "++-"),  # the second node is overcommitted
    ],
)
def test_preemption_helps_only_where_the_empty_node_would_do(requests: Object, expected: str) -> None:
    columns = cluster({}, {"cpu": "1"}, {"pods": "0"}, pods=[pod(n, node_name=n, cpu="3") for n in "01"])
    plugin = ResourcesFit(ignored=frozenset(["cpu"]))  # only extended resources can be ignored
    assert filtered(plugin, columns, containers=requesting(requests)) == expected


@pytest.mark.parametrize(
    ("strategy", "requests", "expected"),
    [
        (most_allocated, {"cpu": "1"}, [25, 25, 25]),
        (most_allocated, {"cpu": "1", GPU: "1"}, [25, 62, 37]),
        (most_allocated, {"cpu": "0", GPU: "1"}, [0, 50, 25]),
        (RequestedToCapacityRatio(((0, 0), (100, 10))), {"cpu": "1", GPU: "1"}, [25, 63, 38]),
        (RequestedToCapacityRatio(((0, 0), (100, 10))), {"cpu": "0", GPU: "1"}, [0, 100, 50]),
        (RequestedToCapacityRatio(((0, 0), (100, 10))), {"cpu": "40m", GPU: "1"}, [1, 51, 26]),
    ],
)
def test_the_resources_that_count_for_a_score(strategy: Any, requests: Object, expected: list[int]) -> None:
    plugin, columns = ResourcesFit(strategy, (("cpu", 1), (GPU, 1))), cluster({}, {GPU: "1"}, {GPU: "2"})
    assert scored(plugin, columns, containers=requesting(requests)) == expected


@pytest.mark.parametrize(
    ("requests", "expected"), [({"cpu": "2"}, [62, 62]), ({"cpu": "2", GPU: "1"}, [62, 54])]
)
def test_balance_counts_a_device_only_if_pod_and_node_have_it(requests: Object, expected: list[int]) -> None:
    plugin = BalancedAllocation(("cpu", "memory", GPU))
    assert plugin.pre_score(compile_pod(pod("p", containers=requesting(requests))), Columns())
    assert scored(plugin, cluster({}, {GPU: "1"}), containers=requesting(requests)) == expected


@pytest.mark.parametrize(("image", "tag"), [("a:5000/b", ":latest"), ("a/b:1", ""), ("b@sha256:00", "")])
def test_an_image_without_a_tag_is_the_latest(image: str, tag: str) -> None:
    assert canonical(image) == image + tag


def test_a_pod_is_not_the_first_of_its_group_if_one_term_finds_another() -> None:
    (terms,) = (affinity := near("podAffinity", WEB, WEB))["podAffinity"].values()
    terms[1]["topologyKey"] = "kubernetes.io/hostname"
    assert (
        filtered(InterPodAffinity(), cluster(*zones("a", ""), pods=webs("1")), labels=WEB, affinity=affinity)
        == "!!"
    )


def test_a_full_node_and_a_small_one_fail_differently() -> None:
    columns = cluster({"cpu": "2"}, {"cpu": "1"}, pods=[pod("a", node_name="0", cpu="1")])
    assert decide(default_profile(), compile_pod(pod("p", cpu="2")), columns, Random(1)).failures.curable == [
        0
    ]


def test_one_preference_and_one_known_image_count() -> None:
    assert normalise(np.array([1.0, 0.0])).tolist() == [100, 0] and normalise(np.zeros(2)) == 0
    columns = Columns()
    columns.set_node(node("n") | {"status": {"images": [{"names": ["a:1"], "sizeBytes": 1}]}})
    assert ImageLocality().pre_score(
        compile_pod(pod("p", containers=[{"image": "a:1"}, {"image": "b:1"}])), columns
    )


def test_the_image_of_a_volume_counts_like_that_of_a_container() -> None:
    columns = Columns()
    columns.set_node(node("n") | {"status": {"images": [{"names": ["data:1"], "sizeBytes": 1000 << 20}]}})
    info = compile_pod(pod("p", volumes=[{"name": "data", "image": {"reference": "data:1"}}]))
    assert ImageLocality().pre_score(info, columns)
    in_container = compile_pod(pod("q", containers=[{"image": "busybox"}, {"image": "data:1"}]))
    for each in (info, in_container):
        assert ImageLocality().score(each, columns, np.array([0])).tolist() == [49]


def test_what_a_pod_with_requests_of_its_own_adds_to_scores() -> None:
    containers = [{"resources": {"requests": {"memory": "1Mi"}}}, {}]
    info = compile_pod(pod("p", containers=containers, resources={"requests": {"cpu": "2"}}))
    assert (info.scoring_cpu, info.scoring_memory) == (2000, 1 << 20)
    assert (info.incoming_cpu, info.incoming_memory) == (200, 201 << 20)


@pytest.mark.parametrize("huge", ["1E", "8Ei", "100E", "1e400"])
@pytest.mark.parametrize("resource", ["cpu", "memory"])
def test_huge_amounts_do_not_overflow_the_columns(resource: str, huge: str) -> None:
    bound = [pod(f"b{index}", node_name="1", **{resource: huge}) for index in range(300)]
    columns = cluster({resource: huge}, {}, pods=[pod("small", node_name="1", **{resource: "1"}), *bound])
    assert filtered(ResourcesFit(), columns, **{resource: "1"}) == "+-"
    assert filtered(ResourcesFit(), columns, **{resource: huge})[1] == "!"
    for plugin in (ResourcesFit(), ResourcesFit(most_allocated), BalancedAllocation()):
        for amount in ("1", huge):
            assert all(0 <= score <= 100 for score in scored(plugin, columns, **{resource: amount}))
    for each in bound:
        columns.remove_pod(compile_pod(each).key)
    expected = cluster({resource: huge}, {}, pods=[pod("small", node_name="1", **{resource: "1"})])
    assert (columns.requested == expected.requested).all() and (columns.scoring == expected.scoring).all()
