"""Each rule objects to a wrong case, and accepts the right one that is nearest to it."""

from __future__ import annotations

import pytest

from hardway.chaos.simulation.judges.history import KEPT_CHANGES, Change
from hardway.chaos.simulation.judges.rules.catalogue import LIVENESS, RULES, SAFETY, Needs
from hardway.chaos.simulation.judges.rules.jobs import TRACKING
from hardway.chaos.simulation.judges.verdicts import RECOVERY, Verdicts
from hardway.chaos.simulation.user import manifests
from hardway.chaos.simulation.user.actions import FINALIZER, Action
from kubeproxy.rules import Chain, DnatSpread, Hook, Rule, RuleSet, Target
from tests.hardway.simulation.states import (
    container,
    history_of,
    make,
    merged,
    node,
    pod,
    terminating,
    workload,
)

OWNER = make("ConfigMap", "owner")
PART = make("ConfigMap", "part", OWNER)
HELD = terminating(OWNER, FINALIZER)
POD = pod("p")
SET = workload("ReplicaSet", replicas=1)
ROLLING = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
DEPLOYMENT = workload("Deployment", replicas=1, strategy=ROLLING, revisionHistoryLimit=1)
OLD = workload("ReplicaSet", "old", DEPLOYMENT, "server:0", replicas=1)
NEW = workload("ReplicaSet", "new", DEPLOYMENT, replicas=1)
DB = workload("StatefulSet", "db", replicas=2, podManagementPolicy="OrderedReady")
AGENT = workload("DaemonSet")
JOB = workload("Job", parallelism=1, completions=2, backoffLimit=0)
CRON = make("CronJob", "cron", spec={}, status={"active": [{"uid": "web", "name": "web"}]})
BUDGET = workload("PodDisruptionBudget", minAvailable=1)
TAINTED = node(taints=[{"key": manifests.TAINT, "effect": "NoExecute"}])
ONE_GIB = {"storage": "1Gi"}
VOLUME = make("PersistentVolume", "disk", spec={"capacity": ONE_GIB, "storageClassName": "standard"})
CLAIM = make(
    "PersistentVolumeClaim",
    "files",
    spec={"resources": {"requests": ONE_GIB}, "storageClassName": "standard"},
    status={"phase": "Pending"},
)
PORTS = [{"port": 80, "targetPort": "http", "protocol": "TCP"}]
SERVICE = make(
    "Service",
    "s",
    spec={"clusterIP": "10.32.0.5", "clusterIPs": ["10.32.0.5"], "ports": PORTS, "selector": {"app": "web"}},
)
SLICE = make(
    "EndpointSlice",
    "s-1",
    metadata={"labels": {"kubernetes.io/service-name": "s"}},
    ports=[{"port": 8080}],
    endpoints=[{"addresses": ["10.0.0.1"], "nodeName": "a"}],
)
LEASE = make("Lease", "kube-scheduler", spec={"holderIdentity": "one", "leaseDurationSeconds": 15})


def update(obj, **patch):
    return obj, merged(obj, **patch)


def binding(*traits):
    return pod("new", None, *traits, node=""), pod("new", None, *traits)


def scaled(obj, replicas):
    return merged(obj, spec={"replicas": replicas}, metadata={"generation": 2})


def disrupted(reason):
    condition = {"type": "DisruptionTarget", "status": "True", "reason": reason}
    return update(POD, status={"conditions": [*POD["status"]["conditions"], condition]})


def asked(verb, kind, name, **body):
    return Action(0, verb, kind, name, "default", body)


def definition(*served):
    return make("CustomResourceDefinition", "widgets.example.com", **manifests.widget_definition(served))


def objections(change, facts):
    history = history_of(*filter(None, change[:1]), *facts)
    return [str(each) for each in Verdicts(history).judge_change(Change(history.now, 9, *change))]


EVICTION = disrupted("EvictionByEvictionAPI")
# The objection: the change, facts that make it wrong, and further facts that make it right.
CHANGES = {
    "its owner ConfigMap default/owner lives": ((PART, None), [OWNER], [(OWNER, None)]),
    "nobody asked": ((OWNER, None), [], [asked("delete", "ConfigMap", "owner")]),
    "no longer held": ((HELD, None), [], [asked("patch", "ConfigMap", "owner")]),
    "still owned": ((terminating(OWNER, "orphan"), None), [PART], [(PART, None)]),
    "while it contained": ((terminating(make("Namespace", "default")), None), [PART], [(PART, None)]),
    "has 1 of 1 pods": ((None, pod("q", SET)), [SET, pod("p", SET)], [(scaled(SET, 2), SET)]),
    "has only 1 of 1": ((pod("q", SET), None), [SET], [pod("p", SET)]),
    "reports 1 available": (update(SET, status={"availableReplicas": 1}), [], [POD]),
    "was released while": ((make("IPAddress", "10.32.0.5"), None), [SERVICE], [(SERVICE, None)]),
    "maxSurge": ((None, NEW), [DEPLOYMENT, scaled(OLD, 2)], [OLD]),
    "maxUnavailable": (
        (OLD, scaled(OLD, 0)),
        [DEPLOYMENT, NEW],
        [merged(NEW, status={"availableReplicas": 1})],
    ),
    "leaves 0 healthy": ((EVICTION[1], terminating(EVICTION[1])), [BUDGET, EVICTION], [pod("q")]),
    "lower ordinal": ((None, pod("db-1", DB)), [DB], [pod("db-0", DB)]),
    "needs it as it is": ((pod("db-1", DB), None), [DB], [scaled(DB, 1)]),
    "second pod of its DaemonSet": ((None, pod("q", AGENT)), [AGENT, pod("p", AGENT)], [POD]),
    "already has 1 active": ((None, pod("q", JOB)), [JOB, pod("p", JOB)], [POD]),
    "was active": ((None, make("Job", "next", CRON)), [CRON, JOB], [(JOB, None)]),
    "too little cpu": (binding("much CPU"), [pod("p", None, "much CPU")], [POD]),
    "too little memory": (binding("much memory"), [terminating(pod("p", None, "much memory"))], [POD]),
    "host port": (binding("host port"), [pod("p", None, "host port")], [POD]),
    "anti-affinity": (binding(), [pod("p", None, "anti-affinity")], [POD]),
    "maxSkew": (binding("spread"), [POD, node("b")], [pod("q", node="b")]),
    "does not tolerate": (binding(), [TAINTED], [(node(), TAINTED)]),
    "is not bound": (binding("claim"), [CLAIM], [merged(CLAIM, spec={"volumeName": "disk"})]),
    "was preempted": (disrupted("PreemptionByScheduler"), [], [pod("q", node="", spec={"priority": 1})]),
    "tolerates all taints": (disrupted("DeletionByTaintManager"), [], [TAINTED]),
    "does not satisfy": (
        update(VOLUME, spec={"claimRef": {"uid": "files"}}),
        [merged(CLAIM, spec={"storageClassName": "local"})],
        [CLAIM],
    ),
    "used it": ((terminating(CLAIM), None), [pod("p", None, "claim")], [POD]),
    "got the address": ((None, make("Service", "t", spec=SERVICE["spec"])), [SERVICE], [(SERVICE, None)]),
    "while its container": (
        (terminating(POD), None),
        [container("p")],
        [asked("delete", "Pod", "web", gracePeriodSeconds=0)],
    ),
}


@pytest.mark.parametrize("objection", CHANGES)
def test_a_change_is_judged_by_its_circumstances(objection):
    change, wrong, right = CHANGES[objection]
    (found,) = objections(change, wrong)
    assert objection in found
    assert objections(change, wrong + right) == []


NEVER_RIGHT = {
    "overwritten": update(OWNER, metadata={"uid": "another"}),
    "lost its deletionTimestamp": (terminating(OWNER), OWNER),
    "same generation": update(SET, spec={"replicas": 2}),
    "moved from a to b": update(POD, spec={"nodeName": "b"}),
    "from Failed to Running": (pod("p", status={"phase": "Failed"}), POD),
    "without a reason": update(POD, status={"containerStatuses": [{"restartCount": 1}]}),
    "taken from its holder": update(LEASE, spec={"holderIdentity": "two"}),
    "given up 10 s after": update(node(), status={"conditions": [{"type": "Ready", "status": "Unknown"}]}),
    "Complete after 0 of 2": update(JOB, status={"conditions": [{"type": "Complete", "status": "True"}]}),
}


@pytest.mark.parametrize("objection", NEVER_RIGHT)
def test_some_changes_are_never_right(objection):
    (found,) = objections(NEVER_RIGHT[objection], [])
    assert objection in found


def findings(history):
    return "\n".join(problem for rule in LIVENESS for _, problem in rule.check(history))


def test_a_name_may_return_but_not_a_uid():
    deleted = [OWNER, (OWNER, None)]
    (found,) = objections((None, OWNER), deleted)
    assert "is back with the UID" in found
    assert not objections((None, merged(OWNER, metadata={"uid": "successor"})), deleted)


def test_a_job_records_a_result_before_it_releases_the_pod():
    released = pod("p", JOB, status={"phase": "Failed"})
    change = (merged(released, metadata={"finalizers": [TRACKING]}), released)
    (found,) = objections(change, [JOB])
    assert "lost its finalizer before Job default/web" in found
    assert not objections(change, [merged(JOB, status={"uncountedTerminatedPods": {"failed": ["p"]}})])


def test_an_update_waits_for_the_new_pod_of_a_higher_ordinal():
    updated = workload("StatefulSet", "db", image="server:2", replicas=2, podManagementPolicy="OrderedReady")
    lower, higher = pod("db-0", updated), pod("db-1", updated)
    change = (lower, terminating(lower))
    (found,) = objections(change, [updated, higher, (higher, terminating(higher))])
    assert "before all pods with a higher ordinal were updated" in found
    successor = merged(higher, spec=updated["spec"]["template"]["spec"])
    assert not objections(change, [updated, successor])


def test_a_finished_pod_runs_no_container():
    change = (POD, merged(POD, status={"phase": "Failed"}))
    (found,) = objections(change, [container("p")])
    assert "has Failed, but its container main runs" in found
    assert not objections(change, [])


# The finding: facts that lead to it, and further facts that end it.
STATES = {
    "belongs to the deleted ConfigMap": ([PART, merged(OWNER, metadata={"uid": "successor"})], [OWNER]),
    "belongs to the deleted Widget": (
        [make("ConfigMap", "part", make("Widget", "w")), definition("v1")],
        [definition("v2")],
    ),
    "still terminating": ([terminating(OWNER, "foregroundDeletion")], [PART]),
    "no default ServiceAccount": ([], [make("ServiceAccount", "default")]),
    "not adopted": ([SET, POD], [pod("p", SET)]),
    "0 pods instead of 1": ([SET], [pod("p", SET)]),
    "stays at 1 new and 1 old": ([DEPLOYMENT, OLD, merged(NEW, status={"availableReplicas": 1})], [NEW]),
    "currentHealthy 0 instead of 1": ([BUDGET, POD], [terminating(POD)]),
    "no pod with the ordinal 1": ([DB, pod("db-0", DB)], [pod("db-0", DB, node="")]),
    "0 pods for a": ([AGENT, node(unschedulable=True)], [TAINTED]),
    "0 active pods instead of 1": ([JOB], [merged(JOB, spec={"suspend": True})]),
    "fits on a": ([pod("p", node="")], [node(unschedulable=True)]),
    "is pending": (
        [pod("p", None, "much CPU"), pod("q", None, "much CPU", node="", spec={"priority": 1})],
        [pod("p", None, "much CPU", spec={"priority": 1})],
    ),
    "a volume for it is free": ([CLAIM, VOLUME], [terminating(VOLUME)]),
    "EndpointSlices that lack": ([SERVICE, POD], [SLICE]),
    "EndpointSlices that wrongly have": ([SERVICE, SLICE, terminating(POD)], [POD]),
    "outlives its Service": ([make("Endpoints", "s")], [SERVICE]),
    "0 pods instead of 2": (
        [scaled(SET, 2)],
        [merged(scaled(SET, 2), spec={"template": {"spec": {"priorityClassName": "lost"}}})],
    ),
    "former pod": ([container("p")], [POD]),
    "instead of server:1": ([POD], [container("p")]),
    "is not evicted": ([TAINTED, POD], [pod("p", None, "toleration")]),
}


@pytest.mark.parametrize("finding", STATES)
def test_a_state_is_judged(finding):
    wrong, right = STATES[finding]
    assert finding in findings(history_of(*wrong))
    assert finding not in findings(history_of(*wrong, *right))


def test_every_choice_of_a_proxy_is_traced():
    history = history_of(SERVICE, SLICE)
    assert "rules for 10.32.0.5:80 that lack 10.0.0.1:8080" in findings(history)
    spread = Rule((), DnatSpread((Target("10.0.0.1", 8080), Target("10.0.0.2", 8080))))
    history.proxy_rules = {"a": RuleSet({"all": Chain((spread,), Hook("nat", "prerouting", 0))})}
    about_rules = [line for line in findings(history).splitlines() if "rules" in line]
    assert about_rules == ["has rules for 10.32.0.5:80 that wrongly have 10.0.0.2:8080"]


def is_garbage_overdue(verdicts, now):
    verdicts.advance(now)
    return any(violation.rule == "garbage collection" for violation in verdicts.judge_state())


def test_patience_begins_when_the_cluster_has_recovered():
    verdicts = Verdicts(history_of(PART))
    assert not is_garbage_overdue(verdicts, 10)
    verdicts.begin_fault(Needs.CONTROL_PLANE)
    assert not is_garbage_overdue(verdicts, 1000)
    verdicts.end_fault(Needs.CONTROL_PLANE)
    recovered = 1000 + RECOVERY[Needs.CONTROL_PLANE]
    assert [is_garbage_overdue(verdicts, recovered + after) for after in (-50, 0, 39, 41)] == [0, 0, 0, 1]


def test_a_fault_on_a_worker_does_not_excuse_the_control_plane():
    verdicts = Verdicts(history_of(PART))
    verdicts.begin_fault(Needs.WHOLE_CLUSTER)
    assert [is_garbage_overdue(verdicts, now) for now in (10, 101)] == [False, True]


def test_the_history_forgets():
    jobs = [make("Job", f"job-{number}") for number in range(KEPT_CHANGES)]
    history = history_of(*(change for job in jobs for change in ((None, job), (job, None))))
    assert history.revision - history.oldest_revision == len(history.changes) == KEPT_CHANGES
    assert max(len(part) for part in vars(history).values() if isinstance(part, dict)) <= 3


def test_every_rule_is_explained():
    assert {rule.name for rule in (*SAFETY, *LIVENESS)} <= RULES.keys()
