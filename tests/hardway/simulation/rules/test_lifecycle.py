"""The rules for metadata, deletions, garbage collection, admission and leader election."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

import pytest

from hardway.simulation.judges.history import Leader
from hardway.simulation.judges.rules import admission, leaders, lifecycle
from hardway.simulation.storage.objects import DRIVER, SIDECARS
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import ADMITTED, WEBHOOK
from tests.hardway.simulation.examples import (
    CLAIM,
    HEARTBEAT,
    HELD,
    OWNER,
    PART,
    POD,
    QUOTA,
    SET,
    VOLUME,
    definition,
    scaled,
)
from tests.hardway.simulation.rules.judging import (
    ACCEPTED,
    EXCUSED,
    IGNORED,
    ago,
    findings,
    finished,
    history_with,
    late,
    meta,
    spec,
    status,
    totals,
    verdict,
    without,
)
from tests.hardway.simulation.states import NOW, Write, make, merged, node, pod, terminating

COLLECTOR, FOREGROUND = lifecycle.COLLECTOR, lifecycle.FOREGROUND
NAMESPACE, WIDGET = make("Namespace", "default"), make("Widget", "w")
REFERENCE = PART["metadata"]["ownerReferences"][0]
LOOSE = meta(PART, ownerReferences=[REFERENCE | {"blockOwnerDeletion": False}])


def test_the_api_server_keeps_the_metadata_consistent():
    judge = partial(verdict, lifecycle.metadata_is_kept)
    assert judge((None, meta(PART, ownerReferences=[REFERENCE] * 2))) == "has two controllers"
    assert judge((None, PART)) == judge((HELD, HELD)) == judge((SET, status(SET, replicas=1))) == ACCEPTED
    assert judge((POD, finished(spec(POD, nodeName="b")))) == ACCEPTED
    assert "overwritten" in judge((OWNER, meta(OWNER, creationTimestamp=ago(1))))
    assert "went back from generation 2" in judge((scaled(SET, 1), meta(SET, generation=1)))
    assert "in one write" in judge((SET, status(scaled(SET, 2), replicas=2)))


def test_a_deleted_object_returns_only_by_a_repeated_request():
    history = history_with((None, OWNER), (OWNER, None))
    repeated = replace(Write(None, OWNER).after(history), writer=history.changes[0].writer)
    assert next(lifecycle.deletion_is_final(repeated, history)).excuse
    assert "is back" in verdict(lifecycle.deletion_is_final, (None, OWNER), *[(None, OWNER), (OWNER, None)])
    assert verdict(lifecycle.deletion_is_final, (None, OWNER)) == IGNORED
    assert verdict(lifecycle.deletion_is_final, (OWNER, OWNER)) == IGNORED


def test_only_the_user_removes_the_users_finalizer():
    judge, released = partial(verdict, lifecycle.finalizers_hold), terminating(OWNER)
    assert judge(Write(HELD, released, request={"method": "PUT"})) == judge((HELD, HELD)) == ACCEPTED
    assert "no longer held" in judge(Write(HELD, released, COLLECTOR, request={"method": "PUT"}))
    assert judge((None, HELD)) == judge((terminating(OWNER, "orphan"), None)) == IGNORED


def test_a_daemon_leaves_the_users_settings_alone():
    def judge(old, new, **request):
        return verdict(lifecycle.settings_of_user_stay, Write(old, new, "kubelet", request=request))

    labels = {"kubernetes.io/os": "linux", f"{DRIVER}/zone": "east"}
    assert (
        judge(node(), meta(node(taints=[{"key": "node.kubernetes.io/x"}], podCIDR="x"), labels=labels))
        == ACCEPTED
    )
    assert "its labels changed" in judge(node(), meta(node(), labels={"disk": "ssd"}))
    assert "its spec.replicas changed" in judge(SET, scaled(SET, 2))
    assert judge(SET, scaled(SET, 2), path="web/scale") == judge(None, SET) == IGNORED


def test_each_deletion_needs_a_cause():
    judge = partial(verdict, lifecycle.deletion_has_a_cause)
    released = merged(VOLUME, spec={"persistentVolumeReclaimPolicy": "Delete"}, status={"phase": "Released"})
    assert judge((released, None, SIDECARS)) == ACCEPTED
    for kept in (status(released, phase="Bound"), status(VOLUME, phase="Released")):
        assert "bound or retained" in judge((kept, None, SIDECARS))
    assert "nobody requested" in judge((POD, None, "kubelet"))
    assert "its namespace is not terminating" in judge((NAMESPACE, None, "namespace-controller"))
    assert judge((OWNER, None, "namespace-controller"), (None, NAMESPACE)) == ACCEPTED
    assert judge((OWNER, None, COLLECTOR)) == judge((POD, None, "scheduler")) == IGNORED
    assert (
        judge((OWNER, OWNER, "kubelet"))
        == judge((HEARTBEAT, None, "kubelet"))
        == judge((SET, None, "kubelet"))
        == IGNORED
    )
    other = meta(spec(terminating(definition("v1")), names={"kind": "Other"}), name="other", uid="other")
    assert "its CRD still exists" in judge((WIDGET, None, "apiserver"), definition("v1"), other)
    crd = terminating(definition("v1"))
    assert judge((WIDGET, None, "apiserver"), crd, (definition("v1"), crd)) == ACCEPTED


def test_the_garbage_collector_deletes_only_what_has_lost_its_owners():
    judge, part = partial(verdict, lifecycle.only_garbage_is_collected), make("ConfigMap", "part", WIDGET)
    assert "has no owner" in judge((OWNER, None, COLLECTOR))
    assert judge((PART, None, COLLECTOR), HELD) == ACCEPTED
    assert judge((PART, None), OWNER) == judge((PART, PART, COLLECTOR), OWNER) == IGNORED
    assert judge((part, None, COLLECTOR), WIDGET, Write(None, definition("v1"), ago=62)) == EXCUSED
    assert judge((part, None, COLLECTOR), WIDGET, definition("v1"), restored_at=NOW - 62) == EXCUSED
    assert "still exists" in judge((part, None, COLLECTOR), WIDGET, Write(None, definition("v1"), ago=64))
    assert "still exists" in judge((PART, None, COLLECTOR), OWNER, (None, definition("v1")))


def test_an_owner_waits_for_the_dependents_that_block_it():
    def judge(finalizer, *facts, by=COLLECTOR, **request):
        write = Write(terminating(OWNER, finalizer), None, by, request=request)
        return verdict(lifecycle.propagation_is_obeyed, write, *facts)

    assert "still owned" in judge(FOREGROUND, PART) == judge("orphan", LOOSE)
    assert judge(FOREGROUND, LOOSE) == judge(FOREGROUND, (None, PART), (PART, PART)) == ACCEPTED
    unserved = make("ConfigMap", "part", WIDGET)["metadata"]["ownerReferences"]
    assert judge(FOREGROUND, meta(PART, ownerReferences=[REFERENCE, *unserved]), pod("p", SET)) == ACCEPTED
    assert judge(FOREGROUND, PART, method="DELETE") == judge("other", PART) == IGNORED
    assert judge(FOREGROUND, PART, by="user", method="PUT") == IGNORED
    assert verdict(lifecycle.propagation_is_obeyed, (terminating(OWNER, "orphan"), HELD), PART) == IGNORED


def test_a_dependent_goes_with_an_owner_that_is_deleted_in_the_foreground():
    find = partial(findings, lifecycle.garbage_is_collected)
    assert "belongs to the deleted" in find(PART, terminating(OWNER, FOREGROUND)) == find(PART)
    assert "belongs to the deleted ReplicaSet" in find(pod("p", SET))
    assert (
        find(PART, HELD) == find(terminating(PART)) == find(PART, meta(OWNER, finalizers=[FOREGROUND])) == ""
    )


@pytest.mark.parametrize(
    ("obj", "holding", "not_holding"),
    [
        (terminating(NAMESPACE), [HELD], [HELD, PART]),
        (terminating(definition("v1")), [terminating(WIDGET, "a.example/b")], [WIDGET]),
        (terminating(NAMESPACE), [HELD, meta(PART, namespace="other")], []),
        (
            terminating(CLAIM),
            [pod("p", None, "claim"), pod("q")],
            [pod("p", None, "claim", node=""), pod("q")],
        ),
        (terminating(OWNER, FOREGROUND), [PART, meta(LOOSE, name="x", uid="x")], [LOOSE]),
        (terminating(VOLUME), [status(terminating(VOLUME), phase="Bound")], []),
        (terminating(VOLUME), [spec(terminating(VOLUME), csi={"driver": DRIVER})], []),
        (terminating(OWNER), [HELD], [PART]),
    ],
)
def test_a_deletion_waits_only_for_what_holds_it(obj, holding, not_holding):
    assert findings(lifecycle.deletions_finish, obj, *holding) == ""
    assert "still terminating" in findings(lifecycle.deletions_finish, obj, *not_holding)


# -- admission -----------------------------------------------------------------------------------------------


def test_only_an_object_that_slipped_in_excuses_the_removal_of_its_namespace():
    judge = partial(verdict, admission.namespace_is_emptied, (terminating(NAMESPACE), None))
    assert judge(Write(None, OWNER, ago=2)) == EXCUSED
    assert "contained" in judge(Write(None, OWNER, ago=3))
    assert "contained" in judge(PART, (None, OWNER))
    assert judge() == ACCEPTED
    assert verdict(admission.namespace_is_emptied, (NAMESPACE, terminating(NAMESPACE)), OWNER) == IGNORED


def test_a_deleted_namespace_refuses_only_new_objects():
    judge = partial(verdict, admission.deleted_namespace_admits_nothing)
    assert judge((OWNER, OWNER), terminating(NAMESPACE)) == judge((None, VOLUME)) == IGNORED
    assert "in a deleted namespace" in judge((None, meta(OWNER, namespace="missing")))


def test_a_quota_binds_only_if_it_counts_every_object_of_the_kind():
    judge = partial(verdict, admission.quota_is_enforced, (None, OWNER))
    for quota in (spec(QUOTA, scopes=["x"]), spec(QUOTA, scopeSelector={"x": 1}), Write(QUOTA, QUOTA, ago=3)):
        assert judge(QUOTA, quota) == IGNORED
    assert judge(without(QUOTA, "status", "used")) == judge(without(QUOTA, "status", "hard")) == IGNORED
    assert verdict(admission.quota_is_enforced, (OWNER, OWNER), QUOTA) == IGNORED


@pytest.mark.parametrize(("used", "is_right"), [(0, False), (1, True), (3, True), (4, False)])
def test_a_quota_may_still_count_terminating_pods_and_failed_creations(used, is_right):
    quota = make("ResourceQuota", "few", status={"hard": {"pods": "9"}, "used": {"pods": str(used)}})
    charges = late((quota, quota)), (quota, quota, "resourcequota-controller"), late((quota, quota))
    pods = POD, terminating(pod("q")), finished(pod("r"))
    assert (not totals(admission.quota_adds_up, quota, *pods, *charges)) == is_right


def test_the_webhook_marks_exactly_the_pods_that_it_selects():
    judge, marked = partial(verdict, admission.webhook_is_called), meta(POD, annotations={ADMITTED: "yes"})
    hook = make("MutatingWebhookConfiguration", WEBHOOK, **manifests.webhook("Fail"))
    lenient = merged(hook, **manifests.webhook("Ignore"))
    assert judge((None, marked), hook) == ACCEPTED
    assert "not configured for it" in judge((None, without(marked, "metadata", "labels")), hook)
    assert judge((None, POD), (None, hook)) == judge((None, POD), hook, (lenient, hook)) == IGNORED
    assert judge((POD, POD), hook) == IGNORED


# -- leaders -------------------------------------------------------------------------------------------------


def lease(holder, name="kube-scheduler", version="2"):
    metadata = {"namespace": "kube-system", "resourceVersion": version}
    return make("Lease", name, metadata=metadata, spec={"holderIdentity": holder, "leaseDurationSeconds": 15})


def test_only_a_takeover_from_a_holder_must_wait():
    judge = partial(verdict, leaders.lease_is_respected)
    for before, after in (("one", "one"), ("", "two"), ("one", "")):
        assert judge((lease(before), lease(after))) == IGNORED
    assert judge((None, lease("one"))) == judge((lease("one", "other"), lease("two", "other"))) == IGNORED
    assert judge((lease("one", version="1"), lease("two"))) == EXCUSED


@pytest.mark.parametrize(
    ("pid", "sent", "expected"), [(1, 20, ACCEPTED), (2, 20, EXCUSED), (2, 10, "10 s after a takeover")]
)
def test_a_former_leader_may_only_finish_requests_that_it_had_sent(pid, sent, expected):
    write = Write(POD, POD, "scheduler", request={"pid": pid, "sent_at": NOW - sent})
    judge = partial(
        verdict,
        leaders.only_the_leader_writes,
        leaders={"scheduler": Leader("b/scheduler", 1, NOW - 10, NOW)},
    )
    assert expected in judge(write)
    assert (
        judge(write._replace(old=lease("one"), new=lease("two")))
        == judge(write._replace(by="user"))
        == IGNORED
    )
