"""Plugins as a learner writes them: for one node at a time, and with mistakes."""

from __future__ import annotations

import random
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from scheduler import pernode
from scheduler.columns import Columns
from scheduler.config import default_profile
from scheduler.core import decide, explain
from scheduler.framework import ANY_EVENT, FilterResult, PluginError, Profile
from scheduler.podinfo import PodInfo, compile_pod
from scheduler.resultcache import ResultCache
from tests.scheduler.cycles import run
from tests.scheduler.objects import node, pod


def profile_with(**members: Any) -> Profile:
    plugin = SimpleNamespace(name="Mine", **members)
    profile = default_profile()
    if "filter" in members:
        profile = replace(profile, filters=(*profile.filters, pernode.as_filter(plugin)))
    if "score" in members:
        profile = replace(profile, scores=(*profile.scores, (pernode.as_score(plugin), 10)))
    if "pre_filter" in members:
        profile = replace(profile, pre_filters=(plugin,))
    return profile


@pytest.fixture
def nodes() -> Columns:
    columns = Columns()
    columns.set_node(node("deleted"))
    columns.set_node(node("cordoned", unschedulable=True))  # it has no price
    columns.set_node(node("dear", labels={"price": "80"}))
    columns.set_node(node("cheap", labels={"price": "20"}))
    columns.remove_node("deleted")
    return columns


def with_budget(budget: int) -> PodInfo:
    made = pod("p")
    made["metadata"]["annotations"] = {"budget": str(budget)}
    return compile_pod(made)


def price(_: PodInfo, node: pernode.NodeInfo) -> int:
    return int(node.labels["price"])


@pytest.mark.parametrize(("budget", "chosen"), [(100, "dear"), (50, "cheap"), (10, None)])
def test_filter_and_score_of_one_node(nodes: Columns, budget: int, chosen: str | None) -> None:
    profile = profile_with(
        filter=lambda pod, node: price(pod, node) <= int(pod.annotations["budget"]), score=price
    )
    assert decide(profile, with_budget(budget), nodes, random.Random(1)).node == chosen
    assert explain(profile, with_budget(budget), nodes, random.Random(1))[0].node == chosen


def test_each_node_keeps_its_reason(nodes: Columns) -> None:
    reasons = {"dear": pernode.Unresolvable("too dear"), "cheap": "full"}
    profile = profile_with(filter=lambda pod, node: reasons[node.name])
    decision = decide(profile, with_budget(1), nodes, random.Random(1))
    assert decision.message == "0/3 nodes are available: 1 full, 1 node(s) were unschedulable, 1 too dear."
    assert decision.failures.curable == [nodes.row_of["cheap"]]


def test_scores_are_normalized(nodes: Columns) -> None:
    profile = profile_with(score=price, normalize_score=lambda pod, scores: [100 - each for each in scores])
    assert decide(profile, with_budget(1), nodes, random.Random(1)).node == "cheap"


def test_a_node_shows_its_pods(nodes: Columns) -> None:
    nodes.add_pod(compile_pod(pod("there", cpu="1")), "dear")
    info = pernode.NodeInfo(nodes, nodes.row_of["dear"])
    assert [each.name for each in info.pods] == ["there"]
    assert (info.requested["cpu"], info.allocatable["cpu"], info.taints) == (1000, 4000, ())


@pytest.mark.parametrize("signs", [False, True])
def test_results_are_shared_only_by_pods_that_a_plugin_signs_alike(nodes: Columns, signs: bool) -> None:
    asked = []

    def by_budget(pod: PodInfo, nodes: Columns, rows: Any) -> FilterResult:
        asked.append(pod.annotations["budget"])
        return FilterResult(np.full(nodes.top, asked[-1] == "100")[rows], lambda _: ["too dear"])

    signing = {"sign_pod": lambda pod: pod.annotations["budget"]} if signs else {}
    profile = profile_with(filter=by_budget, local_filter=True, events=ANY_EVENT, **signing)
    cache = ResultCache()
    made = [
        decide(profile, with_budget(each), nodes, random.Random(1), cache=cache) for each in (100, 100, 10)
    ]
    assert [decision.feasible for decision in made] == [2, 2, 0]
    assert asked.count("100") == (1 if signs else 2)


def test_all_local_plugins_of_ours_are_cached() -> None:
    profile = default_profile()
    assert not any(plugin.local_filter for plugin in profile.cross_node_filters)
    assert not any(plugin.local_score for plugin, _ in profile.cross_node_scores)


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ({"filter": lambda pod, node: pod.labels["x"]}, "\"Mine\" filter plugin: KeyError: 'x'"),
        ({"filter": lambda pod, nodes, rows: 1 / 0}, '"Mine" filter plugin: ZeroDivisionError'),
        ({"filter": lambda pod, node: 7}, "filter returned 7"),
        ({"score": lambda pod, node: 8000}, "invalid score 8000"),
        ({"score": lambda pod, node: float("nan")}, "invalid score nan"),
        ({"score": lambda pod, node: None}, "score returned None"),
        ({"score": lambda pod, nodes, rows: -1, "local_score": True, "sign_pod": id}, "invalid score -1"),
    ],
)
def test_a_mistake_names_its_plugin(nodes: Columns, members: dict[str, Any], message: str) -> None:
    with pytest.raises(PluginError, match=message):
        decide(profile_with(**members), with_budget(1), nodes, random.Random(1))


@pytest.mark.parametrize("point", ["filter", "pre_filter"])
def test_an_exception_reaches_the_pod_and_the_log(point: str, caplog: pytest.LogCaptureFixture) -> None:
    profile = profile_with(**{point: lambda pod, node: pod.labels["x"]})
    api, _ = run(profile, lambda api, _: bool(api.patched))
    (condition,) = api.patched[0]["status"]["conditions"]
    assert condition["reason"] == "SchedulerError"
    assert "KeyError: 'x'" in condition["message"]
    assert 'pod.labels["x"]' in caplog.text


def test_verbosity_10_logs_the_scores(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(1, "scheduler")
    run(profile_with(score=lambda pod, node: 7), lambda api, _: bool(api.bound))
    assert [vars(each)["score"] for each in caplog.records if vars(each).get("plugin") == "Mine"] == [70]
