"""During a fault, each safety rule objects to a wrong change, and accepts the right one nearest to it."""

from __future__ import annotations

import pytest

from hardway.chaos.checks.cases import Case
from hardway.simulation.judges.history import KEPT_CHANGES
from hardway.simulation.judges.rules.catalogue import LIVENESS, RULES, SAFETY
from hardway.simulation.judges.rules.jobs import TRACKING
from hardway.simulation.judges.verdicts import Verdicts
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import WEBHOOK
from tests.hardway.simulation.examples import (
    AGENT,
    AUTOSCALER,
    BUDGET,
    CLAIM,
    CRON,
    DB,
    DEPLOYMENT,
    HEARTBEAT,
    HELD,
    JOB,
    NEW,
    OLD,
    OWNER,
    PART,
    POD,
    QUOTA,
    ROLLING,
    SERVICE,
    SET,
    SILENT,
    SLICE,
    TAINTED,
    VOLUME,
    behaving,
    metric,
    revision_of,
    scaled,
    up_to_date,
)
from tests.hardway.simulation.states import (
    NOW,
    READY,
    RUNNING,
    Write,
    container,
    history_of,
    make,
    merged,
    node,
    pod,
    terminating,
)

COLLECTOR = "generic-garbage-collector"
SETS, DEPLOYMENTS, JOBS = "replicaset-controller", "deployment-controller", "job-controller"
STATEFUL, DAEMONS, NODES = "statefulset-controller", "daemon-set-controller", "node-controller"
LEASE = make(
    "Lease",
    "kube-scheduler",
    metadata={"namespace": "kube-system", "resourceVersion": "2"},
    spec={"holderIdentity": "one", "leaseDurationSeconds": 15},
)
NAMESPACE = make("Namespace", "default")
FAILED = pod("p", JOB, status={"phase": "Failed"})
LISTING = merged(JOB, status={"uncountedTerminatedPods": {"failed": ["p"]}})
PARTITIONED = merged(
    DB, spec={"updateStrategy": {"rollingUpdate": {"partition": 1}}}, status={"currentRevision": "current"}
)
IGNORING = {"rules": [{"action": "Ignore", "onPodConditions": READY}]}
STOPPING = merged(terminating(pod("p", None, "hooks")), metadata={"deletionGracePeriodSeconds": 10})


def update(obj, by="user", **patch):
    return Write(obj, merged(obj, **patch), by)


def binding(*traits, **parts):
    return Write(pod("new", None, *traits, node="", **parts), pod("new", None, *traits, **parts), "scheduler")


def report(obj, **fields):
    return update(obj, "kubelet", status={"containerStatuses": [RUNNING | fields]})


def stopped(code):
    return report(STOPPING, state={"terminated": {"exitCode": code}})


def overdue(seconds):
    condition = {"type": "FailureTarget", "status": "True", "reason": "DeadlineExceeded"}
    return update(merged(JOB, spec={"activeDeadlineSeconds": seconds}), status={"conditions": [condition]})


def webhook(policy):
    return make("MutatingWebhookConfiguration", WEBHOOK, **manifests.webhook(policy))


def during_a_fault(change, facts):
    verdicts = Verdicts(history_of(*filter(None, change[:1]), *facts))
    verdicts.begin_fault()
    return verdicts


def objections(change, facts, verdicts=None):
    verdicts = verdicts or during_a_fault(change, facts)
    return [str(each) for each in verdicts.judge_change(Write(*change).after(verdicts.history))]


# The objection: the change, facts that make it wrong, and further facts that make it right.
CHANGES = {
    "its owner ConfigMap default/owner still exists": ((PART, None, COLLECTOR), [OWNER], [(OWNER, None)]),
    "its namespace is not terminating": ((OWNER, None, "namespace-controller"), [], [terminating(NAMESPACE)]),
    "although it has no owner": ((POD, None, SETS), [], [(pod("p", SET), POD)]),
    "still owned": ((terminating(OWNER, "orphan"), None, COLLECTOR), [PART], [(PART, None)]),
    "while it contained": ((terminating(NAMESPACE), None), [PART], [(PART, None)]),
    "a deleted namespace": ((None, OWNER), [terminating(NAMESPACE)], [(NAMESPACE, None)]),
    "1 of 1 configmaps": ((None, OWNER), [QUOTA], [(QUOTA, QUOTA)]),
    "without the webhook": ((None, POD), [webhook("Fail")], [webhook("Ignore")]),
    "taken from its holder 14.9 s": (
        update(LEASE, spec={"holderIdentity": "two"}),
        [Write(LEASE, LEASE, ago=14.9)],
        [Write(LEASE, LEASE, ago=15)],
    ),
    "after a takeover": (
        binding(),
        [LEASE, Write(LEASE, LEASE, "scheduler", request={"pid": 7})],
        [(LEASE, LEASE, "scheduler")],
    ),
    "is deleted or does not select": ((POD, pod("p", SET), SETS), [terminating(SET)], [SET]),
    "which selects it": ((pod("p", SET), POD, SETS), [SET], [terminating(SET)]),
    "has 1 of 1 pods": ((None, pod("q", SET), SETS), [SET, pod("p", SET)], [(scaled(SET, 2), SET)]),
    "has only 1 of 1": ((pod("q", SET), None, SETS), [SET], [pod("p", SET)]),
    "reports 1 available": (update(SET, status={"availableReplicas": 1}), [], [POD]),
    "was released while": ((make("IPAddress", "10.32.0.5"), None), [SERVICE], [(SERVICE, None)]),
    "it has replicas": ((OLD, None, DEPLOYMENTS), [DEPLOYMENT], [(scaled(OLD, 0), OLD)]),
    "the same template": ((None, NEW, DEPLOYMENTS), [DEPLOYMENT, merged(OLD, spec=NEW["spec"])], [OLD]),
    "maxSurge": ((None, NEW, DEPLOYMENTS), [DEPLOYMENT, scaled(OLD, 2)], [OLD]),
    "maxUnavailable": (
        (OLD, scaled(OLD, 0), DEPLOYMENTS),
        [DEPLOYMENT, NEW],
        [merged(NEW, status={"availableReplicas": 1})],
    ),
    "no autoscaler recommends": (
        (SET, scaled(SET, 3), "horizontal-pod-autoscaler"),
        [AUTOSCALER, metric(2)],
        [metric(9)],
    ),
    "leaves 0 healthy": (Write(POD, terminating(POD), request={"path": "p/eviction"}), [BUDGET], [pod("q")]),
    "lower ordinal": ((None, pod("db-1", DB), STATEFUL), [DB], [pod("db-0", DB)]),
    "with 2 replicas": (
        (None, pod("db-5", DB), STATEFUL),
        [DB],
        [merged(DB, spec={"ordinals": {"start": 5}})],
    ),
    "StatefulSet needs it": (
        (up_to_date(pod("db-1", DB)), None, STATEFUL),
        [DB, revision_of(DB)],
        [scaled(DB, 1)],
    ),
    "higher ordinal were updated": (
        (pod("db-0", DB), None, STATEFUL),
        [DB, revision_of(DB), pod("db-1", DB)],
        [up_to_date(pod("db-1", DB))],
    ),
    "retention policy": (
        (None, make("PersistentVolumeClaim", "data", DB), STATEFUL),
        [DB],
        [merged(DB, spec={"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}})],
    ),
    "second pod of its DaemonSet": (
        (None, up_to_date(pod("q", AGENT)), DAEMONS),
        [AGENT, pod("p", AGENT)],
        [merged(AGENT, spec={"updateStrategy": ROLLING})],
    ),
    "DaemonSet needs it": (
        (up_to_date(pod("p", AGENT)), None, DAEMONS),
        [AGENT, revision_of(AGENT)],
        [TAINTED],
    ),
    "no available pod on b": (
        (pod("p", AGENT), None, DAEMONS),
        [AGENT, node("b")],
        [pod("q", AGENT, node="b")],
    ),
    "Job default/web needs it": ((pod("p", JOB), None, JOBS), [JOB], [pod("q", JOB)]),
    "db-0 was using it": (
        (revision_of(DB), None, STATEFUL),
        [DB, up_to_date(pod("db-0", DB))],
        [pod("db-0", DB)],
    ),
    "below the partition": ((None, pod("db-0", DB), STATEFUL), [PARTITIONED, revision_of(DB)], [DB]),
    "already has 1 active": ((None, pod("q", JOB), JOBS), [JOB, pod("p", JOB)], [POD]),
    "lost its finalizer": (
        (merged(FAILED, metadata={"finalizers": [TRACKING]}), FAILED),
        [JOB],
        [LISTING],
    ),
    "had recorded its result": (
        (merged(FAILED, metadata={"finalizers": [TRACKING]}), FAILED),
        [JOB],
        [merged(JOB, spec={"podFailurePolicy": IGNORING})],
    ),
    "was active": (
        (None, make("Job", "next", CRON), "cronjob-controller"),
        [CRON, make("Job", "web", CRON)],
        [merged(CRON, spec={"concurrencyPolicy": "Allow"})],
    ),
    "before it had finished": (
        (make("Job", "web", CRON), None, "cronjob-controller"),
        [CRON],
        [merged(CRON, spec={"concurrencyPolicy": "Replace"})],
    ),
    "too little cpu": (binding("much CPU"), [pod("p", None, "much CPU")], [POD]),
    "too little memory": (binding("much memory"), [terminating(pod("p", None, "much memory"))], [POD]),
    "host port": (binding("host port"), [pod("p", None, "host port")], [POD]),
    "anti-affinity": (binding(), [pod("p", None, "anti-affinity")], [POD]),
    "maxSkew": (binding("spread"), [POD, node("b")], [pod("q", node="b")]),
    "does not tolerate": (binding(), [TAINTED], [(node(), TAINTED)]),
    "is not bound": (binding("claim"), [CLAIM], [merged(CLAIM, spec={"volumeName": "disk"})]),
    "was preempted": ((POD, None, "scheduler"), [], [pod("q", node="", spec={"priority": 1})]),
    "tolerates all taints": ((POD, None, NODES), [], [TAINTED]),
    "does not satisfy": (
        update(VOLUME, spec={"claimRef": {"uid": "files"}}),
        [merged(CLAIM, spec={"storageClassName": "local"})],
        [CLAIM],
    ),
    "was using it": ((terminating(CLAIM), None), [pod("p", None, "claim")], [POD]),
    "too little cpu left": (binding("much CPU", "sidecar"), [pod("p", None, "sidecar")], [POD]),
    "exceeds its maxSkew": (binding("zone spread"), [POD, node("b", "west")], [node("b")]),
    "no pod in that domain": (binding("pod affinity"), [pod("p", node="b"), node("b", "west")], [node("b")]),
    "matches its pod affinity": (
        binding("pod affinity"),
        [pod("p", node="b"), node("b", "west")],
        [Write(node("b"), None, ago=9)],
    ),
    "does not select that node": (binding("zone affinity"), [node("a", "west")], [node()]),
    "got the address": ((None, make("Service", "t", spec=SERVICE["spec"])), [SERVICE], [(SERVICE, None)]),
    "dropped the healthy": (
        update(SLICE, "endpointslice-controller", endpoints=[]),
        [SERVICE, POD],
        [terminating(POD)],
    ),
    "although it fits": (
        update(pod("q", None, "much CPU"), "kubelet", status={"phase": "Failed", "reason": "OutOfcpu"}),
        [],
        [pod("p", None, "much CPU")],
    ),
    "without its Secret": (
        (pod("p", None, "Secret", status={"phase": "Pending"}), pod("p", None, "Secret"), "kubelet"),
        [(None, pod("p", None, "Secret"))],
        [make("Secret", manifests.SETTINGS)],
    ),
    "although a is Ready": (update(POD, NODES, status={"conditions": []}), [], [SILENT]),
    "its node a exists": ((POD, None, "pod-garbage-collector"), [], [Write(node(), None, ago=41)]),
}


@pytest.mark.parametrize("objection", CHANGES)
def test_a_change_is_judged_by_its_circumstances(objection):
    change, wrong, right = CHANGES[objection]
    (found,) = objections(change, wrong)
    assert objection in found
    assert objections(change, wrong + right) == []


FORCED = Write(terminating(POD), None, request={"body": b'{"gracePeriodSeconds":0}'})
UNPROBED = behaving(POD, start_seconds="never")
# The objection: a wrong change, a right one that is much like it, and the facts of both.
PAIRS = {
    "overwritten": (update(OWNER, metadata={"uid": "another"}), update(OWNER, data={}), []),
    "lost its deletionTimestamp": ((terminating(OWNER), OWNER), (OWNER, terminating(OWNER)), []),
    "same generation": (update(SET, spec={"replicas": 2}), (SET, scaled(SET, 2)), []),
    "is back with the UID": (
        (None, OWNER),
        (None, merged(OWNER, metadata={"uid": "new"})),
        [OWNER, (OWNER, None)],
    ),
    "nobody requested": ((OWNER, None, "apiserver"), (OWNER, None), []),
    "by a dry run": ((make("ConfigMap", "judges"), None), (OWNER, None), []),
    "no longer held": ((HELD, None), Write(HELD, None, request={"body": b"finalizers"}), []),
    "its taints changed": ((TAINTED, node(), NODES), (TAINTED, node()), []),
    "moved from a to b": (update(POD, spec={"nodeName": "b"}), binding(), []),
    "while its container": ((terminating(POD), None, "kubelet"), FORCED, [container("p")]),
    "from Failed to Running": ((FAILED, pod("p", JOB), "kubelet"), (FAILED, FAILED, "kubelet"), []),
    "has Failed, but": (
        (FAILED, FAILED, "kubelet"),
        report(POD),
        [container("p"), container("p")._replace(name="proxy")],
    ),
    "main and main at once": (report(POD), report(pod("q")), [container("p"), container("p")]),
    "before its init container": (
        report(pod("p", None, "init container")),
        report(POD),
        [container("p"), container("p")._replace(name="init")],
    ),
    "restarted without a reason": (
        report(POD, restartCount=1),
        report(behaving(POD, exit="1"), restartCount=1),
        [],
    ),
    "restarted without": (
        report(behaving(POD, live="false"), restartCount=1),
        report(behaving(pod("p", None, "liveness probe"), live="false"), restartCount=1),
        [],
    ),
    "its probe passes": (report(POD, ready=False), report(terminating(POD), ready=False), []),
    "the probe of main fails": (
        report(behaving(pod("p", None, "startup probe"), start_seconds="never")),
        report(UNPROBED),
        [],
    ),
    "killed after 4.0 s": (stopped(137), stopped(143), [Write(POD, STOPPING, ago=4)]),
    "its preStop hook": (stopped(143), report(STOPPING), [Write(POD, STOPPING, ago=2)]),
    "marked unreachable 10 s after": (
        (node(), SILENT, NODES),
        Write(node(), SILENT, NODES, request={"current_at": NOW - 9}),
        [Write(None, HEARTBEAT, ago=10)],
    ),
    "5 s into its deadline": (overdue(10), overdue(5), [Write(None, JOB, ago=5)]),
    "without counting it": ((LISTING, JOB), (LISTING, merged(JOB, status={"failed": 1})), []),
    "Complete after 0 of 2": (
        update(JOB, status={"conditions": [{"type": "Complete", "status": "True"}]}),
        update(JOB, status={"succeeded": 2, "conditions": [{"type": "Complete", "status": "True"}]}),
        [],
    ),
}


@pytest.mark.parametrize("objection", PAIRS)
def test_a_change_is_judged_by_its_content_and_its_writer(objection):
    wrong, right, facts = PAIRS[objection]
    (found,) = objections(wrong, facts)
    assert objection in found
    assert objections(right, facts) == []


def test_every_rule_has_a_wrong_change_and_counts_it_as_a_case():
    wrong = [(change, facts) for change, facts, _ in CHANGES.values()]
    wrong += [(change, facts) for change, _, facts in PAIRS.values()]
    failed = set()
    for write, facts in wrong:
        history = during_a_fault(write, facts).history
        change = Write(*write).after(history)
        for rule in (rule for rule in SAFETY if not rule.kinds or change.kind in rule.kinds):
            outcomes = list(rule.check(change, history))
            if any(isinstance(outcome, str) for outcome in outcomes):
                assert outcomes[0] == Case()
                failed.add(rule)
    assert [rule.check.__name__ for rule in SAFETY if rule not in failed] == []


# -- excuses -------------------------------------------------------------------------------------------------

FIRST, SURPLUS = (Write(None, pod(name, SET), SETS) for name in "pq")
BEHIND = SURPLUS.with_request(current_at=NOW - 20)
LOST = FIRST.with_request(has_failed=True)


@pytest.mark.parametrize(
    ("earlier", "change", "is_excused"),
    [
        (FIRST, SURPLUS, False),
        (FIRST, BEHIND, False),  # a stale cache is no reason to forget a creation
        (FIRST, SURPLUS.with_request(has_failed=True), True),
        (FIRST.with_request(pid=7), SURPLUS, True),
        (LOST, SURPLUS, True),
        (LOST._replace(ago=10), SURPLUS, False),  # the cache has shown it since
        (LOST._replace(ago=10), BEHIND, True),
    ],
)
def test_a_surplus_pod_is_excused_only_if_its_controller_could_not_know(earlier, change, is_excused):
    verdicts = during_a_fault(change, [SET, earlier])
    assert len(objections(change, [], verdicts)) == (not is_excused)
    rule = "replicas are not overshot"
    counts = verdicts.tally.judged_in_faults[rule], verdicts.tally.excused_in_faults[rule]
    assert counts == (not is_excused, is_excused)


def test_a_writer_may_act_on_what_it_saw_while_it_was_behind():
    facts = [SET, pod("p", SET), Write(scaled(SET, 2), SET, ago=10)]
    assert objections(SURPLUS, facts)
    assert not objections(BEHIND, facts)


@pytest.mark.parametrize(("change", "count"), [(SURPLUS, 1), (BEHIND, 0)])
def test_a_restore_excuses_a_writer_until_it_has_caught_up(change, count):
    verdicts = during_a_fault(change, [SET, pod("p", SET)])
    verdicts.history.restored_at = NOW - 10
    assert len(objections(change, [], verdicts)) == count


@pytest.mark.parametrize(("host", "ago", "count"), [("a", 5, 0), ("a", 50, 1), ("b", 5, 1)])
def test_a_power_loss_excuses_the_restart_only_of_the_pods_that_it_struck(host, ago, count):
    change = report(POD, restartCount=1)
    verdicts = during_a_fault(change, [Write(None, POD, ago=30)])
    verdicts.history.powered_off_at[host] = NOW - ago
    assert len(objections(change, [], verdicts)) == count


def test_a_violation_names_its_object_and_its_write():
    verdicts = during_a_fault(SURPLUS, [SET, FIRST])
    (found,) = verdicts.judge_change(SURPLUS.after(verdicts.history))
    assert (found.objects, found.revision, found.daemon) == (("Pod default/q",), 3, "a/controllers")


def test_the_history_forgets():
    jobs = [make("Job", f"job-{number}") for number in range(KEPT_CHANGES)]
    history = history_of(*(change for job in jobs for change in ((None, job), (job, None))))
    assert history.revision - history.oldest_revision == len(history.changes) == KEPT_CHANGES
    assert max(len(part) for part in vars(history).values() if isinstance(part, dict)) <= 3


def test_every_rule_has_a_name_and_a_promise_of_its_own():
    rules = (*SAFETY, *LIVENESS)
    assert len({RULES[rule.name] for rule in rules}) == len(rules)
