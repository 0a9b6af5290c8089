"""The parts of the judges that observe a cluster, here a fake one: delays, situations, disks and restarts."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from apiserver.storage.cacher import Cacher
from hardway.simulation import detection
from hardway.simulation.changes import Writer
from hardway.simulation.commits import Finished, Traffic
from hardway.simulation.judges import restart
from hardway.simulation.judges.delays import Delays
from hardway.simulation.judges.history import Leader
from hardway.simulation.judges.storage import StorageJudge
from hardway.simulation.machine.taps import CANCELLED
from hardway.simulation.situations import Situation
from hardway.simulation.storage.driver import ATTACH, DETACH
from hardway.simulation.storage.objects import SIDECARS
from hardway.simulation.user.actions import ADMITTED
from kubeclient.reflector import Reflector, Selection
from kubeclient.resources import EVENTS, PODS
from tests.hardway.simulation.examples import (
    AUTOSCALER,
    CLAIM,
    DEPLOYMENT,
    HELD,
    JOB,
    OWNER,
    POD,
    SET,
    SILENT,
    SLICE,
    behaving,
)
from tests.hardway.simulation.rules.judging import (
    ago,
    condition,
    finished,
    history_with,
    late,
    meta,
    spec,
    status,
)
from tests.hardway.simulation.states import Write, container, make, merged, node, pod, terminating

TROUBLE, BACKOFF = "its requests are slow or fail", "it is backing off after a failed request"


class Daemon:
    """The only process of a fake cluster."""

    def __init__(self, unit="controllers", *facts):
        self.unit, self.pid, self.loop = unit, 1, SimpleNamespace(paused=False)
        self.state = {Reflector: [informer()]}
        self.traffic, self.history = Traffic(0.0), history_with(*facts)
        cluster = SimpleNamespace(hosts=lambda _: ["a"], processes=lambda *_: [self])
        cluster.commits = SimpleNamespace(traffic_of=lambda _: self.traffic)
        self.delays = Delays(cluster, self.history)
        self.reason(had_fault=False)

    def __str__(self):
        return f"a/{self.unit}"

    def finish(self, status, seconds=0.0, path="/pods", **fields):
        request = Writer(
            path=path, sent_at=self.history.now - seconds, has_failed=not 200 <= status < 400, **fields
        )
        self.traffic.finished.append(Finished(request, status, self.history.now))
        return self

    def reason(self, after=1.0, had_fault=True, pid=1, since=0.0, renewed=0.0):
        """Let time pass, measure, and return what holds the daemon up now."""
        now = self.history.now = self.history.now + after
        self.history.leaders["controllers"] = Leader("a/controllers", pid, since, now - renewed)
        self.delays.measure(had_fault=had_fault)
        delay = self.history.delays.get(str(self) if self.unit == "kubelet" else self.unit)
        return delay.reason if delay and delay.at == now else ""


def informer(resource=PODS, is_listing=False):
    return SimpleNamespace(selection=Selection(resource), is_listing=is_listing, resource_version="1")


@pytest.mark.parametrize(
    ("status", "seconds", "path", "reason"),
    [
        *[
            (200, 0.2, "/pods", ""),
            (200, 0.4, "/pods", TROUBLE),
            (500, 0, "/pods", TROUBLE),
            (500, 9, "/events", ""),
        ],
        *[
            (409, 0, "/pods", ""),
            (403, 0, "/pods", ""),
            (CANCELLED, 0, "/pods", ""),
            (CANCELLED, 1, "/pods", TROUBLE),
        ],
    ],
)
@pytest.mark.parametrize("unit", ["controllers", "kubelet", SIDECARS])
def test_slow_and_failed_requests_hold_a_daemon_up(unit, status, seconds, path, reason):
    assert Daemon(unit).finish(status, seconds, path).reason() == reason
    assert Daemon(unit).finish(status, seconds, path).reason(had_fault=False) == ""


@pytest.mark.parametrize(
    ("path", "age", "reason"), [("/pods", 1, TROUBLE), ("/pods", 0, ""), ("/events", 1, "")]
)
def test_a_request_that_is_still_pending_counts_too(path, age, reason):
    daemon = Daemon()
    daemon.traffic.pending += [Writer(path=path, sent_at=daemon.history.now - age), Writer()]
    assert daemon.reason(after=0.1) == reason


@pytest.mark.parametrize(("failures", "seconds"), [(1, 2), (3, 8), (30, 60)])
def test_the_excuse_lasts_for_the_back_off_after_failed_requests(failures, seconds):
    daemon = Daemon()
    for _ in range(failures):
        daemon.finish(500)
    assert [daemon.reason(after) for after in (0.5, seconds - 1, 0.5)] == [TROUBLE, BACKOFF, ""]


def test_a_daemon_is_current_again_only_after_it_has_settled():
    daemon = Daemon()
    before, daemon.loop.paused = daemon.traffic.current_at, True
    assert [daemon.reason(), daemon.reason()] == ["it is paused"] * 2
    assert daemon.history.delays["controllers"].since == before + 1 - 4
    daemon.loop.paused = False
    assert (daemon.reason(1.5), daemon.traffic.current_at) == ("", before)
    assert (daemon.reason(), daemon.traffic.current_at) == ("", daemon.history.now)
    assert daemon.reason(0, pid=2) == "it has no leader"
    assert daemon.history.delays["controllers"].since == daemon.history.now - 4


def test_only_a_leader_that_renews_its_lease_is_at_work():
    daemon = Daemon()
    assert daemon.reason(renewed=3.9) == daemon.reason(since=daemon.history.now) == ""
    assert daemon.reason(renewed=4) == "it has no leader"
    assert daemon.reason(since=daemon.history.now + 0.5) == "it has just taken over"
    assert daemon.history.delays["a/kubelet"].reason == "it is down"


def cacher(revision, is_watching=True):
    return {
        Cacher: [SimpleNamespace(revision=revision, watching=SimpleNamespace(is_set=lambda: is_watching))]
    }


@pytest.mark.parametrize(
    ("unit", "state", "reason"),
    [
        ("kubelet", {}, "it is starting"),
        ("controllers", {Reflector: [informer(is_listing=True)]}, "it is listing"),
        ("controllers", {Reflector: [informer(EVENTS, is_listing=True)]}, ""),
        ("controllers", {Reflector: [informer()]}, "its cache is behind"),
        ("controllers", cacher(2), ""),
        ("controllers", cacher(1), "its cache is behind"),
        ("controllers", cacher(2, is_watching=False), "its cache is behind"),
    ],
)
def test_a_daemon_without_a_current_cache_is_held_up(unit, state, reason):
    daemon = Daemon(unit, (None, POD))
    daemon.state = state
    assert daemon.reason() == reason


def test_a_workload_may_back_off_while_its_pods_are_refused():
    daemon = Daemon("controllers", SET)

    def wait_after(status, owner=SET, method="POST", path="/pods"):
        now = daemon.history.now
        daemon.finish(status, path=path, method=method, body=json.dumps(pod("p", owner)).encode()).reason(0)
        return daemon.history.refused_until.get("web", now) - now

    assert wait_after(403, method="PUT") == wait_after(403, path="/secrets") == wait_after(403, None) == 0
    assert [wait_after(status) for status in (403, 500, 503, 409, 201, 403)] == [2, 4, 4, 8, 0, 2]
    assert wait_after(201, None) == 2


# -- situations ----------------------------------------------------------------------------------------------

ATTACHMENT = make(
    "VolumeAttachment", "csi-1", spec={"nodeName": "a", "source": {"persistentVolumeName": "disk"}}
)
RESIZING, OWNED = condition(CLAIM, "FileSystemResizePending"), pod("p", SET)
REJECTED, MARKED = status(finished(POD), message="Pod was rejected"), meta(POD, annotations={ADMITTED: ""})
EVENT = make("Event", "e", message="Waiting for detach")


@pytest.mark.parametrize(
    ("write", "situations"),
    [
        ((None, EVENT), {Situation.MULTI_ATTACH}),
        (late((None, merged(EVENT, message="Started"))), set()),
        (late((None, OWNER)), {Situation.LATE_WRITE}),
        (late((OWNER, None)), set()),
        ((POD, OWNED), {Situation.ADOPTION}),
        ((OWNED, OWNED, "replicaset-controller"), set()),
        ((None, OWNED), set()),
        ((None, OWNED, "replicaset-controller"), {Situation.POD_CREATION}),
        ((None, MARKED), {Situation.WEBHOOK}),
        ((MARKED, MARKED, "scheduler"), set()),
        ((POD, None, "scheduler"), {Situation.POD_DELETION, Situation.PREEMPTION}),
        ((POD, terminating(POD)), {Situation.POD_DELETION}),
        ((POD, finished(POD)), {Situation.POD_END}),
        ((None, REJECTED), {Situation.POD_END, Situation.REJECTION}),
        ((REJECTED, REJECTED), set()),
        ((None, node()), {Situation.NEW_NODE}),
        ((node(), SILENT), {Situation.UNREACHABLE}),
        ((JOB, condition(JOB, "Failed", reason="PodFailurePolicy")), {Situation.FAILURE_POLICY}),
        ((SET, condition(SET, "Failed", reason="PodFailurePolicy"), "controllers"), set()),
        (Write(SET, SET, "controllers", request={"path": "web/scale"}), {Situation.AUTOSCALING}),
        (Write(SET, SET, request={"path": "web/scale"}), set()),
        ((None, ATTACHMENT), {Situation.ATTACH}),
        ((ATTACHMENT, None), {Situation.DETACH}),
        ((CLAIM, RESIZING), {Situation.EXPANSION}),
        ((RESIZING, RESIZING), set()),
        ((CLAIM, CLAIM), set()),
    ],
)
def test_the_rare_situations_of_a_write(write, situations):
    assert set(detection.in_change(Write(*write).after(history_with()))) == situations


def test_a_log_message_shows_its_own_situation():
    assert detection.in_log_message("Watch expired: pods") == [Situation.EXPIRED_WATCH]


# -- disks ---------------------------------------------------------------------------------------------------


class Findings:
    def __init__(self, *facts, disk=None):
        self.reported, self.cases, self.excused = [], [], []
        storage = SimpleNamespace(
            disks={"disk": disk}, excuse_detach=lambda *where: self.excused.append(where)
        )
        running = [SimpleNamespace(pod_uid="uid", namespace="default", pod="p")]
        cluster = SimpleNamespace(storage=storage, hosts=lambda _: ["a"], containers=lambda _: running)
        self.history = history_with(*facts)
        self.judge = StorageJudge(cluster, self.history, self)

    def report(self, violation):
        self.reported.append(violation.daemon)

    def count(self, rule, case=None):
        self.cases.append(not (case and case.excuse))


IN_USE = status(node(), volumesInUse=["csi^other", "csi^disk"])


@pytest.mark.parametrize(
    ("method", "facts", "daemon"),
    [
        ("NodeStageVolume", [IN_USE], "a/kubelet"),
        (DETACH, [], "a/kubelet"),
        (DETACH, [IN_USE], "controllers"),
        (DETACH, [(node(), None)], "controllers"),
        (ATTACH, [], "controllers"),
        ("DeleteVolume", [], SIDECARS),
    ],
)
def test_a_wrong_call_of_the_driver_is_blamed_on_the_daemon_that_caused_it(method, facts, daemon):
    found, call = Findings(*facts), SimpleNamespace(method=method, node="a", handle="disk")
    for problem, is_excused in (("", False), ("wrong", True), ("wrong", False)):
        rule = SimpleNamespace(value="a rule")
        found.judge.note_judgement(
            SimpleNamespace(rule=rule, call=call, problem=problem, is_excused=is_excused)
        )
    assert (found.reported, found.cases) == ([daemon], [True, False, True])


def test_a_disk_is_not_unmounted_under_a_running_container():
    found = Findings()
    for method, uid in (
        ("NodePublishVolume", "uid"),
        ("NodeUnpublishVolume", "other"),
        ("NodeUnpublishVolume", "uid"),
    ):
        request = SimpleNamespace(target_path=f"/pods/{uid}/mount")
        found.judge.judge_unmount(SimpleNamespace(method=method, node="a", handle="disk", request=request))
    assert (found.reported, found.cases) == (["a/kubelet"], [True, True])


@pytest.mark.parametrize(
    ("facts", "is_unknown", "mounts", "attached", "blamed"),
    [
        ([], False, ["/mount"], ["a"], ["a/kubelet"]),
        ([], False, [], ["a"], [SIDECARS]),
        ([], False, [], [], []),
        ([], True, ["/mount"], ["a"], []),
        ([ATTACHMENT], False, ["/mount"], ["a"], []),
    ],
)
def test_a_disk_without_an_attachment_must_have_left_its_node(facts, is_unknown, mounts, attached, blamed):
    found = Findings(
        *facts, disk=SimpleNamespace(is_unknown=is_unknown, mounts_on=lambda _: mounts, attached=attached)
    )
    found.judge.find_leftovers()
    assert (found.reported, found.cases) == (blamed, [not is_unknown])


def test_only_a_forced_detach_excuses_the_driver():
    found = Findings()
    for obj in (POD, ATTACHMENT, spec(ATTACHMENT, nodeName="lost")):
        found.judge.note_change(Write(obj, None).after(found.history))
    assert found.excused == [("disk", "lost")]


# -- restarts ------------------------------------------------------------------------------------------------

CRASHING = behaving(POD, exit="1")


@pytest.mark.parametrize(
    ("obj", "is_routine"),
    [
        (make("Endpoints", "kubernetes"), True),
        (AUTOSCALER, True),
        (make("ConfigMap", "judges"), True),
        (CRASHING, True),
        (SET, True),
        (SLICE, True),
        (meta(SLICE, namespace="other"), False),
        (pod("q"), False),
        (OWNER, False),
        (node(), False),
    ],
)
def test_a_quiet_cluster_may_still_write_heartbeats_and_the_status_of_crash_loops(obj, is_routine):
    change = Write(obj, merged(obj, changed="yes")).after(history_with())
    assert restart.breaks_quiet(change, [CRASHING]) != is_routine


def test_a_new_object_breaks_the_quiet_even_beside_a_crash_loop():
    assert restart.breaks_quiet(Write(None, SET).after(history_with()), [CRASHING])
    assert restart.breaks_quiet(Write(OWNER, OWNER).after(history_with()))
    history = history_with(CRASHING, container("p"), container("q"))
    assert list(restart.containers_by_restart([], history)) == [
        ("a", "started the container main of default/q")
    ]


@pytest.mark.parametrize(("age", "count"), [(119, 1), (120, 0)])
def test_a_restart_is_not_blamed_for_the_deadline_of_a_pod_or_a_deployment(age, count):
    owner = spec(DEPLOYMENT, progressDeadlineSeconds=120)
    for obj, kind in ((POD, "DisruptionTarget"), (owner, "Progressing")):
        before, after = (
            condition(obj, kind, value, lastTransitionTime=ago(age), lastUpdateTime=ago(age))
            for value in ("True", "False")
        )
        history = history_with(before, (before, after))
        assert len(list(restart.changes_by_restart([before], history.changes, history))) == count
        history = history_with(after, (after, before))
        assert len(list(restart.changes_by_restart([after], history.changes, history))) == 1


def test_a_restart_must_not_begin_a_deletion_or_lengthen_a_list():
    longer = meta(OWNER, finalizers=["a", "b"])
    history = history_with(HELD, POD, (HELD, longer), (POD, terminating(POD)))
    effects = [
        text
        for _, text in restart.changes_by_restart([meta(OWNER, finalizers=["a"])], history.changes, history)
    ]
    assert effects == ["was deleted", "changed .metadata.finalizers from ['a'] to ['a', 'b']"]
