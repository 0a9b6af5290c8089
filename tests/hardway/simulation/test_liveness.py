"""Each liveness rule finds a wrong state during a fault, and waits only for the daemon that must act."""

from __future__ import annotations

import pytest

from apimachinery.objects import format_time
from hardway.simulation.judges import restart
from hardway.simulation.judges.history import Delay
from hardway.simulation.judges.judges import STATE_INTERVAL
from hardway.simulation.judges.rules import disks, nodes
from hardway.simulation.judges.rules.catalogue import AFTER_A_RETRY, AT_ONCE, LIVENESS
from hardway.simulation.judges.rules.jobs import TRACKING
from hardway.simulation.judges.verdicts import Verdicts
from hardway.simulation.schedule import LOST_NODE, NODE_ABSENCES
from hardway.simulation.storage.objects import DRIVER
from hardway.simulation.user.manifests import OUT_OF_SERVICE
from hardway.simulation.user.script import DELAYS
from kubeproxy.rules import Chain, DnatSpread, Hook, Rule, RuleSet, Target
from tests.hardway.simulation.examples import (
    AGENT,
    AUTOSCALER,
    BUDGET,
    CLAIM,
    CRON,
    DB,
    DEPLOYMENT,
    HEARTBEAT,
    JOB,
    NEW,
    OLD,
    OWNER,
    PART,
    POD,
    PORTS,
    QUOTA,
    SERVICE,
    SET,
    SILENT,
    SLICE,
    TAINTED,
    VOLUME,
    behaving,
    definition,
    metric,
    revision_of,
    scaled,
)
from tests.hardway.simulation.states import (
    NOW,
    RUNNING,
    Write,
    container,
    history_of,
    make,
    merged,
    node,
    pod,
    terminating,
    workload,
)

ENDPOINTS = make(
    "Endpoints", "s", metadata={"labels": {"endpoints.kubernetes.io/managed-by": "endpoint-controller"}}
)
BY_EXPRESSION = {"matchExpressions": [{"key": "app", "operator": "In", "values": ["web"]}]}
RELATIVE_BUDGET = make("PodDisruptionBudget", "b", spec={"maxUnavailable": "50%", "selector": BY_EXPRESSION})
BOUND = merged(CLAIM, spec={"volumeName": "disk"}, status={"phase": "Bound"})
DISK = merged(VOLUME, spec={"csi": {"driver": DRIVER, "volumeHandle": "disk"}})
RELEASED = merged(DISK, spec={"persistentVolumeReclaimPolicy": "Delete"}, status={"phase": "Released"})
ON_DISK = merged(BOUND, status={"capacity": CLAIM["spec"]["resources"]["requests"]})
ATTACHMENT = make(
    "VolumeAttachment", "csi-1", spec={"nodeName": "a", "source": {"persistentVolumeName": "disk"}}
)
WRITER = pod("p", None, "claim")
CLASS = make("StorageClass", "disks", provisioner=DRIVER, volumeBindingMode="Immediate")
GIVEN_UP = node(taints=[{"key": OUT_OF_SERVICE, "effect": "NoExecute"}])
WORK_QUEUE = workload("Job", parallelism=3, backoffLimit=0)


def findings(history):
    return "\n".join(problem for rule in LIVENESS for _, problem in rule.check(history))


# The finding: facts that lead to it, and further facts that end it.
STATES = {
    "belongs to the deleted ConfigMap": ([PART, merged(OWNER, metadata={"uid": "successor"})], [OWNER]),
    "belongs to the deleted Widget": (
        [make("ConfigMap", "part", make("Widget", "w")), definition("v1")],
        [definition("v2")],
    ),
    "still terminating": ([terminating(OWNER, "foregroundDeletion")], [PART]),
    "with the finalizers []": (
        [terminating(make("Namespace", "default")), OWNER],
        [terminating(POD, "a.example/b")],
    ),
    "no default ServiceAccount": ([], [make("ServiceAccount", "default")]),
    "not adopted": ([SET, POD], [pod("p", SET)]),
    "0 pods instead of 1": ([SET], [pod("p", SET)]),
    "is stuck at 1 new and 1 old": ([DEPLOYMENT, OLD, merged(NEW, status={"availableReplicas": 1})], [NEW]),
    "currentHealthy 0 instead of 1": ([BUDGET, POD], [terminating(POD)]),
    "no pod with the ordinal 1": ([DB, pod("db-0", DB)], [pod("db-0", DB, node="")]),
    "0 pods for a": ([AGENT, node(unschedulable=True)], [TAINTED]),
    "0 active pods instead of 1": ([JOB], [merged(JOB, spec={"suspend": True})]),
    "fits on a": ([pod("p", node="")], [node(unschedulable=True)]),
    "is pending": (
        [pod("p", None, "much CPU"), pod("q", None, "much CPU", node="", spec={"priority": 1})],
        [pod("p", None, "much CPU", spec={"priority": 1})],
    ),
    "a matching volume is available": ([CLAIM, VOLUME], [terminating(VOLUME)]),
    "Pod default/p, but no EndpointSlice lists 10.0.0.1:8080 on a as ready": ([SERVICE, POD], [SLICE]),
    "lists 10.0.0.1:8080 on a as ready in an EndpointSlice": ([SERVICE, SLICE, terminating(POD)], [POD]),
    "as terminating and serving and not ready": ([SERVICE, SLICE, terminating(POD)], [POD]),
    "as ready in its Endpoints": (
        [SERVICE, merged(ENDPOINTS, subsets=[{"addresses": [{"ip": "10.0.0.1"}], "ports": SLICE["ports"]}])],
        [POD],
    ),
    "outlives its Service": ([ENDPOINTS], [SERVICE]),
    "availableReplicas 0 instead of 1": ([merged(SET, status={"readyReplicas": 1})], [SET]),
    "desiredHealthy 0 instead of 1": ([RELATIVE_BUDGET, scaled(SET, 3), pod("p", SET)], [SET]),
    "at 1 replicas instead of 3": ([AUTOSCALER, SET, metric(9)], [scaled(SET, 3)]),
    "not updated the pod db-0": (
        [DB, revision_of(DB), pod("db-0", DB)],
        [merged(DB, spec={"updateStrategy": {"type": "OnDelete"}})],
    ),
    "0 active pods instead of 3": ([WORK_QUEUE], [merged(WORK_QUEUE, status={"succeeded": 1})]),
    "has not started a Job": (
        [merged(CRON, status={"active": []})],
        [merged(CRON, spec={"schedule": "@daily"}, status={"active": []})],
    ),
    "although it fits": ([pod("p", None, "claim", node=""), BOUND, VOLUME], [CLAIM]),
    "although it fits on": (
        [pod("p", node="")],
        [pod("p", node="", spec={"schedulingGates": [{"name": "x"}]})],
    ),
    "not route packets for 10.32.0.5:80": (
        [SERVICE, SLICE],
        [make("Service", "s", spec={"type": "ExternalName"})],
    ),
    "its Endpoints do not list": (
        [SERVICE, POD],
        [merged(SERVICE, spec={"ports": [PORTS[0] | {"targetPort": "other"}]})],
    ),
    "runs [] instead": (
        [pod("p", None, "ConfigMap"), make("ConfigMap", "settings")],
        [(make("ConfigMap", "settings"), None)],
    ),
    "bound to the deleted node b": ([pod("p", node="b")], [node("b")]),
    "is not Ready": ([SILENT], [node()]),
    "without heartbeats": ([], [(None, HEARTBEAT)]),
    "former pod": ([container("p")], [POD]),
    "instead of server:1": ([POD], [container("p")]),
    "has not been evicted": ([TAINTED, POD], [pod("p", None, "toleration")]),
    "reports no usage": ([make("ResourceQuota", "few")], [make("ResourceQuota", "few", status={"used": {}})]),
    "does not match spec.unschedulable": ([node(unschedulable=True)], [node()]),
    "still Ready on the unreachable node": ([SILENT, POD], [node()]),
    "has not had a disk provisioned": (
        [CLASS, merged(CLAIM, spec={"storageClassName": "disks"})],
        [merged(CLASS, volumeBindingMode="WaitForFirstConsumer")],
    ),
    "not attached to any other node": ([WRITER, ON_DISK, DISK], [merged(ATTACHMENT, spec={"nodeName": "b"})]),
    "which does not need it": ([ATTACHMENT, ON_DISK], [WRITER]),
    "not been force-detached": ([ATTACHMENT, GIVEN_UP], [node()]),
    "has 1Mi instead": ([WRITER, DISK, merged(ON_DISK, status={"capacity": {"storage": "1Mi"}})], [ON_DISK]),
    "released and detached, but has not been deleted": ([RELEASED], [ATTACHMENT]),
}


@pytest.mark.parametrize("finding", STATES)
def test_a_state_is_judged(finding):
    wrong, right = STATES[finding]
    assert finding in findings(history_of(*wrong))
    assert finding not in findings(history_of(*wrong, *right))


def test_every_choice_of_a_proxy_is_traced():
    history = history_of(SERVICE, SLICE)
    assert "not route packets for 10.32.0.5:80 to the endpoint 10.0.0.1:8080" in findings(history)
    spread = Rule((), DnatSpread((Target("10.0.0.1", 8080), Target("10.0.0.2", 8080))))
    history.proxy_rules = {"a": RuleSet({"all": Chain((spread,), Hook("nat", "prerouting", 0))})}
    about_rules = [line for line in findings(history).splitlines() if "packet" in line]
    assert about_rules == ["sends packets for 10.32.0.5:80 to 10.0.0.2:8080, which is not a usable endpoint"]


def overdue(verdicts, seconds):
    verdicts.history.now = NOW + seconds
    return [str(violation) for violation in verdicts.judge_state()]


@pytest.mark.parametrize("finding", STATES)
def test_a_fault_that_holds_up_no_daemon_is_no_excuse(finding):
    verdicts = Verdicts(history_of(*STATES[finding][0]))
    verdicts.begin_fault()
    assert overdue(verdicts, 0) == []
    assert any(finding in text for text in overdue(verdicts, 120))
    assert verdicts.tally.judged_in_faults.total() > verdicts.tally.excused.total() == 0


def test_every_rule_has_a_wrong_state():
    histories = {finding: history_of(*wrong) for finding, (wrong, _) in STATES.items()}
    for rule in LIVENESS:
        assert any(finding in text for finding, each in histories.items() for _, text in rule.check(each)), (
            rule
        )


@pytest.mark.parametrize(
    ("finding", "daemon", "is_excused"),
    [
        ("belongs to the deleted ConfigMap", "controllers", True),
        ("belongs to the deleted ConfigMap", "scheduler", False),
        ("belongs to the deleted ConfigMap", "a/kubelet", False),
        ("former pod", "a/kubelet", True),
        ("former pod", "b/kubelet", False),
        ("former pod", "controllers", False),
    ],
)
def test_patience_begins_anew_when_the_responsible_daemon_is_held_up(finding, daemon, is_excused):
    verdicts = Verdicts(history_of(*STATES[finding][0]))
    overdue(verdicts, 0)
    verdicts.history.delays[daemon] = Delay(NOW, NOW + 100, "it is down")
    ends = 100 + (AT_ONCE if finding == "former pod" else AFTER_A_RETRY)
    found = [any(finding in text for text in overdue(verdicts, at)) for at in (100, ends - 1, ends + 1)]
    assert found == [not is_excused, not is_excused, True]


def test_a_rule_has_a_case_only_when_a_daemon_had_its_work_to_do():
    verdicts = Verdicts(history_of(POD))
    verdicts.judge_state()
    assert not verdicts.tally.judged
    verdicts.judge_change(Write(POD, terminating(POD), "node-controller").after(verdicts.history))
    assert [rule.name for rule in LIVENESS if verdicts.tally.judged[rule.name]] == [
        "intolerant pods are evicted"
    ]


@pytest.mark.parametrize(("allowed", "cases"), [("1", 1), ("2", 0)])
def test_a_refusal_is_a_case_only_under_a_full_quota(allowed, cases):
    verdicts = Verdicts(history_of(merged(QUOTA, status={"hard": {"configmaps": allowed}})))
    verdicts.count_refusal("ConfigMap", "default")
    assert verdicts.tally.judged.total() == verdicts.tally.judged["quota is enforced"] == cases


LONGEST_SILENCE = max(LOST_NODE[0].durations)


@pytest.mark.parametrize(
    ("name", "lasts"),
    [
        ("intolerant pods are evicted", max(DELAYS)),
        ("taints follow conditions", max(DELAYS)),
        ("silent nodes are marked", LONGEST_SILENCE - nodes.HEARTBEAT),
        ("unreachable pods are marked", LONGEST_SILENCE - nodes.NODE_GRACE - nodes.HEARTBEAT),
        ("pods of deleted nodes go", max(NODE_ABSENCES)),
    ],
)
def test_a_generated_state_outlasts_the_patience_of_its_rule(name, lasts):
    (rule,) = (rule for rule in LIVENESS if rule.name == name)
    assert rule.patience + 2 * STATE_INTERVAL < lasts


@pytest.mark.parametrize(
    ("state", "pod_left_ago", "is_allowed"),
    [
        (node(), 400, False),
        (SILENT, 300, False),
        (SILENT, 400, True),
        (None, 300, False),
        (None, 400, True),
        (GIVEN_UP, 1, True),
    ],
)
def test_a_detach_may_be_forced_only_as_in_kubernetes(state, pod_left_ago, is_allowed):
    history = history_of(
        ATTACHMENT, ON_DISK, WRITER, Write(node(), state, ago=500), Write(WRITER, None, ago=pod_left_ago)
    )
    assert disks.may_be_forced(ATTACHMENT, history) == is_allowed


@pytest.mark.parametrize(
    ("finding", "facts", "awaited"),
    [
        ("no EndpointSlice", [SERVICE, POD], ("a/controllers",)),
        ("not route packets", [SERVICE, SLICE], ("a/kubeproxy",)),
        ("is pending", [pod("p", node="")], ("scheduler",)),  # it has no leader
        ("still terminating", [terminating(POD)], ("a/controllers", "a/kubelet")),
        ("still terminating", [terminating(OWNER, "orphan")], ("a/controllers",)),
        ("still terminating", [terminating(definition("v1"))], ("apiserver",)),
    ],
)
def test_a_violation_names_the_daemon_that_should_have_acted(finding, facts, awaited):
    lease = make("Lease", "kube-controller-manager", metadata={"namespace": "kube-system"})
    verdicts = Verdicts(history_of(*facts, Write(None, lease, by="controllers")))
    verdicts.judge_state()
    verdicts.history.now += 120
    assert [each.awaited for each in verdicts.judge_state() if finding in each.what] == [awaited]


def test_a_workload_need_not_converge_while_its_pods_are_refused():
    history = history_of(SET)
    history.refused_until["web"] = NOW + 1
    assert "0 pods instead of 1" not in findings(history)
    history.now += 1
    assert "0 pods instead of 1" in findings(history)


ADDRESS = make("IPAddress", "10.32.0.5", spec={"parentRef": {"namespace": "default", "name": "s"}})
SUCCESS = pod("p", JOB, metadata={"finalizers": [TRACKING]}, status={"phase": "Succeeded"})
SUMS = {
    "counts 1 configmaps, but there are 0": ([QUOTA], [OWNER]),
    "not allocated to it": ([SERVICE], [ADDRESS]),
    "counts 0 succeeded pods, but had 1": (
        [(None, JOB), (None, SUCCESS), (SUCCESS, None)],
        [(JOB, merged(JOB, status={"succeeded": 1}))],
    ),
}


@pytest.mark.parametrize("problem", SUMS)
def test_a_total_is_judged(problem):
    wrong, right = SUMS[problem]
    (found,) = Verdicts(history_of(*wrong)).judge_totals()
    assert problem in found.what
    assert not list(Verdicts(history_of(*wrong, *right)).judge_totals())


def effects_of_restart(before, after):
    history = history_of(before, (before, after))
    return list(restart.changes_by_restart([before], list(history.changes), history))


@pytest.mark.parametrize(("age", "count"), [(119, 1), (120, 0)])
def test_a_restart_is_not_blamed_for_a_timer_that_has_expired(age, count):
    before = merged(BUDGET, status={"disruptedPods": {"p": format_time(NOW - age)}})
    assert len(effects_of_restart(before, BUDGET)) == count


@pytest.mark.parametrize(("refused", "is_excused"), [({"web"}, True), ({"other"}, False)])
def test_a_restart_may_end_the_backoff_after_a_refused_pod(refused, is_excused):
    changes = history_of(SET, (None, pod("p", SET))).changes
    assert bool(restart.unless_backoff_ended(changes, refused).excuse) == is_excused


@pytest.mark.parametrize(("before", "count"), [(POD, 1), (behaving(POD, exit="1"), 0)])
def test_a_restart_is_not_blamed_for_a_crash_loop(before, count):
    after = merged(before, status={"containerStatuses": [RUNNING | {"restartCount": 1}]})
    assert len(effects_of_restart(before, after)) == count
