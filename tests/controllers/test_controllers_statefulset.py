"""StatefulSets: tables of plans, then the loop with the API in memory."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.history import HASH_LABEL, build_revision, compute_history
from controllers.statefulset import StatefulSetController, identity
from controllers.statefulset import claims as pvc
from controllers.statefulset.plan import View, compute_plan, compute_status, revision_for
from kubeclient.resources import CONTROLLERREVISIONS, PERSISTENTVOLUMECLAIMS, PODS, STATEFULSETS
from tests.controllers import make
from tests.controllers.conftest import run
from tests.controllers.statefulsets import statefulset
from tests.controllers.world import World
from tests.support.fakeapi.api import FakeApi

CLAIM: Object = {"metadata": {"name": "data"}, "spec": {"resources": {"requests": {"storage": "1Gi"}}}}


def member(sts: Object, ordinal: int, revision: str = "new", **extra: Any) -> Object:
    labels = {"app": "web", HASH_LABEL: revision, **identity.identity_labels(sts, ordinal)}
    return make.pod(f"db-{ordinal}", owner=sts, kind="StatefulSet", labels=labels, **extra)


def view(sts: Object, *mine: Object, claims: tuple[Object, ...] = ()) -> View:
    return View(sts, mine, "old", "new", {o.name(c): c for c in claims}, o.parse_time(make.START) + 100)


def rolling(**values: Any) -> Object:
    return {"type": "RollingUpdate", "rollingUpdate": {"partition": 0, **values}}


# (spec, pods as (ordinal, revision, ready), create, delete)
PLANS: list[tuple[str, Object, list[tuple[int, str, bool]], list[int], list[int]]] = [
    ("the first is made first", {}, [], [0], []),
    ("the next one waits", {}, [(0, "new", False)], [], []),
    ("the next one follows", {}, [(0, "new", True)], [1], []),
    ("a gap is filled before anything", {}, [(0, "new", True), (2, "new", True)], [1], []),
    ("parallel makes all", {"podManagementPolicy": "Parallel"}, [(1, "new", False)], [0, 2], []),
    ("ordinals start at spec.ordinals", {"ordinals": {"start": 5}}, [(5, "new", True)], [6], []),
    ("the highest goes first", {"replicas": 1}, [(n, "new", True) for n in range(3)], [], [2]),
    ("above an unready one", {"replicas": 1}, [(0, "new", True), (1, "new", False), (2, "new", True)],
     [], [2]),
    ("an unready condemned one waits for one below", {"replicas": 1},
     [(0, "new", True), (1, "new", False), (2, "new", False)], [], []),
    ("an unready replica blocks it", {"replicas": 1}, [(0, "new", False), (1, "new", True)], [], []),
    ("parallel drops all", {"replicas": 1, "podManagementPolicy": "Parallel"},
     [(n, "new", True) for n in range(3)], [], [2, 1]),
    ("an update goes down", {}, [(n, "old", True) for n in range(3)], [], [2]),
    ("and one by one", {}, [(0, "old", True), (1, "old", True), (2, "new", True)], [], [1]),
    ("stopping at an unready one", {"podManagementPolicy": "Parallel"},
     [(0, "old", True), (1, "old", True), (2, "new", False)], [], []),
    ("and at the partition", {"updateStrategy": rolling(partition=2)},
     [(0, "old", True), (1, "old", True), (2, "new", True)], [], []),
    ("partition counts from the start", {"ordinals": {"start": 5}, "updateStrategy": rolling(partition=1)},
     [(5, "old", True), (6, "old", True), (7, "new", True)], [], [6]),
    ("two at once", {"updateStrategy": rolling(maxUnavailable=2)}, [(n, "old", True) for n in range(3)],
     [], [2, 1]),
    ("a percentage is rounded down", {"updateStrategy": rolling(maxUnavailable="99%")},
     [(n, "old", True) for n in range(3)], [], [2, 1]),
    ("less what is down", {"podManagementPolicy": "Parallel", "updateStrategy": rolling(maxUnavailable=2)},
     [(0, "old", True), (1, "old", True), (2, "new", False)], [], [1]),
    ("on delete leaves them", {"updateStrategy": {"type": "OnDelete"}}, [(n, "old", True) for n in range(3)],
     [], []),
    ("min ready seconds hold up", {"minReadySeconds": 200}, [(0, "new", True)], [], []),
]  # fmt: skip


@pytest.mark.parametrize(("why", "spec", "pods", "create", "delete"), PLANS, ids=[p[0] for p in PLANS])
def test_plan(
    why: str, spec: Object, pods: list[tuple[int, str, bool]], create: list[int], delete: list[int]
) -> None:
    sts = statefulset(**spec) if "replicas" not in spec else statefulset(spec["replicas"], **spec)
    plan = compute_plan(view(sts, *(member(sts, n, revision, ready=ready) for n, revision, ready in pods)))
    assert list(plan.create) == create
    assert [identity.ordinal_of(pod) for pod in plan.delete] == delete


@pytest.mark.parametrize(("default", "deleted"), [(None, "db-2"), (1, "db-0")])
def test_a_set_from_before_max_unavailable_gets_the_default(default: int | None, deleted: str) -> None:
    sts = statefulset(podManagementPolicy="Parallel")
    found = replace(view(sts, *members(sts, "old? old old")), default_max_unavailable=default)
    assert make.names(compute_plan(found).delete) == deleted


def test_finished_pods_are_replaced_and_a_terminating_set_does_nothing() -> None:
    sts = statefulset(1)
    failed = member(sts, 0, phase="Failed")
    assert compute_plan(view(sts, failed)).restart == (failed,)
    assert (
        compute_plan(view(sts, member(sts, 0, phase="Succeeded", deletionTimestamp=make.START))).restart == ()
    )
    sts["metadata"]["deletionTimestamp"] = make.START
    assert compute_plan(view(sts)) == compute_plan(view(sts, failed))


def test_new_pods_below_the_partition_come_from_the_old_revision() -> None:
    from controllers.statefulset.plan import revision_for

    sts = statefulset(3, updateStrategy=rolling(partition=2))
    assert [revision_for(view(sts), n) for n in range(3)] == ["old", "old", "new"]
    sts = statefulset(3, updateStrategy={"type": "RollingUpdate"}) | {"status": {"currentReplicas": 3}}
    assert [revision_for(view(sts, member(sts, 1, "old")), n) for n in range(3)] == ["old", "new", "new"]


@pytest.mark.parametrize(("first_is_ready", "deleted"), [(True, 1), (False, 0)])
def test_a_scale_down_waits_for_replicas_but_not_for_its_own_pod(first_is_ready: bool, deleted: int) -> None:
    sts = statefulset(1, minReadySeconds=50)
    young = member(sts, 1, since=o.format_time(o.parse_time(make.START) + 99))
    plan = compute_plan(view(sts, member(sts, 0, ready=first_is_ready), young))
    assert plan.delete == plan.condemned == (young,) * deleted


@pytest.mark.parametrize(
    ("policy", "second", "repaired"),
    [
        ("OrderedReady", {}, 3),
        ("OrderedReady", {"ready": False}, 1),
        ("OrderedReady", {"phase": "Pending"}, 2),
        ("Parallel", {"ready": False}, 3),
    ],
)
def test_the_pods_that_are_repaired(policy: str, second: Any, repaired: int) -> None:
    sts = statefulset(3, podManagementPolicy=policy)
    mine = member(sts, 0), member(sts, 1, **second), member(sts, 2)
    assert compute_plan(view(sts, *mine)).repair == mine[:repaired]


def test_a_terminating_set_creates_no_revision() -> None:
    async def scenario() -> None:
        world, sts = World(), statefulset(1)
        sts["metadata"] |= {"deletionTimestamp": make.START, "finalizers": ["foregroundDeletion"]}
        world.api.put(STATEFULSETS, sts)
        async with world.running(StatefulSetController):
            await world.until(lambda: "updateRevision" in o.status(world.api.all(STATEFULSETS)[0]))
            assert not world.api.all(CONTROLLERREVISIONS)

    run(scenario())


def test_a_terminating_pod_is_available_but_has_no_revision() -> None:
    sts = statefulset(1)
    status = compute_status(view(sts, member(sts, 0, deletionTimestamp=make.START)), None)
    assert (status["availableReplicas"], status.get("updatedReplicas")) == (1, None)


def test_a_pod_has_its_identity() -> None:
    sts = statefulset(1, volumeClaimTemplates=[CLAIM])
    template = {**make.TEMPLATE, "spec": {"volumes": [{"name": "data"}, {"name": "tmp"}]}}
    pod = identity.build_pod(sts, template, "db-1a", 4)
    assert pod["metadata"]["name"] == pod["spec"]["hostname"] == "db-4"
    assert pod["spec"]["subdomain"] == "db"
    assert pod["metadata"]["labels"] == {
        "app": "web",
        HASH_LABEL: "db-1a",
        "statefulset.kubernetes.io/pod-name": "db-4",
        "apps.kubernetes.io/pod-index": "4",
    }
    claim = {"name": "data", "persistentVolumeClaim": {"claimName": "data-db-4"}}
    assert pod["spec"]["volumes"] == [claim, {"name": "tmp"}]
    assert identity.restore_labels(sts, pod) is None
    del pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"]
    assert identity.restore_labels(sts, pod) is not None


@pytest.mark.parametrize(
    ("deleted", "scaled", "ordinal", "kinds"),
    [
        ("Retain", "Retain", 0, []),
        ("Retain", "Retain", 5, []),
        ("Delete", "Retain", 0, ["StatefulSet"]),
        ("Delete", "Retain", 5, ["StatefulSet"]),
        ("Retain", "Delete", 0, []),
        ("Retain", "Delete", 5, ["Pod"]),
        ("Delete", "Delete", 0, ["StatefulSet"]),
        ("Delete", "Delete", 5, ["Pod"]),
    ],
)
def test_owners_of_claims(deleted: str, scaled: str, ordinal: int, kinds: list[str]) -> None:
    policy = {"whenDeleted": deleted, "whenScaled": scaled}
    sts = statefulset(1, volumeClaimTemplates=[CLAIM], persistentVolumeClaimRetentionPolicy=policy)
    pod = member(sts, ordinal)
    assert [ref["kind"] for ref in pvc.compute_owners(sts, pod, ordinal)] == kinds
    claim = {"metadata": make.meta(f"data-db-{ordinal}")}
    changed = pvc.compute_owner_updates(sts, pod, {o.name(claim): claim})
    assert [ref["kind"] for c in changed for ref in o.owner_references(c)] == kinds
    for done in changed:
        assert pvc.compute_owner_updates(sts, pod, {o.name(done): done}) == []


def test_a_claim_of_an_earlier_pod_holds_up_its_successor_and_a_foreign_one_is_left_alone() -> None:
    sts = statefulset(
        1, volumeClaimTemplates=[CLAIM], persistentVolumeClaimRetentionPolicy={"whenScaled": "Delete"}
    )
    earlier = [{"kind": "Pod", "name": "db-0", "uid": "gone", "controller": True}]
    claim = {"metadata": make.meta("data-db-0", ownerReferences=earlier)}
    assert compute_plan(view(sts, claims=(claim,))).create == ()
    foreign = [{"kind": "Other", "name": "x", "uid": "y", "controller": True}]
    claim = {"metadata": make.meta("data-db-0", ownerReferences=foreign)}
    assert pvc.compute_owner_updates(sts, member(sts, 0), {"data-db-0": claim}) == []
    assert pvc.find_conflicting(sts, 0, {"data-db-0": claim}) == ["data-db-0"]
    assert pvc.find_conflicting(statefulset(1, volumeClaimTemplates=[CLAIM]), 0, {"data-db-0": claim}) == []


def test_a_reference_that_does_not_control_is_put_right() -> None:
    policy = {"whenDeleted": "Delete", "whenScaled": "Retain"}
    sts = statefulset(1, volumeClaimTemplates=[CLAIM], persistentVolumeClaimRetentionPolicy=policy)
    (right,) = pvc.compute_owners(sts, None, 0)
    weak = {name: value for name, value in right.items() if name != "controller"}
    foreign = {"kind": "Other", "name": "x", "uid": "y", "controller": True}
    for given, wanted in [([weak], [[right]]), ([right], []), ([weak, foreign], [[foreign]])]:
        claims = {"data-db-0": {"metadata": make.meta("data-db-0", ownerReferences=given)}}
        assert [
            o.owner_references(each) for each in pvc.compute_owner_updates(sts, member(sts, 0), claims)
        ] == wanted


def test_status_completes_the_update_when_all_are_new_and_ready() -> None:
    sts = statefulset(2)
    half = compute_status(view(sts, member(sts, 0, "old"), member(sts, 1)), None)
    assert (half["currentRevision"], half["currentReplicas"], half["updatedReplicas"]) == ("old", 1, 1)
    full = compute_status(view(sts, member(sts, 0), member(sts, 1)), None)
    assert (full["currentRevision"], full["currentReplicas"], full["readyReplicas"]) == ("new", 2, 2)


# -- loops ---------------------------------------------------------------------------------------------------


def image(api: FakeApi, name: str = "web:2") -> None:
    found = api.get(STATEFULSETS, "db", "default")
    assert found is not None
    found["spec"]["template"]["spec"]["containers"][0]["image"] = name
    api.put(STATEFULSETS, found)


def scale(api: FakeApi, size: int) -> None:
    found = api.get(STATEFULSETS, "db", "default")
    assert found is not None
    found["spec"]["replicas"] = size
    api.put(STATEFULSETS, found)


def done(api: FakeApi, name: str, size: int) -> bool:
    found = api.get(STATEFULSETS, "db", "default")
    assert found is not None
    status, pods = o.status(found), api.all(PODS)
    counts = {status.get(part, 0) for part in ("replicas", "updatedReplicas", "availableReplicas")}
    images = {pod["spec"]["containers"][0]["image"] for pod in pods}
    return (
        counts == {size}
        and len(pods) == size
        and images <= {name}
        and status["currentRevision"] == status["updateRevision"]
        and status["observedGeneration"] == o.generation(found)
    )


def test_a_set_starts_in_order_rolls_downwards_and_keeps_its_claims() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(STATEFULSETS, statefulset(3, volumeClaimTemplates=[CLAIM]))
        async with world.running(StatefulSetController):
            await world.until(lambda: done(world.api, "web:1", 3), each=world.kubelets)
            creations = [m for _, reason, m in world.events.seen if reason == "SuccessfulCreate"]
            assert creations == [
                text
                for n in range(3)
                for text in (
                    f"Create Claim data-db-{n} Pod db-{n} in StatefulSet db success",
                    f"Create Pod db-{n} in StatefulSet db successful",
                )
            ]
            world.events.seen.clear()
            image(world.api)
            await world.until(lambda: done(world.api, "web:2", 3), each=world.kubelets)
            deletions = [m.split()[2] for _, reason, m in world.events.seen if reason == "SuccessfulDelete"]
            assert deletions == ["db-2", "db-1", "db-0"]
            assert len(world.api.all(CONTROLLERREVISIONS)) == 2
            scale(world.api, 1)
            await world.until(lambda: done(world.api, "web:2", 1), each=world.kubelets)
            assert len(world.api.all(PERSISTENTVOLUMECLAIMS)) == 3
            image(world.api, "web:1")
            await world.until(lambda: done(world.api, "web:1", 1), each=world.kubelets)
            assert len(world.api.all(CONTROLLERREVISIONS)) == 2

    run(scenario())


def test_a_failed_pod_is_made_again_and_a_parallel_set_starts_at_once() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(STATEFULSETS, statefulset(4, podManagementPolicy="Parallel"))
        async with world.running(StatefulSetController):
            await world.settle()
            assert len(world.api.all(PODS)) == 4
            await world.until(lambda: done(world.api, "web:1", 4), each=world.kubelets)
            pod = world.api.get(PODS, "db-2", "default")
            assert pod is not None
            world.api.put(PODS, {**pod, "status": {"phase": "Failed"}})
            await world.until(lambda: "SuccessfulDelete" in world.events.reasons)
            await world.until(lambda: done(world.api, "web:1", 4), each=world.kubelets)
            again = world.api.get(PODS, "db-2", "default")
            assert again is not None and o.uid(again) != o.uid(pod)

    run(scenario())


def test_claims_of_condemned_pods_are_handed_to_them() -> None:
    async def scenario() -> None:
        world = World()
        policy = {"whenDeleted": "Retain", "whenScaled": "Delete"}
        sts = statefulset(2, volumeClaimTemplates=[CLAIM], persistentVolumeClaimRetentionPolicy=policy)
        world.api.put(STATEFULSETS, sts)
        async with world.running(StatefulSetController):
            await world.until(lambda: done(world.api, "web:1", 2), each=world.kubelets)
            pod = world.api.get(PODS, "db-1", "default")
            assert pod is not None
            scale(world.api, 1)
            await world.until(lambda: done(world.api, "web:1", 1), each=world.kubelets)
            claim = world.api.get(PERSISTENTVOLUMECLAIMS, "data-db-1", "default")
            assert claim is not None and o.is_controlled_by(claim, pod)
            scale(world.api, 2)  # the garbage collector does not run here: the claim is stale, the pod waits
            await world.pass_time(3)
            assert world.api.get(PODS, "db-1", "default") is None
            world.api.drop(PERSISTENTVOLUMECLAIMS, "data-db-1", "default")
            await world.until(lambda: done(world.api, "web:1", 2), each=world.kubelets)

    run(scenario())


PARALLEL, ON_DELETE = {"podManagementPolicy": "Parallel"}, {"updateStrategy": {"type": "OnDelete"}}


def members(sts: Object, text: str) -> list[Object]:
    """A revision for each ordinal. After it, ? means not ready, ! terminating, and x failed."""
    pods = (
        (member(sts, n, word[:3], ready="?" not in word, phase="Failed" if "x" in word else "Running"), word)
        for n, word in enumerate(text.split())
    )
    return [make.deleted(pod) if "!" in word else pod for pod, word in pods]


@pytest.mark.parametrize(
    ("sts", "pods", "create", "delete"),
    [
        (statefulset(2), "new!", (), ""),
        (statefulset(0), "new", (), "db-0"),
        (statefulset(0), "new!", (), ""),
        (statefulset(0), "new new?", (), "db-1"),
        (statefulset(1), "old old", (), "db-1"),
        (statefulset(0, **PARALLEL), "new new!", (), "db-0"),
        (statefulset(1, **PARALLEL), "oldx", (), ""),
        (statefulset(1, **PARALLEL), "old!", (), ""),
        (statefulset(1, **PARALLEL), "old?", (), "db-0"),
        (statefulset(2, **PARALLEL, updateStrategy=rolling(maxUnavailable=2)), "old", (1,), "db-0"),
        (statefulset(2, **PARALLEL, updateStrategy=rolling(maxUnavailable=1)), "old? old?", (), "db-1 db-0"),
        (
            statefulset(3, **PARALLEL, updateStrategy=rolling(maxUnavailable=2)),
            "old? old old",
            (),
            "db-0 db-2",
        ),
    ],
)
def test_pods_that_are_on_their_way_out(sts: Object, pods: str, create: tuple[int], delete: str) -> None:
    plan = compute_plan(view(sts, *members(sts, pods), make.pod("nameless")))
    assert (plan.create, make.names(plan.delete)) == (create, delete)
    assert not any(pod in plan.repair for pod in plan.restart)


@pytest.mark.parametrize(
    ("kind", "expected"), [("RollingUpdate", ["old", "new"]), ("OnDelete", ["new", "new"])]
)
def test_the_revision_without_a_partition(kind: str, expected: list[str]) -> None:
    sts = statefulset(updateStrategy={"type": kind})
    assert [revision_for(view(sts, *members(sts, "old old! new")), n) for n in (0, 1)] == expected


@pytest.mark.parametrize(
    ("spec", "pods", "current"),
    [
        ({}, "new", "new"),
        ({}, "new?", "old"),
        ({}, "newx", "old"),
        (ON_DELETE, "new", "new"),
        (ON_DELETE, "old", "old"),
    ],
)
def test_when_an_update_is_complete(spec: Object, pods: str, current: str) -> None:
    sts = statefulset(1, **spec)
    assert compute_status(view(sts, *members(sts, pods)), 0)["currentRevision"] == current


def test_names_and_labels_of_members() -> None:
    sts = statefulset(serviceName="")
    assert [identity.is_member(sts, make.pod(name)) for name in ("db-0", "db-x-0", "db")] == [
        True,
        False,
        False,
    ]
    assert "subdomain" not in identity.build_pod(sts, make.TEMPLATE, "new", 0)["spec"]
    assert identity.restore_labels(sts, make.pod("db-0", labels=identity.identity_labels(sts, 0))) is None


SHRUNK = statefulset(
    0, volumeClaimTemplates=[CLAIM], persistentVolumeClaimRetentionPolicy={"whenScaled": "Delete"}
)


@pytest.mark.parametrize(
    ("owner", "stale", "conflicting", "reowned"),
    [
        ({}, False, False, False),
        ({"uid": "earlier", "controller": False}, True, False, False),
        ({"uid": "other", "kind": "Backup"}, False, True, False),
        ({"uid": "other", "name": "copy", "controller": False}, False, False, True),
    ],
)
def test_a_claim_whose_owner_differs_from_its_pod(
    owner: Object, stale: bool, conflicting: bool, reowned: bool
) -> None:
    pod = member(SHRUNK, 0)
    claims = {"data-db-0": {"metadata": {"ownerReferences": [o.owner_reference(pod, "v1", "Pod") | owner]}}}
    found = (
        pvc.has_stale_claim(SHRUNK, 0, pod, claims),
        pvc.find_conflicting(SHRUNK, 0, claims),
        pvc.compute_owner_updates(SHRUNK, pod, claims),
    )
    assert tuple(map(bool, found)) == (stale, conflicting, reowned)
    assert not pvc.has_stale_claim(statefulset(volumeClaimTemplates=[CLAIM]), 0, pod, claims)


def test_a_claim_of_an_earlier_set_of_the_same_name_is_left_alone() -> None:
    earlier = {"kind": "StatefulSet", "name": "db", "uid": "earlier"}
    claims = {"data-db-0": {"metadata": {"ownerReferences": [earlier]}}}
    assert pvc.compute_owner_updates(SHRUNK, member(SHRUNK, 0), claims) == []


def test_of_two_claims_the_terminating_one_is_named() -> None:
    sts = statefulset(volumeClaimTemplates=[CLAIM, make.changed(CLAIM, metadata={"name": "logs"})])
    data, logs = pvc.find_missing(sts, 0, {})
    assert pvc.find_terminating(sts, 0, {"data-db-0": data, "logs-db-0": make.deleted(logs)}) == "logs-db-0"


def test_a_missing_claim() -> None:
    (made,) = pvc.find_missing(SHRUNK, 0, {})
    assert "ownerReferences" not in made["metadata"]
    assert not pvc.find_terminating(SHRUNK, 0, {}) and not pvc.compute_owner_updates(
        SHRUNK, member(SHRUNK, 0), {}
    )
    sts = statefulset(volumeClaimTemplates=[CLAIM])
    assert not compute_plan(view(sts, member(sts, 0, phase="Pending"), claims=(made,))).claim_for


@pytest.mark.parametrize(
    ("stored", "is_current"),
    [
        ({"metadata": {**make.TEMPLATE["metadata"], "creationTimestamp": None}}, True),
        ({"spec": {**make.TEMPLATE["spec"], "dnsPolicy": "ClusterFirst"}}, True),
        ({"spec": {**make.TEMPLATE["spec"], "automountServiceAccountToken": False}}, False),
        ({"spec": {"containers": [None]}}, False),
        ({"spec": {"containers": "none"}}, False),
    ],
)
def test_a_revision_of_an_older_version_starts_no_rollout(stored: Object, is_current: bool) -> None:
    revision = build_revision(statefulset(template=make.TEMPLATE | stored), STATEFULSETS, 1)
    assert (compute_history(statefulset(), STATEFULSETS, [revision], ()).current is revision) is is_current
