"""The rules for StatefulSets and DaemonSets."""

from __future__ import annotations

from functools import partial

import pytest

from hardway.simulation.judges.rules import daemonsets, nodes, statefulsets
from hardway.simulation.user.manifests import REQUIRED
from tests.hardway.simulation.examples import AGENT, DB, TAINTED, revision_of, up_to_date
from tests.hardway.simulation.rules.judging import (
    ACCEPTED,
    EXCUSED,
    IGNORED,
    findings,
    finished,
    spec,
    status,
    unready,
    verdict,
)
from tests.hardway.simulation.states import NOW, Write, make, node, pod, terminating

STATEFUL, DAEMONS = "statefulset-controller", "daemon-set-controller"
DB0, DB1, DB2, DB3 = (pod(f"db-{ordinal}", DB) for ordinal in range(4))
PARALLEL, REVISION = spec(DB, podManagementPolicy="Parallel"), revision_of(DB)


def rolling(owner, **fields):
    return spec(owner, updateStrategy={"rollingUpdate": fields})


def ordered(old, new, *facts):
    return verdict(statefulsets.order_is_kept, (old, new, STATEFUL), *facts)


def test_a_stateful_set_creates_its_pods_in_order():
    assert "lower ordinal" in ordered(None, DB1, DB, unready(DB0))
    assert ordered(None, DB1, PARALLEL) == ordered(None, DB1, DB, (PARALLEL, DB)) == ACCEPTED
    assert ordered(None, DB1) == IGNORED


def test_a_pod_below_the_partition_gets_the_current_revision():
    owner = status(rolling(PARALLEL, partition=1), currentRevision="current")
    assert "below the partition" in ordered(None, DB0, owner, REVISION)
    assert ordered(None, up_to_date(DB0), owner, REVISION) == ordered(None, DB1, owner, REVISION) == ACCEPTED
    assert (
        ordered(None, DB0, owner, (None, REVISION))
        == ordered(None, DB0, owner, revision_of(AGENT))
        == ACCEPTED
    )


def test_a_stateful_set_scales_down_from_the_highest_ordinal():
    assert "higher ordinal were gone" in ordered(DB2, None, DB, DB3)
    assert ordered(DB3, None, DB, DB2) == ordered(DB2, None, PARALLEL, DB3) == ACCEPTED


def test_a_stateful_set_replaces_outdated_pods_one_by_one():
    judge = partial(ordered, DB0, None, DB, REVISION)
    assert "were updated and ready" in judge(unready(up_to_date(DB1)))
    assert "were updated and ready" in judge(DB1, rolling(DB, maxUnavailable=1))
    assert judge(DB1, rolling(DB, maxUnavailable=2)) == judge(DB1, (unready(DB0), DB0)) == ACCEPTED
    assert "needs it and is not updating it" in judge(rolling(DB, partition=1))
    assert "needs it and is not updating it" in judge(spec(DB, updateStrategy={"type": "OnDelete"}))
    current = up_to_date(DB1)
    assert "needs it and is not updating it" in ordered(current, None, DB, REVISION, finished(DB0))
    for earlier in (finished(current), DB1):
        assert ordered(current, None, DB, REVISION, (earlier, current)) == ACCEPTED


def test_a_parallel_set_may_replace_a_pod_that_is_ready_but_not_yet_available():
    def judge(owner, ago):
        became_ready = Write(unready(DB0), DB0, ago=ago)
        return ordered(DB0, None, spec(owner, minReadySeconds=10), REVISION, DB1, became_ready)

    assert judge(PARALLEL, 9) == ACCEPTED
    assert "were updated and ready" in judge(PARALLEL, 20) and "were updated and ready" in judge(DB, 9)


def test_a_revision_stays_while_a_known_pod_uses_it():
    judge, user = partial(verdict, statefulsets.revisions_in_use_stay), up_to_date(DB0)
    assert judge((REVISION, None, STATEFUL), DB, Write(None, user, ago=3)) == ACCEPTED
    assert judge((REVISION, None), DB, user) == judge((REVISION, None, STATEFUL), user) == IGNORED
    assert judge((REVISION, REVISION, STATEFUL), DB, user) == IGNORED


@pytest.mark.parametrize(
    ("owner", "policy", "is_right"), [(DB2, "Delete", True), (DB1, "Delete", False), (DB2, "Retain", False)]
)
def test_a_claim_goes_with_its_pod_only_after_a_scale_down(owner, policy, is_right):
    claim = make("PersistentVolumeClaim", "data", owner)
    db = spec(DB, persistentVolumeClaimRetentionPolicy={"whenScaled": policy})
    judge = partial(verdict, statefulsets.claims_are_retained)
    assert (judge((None, claim, STATEFUL), (None, db)) == ACCEPTED) == is_right
    assert judge((claim, claim, STATEFUL), db) == ACCEPTED
    assert judge((None, claim), db) == judge((claim, None, STATEFUL), db) == IGNORED


def stateful_findings(*facts):
    found = findings(statefulsets.stateful_sets_converge, REVISION, *facts).split("; ")
    return [each for each in found if each and "status." not in each]


def test_a_stateful_set_gets_each_missing_pod():
    first, second = (f"has no pod with the ordinal {ordinal}" for ordinal in (0, 1))
    assert stateful_findings(DB) == stateful_findings(DB, finished(DB0)) == [first]
    assert stateful_findings(PARALLEL) == [first, second]
    assert stateful_findings(DB, terminating(finished(DB0))) == []


def test_a_stateful_set_removes_surplus_pods_and_updates_the_others():
    ready = [up_to_date(DB0), up_to_date(DB1)]
    assert stateful_findings(DB, *ready, DB2) == ["still has the surplus pod db-2"]
    assert stateful_findings(PARALLEL, *ready, unready(DB2)) == ["still has the surplus pod db-2"]
    assert (
        stateful_findings(DB, *ready, unready(DB2))
        == stateful_findings(PARALLEL, *ready, terminating(DB2))
        == []
    )
    assert stateful_findings(rolling(DB, partition=1), DB0, DB1) == ["has not updated the pod db-1"]
    assert stateful_findings(DB, DB0, unready(DB1)) == []


def test_a_stateful_set_waits_while_a_name_or_claim_is_not_free():
    owner = spec(PARALLEL, volumeClaimTemplates=[{"metadata": {"name": name}} for name in ("data", "log")])
    claim = make("PersistentVolumeClaim", "data-db-0")
    assert stateful_findings(owner, claim)
    assert stateful_findings(owner, terminating(claim)) == stateful_findings(owner, DB0) == []
    assert stateful_findings(PARALLEL, pod("db-0")) == []


# -- DaemonSets ----------------------------------------------------------------------------------------------

P, Q, ON_B = pod("p", AGENT), pod("q", AGENT), pod("q", AGENT, node="b")
SURGING = rolling(AGENT, maxSurge=1)


def tainted(key, effect, name="a"):
    return node(name, taints=[{"key": key, "effect": effect}])


@pytest.mark.parametrize(
    ("fact", "belongs"),
    [
        (node(unschedulable=True), True),
        (tainted(nodes.NOT_READY, "NoExecute"), True),
        (tainted(nodes.NOT_READY, "NoSchedule"), False),
        (tainted("gpu", "NoExecute"), False),
        (spec(AGENT, template={"spec": {"nodeSelector": {"disk": "ssd"}}}), False),
        ((TAINTED, node()), True),
    ],
)
def test_a_daemon_set_creates_pods_only_where_it_belongs(fact, belongs):
    terms = {"nodeSelectorTerms": [{"matchFields": [{"values": ["a"]}]}]}
    pending = pod("p", AGENT, node="", spec={"affinity": {"nodeAffinity": {REQUIRED: terms}}})
    found = verdict(daemonsets.one_pod_for_each_node, (None, pending, DAEMONS), AGENT, fact)
    assert found == (ACCEPTED if belongs else "was created for a, where its DaemonSet does not belong")


def test_only_a_surge_puts_a_second_pod_on_a_node():
    judge = partial(verdict, daemonsets.one_pod_for_each_node, (None, up_to_date(pod("new", AGENT)), DAEMONS))
    assert judge(AGENT, ON_B) == judge(AGENT, P, (SURGING, AGENT)) == ACCEPTED
    assert "second pod" in judge(SURGING, P, up_to_date(Q))
    assert judge() == verdict(daemonsets.one_pod_for_each_node, (P, None, DAEMONS), AGENT) == IGNORED


def test_a_daemon_set_update_leaves_enough_available_pods():
    judge = partial(verdict, daemonsets.update_spares_enough_pods, (P, None, DAEMONS), AGENT, node("b"))
    assert "no available pod on b" in judge(unready(ON_B))
    assert "no available pod on b" in judge(ON_B, (ON_B, None, DAEMONS))
    assert judge(rolling(AGENT, maxUnavailable=2)) == judge(Q) == judge((unready(P), P)) == ACCEPTED
    assert judge(tainted("gpu", "NoSchedule", "b")) == judge((None, node("b"))) == judge(TAINTED) == ACCEPTED
    slow, on_delete = spec(AGENT, minReadySeconds=10), spec(AGENT, updateStrategy={"type": "OnDelete"})
    assert judge(slow, Write(unready(P), P, ago=12)) == judge(ON_B, (on_delete, AGENT)) == ACCEPTED
    assert judge(slow, wrong_clocks_until=NOW) == EXCUSED
    assert judge(ON_B, wrong_clocks_until=NOW) == ACCEPTED
    assert verdict(daemonsets.update_spares_enough_pods, (None, P, DAEMONS), AGENT) == IGNORED


def test_a_daemon_set_converges_to_one_updated_pod_on_each_node():
    def find(owner, *facts, ready=1, desired=1):
        counted = status(owner, desiredNumberScheduled=desired, numberReady=ready, numberAvailable=ready)
        return findings(daemonsets.daemon_sets_converge, counted, revision_of(AGENT), *facts)

    new, closed = up_to_date(P), tainted("gpu", "NoSchedule", "b")
    assert (
        find(AGENT, new, finished(Q)) == find(AGENT, terminating(P)) == find(AGENT, unready(P), ready=0) == ""
    )
    assert find(AGENT, P) == "has not updated the pod p"
    assert find(spec(AGENT, updateStrategy={"type": "OnDelete"}), P) == find(AGENT, P, closed, ON_B) == ""
    assert find(AGENT, new, unready(Q)) == find(SURGING, new, Q) == "has 2 pods for a"
    assert find(SURGING, P, unready(Q), ready=0) == ""
    assert find(AGENT, TAINTED, P, ready=0, desired=0) == "has 1 pods for a"
    assert "numberReady 0 instead of 1" in find(AGENT, new, ready=0)
