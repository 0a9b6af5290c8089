"""The seeds of a search cover all that the generated user can do, and each lets the cluster recover."""

from __future__ import annotations

import functools
import json
import re
from collections import Counter
from random import Random

import pytest

from hardway.simulation import images, schedule
from hardway.simulation.settings import Settings
from hardway.simulation.user import manifests, stories
from hardway.simulation.user.actions import Action
from hardway.simulation.user.generator import BUSY, NODES, ROUND, generate_actions
from hardway.simulation.user.script import Script

pytestmark = pytest.mark.medium

SEEDS = 120


@functools.cache
def runs() -> list[list[Action]]:
    """The user rests at the end of a round, so each of these runs has taken back its changes."""
    return [generate_actions(Random(seed), ROUND - 1) for seed in range(SEEDS)]


@functools.cache
def scripts() -> list[str]:
    return ["\n".join(str(action).replace(" -n team", "") for action in run) for run in runs()]


def lines(*patterns: str) -> str:
    """Return a pattern for lines that begin with the patterns, in this order."""
    return r"(?s:.*?)".join(f"^(?:kubectl )?{each}" for each in patterns)


# A pattern, and the most seeds in percent that may have it. Swarm testing needs seeds without it too.
FEATURES = [
    ("create storageclass standard", 60),
    ("delete persistentvolume disk-", 60),
    ("delete persistentvolumeclaim (files|cache)", 60),
    ("create customresourcedefinition widgets", 60),
    ("delete customresourcedefinition widgets", 40),
    ("patch customresourcedefinition widgets", 60),
    ("create priorityclass", 80),
    (r"patch node \S+ -p .*zone", 55),
    ("create secret settings", 55),
    ("patch (secret|configmap) settings", 55),
    ("delete (secret|configmap) settings", 55),
    ("create mutatingwebhookconfiguration", 45),
    ("delete mutatingwebhookconfiguration", 45),
    ("delete horizontalpodautoscaler", 40),
    ("patch queuelength", 45),
    ("create configmap exported-part", 50),
    ("delete node", 70),
    (r"create \w+ healthy", 95),
    (r"delete \w+ healthy --cascade=orphan", 90),
    (r"scale \w+ healthy", 80),
    (r"patch \w+ healthy  # set image server:3", 60),
    ("create poddisruptionbudget healthy", 95),
    ("evict pod <number 3 of healthy>", 90),
    ("create job chore", 70),
    ("evict pod <number 0 of chore>", 40),
    ("delete replicaset rush", 50),
    ("delete replicaset crowd", 50),
    ("delete namespace trial", 45),
    ("create statefulset store", 80),
    ("delete namespace team", 30),
    ("create resourcequota limits", 45),
    ("delete resourcequota limits", 30),
    ("drain", 70),
    ("create poddisruptionbudget (?!healthy)", 70),
    ("delete poddisruptionbudget", 60),
    ("evict pod <number . of (web|db|agent)>", 90),
    ("delete pod <number . of .*--force", 90),
    (r"delete pod <number . of \w+>$", 90),
    (r"patch pod <number . of .*\"tier\"", 70),
    (r"taint node \S+ maintenance:NoExecute", 60),
    (r"patch node .*\"disk\":null", 60),
    ("delete service", 60),
    ("patch service", 70),
    ("make widget .* an owner of widget", 60),
    (r"patch .*example.com/hold", 70),
    (r"delete \w+ owner-", 85),
    (r"patch .*\"touched\"", 95),
    (r"patch statefulset .*partition", 70),
    (r"patch deployment .*paused\":true", 45),
    (r"patch (cron)?job .*suspend\":true", 70),
    ("patch pod single  # set image", 35),
    ("scale (deployment web|statefulset db)", 95),
    (r"create \w+ \w+  # .*liveness probe", 70),
    (r"delete persistentvolumeclaim store .*# just when", 30),
    (r"patch pod \w+ .*debug.*# just when", 90),
    (r"scale .*# just when", 90),
    ("delete pod store  # just when a disk waits", 40),
    ("patch statefulset store  # set image", 50),
    ("evict pod store-1", 50),
    ("scale statefulset store --replicas=1$", 50),
    ("delete pod store-. --force", 60),
    ("patch persistentvolumeclaim data-store", 65),
    ("delete the volume of", 45),
]


@pytest.mark.parametrize(("pattern", "most"), FEATURES)
def test_some_seeds_use_a_feature_and_others_leave_it_out(pattern, most):
    search = re.compile(lines(pattern), re.MULTILINE).search
    assert 0 < 100 * sum(bool(search(script)) for script in scripts()) / SEEDS <= most


def test_the_user_changes_only_objects_that_it_creates():
    may_be_missing = ("Node", "Pod", "Namespace", "PodDisruptionBudget", "ResourceQuota")
    for run in runs():
        created = {(each.kind, each.name) for each in run if each.verb == "create"}
        created |= {("PersistentVolumeClaim", name) for name in ("store", "data-store-0", "data-store-1")}
        changed = {(each.kind, each.name) for each in run if each.kind not in may_be_missing}
        changed |= {(each.body["kind"], each.body["name"]) for each in run if each.verb == "own"}
        assert changed <= created
        assert {("Service", "front"), ("Service", "back")} <= created


@pytest.mark.parametrize(
    ("change", "follower"),
    [
        (r"taint node (\S+) maintenance:", r"taint node {} maintenance-"),
        (r"drain (\S+)", r"patch node {}  # uncordon"),
        (r"patch node (\S+)  # cordon", r"patch node {}  # uncordon"),
        (r"patch (\w+ \w+) .*(?:paused|suspend)\":true", r"patch {} .*:false"),
        (r"patch (\S+ \S+) .*example.com/hold", r"patch {} .*finalizers\":null"),
        (
            r"delete (service \w+|\w+ settings|persistentvolume \S+|persistentvolumeclaim [fc]\w+)",
            "create {}",
        ),
        (r"delete ((?:customresourcedefinition|mutatingwebhook\w+|horizontalpod\w+) \S+)", "create {}"),
        (r"delete (\w+ (?:web|db|agent|batch|report|queue|legacy|healthy)) --cascade", "create {}"),
        (r"delete (namespace) team", "create service front"),
        (r"delete the volume of (\S+ \S+),", "delete {}"),
        (r"delete persistentvolumeclaim data-(\S+)", "delete pod {}"),
        (r"scale (statefulset store) --replicas=1$", "scale {} --replicas=2"),
    ],
)
def test_each_temporary_change_is_taken_back(change, follower):
    search = re.compile(lines(change), re.MULTILINE).finditer
    found = [(script, match) for script in scripts() for match in search(script)]
    assert found
    for script, match in found:
        assert re.compile(lines(follower.format(match[1])), re.MULTILINE).search(script, match.end()), match[
            0
        ]


@pytest.mark.parametrize(
    ("user", "needed"),
    [
        (r"create .*# .*priority", "create priorityclass urgent"),
        (r"create .*# .*node selector", r"patch node .*ssd"),
        (r"create .*# .*claim", "create persistentvolume disk-5"),
        (r"create .*# .*claim", "create storageclass local"),
        (r"create .*# .*claim", "create persistentvolumeclaim cache"),
        (r"create .*# .*(zone \w+|pod affinity)", r"patch node worker-1 .*west"),
        (r"create .*# .*Secret", "create secret settings"),
        ("create horizontalpodautoscaler", "create customresourcedefinition queuelengths"),
        ("create customresourcedefinition queuelengths", "create queuelength"),
        ("create statefulset store", "create storageclass disks"),
        ("create configmap exported-part", "create configmap exported-owner"),
        ("create replicaset rush", "create replicaset crowd"),
        ("create widget", "create customresourcedefinition widgets.example.com  # v1alpha1"),
    ],
)
def test_a_seed_creates_what_its_objects_need(user, needed):
    using = [script for script in scripts() if re.search(lines(user), script, re.MULTILINE)]
    assert using
    assert all(re.search(lines(needed), script, re.MULTILINE) for script in using)


def test_the_user_asks_each_kind_only_for_what_it_supports():
    actions = [action for run in runs() for action in run]

    def kinds(test):
        return {each.kind for each in actions if test(each)}

    assert kinds(lambda each: each.verb == "scale") == {*manifests.SCALABLE, "ReplicationController"}
    for field, expected in (("paused", {"Deployment"}), ("suspend", {"Job", "CronJob"})):
        assert kinds(lambda each, field=field: field in each.body.get("spec", {})) == expected
    assert kinds(lambda each: each.verb == "patch" and "updateStrategy" in each.body.get("spec", {})) == {
        "StatefulSet"
    }
    assert kinds(lambda each: "stringData" in each.body) == {"Secret"}
    assert "DaemonSet" not in kinds(lambda each: "replicas" in each.body.get("spec", {}))
    assert "Pod" not in kinds(lambda each: "template" in each.body.get("spec", {}))
    assert not [each for each in actions if each.moment and each.name == "single"]
    assert {each.namespace for each in actions if each.kind == "Service"} == {"default", "team"}


def test_the_user_rests_at_the_end_of_each_round_and_then_prunes():
    actions = generate_actions(Random(1), 2 * ROUND + 1)
    assert [each.at for each in actions if each.verb == "prune"] == [ROUND, 2 * ROUND]
    assert all(0 <= each.at < BUSY + 100 for run in runs() for each in run)
    assert max(each.at for each in generate_actions(Random(1), 30)) < 30


def test_the_story_of_the_limits_asks_for_three_things_that_must_be_refused():
    script = Script(Random(0), NODES)
    stories.exceed_limits(script)
    names = [each.name for each in script.actions]
    assert names == ["tight", "first", "second", "small", "huge", "trial", "late"]


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(
    "kind", ["Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController"]
)
def test_a_workload_has_only_the_fields_of_its_kind(kind, seed):
    own = {
        "Deployment": {"replicas", "revisionHistoryLimit", "strategy"},
        "StatefulSet": {"replicas", "revisionHistoryLimit", "serviceName", "podManagementPolicy"},
        "DaemonSet": {"revisionHistoryLimit", "updateStrategy"},
    }.get(kind, {"replicas"})
    spec = manifests.workload(Random(seed), kind, "web", ())["spec"]
    assert spec.keys() == {"selector", "template", "minReadySeconds", *own}
    assert ("matchLabels" in spec["selector"]) == (kind != "ReplicationController")


def test_each_generated_job_is_valid_and_can_end():
    specs = [
        manifests.workload(Random(seed), "Job", "batch", ["second container"])["spec"] for seed in range(100)
    ]
    for spec in specs:
        pod = spec["template"]["spec"]
        assert pod["containers"][1]["image"] == images.SUCCEEDS
        assert "podFailurePolicy" not in spec or pod["restartPolicy"] == "Never"
        assert ("backoffLimitPerIndex" in spec) == ("FailIndex" in json.dumps(spec))
        assert "backoffLimitPerIndex" not in spec or spec["completionMode"] == "Indexed"
    used = Counter(field for spec in specs for field in spec)
    assert all(
        0 < used[field] < 55
        for field in ("ttlSecondsAfterFinished", "activeDeadlineSeconds", "podFailurePolicy")
    )
    assert images.NEVER_READY in set(manifests.server_images([])) - set(
        manifests.server_images(["startup probe"])
    )


@pytest.mark.parametrize(
    ("action", "text"),
    [
        (Action(0, "patch", "Pod", "a", "team", {"x": 1}), "kubectl patch pod a -p '{\"x\":1}' -n team"),
        (Action(0, "delete", "Pod", "web", "default", pod=1), "kubectl delete pod <number 1 of web>"),
        (
            Action(0, "create", "Node", "a", comment="why", moment="now"),
            "kubectl create node a  # why  # just when now",
        ),
    ],
)
def test_an_action_is_shown_as_a_command(action, text):
    assert str(action) == text


# -- the faults ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("controllers", [1, 3, 5])
def test_generated_faults_fit_their_cluster(controllers):
    plans = [schedule.generate_faults(Random(seed), 120, Settings(controllers)) for seed in range(60)]
    steps = [step for plan in plans for step in plan]
    assert all(plan == sorted(plan, key=lambda step: step.at) for plan in plans)
    assert any(step.values.get("from") == "controllers" for step in steps) == (controllers > 1)
    replacing = sum(any(step.fault == "replace-member" for step in plan) for plan in plans)
    assert replacing in {1: [0], 3: range(1, 20), 5: range(25, 50)}[controllers]
    on_workers = sum(bool(plan) and all("worker-" in step.target for step in plan) for plan in plans)
    assert on_workers in (range(15, 45) if controllers == 1 else range(5))
    assert 0 < sum(any(step.fault == "restore" for step in plan) for plan in plans) < 20
    assert 5 < sum(any(step.duration in (55, 65, 85) for step in plan) for plan in plans) < 40


def test_a_deleted_node_gets_a_restart_of_its_kubelet_and_a_short_run_loses_no_node():
    actions = [Action(5, "delete", "Node", "worker-9"), Action(5, "patch", "Node", "worker-8")]
    plans = [schedule.generate_faults(Random(seed), 60, Settings(), actions) for seed in range(30)]
    steps = [step for plan in plans for step in plan]
    restarts = {
        (step.at, step.fault, step.target) for step in steps if step.target[:8] in ("worker-9", "worker-8")
    }
    assert restarts == {(at, "restart", "worker-9/kubelet") for at in (6, 25)}
    assert not [step for step in steps if step.duration in (55, 65, 85) or step.fault == "fail-csi"]
