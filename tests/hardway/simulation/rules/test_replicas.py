"""The rules for ReplicaSets, Deployments, autoscalers and disruption budgets."""

from __future__ import annotations

from functools import partial

import pytest

from hardway.simulation.judges.history import Delay
from hardway.simulation.judges.rules import autoscalers, budgets, replicas
from tests.hardway.simulation.examples import (
    AUTOSCALER,
    BUDGET,
    DB,
    DEPLOYMENT,
    JOB,
    NEW,
    OLD,
    POD,
    SET,
    metric,
    scaled,
)
from tests.hardway.simulation.rules.judging import (
    ACCEPTED,
    EXCUSED,
    IGNORED,
    ago,
    condition,
    findings,
    finished,
    foreign,
    history_with,
    late,
    meta,
    spec,
    status,
    unready,
    verdict,
    without,
)
from tests.hardway.simulation.states import NOW, Write, merged, pod, terminating, workload

SETS, DEPLOYMENTS, SCALER = "replicaset-controller", "deployment-controller", "horizontal-pod-autoscaler"
P, Q = pod("p", SET), pod("q", SET)
RECREATING = spec(DEPLOYMENT, strategy={"type": "Recreate"})


def available(replica_set, count):
    return status(scaled(replica_set, count), availableReplicas=count)


def test_a_replica_set_creates_a_pod_unless_it_has_surely_counted_enough():
    judge = partial(verdict, replicas.replicas_are_not_overshot, (None, Q, SETS), SET)
    assert "has 1 of 1" in judge(P)
    for other in (terminating(P), finished(P), foreign(P)):
        assert judge(other) == ACCEPTED
    assert judge(P, (pod("p"), P)) == ACCEPTED
    for write in ((None, Q), (Q, Q, SETS), (finished(Q), None, SETS)):
        assert verdict(replicas.replicas_are_not_overshot, write, SET, P) == IGNORED


def test_a_replica_set_deletes_a_pod_only_if_it_may_have_counted_too_many():
    judge = partial(verdict, replicas.replicas_are_not_overshot, (Q, None, SETS), SET)
    assert judge(pod("p")) == judge(P, (P, None)) == judge((scaled(SET, 0), SET)) == ACCEPTED
    assert judge(P, (P, P, SETS)) == ACCEPTED
    for other in (finished(P), foreign(P), pod("p", DB)):
        assert "has only 1 of 1" in judge(other)
    assert "has only 1 of 1" in judge(P, (P, None, SETS))


def test_a_controller_adopts_and_releases_by_its_selector():
    judge = partial(verdict, replicas.adoption_is_allowed)
    assert judge((P, P, SETS), SET) == judge((P, POD), SET) == judge((None, P, SETS), SET) == IGNORED
    assert judge((foreign(P), POD, SETS), SET) == judge((P, POD, SETS), SET, (foreign(P), P)) == ACCEPTED
    assert judge((POD, P, SETS), SET, (foreign(POD), POD)) == ACCEPTED
    assert "does not select it" in judge((foreign(POD), P, SETS), SET)
    assert "is deleted" in judge((POD, P, SETS), workload("ReplicaSet", "another"))


@pytest.mark.parametrize(("name", "belongs"), [("db-0", True), ("db-x", False), ("cache-0", False)])
def test_a_stateful_set_adopts_only_pods_with_its_name(name, belongs):
    assert bool(findings(replicas.selectors_decide_ownership, DB, pod(name))) == belongs


def test_ownership_follows_the_selector():
    find = partial(findings, replicas.selectors_decide_ownership)
    assert find(SET, P) == find(SET, finished(POD)) == find(SET, foreign(POD)) == find(DEPLOYMENT, POD) == ""
    assert find(SET, foreign(P)) == "has not released Pod default/p"


def test_a_pod_is_available_only_after_min_ready_seconds():
    def judge(seconds, *facts, **fields):
        owner = spec(SET, minReadySeconds=seconds)
        write = (owner, status(owner, availableReplicas=1))
        return verdict(replicas.availability_takes_time, write, *facts, **fields)

    ready = condition(P, "Ready", lastTransitionTime=ago(5))
    assert judge(5, ready) == judge(0, condition(P, "Ready", lastTransitionTime=ago(-5))) == ACCEPTED
    for found in (judge(6, ready), judge(0, foreign(P)), judge(0, unready(P))):
        assert found == "reports 1 available pods, but has 0"
    assert (judge(5, wrong_clocks_until=NOW), judge(0, P, wrong_clocks_until=NOW)) == (EXCUSED, ACCEPTED)
    for write in ((SET, SET), (None, available(SET, 1))):
        assert verdict(replicas.availability_takes_time, write) == IGNORED


def test_a_replica_set_counts_only_its_active_pods():
    owner = status(SET, replicas=1, readyReplicas=1)
    assert findings(replicas.replica_sets_converge, owner, P, finished(Q)) == ""


def test_a_deployment_may_drop_or_repeat_only_replica_sets_that_it_cannot_use():
    judge, twin = partial(verdict, replicas.replica_sets_are_kept), merged(OLD, spec=NEW["spec"])
    assert judge((OLD, None), DEPLOYMENT) == judge((NEW, NEW, DEPLOYMENTS), DEPLOYMENT) == IGNORED
    assert judge((None, NEW, DEPLOYMENTS), DEPLOYMENT, terminating(twin)) == ACCEPTED
    adoption = (without(twin, "metadata", "ownerReferences"), twin)
    assert judge((None, NEW, DEPLOYMENTS), DEPLOYMENT, twin, adoption) == ACCEPTED


def step(old, new, *facts):
    return verdict(replicas.rollout_stays_in_bounds, (old, new, DEPLOYMENTS), *facts)


def test_a_recreate_rollout_waits_for_the_old_pods():
    old = pod("p", OLD)
    assert "was still running" in step(None, NEW, RECREATING, OLD, old)
    assert "was still running" in step(None, NEW, RECREATING, OLD, (None, old), late((old, old)))
    assert step(None, NEW, RECREATING, OLD, finished(old)) == ACCEPTED
    assert step(None, NEW, RECREATING, OLD, late((None, old))) == ACCEPTED
    assert step(NEW, scaled(NEW, 0), RECREATING, OLD, old) == ACCEPTED
    assert step(NEW, scaled(NEW, 2), RECREATING, pod("p", NEW)) == ACCEPTED
    assert step(NEW, NEW, RECREATING) == step(NEW, None, RECREATING) == step(None, NEW) == IGNORED


@pytest.mark.parametrize(
    ("surge", "unavailable", "fewest", "most"),
    [(1, 0, 4, 5), (0, 2, 2, 4), (0, "10%", 3, 4), ("30%", "30%", 3, 6)],
)
def test_a_rolling_update_stays_within_max_surge_and_max_unavailable(surge, unavailable, fewest, most):
    limits = {"maxSurge": surge, "maxUnavailable": unavailable}
    owner, old = spec(DEPLOYMENT, replicas=4, strategy={"rollingUpdate": limits}), scaled(OLD, 3)
    assert step(scaled(NEW, 0), scaled(NEW, most - 3), owner, old) == ACCEPTED
    assert "maxSurge" in step(scaled(NEW, most - 3), scaled(NEW, most - 2), owner, old)
    above, at, below = (scaled(OLD, fewest + offset) for offset in (0, -1, -2))
    assert step(above, at, owner, available(NEW, 1)) == ACCEPTED
    assert step(above, at, owner, NEW, (available(NEW, 1), NEW)) == ACCEPTED
    assert "maxUnavailable" in step(at, below, owner, available(NEW, 1))
    assert step(scaled(OLD, 9), scaled(OLD, 8), owner) == step(NEW, scaled(NEW, 0), owner) == ACCEPTED
    assert step(scaled(OLD, 0), OLD, owner) == ACCEPTED


def test_a_rollout_has_no_bounds_while_its_goal_changes():
    judge = partial(step, None, NEW, DEPLOYMENT, scaled(OLD, 2))
    earlier = spec(DEPLOYMENT, template=OLD["spec"]["template"])
    for before in (None, scaled(DEPLOYMENT, 3), spec(DEPLOYMENT, paused=True), RECREATING):
        assert judge((before, DEPLOYMENT)) == EXCUSED
    assert judge(spec(DEPLOYMENT, paused=True)) == EXCUSED
    assert judge((status(earlier, replicas=2, updatedReplicas=1), DEPLOYMENT)) == EXCUSED
    assert judge((DEPLOYMENT, earlier), (earlier, DEPLOYMENT)) == EXCUSED
    assert (
        judge(
            meta(OLD, annotations={replicas.DESIRED_REPLICAS: "3"}),
            workload("ReplicaSet", "x", DEPLOYMENT, replicas=1),
        )
        == EXCUSED
    )
    assert "maxSurge" in judge((earlier, DEPLOYMENT), (DEPLOYMENT, DEPLOYMENT))


def test_a_rollout_goes_on_until_only_new_replicas_are_left():
    def find(*facts):
        found = findings(replicas.deployments_converge, *facts).split("; ")
        return "; ".join(each for each in found if "status." not in each)

    idle, older = scaled(OLD, 0), workload("ReplicaSet", "older", DEPLOYMENT, "server:-1", replicas=0)
    assert find(DEPLOYMENT, OLD) == find(RECREATING, POD) == "has no ReplicaSet for its template"
    assert find(DEPLOYMENT, terminating(POD)) == find(RECREATING, foreign(terminating(POD))) != ""
    assert find(spec(DEPLOYMENT, paused=True)) == find(RECREATING, POD, terminating(Q)) == ""
    assert find(DEPLOYMENT, NEW, OLD) == find(DEPLOYMENT, available(NEW, 1), idle) == ""
    assert "1 new and 1 old" in find(RECREATING, NEW, OLD)
    assert "wants 2 replicas" in find(scaled(DEPLOYMENT, 2), NEW)
    assert find(DEPLOYMENT, available(NEW, 1), idle, older) == "keeps 2 old ReplicaSets"
    assert find(DEPLOYMENT, NEW, idle, older) == ""
    newer = meta(idle, annotations={"deployment.kubernetes.io/revision": "2"})
    assert "higher revision" in find(DEPLOYMENT, NEW, newer)


# -- autoscalers ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("before", "after", "load", "is_right"),
    [
        *[(1, 2, 3, True), (1, 3, 3, True), (3, 2, 1, True), (3, 1, 1, True), (2, 2, 3, True)],
        *[(1, 4, 9, False), (2, 1, 3, False), (0, 1, 3, False), (2, 0, 0, False)],
        *[(5, 3, 1, True), (5, 1, 1, False), (5, 4, 3, False)],
    ],
)
def test_an_autoscaler_scales_towards_its_metric_within_its_limits(before, after, load, is_right):
    write = (scaled(SET, before), scaled(SET, after), SCALER)
    found = verdict(autoscalers.scaling_follows_the_metric, write, AUTOSCALER, metric(load))
    assert (found == ACCEPTED) == is_right


def test_an_autoscaler_answers_only_for_its_own_target_and_metric():
    judge = partial(verdict, autoscalers.scaling_follows_the_metric, (SET, scaled(SET, 2), SCALER), metric(2))
    known = AUTOSCALER["spec"]["metrics"]
    assert judge(AUTOSCALER, (None, SET), (scaled(SET, 0), SET), (metric(1), metric(2))) == ACCEPTED
    assert "no autoscaler" in judge(spec(AUTOSCALER, scaleTargetRef={"name": "other"}))
    for metrics in ([], known * 2, [merged(known[0], external={"metric": {"name": "other"}})]):
        assert "no autoscaler" in judge(spec(AUTOSCALER, metrics=metrics))
    for write in ((SET, scaled(SET, 2)), (None, SET, SCALER)):
        assert verdict(autoscalers.scaling_follows_the_metric, write) == IGNORED


def test_an_autoscaler_converges_to_within_its_tolerance():
    find = partial(findings, autoscalers.autoscalers_converge, spec(AUTOSCALER, maxReplicas=20))
    assert find(metric(2)) == find(scaled(SET, 0), metric(2)) == find(scaled(SET, 10), metric(11)) == ""
    assert "instead of 12" in find(scaled(SET, 10), metric(12))
    assert "instead of 20" in find(scaled(SET, 30), metric(1), spec(AUTOSCALER, maxReplicas=20, metrics=[]))


def test_the_stabilization_window_is_five_minutes_by_default():
    windows = (
        without(AUTOSCALER, "spec", "behavior"),
        spec(AUTOSCALER, behavior={"scaleDown": {"stabilizationWindowSeconds": 0}}),
    )
    assert [autoscalers.stabilization_window(each, history_with()) for each in windows] == [300, 0]


# -- disruption budgets --------------------------------------------------------------------------------------


def eviction(obj, **request):
    return Write(obj, terminating(obj), request={"path": "p/eviction", **request})


def test_only_the_eviction_of_a_healthy_pod_under_a_known_budget_is_judged():
    judge = partial(verdict, budgets.evictions_respect_budgets)
    assert judge((P, None), BUDGET) == judge(eviction(P)._replace(new=P), BUDGET) == IGNORED
    assert (
        judge(eviction(P), BUDGET, (unready(P), P)) == judge(eviction(P), BUDGET, (foreign(P), P)) == IGNORED
    )
    assert judge(eviction(P), Write(None, BUDGET, ago=2)) == IGNORED
    assert "leaves 0" in judge(eviction(P), Write(None, BUDGET, ago=3))
    assert judge(eviction(P), BUDGET, restored_at=NOW - 1) == judge(late(eviction(P)), BUDGET) == EXCUSED


def test_an_eviction_counts_the_pods_that_the_budgets_status_may_have_counted():
    judge = partial(verdict, budgets.evictions_respect_budgets, eviction(P), BUDGET)
    assert judge(Q, (Q, terminating(Q))) == judge((status(BUDGET, desiredHealthy=0), BUDGET)) == ACCEPTED
    for facts in ([unready(Q)], [foreign(Q)], [Q, eviction(Q)]):
        assert "leaves 0" in judge(*facts)
    for uncharged in (unready(Q), foreign(Q)):
        assert judge(Q, (uncharged, Q), eviction(Q)) == ACCEPTED
    assert judge(Q, Write(None, BUDGET, ago=5), eviction(Q, current_at=NOW - 6)) == ACCEPTED
    lost = Write(Q, None, ago=10)
    assert judge(Q, lost, delays={"controllers": Delay(NOW - 8, NOW - 3, "it is down")}) == ACCEPTED
    assert "leaves 0" in judge(Q, lost, delays={"controllers": Delay(NOW - 8, NOW - 4, "it is down")})


def budget(**limit):
    return spec(without(status(BUDGET, desiredHealthy=-1), "spec", "minAvailable"), **limit)


@pytest.mark.parametrize(
    ("limit", "facts", "desired"),
    [
        ({"minAvailable": 2}, [], 2),
        ({"minAvailable": "50%"}, [scaled(SET, 3), P, Q, pod("bare"), DB, foreign(pod("db-0", DB))], 2),
        ({"minAvailable": "50%"}, [scaled(DEPLOYMENT, 6), NEW, pod("p", NEW)], 3),
        ({"maxUnavailable": 1}, [scaled(SET, 3), P], 2),
        ({"maxUnavailable": 5}, [SET, P], 0),
        ({"minAvailable": "50%"}, [], None),
        ({"maxUnavailable": 1}, [JOB, pod("p", JOB)], None),
        ({}, [SET, P], None),
    ],
)
def test_a_budget_desires_a_share_of_the_replicas_of_its_workloads(limit, facts, desired):
    found = findings(budgets.budgets_converge, budget(**limit), *facts)
    assert found == "" if desired is None else f"desiredHealthy -1 instead of {desired}" in found


def test_a_budget_allows_as_many_disruptions_as_it_has_spare_pods():
    counted = status(BUDGET, currentHealthy=2, disruptionsAllowed=1, disruptedPods={"r": ago(1)})
    assert findings(budgets.budgets_converge, counted, P, Q, pod("r"), foreign(pod("s"))) == ""
    assert findings(budgets.budgets_converge, BUDGET) == ""


def test_a_budget_learns_of_new_replicas_only_when_a_pod_changes():
    def is_stale(*facts, limit="50%"):
        return budgets.has_unseen_replicas(budget(minAvailable=limit), history_with(SET, *facts))

    scaling = Write(SET, scaled(SET, 2), ago=5)
    assert is_stale(P, scaling)
    assert is_stale(P, scaling, (None, foreign(Q)))
    assert is_stale(P, (SET, workload("ReplicaSet", "web", DEPLOYMENT, replicas=1)))
    assert not is_stale(P, Q, scaling, (P, P))
    assert not is_stale(P, (SET, SET), (None, NEW), (None, DB))
    assert not is_stale(P, scaling, limit=1)
    assert not is_stale(scaling)
    assert "desiredHealthy" not in findings(
        budgets.budgets_converge, budget(minAvailable="50%"), SET, P, scaling
    )
