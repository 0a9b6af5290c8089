"""One whole run in this process: a healthy cluster passes, and the record says what has happened.

The run takes seconds, so a single test makes all checks.
"""

from __future__ import annotations

from random import Random

import pytest

from hardway.chaos.checks import elections
from hardway.chaos.checks.expectations import decide
from hardway.chaos.scenarios import schema
from hardway.simulation import runner
from hardway.simulation.judges.rules.catalogue import RULES
from hardway.simulation.plan import Plan
from hardway.simulation.settings import Settings
from hardway.simulation.situations import Situation
from hardway.simulation.storage.objects import storage_class
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import WEBHOOK, Action

pytestmark = [pytest.mark.medium, pytest.mark.timeout(300)]

CUT_LINK = {"from": "leader", "traffic": "store-peers"}
SCENARIO = {
    "name": "own",
    "title": "A member is cut off, and then the leader dies",
    "length": "12s",
    "workload": {"storeClients": 1, "apiWriters": 1, "replicas": 1, "pause": "1s"},
    "faults": [
        {"at": "1s", "fault": "partition", "target": "follower", "for": "4500ms", "with": CUT_LINK},
        {"at": "8s", "fault": "kill", "target": "leader/etcdlite", "for": "3s"},
        {"at": "12s", "fault": "compact", "target": "all"},
    ],
    "expect": ["backups-complete", "rolls-out", "writes-continue"],
}
STORE = manifests.database(Random(0), "store", "disks", replicas=1)
STORE["spec"]["template"]["spec"]["containers"][0]["image"] = "server:1"
STORE["spec"]["persistentVolumeClaimRetentionPolicy"] = {"whenScaled": "Delete"}
LARGER = {"spec": {"resources": {"requests": {"storage": "2Gi"}}}}
ACTIONS = (
    Action(0, "create", "StorageClass", "disks", body=storage_class("disks")),
    Action(0, "create", "MutatingWebhookConfiguration", WEBHOOK, body=manifests.webhook("Ignore")),
    Action(
        0, "create", "CronJob", "report", "default", manifests.workload(Random(0), "CronJob", "report", ())
    ),
    Action(
        0.1,
        "patch",
        "Pod",
        "store",
        "default",
        {"metadata": {"labels": {"seen": "yes"}}},
        moment=Situation.BINDING,
    ),
    Action(0.1, "delete", "Pod", "absent", "default", moment=Situation.BINDING),
    Action(0.5, "create", "StatefulSet", "store", "default", STORE),
    Action(7, "patch", "PersistentVolumeClaim", "data-store-0", "default", LARGER),
    Action(14, "scale", "StatefulSet", "store", "default", {"spec": {"replicas": 0}}),
)
FLAGS = {"etcdlite": {"snapshot-count": "20", "snapshot-catchup-entries": "1"}}
ALWAYS_JUDGED = (
    *("API reads", "API writes", "API watches", "informers", "watch caches", "back-off", "quiet", "restart"),
    *("etcd reads", "etcd watches", "etcd members", "etcd leases", "exceptions", "no sandbox is forgotten"),
    *("Raft elections", "Raft commits", "Raft appends", "Raft votes", "Raft reads", "Raft restarts"),
    *("containers keep their disks", "pods are scheduled", "webhook is called", "address is allocated"),
)


def check_the_verdict(run):
    evaluation = decide(run)
    assert (run.broken, run.lacking, run.simulated.violations) == ("", "", [])
    assert evaluation.passed, evaluation
    assert not evaluation.not_judged
    assert [result.check for result in run.simulated.results] == list(RULES)
    cases = run.simulated.cases
    assert [rule for rule in ALWAYS_JUDGED if not cases.judged[rule]] == []
    assert 0 < cases.judged_in_faults["metadata is kept"] < cases.judged["metadata is kept"]


def check_the_faults_and_the_load(run):
    assert [(each.fault, round(each.asked - run.start), each.error) for each in run.strikes] == [
        ("partition", 1, ""),
        ("kill", 8, ""),
        ("compact", 12, ""),
    ]
    assert run.strikes[0].ended - run.strikes[0].began >= 4.5
    assert [backup.during for backup in run.backups] == [str(each) for each in run.strikes[:2]]
    assert all(backup.numbers for backup in run.backups)
    assert run.rollout.done
    assert run.stored
    assert run.bindings
    assert {sample.host for sample in run.samples} == set(run.members)
    assert {worker for _, worker, responded in run.service.responses if responded} == set(run.workers)
    assert not run.simulated.cut_short


def check_the_situations(run):
    expected = {
        *(Situation.VOTE, Situation.ELECTION, Situation.SNAPSHOT, Situation.POD_CREATION, Situation.BINDING),
        *(Situation.POD_START, Situation.POD_DELETION, Situation.WEBHOOK, Situation.ATTACH, Situation.STAGE),
        *(Situation.UNPUBLISH, Situation.DETACH, Situation.RELEASED_VOLUME),
    }
    reached = run.simulated.situations
    assert expected - reached.keys() == set()
    assert reached.keys().isdisjoint({Situation.NEW_MEMBER, Situation.RESTORE, Situation.TAKEOVER})
    assert reached[Situation.ELECTION] == sum(each.is_won for each in run.simulated.elections)


def check_the_elections(run):
    (cut_off,), (killed,) = (strike.hosts for strike in run.strikes[:2])
    failed, *_, won = run.simulated.elections
    assert (failed.is_won, failed.candidate) == (False, cut_off)
    assert failed.attempts >= 1
    assert failed.ending.endswith(f"it follows {killed}")
    assert [step.name for step in failed.steps[:2]] == ["Fault", "Timeout"]
    assert any("ignored, because the receiver" in step.detail for step in failed.steps)
    assert won.is_won
    assert won.candidate != killed
    names = iter(step.name for step in won.steps)
    assert all(
        name in names
        for name in ("Fault", "PreVoteRequest", "PreVoteReply", "VoteRequest", "VoteReply", "AppendRequest")
    )
    details = "\n".join(step.detail for step in won.steps)
    for words in (
        "it has not heard from a leader",
        "my last entry is",
        "granted",
        "its own vote counts",
        "1 entry after",
    ):
        assert words in details
    last = won.steps[-1].members
    assert (last[won.candidate].role, last[won.candidate].term, killed in last) == ("leader", won.term, False)
    assert len(last[won.candidate].log) <= elections.SHOWN_ENTRIES


def check_the_journal(run, said, log):
    journal = run.simulated.journal
    performed = [
        str(action).replace("pod store ", "pod store-0 ") for action in ACTIONS if action.name != "absent"
    ]
    assert sorted(action.text for action in journal.actions) == sorted(performed)
    assert sorted(text for _, text in run.simulated.actions) == sorted(performed)
    phases = ["waiting until the cluster is quiet", "filling each node with a pod", "restarting all daemons"]
    assert [text for _, text in journal.notes if text in phases] == phases
    for words in (*performed, *phases, "nodes Ready: after", "kill controller-"):
        assert words in said
        assert words in log
    assert "/etcdlite " in log
    assert journal.logs
    last = {(each.object["kind"], each.object["metadata"]["name"]): each for each in journal.writes}
    assert last["CronJob", "report"].new["spec"]["suspend"]
    assert last["Namespace", "chaos-own"].new is None
    assert last["Namespace", "chaos-own"].writer.endswith("/controllers (namespace-controller)")
    assert last["StorageClass", "disks"].request.startswith(
        "POST /apis/storage.k8s.io/v1/storageclasses, as "
    )
    fillers = [each.new for (kind, name), each in last.items() if kind == "Pod" and name.startswith("fill-")]
    assert sorted(pod["status"]["phase"] for pod in fillers) == ["Pending", "Running"]


def test_a_healthy_cluster_passes_and_the_record_is_complete(tmp_path):
    said = []
    plan = Plan(schema.parse(SCENARIO), 1, ACTIONS, settings=Settings(workers=1, flags=FLAGS))
    run = runner.run_plan(plan, tmp_path / "log", said.append)
    check_the_verdict(run)
    check_the_faults_and_the_load(run)
    check_the_situations(run)
    check_the_elections(run)
    check_the_journal(run, "\n".join(said), (tmp_path / "log").read_text())
