"""Preemption, compared with a literal reference, and cases for messages and disruption budgets."""

from __future__ import annotations

import random
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from apimachinery.objects import Object
from scheduler.budgets import Budget, compile_budget, split_by_violation
from scheduler.columns import Columns
from scheduler.config import default_profile
from scheduler.core import decide
from scheduler.framework import Failures, Outcome
from scheduler.podinfo import PodInfo, compile_pod
from scheduler.preemption import Candidate, DefaultPreemption, least_harmful
from tests.scheduler import reference
from tests.scheduler.generator import build, random_pod, random_selector
from tests.scheduler.objects import node, pod


def running(
    name: str, node_name: str, priority: int, *, cpu: str = "1", start: int = 0, **more: Any
) -> PodInfo:
    made = pod(name, node_name=node_name, cpu=cpu, priority=priority, **more)
    made["status"]["startTime"] = f"2026-01-01T00:00:{start:02}Z"
    return compile_pod(made)


def preempt(columns: Columns, wanted: PodInfo, nominated: tuple[tuple[PodInfo, str], ...] = ()) -> Outcome:
    profile, rng = default_profile(), random.Random(1)
    decision = decide(profile, wanted, columns, rng, nominated=nominated)
    assert decision.node is None
    return profile.post_filters[-1].post_filter(profile, wanted, columns, decision.failures, nominated, rng)


def cluster(*pods: PodInfo, nodes: int = 3, cpu: str = "2") -> Columns:
    columns = Columns()
    for index in range(nodes):
        columns.set_node(node(f"n{index}", cpu=cpu))
    for each in pods:
        columns.add_pod(each, each.node_name)
    return columns


def test_the_least_important_victims_are_chosen() -> None:
    columns = cluster(
        running("a", "n0", 5), running("b", "n0", 5), running("c", "n1", 1), running("d", "n1", 5), nodes=2
    )
    outcome = preempt(columns, compile_pod(pod("p", cpu="1", priority=10)))
    assert (outcome.node, [each.name for each in outcome.victims]) == ("n1", ["c"])


def test_trying_leaves_the_columns_as_they_were() -> None:
    columns = cluster(running("a", "n0", 5), running("b", "n0", 5), nodes=1)
    before = columns.requested.copy(), dict(columns.pods)
    preempt(columns, compile_pod(pod("p", cpu="1", priority=10)))
    assert (columns.requested == before[0]).all()
    assert columns.pods.keys() == before[1].keys()


def test_messages_account_for_every_node() -> None:
    columns = cluster(running("a", "n0", 50, cpu="2"), running("b", "n1", 1, cpu="2"))
    columns.set_node(node("n2", cpu="2", unschedulable=True))
    outcome = preempt(columns, compile_pod(pod("p", cpu="1", priority=1)))
    assert outcome.message == (
        "preemption: 0/3 nodes are available: 1 Preemption is not helpful for scheduling, "
        "2 No preemption victims found for incoming pod."
    )


def test_a_node_too_small_for_the_pod_even_when_empty_is_no_candidate() -> None:
    columns = cluster(running("a", "n0", 1), nodes=1)
    outcome = preempt(columns, compile_pod(pod("p", cpu="4", priority=10)))
    assert outcome.message == (
        "preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling."
    )


def test_never_means_never() -> None:
    columns = cluster(running("a", "n0", 1, cpu="2"), nodes=1)
    outcome = preempt(columns, compile_pod(pod("p", cpu="1", priority=9, preemptionPolicy="Never")))
    assert outcome.message == "preemption: not eligible due to preemptionPolicy=Never."


def test_a_pod_whose_victims_are_terminating_waits_for_them() -> None:
    victim = replace(running("a", "n0", 1, cpu="2"), terminating=True, preempted=True)
    wanted = replace(compile_pod(pod("p", cpu="1", priority=9)), nominated_node="n0")
    outcome = preempt(cluster(victim, nodes=1), wanted)
    assert outcome.message == "preemption: not eligible due to a terminating pod on the nominated node."


def test_budgets_steer_the_choice_and_give_way_when_they_must() -> None:
    guarded = running("a", "n0", 1, cpu="2", labels={"app": "db"})
    free = running("b", "n1", 5, cpu="2")
    columns = cluster(guarded, free, nodes=2)
    budget: Object = {
        "metadata": {"namespace": "default", "name": "db"},
        "spec": {"selector": {"matchLabels": {"app": "db"}}},
        "status": {"disruptionsAllowed": 0},
    }
    columns.budgets["default/db"] = compile_budget(budget)
    wanted = compile_pod(pod("p", cpu="1", priority=10))
    assert preempt(columns, wanted).node == "n1"
    columns.remove_pod("default/b")
    columns.add_pod(running("b", "n1", 50, cpu="2"), "n1")
    assert preempt(columns, wanted).node == "n0"


def test_budgets_are_spent_pod_by_pod_and_not_on_those_that_terminate_already() -> None:
    pods = [running(name, "n0", 1, labels={"app": "db"}) for name in "abc"]
    selector = compile_budget(
        {
            "metadata": {"namespace": "default", "name": "x"},
            "spec": {"selector": {"matchLabels": {"app": "db"}}},
            "status": {"disruptionsAllowed": 1, "disruptedPods": {"a": "2026-01-01T00:00:00Z"}},
        }
    )
    violating, harmless = split_by_violation(pods, [selector])
    assert [each.name for each in violating] == ["c"]
    assert [each.name for each in harmless] == ["a", "b"]


def candidate(name: str, *victims: tuple[int, int], violations: int = 0) -> Candidate:
    made = tuple(
        running(f"{name}{i}", name, priority, start=start) for i, (priority, start) in enumerate(victims)
    )
    return Candidate(name, made, violations)


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (candidate("good", (9, 0)), candidate("bad", (1, 0), violations=1)),
        (candidate("good", (4, 0), (4, 0)), candidate("bad", (5, 0))),
        (candidate("good", (5, 0), (1, 0)), candidate("bad", (5, 0), (2, 0))),
        (candidate("good", (5, 0)), candidate("bad", (5, 0), (1, 0))),
        (candidate("good", (5, 30)), candidate("bad", (5, 10))),
        (candidate("good", (5, 20), (5, 30)), candidate("bad", (5, 10), (5, 50))),
        (candidate("good", (5, 30), (1, 0)), candidate("bad", (5, 10), (1, 50))),
    ],
)
def test_the_rules_of_choice_in_their_order(first: Candidate, second: Candidate) -> None:
    assert least_harmful([first, second]).node == "good"
    assert least_harmful([second, first]).node == "good"


def test_room_kept_for_a_nominated_pod_is_not_given_to_a_less_important_one() -> None:
    columns = cluster(nodes=1)
    promised = ((compile_pod(pod("first", cpu="2", priority=10)), "n0"),)
    profile, rng = default_profile(), random.Random(1)
    low, high = (compile_pod(pod("p", cpu="1", priority=priority)) for priority in (1, 20))
    refused = decide(profile, low, columns, rng, nominated=promised)
    assert refused.message == "0/1 nodes are available: 1 Insufficient cpu."
    assert decide(profile, high, columns, rng, nominated=promised).node == "n0"
    assert not columns.pods


# -- the reference -----------------------------------------------------------------------------------------


def reference_candidates(
    wanted: Object, world: reference.World, budgets: list[Budget]
) -> dict[str, set[str]]:
    """The victims on each node where preemption helps, found by removing pods and putting them back one by
    one.
    """
    out = {}
    for each in world.nodes:
        name = each["metadata"]["name"]
        everyone = list(world.on[name])
        lower = [p for p in everyone if p["spec"]["priority"] < wanted["spec"]["priority"]]
        if not lower or not reference.filter_node(wanted, each, world):
            continue
        world.on[name] = [p for p in everyone if p not in lower]
        if not reference.filter_node(wanted, each, world):
            lower.sort(key=lambda p: (-p["spec"]["priority"], p["status"]["startTime"]))
            infos = [compile_pod(p) for p in lower]
            violating = {info.name for info in split_by_violation(infos, budgets)[0]}
            lower.sort(key=lambda p: p["metadata"]["name"] not in violating)  # stable: those first
            victims = set()
            for back in lower:
                world.on[name].append(back)
                if reference.filter_node(wanted, each, world):
                    world.on[name].remove(back)
                    victims.add(back["metadata"]["name"])
            out[name] = victims
        world.on[name] = everyone
    return out


_FINAL = (
    "untolerated taint",
    "unschedulable",
    "node name",
    "node affinity",
    "pod affinity rules",
    "missing",
    "NodeAffinity",
)


def _hopeless(wanted: Object, each: Object, world: reference.World) -> bool:
    """True if no eviction can remove this reason."""
    reasons = reference.filter_node(wanted, each, world)
    allocatable = each["status"]["allocatable"]
    too_small = any(
        f"Insufficient {name}" in reasons and value > reference._number(name, allocatable.get(name, "0"))
        for name, value in reference.requests(wanted).items()
    )
    return too_small or any(part in reason for reason in reasons for part in _FINAL)


@pytest.mark.slow
def test_candidates_and_victims_agree_with_the_reference() -> None:
    planned = 0
    for seed in range(400):
        rng = random.Random(seed)
        columns, world = build(rng)
        selectors = [random_selector(rng) for _ in range(2)]
        budgets = [
            compile_budget(
                {
                    "metadata": {"namespace": "default", "name": str(i)},
                    "spec": {"selector": selector},
                    "status": {"disruptionsAllowed": rng.randrange(2)},
                }
            )
            for i, selector in enumerate(selectors)
        ]
        columns.budgets = {str(i): budget for i, budget in enumerate(budgets)}
        wanted = random_pod(rng, "new")
        wanted["spec"]["priority"] = 50
        info, profile = compile_pod(wanted), default_profile()
        decision = decide(profile, info, columns, rng)
        if decision.node is not None:
            continue
        outcome = DefaultPreemption().post_filter(profile, info, columns, decision.failures, (), rng)
        expected = {
            name: victims
            for name, victims in reference_candidates(wanted, world, budgets).items()
            if not _hopeless(wanted, next(n for n in world.nodes if n["metadata"]["name"] == name), world)
        }
        assert bool(outcome.node) == bool(expected), seed
        if outcome.node:
            planned += 1
            assert {each.name for each in outcome.victims} == expected[outcome.node], seed
    assert planned > 30


@pytest.mark.parametrize(
    ("preempted", "tainted", "chosen"), [(True, False, ""), (True, True, "n1"), (False, False, "n0")]
)
def test_a_pod_waits_only_for_victims_on_a_node_that_it_can_get(
    preempted: bool, tainted: bool, chosen: str
) -> None:
    victim = replace(running("a", "n0", 1, cpu="2"), terminating=True, preempted=preempted)
    columns = cluster(victim, running("b", "n1", 5, cpu="2"), nodes=2)
    columns.set_node(node("n0", cpu="2", taints=[{"key": "broken", "effect": "NoSchedule"}] * tainted))
    wanted = replace(compile_pod(pod("p", cpu="1", priority=9)), nominated_node="n0")
    assert preempt(columns, wanted).node == chosen


@pytest.mark.parametrize(("priority", "waits"), [(8, True), (9, False)])
def test_only_a_less_important_pod_can_be_its_victim(priority: int, waits: bool) -> None:
    victim = replace(running("a", "n0", priority), terminating=True, preempted=True)
    wanted = replace(compile_pod(pod("p", cpu="1", priority=9)), nominated_node="n0")
    assert preempt(cluster(victim, running("b", "n0", 1), nodes=1), wanted).waits == waits


def test_victims_that_free_too_little_stay() -> None:
    columns = cluster(running("a", "n0", 1), running("b", "n0", 9), nodes=1)
    outcome = preempt(columns, compile_pod(pod("p", cpu="2", priority=9)))
    assert outcome.message == "preemption: 0/1 nodes are available: 1 Insufficient cpu."


def test_less_important_pods_lose_their_nomination_for_the_chosen_node() -> None:
    rows = [("low", 8, "n0"), ("equal", 9, "n0"), ("elsewhere", 8, "n1")]
    nominated = tuple((compile_pod(pod(name, priority=priority)), place) for name, priority, place in rows)
    columns = cluster(running("a", "n0", 1, cpu="2"), nodes=1)
    outcome = preempt(columns, compile_pod(pod("p", cpu="1", priority=9)), nominated)
    assert [each.name for each in outcome.lowered] == ["low"]


DB = {"matchLabels": {"app": "db"}}


def budget_of(selector: Object, namespace: str = "default", allowed: int = 0) -> Budget:
    status = {"disruptionsAllowed": allowed}
    return compile_budget(
        {"metadata": {"namespace": namespace}, "spec": {"selector": selector}, "status": status}
    )


@pytest.mark.parametrize(
    ("budgets", "labels", "violates"),
    [
        ([budget_of(DB), budget_of(DB, allowed=1)], {"app": "db"}, True),
        ([budget_of(DB)], {"app": "web"}, False),
        ([budget_of(DB, "other")], {"app": "db"}, False),
        ([budget_of({})], {"app": "db"}, False),
        ([budget_of({"matchExpressions": [{"key": "app", "operator": "DoesNotExist"}]})], {}, False),
    ],
)
def test_the_pods_that_a_budget_protects(budgets: list[Budget], labels: Object, violates: bool) -> None:
    assert bool(split_by_violation([running("a", "n0", 1, labels=labels)], budgets)[0]) == violates


@pytest.mark.parametrize(
    ("percentage", "absolute", "guarded", "chosen"),
    [(0, 1, 0, "n0"), (0, 2, 0, "n1"), (75, 1, 0, "n2"), (0, 1, 2, "n2")],
)
def test_the_search_stops_with_enough_candidates(
    percentage: int, absolute: int, guarded: int, chosen: str
) -> None:
    """Each node is better than the one before."""
    apps = ["db"] * guarded + ["web"] * (4 - guarded)
    columns = cluster(
        *(running(f"v{i}", f"n{i}", 5 - i, labels={"app": app}) for i, app in enumerate(apps)), nodes=4
    )
    columns.budgets["default/db"] = budget_of(DB)
    wanted, first = compile_pod(pod("p", cpu="2", priority=9)), SimpleNamespace(randrange=lambda stop: 0)
    plugin, failures = DefaultPreemption(percentage, absolute), Failures(curable=[0, 1, 2, 3])
    assert plugin.post_filter(default_profile(), wanted, columns, failures, (), first).node == chosen
