"""The rules for kubelets, and the judges' model of what a container does."""

from __future__ import annotations

from functools import partial

import pytest

from hardway.simulation import images
from hardway.simulation.judges.rules import containers, programs
from tests.hardway.simulation.examples import CLAIM, JOB, POD, SET, behaving
from tests.hardway.simulation.rules.judging import (
    ACCEPTED,
    EXCUSED,
    IGNORED,
    ago,
    condition,
    exited,
    findings,
    finished,
    history_with,
    main_container,
    meta,
    reporting,
    spec,
    status,
    unready,
    verdict,
)
from tests.hardway.simulation.states import (
    NOW,
    RUNNING,
    Write,
    container,
    make,
    merged,
    node,
    pod,
    terminating,
)

MAIN, TASK = container("p"), behaving(spec(POD, restartPolicy="Never"), exit="0", run_seconds="3")
STOPPING = meta(terminating(POD), deletionGracePeriodSeconds=10, generation=2)
SETTINGS = make("ConfigMap", "settings", data={"a": ""}, binaryData={"b": ""})


def program(obj):
    return programs.programs_of(obj, history_with())[-1]


def kubelet(rule, old, new, *facts, **fields):
    return verdict(rule, (old, new, "kubelet"), *facts, **fields)


@pytest.mark.parametrize(
    ("obj", "may_end"),
    [
        (POD, False),
        (main_container(POD, command=["sh", "-c", "work; exit 3"]), True),
        (behaving(POD, start_seconds="60"), False),
        (main_container(POD, livenessProbe={"failureThreshold": 1}), False),
        (behaving(pod("p", None, "startup probe"), start_seconds="5.9"), False),
        (behaving(pod("p", None, "startup probe"), start_seconds="6"), True),
        (behaving(pod("p", None, "liveness probe"), start_seconds="6"), True),
    ],
)
def test_a_container_may_end_by_its_command_or_by_a_probe(obj, may_end):
    assert program(obj).may_end == may_end


@pytest.mark.parametrize(
    ("policy", "code", "is_restarted"),
    [("Always", "0", True), ("OnFailure", "0", False), ("OnFailure", "1", True), ("Never", "1", False)],
)
def test_the_restart_policy_decides_about_another_run(policy, code, is_restarted):
    obj = behaving(spec(POD, restartPolicy=policy), exit=code)
    assert program(obj).is_restarted == is_restarted
    assert program(main_container(obj, restartPolicyRules=[{}])).is_restarted
    assert programs.crashes_for_ever(obj, history_with()) == is_restarted


def test_a_failed_probe_restarts_a_container_but_a_finished_init_container_stays_finished():
    probed = behaving(
        spec(pod("p", None, "liveness probe"), restartPolicy="OnFailure"), exit="0", live="false"
    )
    assert program(probed).is_restarted
    assert not programs.programs_of(pod("p", None, "init container"), history_with())[0].is_restarted


def test_only_an_active_pod_without_a_job_crashes_for_ever():
    crashing, history = behaving(POD, exit="1"), history_with(JOB)
    assert programs.crashes_for_ever(behaving(pod("p", None, "sidecar"), pull="denied"), history)
    for obj in (terminating(crashing), spec(crashing, nodeName=""), behaving(pod("p", JOB), exit="1")):
        assert not programs.crashes_for_ever(obj, history)
    assert not programs.crashes_for_ever(main_container(POD, image=images.CRASHES_ONCE), history)


@pytest.mark.parametrize(
    ("obj", "seconds"),
    [
        (SET, 0),
        (behaving(POD, start_seconds="never"), 10),
        (reporting(POD, restartCount=2), 40),
        (reporting(POD, restartCount=50), 300),
        (behaving(pod("p", None, "hooks", "readiness probe"), start_seconds="100"), 10 + 100 + 1 + 2 + 9),
    ],
)
def test_the_judges_wait_for_hooks_probes_and_backoff(obj, seconds):
    assert programs.stated_seconds(obj, history_with()) == seconds


@pytest.mark.parametrize(
    ("reference", "is_missing"),
    [
        *[({"key": "a"}, False), ({"key": "b"}, False), ({"key": "c"}, True)],
        *[({"name": "other"}, True), ({"name": "other", "optional": True}, False)],
    ],
)
def test_a_pod_cannot_start_without_a_key_that_it_needs(reference, is_missing):
    sources = [{"fieldRef": {}}, {"configMapKeyRef": {"name": "settings"} | reference}]
    obj = main_container(POD, env=[{"valueFrom": source} for source in sources])
    assert programs.has_missing_dependency(obj, history_with(SETTINGS)) == is_missing


def test_a_pod_needs_its_mounted_volumes_its_claims_and_its_account():
    def lacks(obj, *facts):
        return programs.has_missing_dependency(obj, history_with(*facts))

    volumes = [{"name": "settings", "secret": {"secretName": "s", "items": [{"key": "a"}]}}]
    mounting, account = (
        spec(pod("p", None, "ConfigMap"), volumes=volumes),
        spec(POD, serviceAccountName="app"),
    )
    assert lacks(mounting, make("Secret", "s"))
    assert not lacks(mounting, make("Secret", "s", data={"a": ""}))
    assert not lacks(spec(POD, volumes=volumes))
    assert lacks(account)
    assert not lacks(account, make("ServiceAccount", "app"))
    assert lacks(pod("p", None, "claim"))
    assert lacks(pod("p", None, "claim"), CLAIM)
    assert not lacks(
        pod("p", None, "claim"), merged(CLAIM, spec={"volumeName": "x"}, status={"phase": "Bound"})
    )


def test_only_a_forced_deletion_may_remove_a_pod_before_its_containers():
    def judge(*write):
        return verdict(containers.pod_outlives_its_containers, write, MAIN)

    hasty, forcing = spec(POD, terminationGracePeriodSeconds=0), {"body": b'{"gracePeriodSeconds": 0}'}
    for write in ((POD, None), (hasty, None, "kubelet"), Write(POD, None, "kubelet", request=forcing)):
        assert "while its container main was running" in judge(*write)
    assert "main was running" in judge(spec(POD, terminationGracePeriodSeconds=1), None)
    assert (
        judge(POD, None, "pod-garbage-collector")
        == judge(hasty, None)
        == judge(finished(POD), None)
        == IGNORED
    )
    assert judge(None, POD) == judge(POD, STOPPING) == IGNORED
    assert judge(meta(STOPPING, deletionGracePeriodSeconds=0), None, "kubelet") == IGNORED


def test_a_kubelet_may_overwrite_the_phase_that_the_pod_collector_has_set():
    def judge(value):
        collected = condition(finished(POD, "Failed"), "DisruptionTarget", value, reason="DeletionByPodGC")
        return kubelet(containers.pod_runs_once, collected, POD)

    assert (judge("True"), judge("False")) == (EXCUSED, "went from Failed to Running")
    assert (
        kubelet(containers.pod_runs_once, None, POD)
        == verdict(containers.pod_runs_once, (POD, POD))
        == IGNORED
    )
    sidecar = pod("p", None, "sidecar")
    assert (
        kubelet(containers.pod_runs_once, sidecar, sidecar, MAIN, MAIN._replace(name="sidecar")) == ACCEPTED
    )


def test_a_reported_status_must_be_possible():
    judge, restarted = partial(kubelet, containers.pod_status_is_true), reporting(POD, restartCount=1)
    assert judge(restarted, POD) == "went back from 1 to 0 restarts"
    assert judge(restarted, finished(POD, "Failed")) == judge(TASK, exited(finished(TASK), 0)) == ACCEPTED
    assert "has Succeeded" in judge(TASK, exited(finished(TASK), 1))
    assert "has Succeeded" in judge(POD, exited(finished(POD), 0))
    assert judge(STOPPING, exited(finished(STOPPING), 0)) == ACCEPTED
    assert "after its success" in judge(exited(TASK, 0), reporting(TASK, restartCount=1))
    assert judge(exited(TASK, 0), exited(TASK, 0)) == judge(exited(POD, 0), restarted) == ACCEPTED
    assert judge(exited(TASK, 1), reporting(TASK, restartCount=1)) == ACCEPTED
    assert judge(restarted, meta(POD, generation=2)) == judge(None, POD) == IGNORED
    assert judge(restarted, meta(POD, generation=1), restored_at=NOW - 500) == EXCUSED


def test_a_probed_pod_is_ready_only_after_its_start_up():
    def judge(obj, seconds, *facts, **fields):
        obj = reporting(obj, state={"running": {"startedAt": ago(seconds)}})
        return kubelet(containers.pod_status_is_true, obj, obj, *facts, **fields)

    slow = behaving(pod("p", None, "readiness probe"), start_seconds="5")
    assert "probe of main fails" in judge(slow, 4) == judge(behaving(POD, ready="false"), 4)
    assert judge(slow, 5) == judge(unready(slow), 4) == judge(behaving(slow, ready="true"), 4) == ACCEPTED
    assert judge(slow, 4, wrong_clocks_until=NOW) == ACCEPTED


def test_a_pod_may_start_with_a_secret_that_its_kubelet_has_cached():
    running, secret = pod("p", None, "Secret"), make("Secret", "settings")
    pending = status(running, phase="Pending")
    judge, created = partial(kubelet, containers.pod_status_is_true), Write(None, pending, ago=10)
    assert judge(pending, running, secret, Write(secret, None, ago=100), created) == ACCEPTED
    assert "without its Secret" in judge(pending, running, secret, Write(secret, None, ago=104), created)
    assert judge(pending, running, created, restored_at=NOW - 50) == ACCEPTED
    assert judge(pending, pending, created) == judge(running, running, created) == ACCEPTED


def test_a_healthy_container_is_left_alone():
    judge = partial(kubelet, containers.running_containers_stay)
    assert judge(POD, exited(POD, 137)) == "had main stopped without a reason"
    assert "to 10.0.0.2" in judge(POD, status(POD, podIP="10.0.0.2"))
    assert "restarted without a reason" in judge(TASK, reporting(TASK, restartCount=1))
    assert judge(POD, POD) == judge(TASK, exited(TASK, 0)) == judge(status(POD, podIP=""), POD) == ACCEPTED
    lost = reporting(POD, ready=False)
    assert (
        judge(unready(POD), lost)
        == judge(lost, lost)
        == judge(POD, behaving(lost, ready="false"))
        == ACCEPTED
    )
    assert judge(POD, status(exited(POD, 1), reason="Evicted")) == judge(exited(POD, 1), POD) == IGNORED
    assert judge(finished(POD), exited(POD, 1)) == judge(POD, meta(exited(POD, 1), generation=2)) == IGNORED


def test_an_init_container_runs_once_and_a_sidecar_ends_with_its_pod():
    def judge(obj, before, after):
        name = obj["spec"]["initContainers"][0]["name"]
        states = (
            status(obj, initContainerStatuses=[RUNNING | {"name": name} | each]) for each in (before, after)
        )
        return kubelet(containers.running_containers_stay, *states)

    init, done, failed = (
        pod("p", None, "init container"),
        *({"state": {"terminated": {"exitCode": n}}} for n in (0, 1)),
    )
    assert judge(init, done, {"restartCount": 1}) == "had its init container init run again"
    assert judge(init, done, done) == judge(init, failed, {"restartCount": 1}) == ACCEPTED
    server = pod("p", None, "sidecar")
    task = main_container(server, image=images.SUCCEEDS)
    assert (
        judge(server, done, {"restartCount": 1})
        == judge(spec(task, restartPolicy="Never"), {}, done)
        == ACCEPTED
    )
    assert "sidecar stopped" in judge(task, {}, done) == judge(spec(server, restartPolicy="Never"), {}, done)


def test_a_container_gets_its_grace_period_and_its_hook():
    def judge(obj, seconds, code):
        stopping = meta(terminating(obj), deletionGracePeriodSeconds=10)
        deletion, report = Write(obj, stopping, ago=seconds), Write(stopping, stopping, ago=0.5)
        return kubelet(
            containers.grace_period_is_honoured, stopping, exited(stopping, code), deletion, report
        )

    assert "killed after 9.0 s" in judge(POD, 9, 137)
    assert judge(POD, 9.5, 137) == kubelet(containers.grace_period_is_honoured, POD, POD) == IGNORED
    assert (
        judge(TASK, 1, 137)
        == judge(exited(POD, 137), 1, 137)
        == judge(pod("p", None, "hooks"), 3, 0)
        == ACCEPTED
    )


def test_only_a_kubelets_rejection_for_lack_of_room_is_judged():
    judge, rejected = partial(kubelet, containers.rejection_has_a_cause), status(POD, reason="OutOfcpu")
    assert "although it fits" in judge(POD, rejected)
    assert judge(POD, status(POD, reason="Evicted")) == judge(finished(POD), rejected) == IGNORED
    assert judge(POD, rejected, (node(), None)) == judge(None, rejected) == IGNORED
    assert verdict(containers.rejection_has_a_cause, (POD, rejected)) == IGNORED


def test_a_node_stops_the_containers_of_pods_that_are_no_longer_its_own():
    find = partial(findings, containers.former_pods_are_stopped, MAIN)
    assert "former pod" in find(finished(POD)) == find(pod("p", node="b"))
    assert find((node(), None)) == ""
    patient = spec(pod("q"), terminationGracePeriodSeconds=99)
    brief = spec(pod("r"), terminationGracePeriodSeconds=1)
    elsewhere = container("q")._replace(node="b")
    history = history_with(
        MAIN, elsewhere, container("r"), POD, patient, brief, (POD, None), (patient, None), (brief, None)
    )
    assert containers.longest_grace(node(), history) == 10
    assert containers.longest_grace(node(), history_with(MAIN, POD, (POD, POD))) == 0


TWO = pod("p", None, "second container")


@pytest.mark.parametrize(
    ("facts", "finding"),
    [
        ([POD, MAIN], ""),
        ([finished(POD)], ""),
        ([pod("p", node="b")], ""),
        ([behaving(POD, run="false")], ""),
        ([behaving(POD, exit="1")], ""),
        ([behaving(TASK, run_seconds="61"), MAIN], ""),
        ([unready(behaving(POD, ready="false")), MAIN], ""),
        ([unready(spec(POD, readinessGates=[{"conditionType": "Warm"}])), MAIN], ""),
        ([status(pod("p", None, "init container")), MAIN], ""),
        ([behaving(TASK, run_seconds="60"), MAIN], "does not report the exit of main"),
        ([exited(TASK, 0)], "has no final phase"),
        ([exited(POD, 0)], "runs [] instead"),
        ([POD, MAIN, MAIN], "runs ['server:1', 'server:1']"),
        ([POD, MAIN._replace(image="server:2")], "runs ['server:2']"),
        ([POD, MAIN._replace(id="2")], "does not match the running container"),
        ([status(POD, phase="Pending"), MAIN], "has the phase Pending"),
        ([status(POD, podIP=""), MAIN], "and the address ,"),
        ([unready(POD), MAIN], "Ready=False"),
        ([POD, MAIN, pod("q"), container("q")], "has the same IP address as Pod default/p"),
        ([POD, MAIN, spec(pod("q"), hostNetwork=True), container("q")], ""),
    ],
)
def test_the_containers_and_the_status_of_a_pod_converge(facts, finding):
    found = findings(containers.containers_follow_pods, *facts)
    assert finding in found if finding else found == ""


def test_a_pod_is_not_ready_once_one_of_its_containers_has_ended():
    ended = {"name": "helper", "state": {"terminated": {"exitCode": 0}}}
    half = status(spec(TWO, restartPolicy="Never"), containerStatuses=[RUNNING, ended])
    assert findings(containers.containers_follow_pods, unready(half), MAIN) == ""
    assert "Ready=True" in findings(containers.containers_follow_pods, half, MAIN)
