"""The rules for the scheduler, and the judges' own idea of where a pod fits."""

from __future__ import annotations

from functools import partial

import pytest

from hardway.simulation.judges.rules import common, placement, scheduling
from hardway.simulation.user.actions import ORIGIN
from hardway.simulation.user.manifests import HOSTNAME, REQUIRED, ZONE
from tests.hardway.simulation.examples import CLAIM, OWNER, POD, SERVICE, SET, TAINTED, VOLUME
from tests.hardway.simulation.rules.judging import (
    ACCEPTED,
    IGNORED,
    findings,
    finished,
    foreign,
    history_with,
    main_container,
    meta,
    spec,
    status,
    verdict,
    without,
)
from tests.hardway.simulation.states import Write, make, merged, node, pod, terminating

BIG, WEST = pod("p", None, "much CPU"), node("b", "west")
BOUND = merged(CLAIM, spec={"volumeName": "disk"}, status={"phase": "Bound"})
WEB = {"matchLabels": {"app": "web"}}


def stranger(obj):
    return meta(obj, labels={ORIGIN: "other"})


def binding(*traits, **parts):
    return Write(pod("new", None, *traits, node="", **parts), pod("new", None, *traits, **parts), "scheduler")


@pytest.mark.parametrize(
    ("operator", "values", "matching"),
    [
        ("In", ["5"], ["5"]),
        ("NotIn", ["5"], [None, "4", "6", "x"]),
        ("Exists", [], ["4", "5", "6", "x"]),
        ("DoesNotExist", [], [None]),
        ("Gt", ["5"], ["6"]),
        ("Lt", ["5"], ["4"]),
    ],
)
def test_each_operator_of_a_selector(operator, values, matching):
    always = {"key": "absent", "operator": "DoesNotExist"}
    selector = {"matchExpressions": [always, {"key": "size", "operator": operator, "values": values}]}
    objects = {
        size: meta(OWNER, labels={"size": size} if size else {}) for size in (None, "4", "5", "6", "x")
    }
    assert [size for size, obj in objects.items() if common.matches(selector, obj)] == matching


def test_one_term_of_a_node_selector_must_match_in_full():
    def matches(*terms):
        return common.matches_node({"nodeSelectorTerms": terms}, node())

    a, b = ({"key": "metadata.name", "operator": "In", "values": [name]} for name in "ab")
    assert matches({"matchFields": [b]}, {"matchFields": [a]})
    assert not matches({"matchFields": [a, b]})
    assert not matches({})


def test_a_selector_stays_in_its_namespace_and_a_missing_one_selects_nothing():
    assert not common.selects(SET, meta(POD, namespace="other"))
    assert not common.selects(make("Service", "s", spec={"selector": {}}), POD)
    assert not common.selects(make("PodDisruptionBudget", "b", spec={}), POD)
    assert not common.selects(SERVICE, foreign(POD))


@pytest.mark.parametrize(
    ("toleration", "fits"),
    [
        ({"operator": "Exists"}, True),
        ({"key": "gpu", "value": "yes", "effect": "NoSchedule"}, True),
        ({"key": "gpu", "value": "no"}, False),
        ({"key": "other", "operator": "Exists"}, False),
        ({"operator": "Exists", "effect": "NoExecute"}, False),
    ],
)
def test_a_toleration_must_match_key_effect_and_value(toleration, fits):
    taints = [
        {"key": "gpu", "value": "yes", "effect": "NoSchedule"},
        {"key": "x", "effect": "PreferNoSchedule"},
    ]
    assert (not placement.node_objection(spec(POD, tolerations=[toleration]), node(taints=taints))) == fits


def test_a_pod_needs_its_peak_of_requests_and_its_overhead():
    def used(**fields):
        return 4000 - placement.free_resources(node(), [spec(POD, **fields), finished(BIG)])["cpu"]

    init = {"name": "init", "resources": {"requests": {"cpu": "1"}}}
    sidecar = init | {"restartPolicy": "Always"}
    assert (used(initContainers=[init]), used(initContainers=[sidecar])) == (1000, 1100)
    assert used(containers=[init, init], overhead={"cpu": "5m"}) == 2005
    assert used(resources={"requests": {"cpu": "3"}}) == 3000


@pytest.mark.parametrize(
    ("theirs", "collides"),
    [
        *[({}, True), ({"hostIP": "0.0.0.0"}, True), ({"hostIP": "10.0.0.1"}, True)],
        *[({"hostIP": "10.0.0.2"}, False), ({"protocol": "UDP"}, False), ({"hostPort": 81}, False)],
    ],
)
def test_host_ports_collide_on_the_same_address_and_protocol(theirs, collides):
    ours = main_container(POD, ports=[{"hostPort": 80, "hostIP": "10.0.0.1"}])
    other = main_container(pod("q"), ports=[{"hostPort": 80} | theirs])
    assert bool(placement.room_objection(ours, node(), [other])) == collides


@pytest.mark.parametrize(
    ("term", "repelling"),
    [
        ({}, ["default"]),
        ({"namespaces": ["team"]}, ["team"]),
        ({"namespaceSelector": {"matchLabels": {"team": "yes"}}}, ["team"]),
        ({"labelSelector": {"matchLabels": {"app": "other"}}}, []),
        ({"topologyKey": "missing"}, []),
    ],
)
def test_anti_affinity_looks_at_the_namespaces_of_its_term(term, repelling):
    terms = [{"topologyKey": HOSTNAME, "labelSelector": WEB} | term]
    new = spec(pod("new"), affinity={"podAntiAffinity": {REQUIRED: terms}})
    history = history_with(WEST, make("Namespace", "team", metadata={"labels": {"team": "yes"}}))
    repels = partial(placement.anti_affinity_objection, new, node(), history=history)
    assert [name for name in ("default", "team") if repels([meta(POD, namespace=name)])] == repelling
    assert not repels([pod("p", node="b")])


def test_only_the_first_pod_of_a_group_needs_no_partner():
    new, history = pod("new", None, "pod affinity"), history_with(WEST)
    assert not placement.affinity_objection(new, node(), [], history)
    assert not placement.affinity_objection(new, node(), [POD, pod("q", node="b")], history)
    assert placement.affinity_objection(stranger(new), node(), [], history)
    assert placement.affinity_objection(new, without(node(), "metadata", "labels", ZONE), [], history)


def test_a_spread_constraint_counts_active_pods_on_eligible_nodes():
    def objection(*facts, pods=(POD,), selector=None, **fields):
        constraint = {
            "topologyKey": ZONE,
            "labelSelector": WEB,
            "maxSkew": 1,
            "whenUnsatisfiable": "DoNotSchedule",
        }
        new = spec(pod("new"), topologySpreadConstraints=[constraint | fields], nodeSelector=selector or {})
        return placement.spread_objection(new, node(), pods, history_with(*facts))

    closed, only_a = spec(WEST, unschedulable=True), {HOSTNAME: "a"}
    assert "maxSkew" in objection(WEST) == objection(closed) == objection(minDomains=2)
    assert "maxSkew" in objection(WEST, nodeTaintsPolicy="Honor")
    assert "maxSkew" in objection(WEST, selector=only_a, nodeAffinityPolicy="Ignore")
    assert objection(WEST, selector=only_a) == objection(closed, nodeTaintsPolicy="Honor") == ""
    assert objection(without(WEST, "metadata", "labels", ZONE)) == objection(WEST, maxSkew=2) == ""
    assert objection(WEST, pods=[terminating(POD), foreign(pod("q"))]) == ""
    assert objection(WEST, whenUnsatisfiable="ScheduleAnyway") == ""
    assert "does not have the label rack" in objection(topologyKey="rack")


feasible = partial(verdict, scheduling.binding_is_feasible)


def test_only_a_binding_by_the_scheduler_is_judged():
    for write in (binding()._replace(by="user"), (POD, POD, "scheduler"), (None, POD, "scheduler")):
        assert feasible(write) == IGNORED
    assert feasible((pod("p", node=""), pod("p", node=""), "scheduler")) == IGNORED
    assert "which does not exist" in feasible(binding(), Write(node(), None, ago=4))
    assert feasible(binding(), (None, node())) == ACCEPTED


def test_the_scheduler_may_miss_what_others_have_just_changed():
    repelling = pod("p", None, "anti-affinity")
    assert (
        feasible(binding("much CPU"), (None, BIG)) == feasible(binding("much CPU"), finished(BIG)) == ACCEPTED
    )
    assert "too little cpu" in feasible(binding("much CPU"), BIG, (BIG, BIG))
    assert "anti-affinity" in feasible(binding(), repelling, (repelling, repelling), (node(), node()))
    assert feasible(binding(), repelling, (foreign(repelling), repelling)) == ACCEPTED
    assert feasible(binding(), repelling, (node("a", "west"), node())) == ACCEPTED
    assert feasible(binding(), repelling, (foreign(binding().old), binding().old)) == ACCEPTED


def test_the_scheduler_may_have_counted_a_pod_that_has_left():
    judge, gone = partial(feasible, binding("spread"), POD, node("b")), pod("q", node="b")
    assert judge(gone, (gone, None)) == judge(terminating(gone)) == judge((node("b"), node("b"))) == ACCEPTED
    assert "maxSkew" in judge(finished(gone))
    assert "maxSkew" in judge(stranger(terminating(gone)))


def test_a_pod_that_waited_for_its_volumes_was_placed_on_an_older_state():
    freed = Write(node(), TAINTED, ago=100)
    assert feasible(binding("claim"), BOUND, freed) == ACCEPTED
    assert "does not tolerate" in feasible(binding(), freed)
    assert "does not tolerate" in feasible(binding("claim"), BOUND, freed._replace(ago=700))
    overtaking = [node("b"), POD, (pod("p", node=""), POD)]
    assert feasible(binding("claim", "spread"), BOUND, *overtaking) == ACCEPTED
    assert "maxSkew" in feasible(binding("spread"), *overtaking)
    assert "maxSkew" in feasible(binding("claim", "spread"), BOUND, node("b"), POD, (POD, POD))


def test_only_a_waiting_pod_of_higher_priority_justifies_a_preemption():
    judge = partial(verdict, scheduling.preemption_needs_priority, (POD, None, "scheduler"))
    urgent = pod("q", node="", spec={"priority": 1})
    assert judge(urgent, pod("r", node="")) == ACCEPTED
    for other in (pod("q", node=""), spec(urgent, nodeName="a"), spec(urgent, preemptionPolicy="Never")):
        assert "was preempted" in judge(other)
    for write in ((POD, None), (POD, POD, "scheduler")):
        assert verdict(scheduling.preemption_needs_priority, write) == IGNORED


pending = partial(findings, scheduling.pods_are_scheduled)


def test_a_pod_is_scheduled_unless_something_holds_it():
    new = pod("new", node="")
    assert "never tried" in pending(status(new, conditions=[]))
    for held in (POD, finished(new), spec(new, resourceClaims=[{}]), spec(new, schedulerName="other")):
        assert pending(held) == ""
    assert pending(pod("new", None, "claim", node=""), BOUND, VOLUME) == ""
    assert findings(scheduling.pods_with_claims_are_scheduled, new) == ""


@pytest.mark.parametrize(
    ("trait", "other"),
    [("much CPU", BIG), ("anti-affinity", POD), ("pod affinity", pod("p", node="b")), ("spread", POD)],
)
def test_a_pod_that_fits_nowhere_may_stay_pending(trait, other):
    assert pending(pod("new", None, trait, node=""), other, spec(WEST, unschedulable=True)) == ""


def test_a_nominated_node_is_reserved_against_less_important_pods():
    def is_placeable(rival):
        history = history_with(
            pod("new", node="", spec={"priority": 1}), status(rival, nominatedNodeName="a")
        )
        return "new" in [obj["metadata"]["name"] for obj, _ in scheduling.pods_are_scheduled(history)]

    assert is_placeable(pod("q", node=""))
    assert not is_placeable(pod("q", node="", spec={"priority": 1}))
    assert not is_placeable(pod("q", None, "claim", node=""))
    assert "fits on a" in pending(status(pod("new", node=""), nominatedNodeName="a"))


def test_a_pod_preempts_no_more_while_its_victims_terminate():
    urgent, victim = pod("new", None, "much CPU", node="", spec={"priority": 1}), terminating(pod("q"))
    nominated = status(urgent, nominatedNodeName="a")
    assert "fits on a" in pending(urgent, BIG, victim) == pending(nominated, BIG)
    assert pending(nominated, BIG, victim) == pending(urgent, terminating(BIG)) == ""
