"""The rules for volumes, claims and CSI disks, and the changes that count as cases of liveness rules."""

from __future__ import annotations

from functools import partial

import pytest

from hardway.simulation.judges.rules import disks, progress, volumes
from hardway.simulation.storage.objects import DRIVER
from hardway.simulation.user.manifests import HOSTNAME, OUT_OF_SERVICE
from tests.hardway.simulation.examples import CLAIM, HELD, ONE_GIB, OWNER, POD, SET, SILENT, VOLUME
from tests.hardway.simulation.rules.judging import (
    ACCEPTED,
    IGNORED,
    findings,
    finished,
    history_with,
    meta,
    spec,
    status,
    unready,
    verdict,
)
from tests.hardway.simulation.states import Write, container, make, merged, node, pod, terminating

BOUND = merged(CLAIM, spec={"volumeName": "disk"}, status={"phase": "Bound", "capacity": ONE_GIB})
TAKEN = merged(
    VOLUME,
    spec={"claimRef": {"uid": "files", "name": "files", "namespace": "default"}},
    status={"phase": "Bound"},
)
FREE, USER = status(VOLUME, phase="Available"), pod("p", None, "claim")
ON_B = {
    "required": {
        "nodeSelectorTerms": [{"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": ["b"]}]}]
    }
}
WAITING = make("StorageClass", "standard", volumeBindingMode="WaitForFirstConsumer")
DYNAMIC = merged(WAITING, provisioner=DRIVER)
DISK = spec(TAKEN, csi={"driver": DRIVER, "volumeHandle": "disk"})
ATTACHMENT = make(
    "VolumeAttachment",
    "csi-1",
    spec={"nodeName": "a", "source": {"persistentVolumeName": "disk"}},
    status={"attached": True},
)


@pytest.mark.parametrize(
    "wish",
    [
        {"resources": {"requests": {"storage": "2Gi"}}},
        {"storageClassName": "other"},
        {"volumeMode": "Block"},
        {"accessModes": ["ReadWriteMany"]},
        {"selector": {"matchLabels": {"fast": "yes"}}},
        {"volumeName": "another"},
    ],
)
def test_a_claim_stays_pending_if_no_volume_satisfies_it(wish):
    assert findings(volumes.volumes_converge, spec(CLAIM, **wish), FREE) == ""


def test_claims_and_volumes_agree_on_their_binding():
    find = partial(findings, volumes.volumes_converge)
    assert find(BOUND, TAKEN) == find(CLAIM, FREE, WAITING) == find(status(TAKEN, phase="Released")) == ""
    assert "not bound to it" in find(BOUND) == find(BOUND, FREE)
    assert find(TAKEN) == "is Bound instead of Released"
    deleting = spec(TAKEN, persistentVolumeReclaimPolicy="Delete")
    assert find(deleting) == find(CLAIM, terminating(TAKEN)) == ""
    assert find(BOUND, status(deleting, phase="Available")) == "is Available instead of Bound"
    assert find(CLAIM, TAKEN).split("; ") == [
        "is Pending, although a matching volume is available",
        "is reserved for PersistentVolumeClaim default/files, which does not use it",
    ]
    assert find(CLAIM, spec(status(TAKEN, phase="Released"), claimRef={"uid": "gone"})) == ""


@pytest.mark.parametrize(
    ("facts", "can_serve"),
    [
        ([BOUND, TAKEN, pod("q", None, "claim")], True),
        (
            [
                spec(BOUND, accessModes=["ReadWriteOncePod"]),
                TAKEN,
                pod("q"),
                pod("r", None, "claim", node=""),
            ],
            True,
        ),
        ([spec(BOUND, accessModes=["ReadWriteOncePod"]), TAKEN, pod("q", None, "claim")], False),
        ([BOUND, spec(TAKEN, nodeAffinity=ON_B)], False),
        ([terminating(BOUND), TAKEN], False),
        ([BOUND], False),
        ([], False),
        ([CLAIM, FREE], False),
        ([CLAIM, FREE, WAITING], True),
        ([status(CLAIM, phase="Lost"), FREE, WAITING], False),
        ([CLAIM, WAITING], False),
        ([CLAIM, DYNAMIC], True),
        ([CLAIM, DYNAMIC, spec(FREE, nodeAffinity=ON_B)], False),
        ([meta(CLAIM, annotations={volumes.SELECTED_NODE: "b"}), DYNAMIC], False),
    ],
)
def test_a_node_serves_a_pod_if_its_claim_has_or_can_get_a_volume_there(facts, can_serve):
    assert volumes.can_serve(USER, node(), history_with(*facts)) == can_serve


def test_a_pod_is_bound_only_where_its_volume_is():
    def objection(*facts):
        return volumes.binding_objection(USER, node(), history_with(*facts))

    assert "on another node" in objection(BOUND, spec(TAKEN, nodeAffinity=ON_B))
    assert "is not bound" in objection() == objection((None, CLAIM))
    assert objection(BOUND, TAKEN) == objection((None, BOUND), (BOUND, None)) == ""


def test_a_volume_is_bound_once():
    judge, other = partial(verdict, volumes.volume_is_bound_once), meta(CLAIM, name="other", uid="other")
    stolen, small = spec(TAKEN, claimRef={"uid": "other"}), spec(TAKEN, capacity={"storage": "1Mi"})
    assert judge((BOUND, spec(BOUND, volumeName="x"))) == "was moved from the volume disk to x"
    assert judge((CLAIM, BOUND)) == judge((TAKEN, FREE), CLAIM) == judge((TAKEN, FREE)) == ACCEPTED
    assert "taken away" in judge((TAKEN, FREE), BOUND)
    assert "data of another claim" in judge((TAKEN, stolen), other)
    assert judge((FREE, small), BOUND) == judge((spec(FREE, claimRef={}), small), CLAIM) == ACCEPTED
    assert judge((BOUND, BOUND)) == judge((TAKEN, TAKEN), BOUND) == judge((None, TAKEN)) == IGNORED


def test_storage_in_use_is_removed_only_by_force():
    judge, forcing = partial(verdict, volumes.storage_in_use_stays), {"body": b"finalizers"}
    assert (
        "while it was bound" in judge((TAKEN, None)) == judge(Write(TAKEN, None, "kubelet", request=forcing))
    )
    assert judge(Write(TAKEN, None, request=forcing)) == judge((TAKEN, TAKEN)) == IGNORED
    assert judge((TAKEN, None), (FREE, TAKEN)) == judge((BOUND, None), finished(USER)) == ACCEPTED
    assert judge((BOUND, None), Write(None, USER, ago=3)) == ACCEPTED


# -- disks ---------------------------------------------------------------------------------------------------


def test_a_disk_is_mounted_once_the_attachment_and_the_node_both_report_it():
    def find(*facts, listed=("other", "disk")):
        host = status(node(), volumesAttached=[{"name": f"csi/{DRIVER}^{name}"} for name in listed])
        return findings(disks.disks_are_attached, host, USER, BOUND, DISK, *facts)

    assert (
        find(ATTACHMENT)
        == find(TAKEN)
        == find(CLAIM)
        == find(terminating(DISK))
        == find(finished(USER))
        == ""
    )
    assert find(spec(USER, nodeName="b")) == ""
    assert "is waiting for" in find(status(ATTACHMENT, attached=False)) == find(terminating(ATTACHMENT))
    assert "is waiting for" in find(ATTACHMENT, listed=["other"])
    assert "is waiting for" in find(spec(ATTACHMENT, nodeName="b", source={"persistentVolumeName": "other"}))


def test_a_disk_stays_attached_only_for_an_unfinished_pod_on_that_node():
    find = partial(findings, disks.disks_are_detached, ATTACHMENT)
    assert find(USER, DISK) == find((node(), None)) == ""
    for facts in (
        [finished(USER), BOUND],
        [spec(USER, nodeName="b"), BOUND],
        [POD, BOUND],
        [USER, CLAIM, DISK],
    ):
        assert "does not need it" in find(*facts)
    assert "does not need it" in find(USER, BOUND, terminating(ATTACHMENT))


def test_a_disk_is_detached_by_force_only_after_the_wait_for_a_lost_node():
    find = partial(findings, disks.disks_leave_lost_nodes, BOUND)
    given_up = node(taints=[{"key": OUT_OF_SERVICE}])
    assert (
        find(ATTACHMENT, SILENT)
        == find(ATTACHMENT, (SILENT, node()))
        == find(ATTACHMENT, (given_up, node()))
        != ""
    )
    assert (
        find(ATTACHMENT, (node(), None)) == find(ATTACHMENT, SILENT, USER, Write(USER, None, ago=358)) != ""
    )
    assert (
        find(ATTACHMENT, SILENT, USER, Write(USER, None, ago=356)) == find(ATTACHMENT, given_up, USER) == ""
    )
    assert find(SILENT, Write(None, ATTACHMENT, ago=357)) == ""
    histories = history_with(given_up), history_with(), history_with((node(), None))
    assert [disks.unmount_timeout(ATTACHMENT, each) for each in histories] == [0, 360, 360]


def test_disks_are_provisioned_expanded_and_deleted_only_when_due():
    chosen, small = (
        meta(CLAIM, annotations={volumes.SELECTED_NODE: "a"}),
        status(BOUND, capacity={"storage": "1Mi"}),
    )
    provisioning = partial(findings, disks.disks_are_provisioned)
    assert provisioning(chosen, DYNAMIC) == "has not had a disk provisioned"
    assert provisioning(chosen, WAITING) == provisioning(spec(chosen, volumeName="disk"), DYNAMIC) == ""
    assert findings(disks.disks_are_expanded, USER, DISK, terminating(small)) == ""
    deletion = partial(findings, disks.released_disks_go)
    assert deletion(terminating(DISK)) == deletion(status(DISK, phase="Released")) == ""
    assert "has not been deleted" in deletion(status(terminating(DISK), phase="Released"))


# -- the cases of the liveness rules -------------------------------------------------------------------------

NODES, COLLECTOR, SETS = "node-controller", "pod-garbage-collector", "replicaset-controller"
LOST, OWNED = pod("p", node="b"), pod("p", SET)
PLAIN, WITH_CLAIM = (pod("p", node=""), POD), (spec(USER, nodeName=""), USER)


@pytest.mark.parametrize(
    ("is_case", "case", "others"),
    [
        (progress.deletion_by(NODES), (POD, None, NODES), [(POD, None), (POD, POD, NODES)]),
        (
            progress.update_of("status"),
            (POD, unready(POD), NODES),
            [(POD, unready(POD)), (POD, POD, NODES), (None, POD, NODES)],
        ),
        (progress.creation, (None, POD, SETS), [(None, POD), (POD, POD, SETS)]),
        (progress.end_of_deletion, (HELD, None), [(HELD, HELD), (OWNER, None)]),
        (
            progress.adoption_or_release,
            (POD, OWNED, SETS),
            [(POD, OWNED), (POD, POD, SETS), (None, OWNED, SETS), (OWNED, POD, "generic-garbage-collector")],
        ),
        (progress.binding_without_claims, PLAIN, [WITH_CLAIM, (POD, POD)]),
        (progress.binding_with_claims, WITH_CLAIM, [PLAIN, (USER, USER)]),
        (progress.removal_of_running_pod, (POD, None), [(POD, POD), (pod("r"), None)]),
        (progress.return_of_node, (SILENT, node()), [(node(), node()), (SILENT, SILENT)]),
        (
            progress.marking_of_pod,
            (POD, unready(POD), NODES),
            [(POD, unready(POD)), (POD, POD, NODES), (POD, None, NODES), (unready(POD), unready(POD), NODES)],
        ),
        (
            progress.collection_of_pod,
            (LOST, None, COLLECTOR),
            [(POD, None, COLLECTOR), (LOST, None), (LOST, LOST, COLLECTOR)],
        ),
        (
            progress.forced_detach,
            (spec(ATTACHMENT, nodeName="b"), None),
            [(ATTACHMENT, None), (spec(ATTACHMENT, nodeName="b"), ATTACHMENT)],
        ),
        (
            progress.expansion,
            (status(BOUND, capacity={"storage": "1Mi"}), BOUND),
            [(CLAIM, BOUND), (BOUND, None), (BOUND, BOUND)],
        ),
    ],
)
def test_a_liveness_rule_counts_only_the_work_that_it_waits_for(is_case, case, others):
    history = history_with(container("p"), container("q"))
    assert is_case(Write(*case).after(history), history)
    assert not any(is_case(Write(*other).after(history), history) for other in others)
