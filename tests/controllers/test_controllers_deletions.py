"""Decisions that evict or delete, in the three situations that a simple example never has.

Several rules match; the object changed while its key was queued; one thing has two names, or two things one.
"""

from __future__ import annotations

import contextlib
import functools
import math
from collections.abc import Callable
from typing import Any

import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import virtualtime
from controllers import podgc, pods
from controllers.cronjob import CronJobController
from controllers.daemonset import DaemonSetController
from controllers.deployment import DeploymentController, revisions
from controllers.garbage import GarbageCollector
from controllers.job import JobController, policy
from controllers.namespace import NamespaceController
from controllers.nodelifecycle import zones
from controllers.nodelifecycle.eviction import TaintEvictionController, tolerated_for
from controllers.options import Options
from controllers.replicaset import ReplicaSetController
from controllers.runtime import Context
from controllers.statefulset import StatefulSetController
from controllers.ttlafterfinished import TTLAfterFinishedController
from kubeclient import resources as r
from kubeclient.informer import InformerFactory
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from tests.controllers import make
from tests.controllers.make import changed, deleted
from tests.controllers.world import World

Stored = tuple[r.GVR, Object]
Change = Callable[[Object], Object]
WEB = {"app": "web"}


def taint(key: str, effect: str = "NoExecute") -> Object:
    return {"key": key, "effect": effect}


def toleration(key: str, seconds: int | None) -> Object:
    return {"key": key, "operator": "Exists", "tolerationSeconds": seconds}


def tolerating(*tolerations: Object) -> Object:
    return changed(make.pod("p"), spec={"tolerations": list(tolerations)})


def deletions(world: World) -> list[str]:
    return [path.rpartition("/")[2] for method, path in world.api.writes if method == "DELETE"]


# -- several rules match -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("keys", "tolerations", "seconds"),
    [
        ("a", [("a", 10), ("", 99)], 10),  # for one taint the first counts, whether shorter or longer
        ("a", [("", 99), ("a", 10)], 99),
        ("a", [("a", None), ("a", 10)], math.inf),
        ("ab", [("a", 10), ("b", 99)], 10),  # of several taints the shortest counts, wherever it stands
        ("ba", [("a", 10), ("b", 99)], 10),
        ("ab", [("a", 10), ("b", None)], 10),
        ("ab", [("a", None)], 0),
        ("ba", [("a", None)], 0),
    ],
)
def test_several_tolerations_match(
    keys: str, tolerations: list[tuple[str, int | None]], seconds: float
) -> None:
    pod = tolerating(*(toleration(*row) for row in tolerations))
    assert tolerated_for(pod, [taint(key) for key in keys]) == seconds


# The reasons to delete a pod before another, the strongest first.
REASONS: dict[str, Object] = {
    "unassigned": {"spec": {"nodeName": None}},
    "pending": {"status": {"phase": "Pending"}},
    "unready": {"status": {"conditions": []}},
    "cheap": {"metadata": {"annotations": {pods.DELETION_COST: "-1"}}},
    "crowded": {"metadata": {"uid": "crowded"}},
    "newly ready": {"status": {"conditions": make.pod("p", since=make.at(999))["status"]["conditions"]}},
    "restarted": {"status": {"containerStatuses": [{"restartCount": 1}]}},
    "young": {"metadata": {"creationTimestamp": make.at(999)}},
}


@pytest.mark.parametrize("reason", REASONS)
def test_one_reason_to_scale_down_a_pod_outweighs_all_weaker_ones(reason: str) -> None:
    first = changed(make.pod("first"), **REASONS[reason])
    second = make.pod("second")
    for weaker in reversed(list(REASONS)[list(REASONS).index(reason) + 1 :]):
        second = changed(second, **REASONS[weaker])
    for pair in ([first, second], [second, first]):
        assert pods.rank_for_deletion(pair, {"crowded": 2}, make.T0 + 1000) == [first, second]


@pytest.mark.parametrize("actions", [("Ignore", "FailJob"), ("FailJob", "Ignore"), ("Count", "FailJob")])
def test_the_first_matching_rule_of_a_failure_policy_counts(actions: tuple[str, str]) -> None:
    rules = [
        {"action": action, "onPodConditions": [{"type": "Ready", "status": "True"}]} for action in actions
    ]
    job = {"spec": {"podFailurePolicy": {"rules": rules}}}
    assert policy.match_failure_policy(job, make.pod("p", phase="Failed")).action == actions[0]


def test_a_pod_that_is_garbage_for_two_reasons_is_deleted_once() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(r.PODS, deleted(make.pod("a", node="", phase="Failed")))
        world.api.put(r.PODS, make.pod("b", node="", phase="Failed"))
        async with world.running(podgc.PodGarbageCollector, options=Options(terminated_pod_gc_threshold=1)):
            await world.settle()
        assert deletions(world) == ["a"]

    virtualtime.run(scenario())


# -- the cache is behind the API -----------------------------------------------------------------------------


async def survives(build: Callable[[Context], Any], key: str, stored: list[Stored], change: Change) -> bool:
    """Sync `key` once, after a change of the first object that the cache has missed.

    True if that object is still alive. For a namespace, its content counts.
    """
    world = World()
    world.clock.advance(100)
    async with RestClient(Target("http://api"), transport=world.api, clock=world.clock) as client:
        informers = InformerFactory(client)
        controller = build(Context(client, informers, world.clock, Options(), lambda _: world.events))
        for gvr, obj in stored:
            informers.informer(gvr).store.put(world.api.put(gvr, obj))
        gvr, obj = stored[0]
        if change(obj) != obj:
            world.api.drop(gvr, o.name(obj), o.namespace(obj))
            world.api.put(gvr, change(obj))
        with contextlib.suppress(errors.StatusError):  # a worker would try again, with a newer cache
            if isinstance(controller, GarbageCollector):
                await controller.monitors.resync()
                await controller.attempt_to_delete(key)
            else:
                await (controller.sync(key) if key else controller.step())
    gvr, victim = stored[-1] if gvr == r.NAMESPACES else stored[0]
    left = world.api.get(gvr, o.name(victim), o.namespace(victim))
    return left is not None and not o.is_terminating(left)


def created_again(obj: Object) -> Object:
    return changed(obj, metadata={"uid": "another", "deletionTimestamp": None}, status=None)


def with_surplus_pod(gvr: r.GVR, **spec: Any) -> list[Stored]:
    owner = changed(make.replicaset("web", 0), spec=spec)
    return [(r.PODS, make.pod("web-0", owner=owner, kind=gvr.kind, labels=WEB)), (gvr, owner)]


def owned_by(gvr: r.GVR, owner: Object, obj: Object) -> Object:
    return changed(obj, metadata={"ownerReferences": [o.owner_reference(owner, gvr.api_version, gvr.kind)]})


TAINTED = (r.NODES, make.node("n1", taints=[taint("k")]))
FINISHED = {
    "metadata": make.meta("job"),
    "spec": {"ttlSecondsAfterFinished": 0},
    "status": {"conditions": [{"type": "Complete", "status": "True", "lastTransitionTime": make.START}]},
}
CRON = {"metadata": make.meta("web"), "spec": {"suspend": True, "successfulJobsHistoryLimit": 0}}
PAUSED = make.deployment("web", 0, paused=True, revisionHistoryLimit=0)
OLD_SET = changed(
    make.replicaset("old", 0, labels=WEB, annotations={revisions.DESIRED: "0", revisions.MAXIMUM: "0"}),
    spec={"template": {"spec": {"hostname": "old"}}},
    status={"observedGeneration": 1},
)
LEFTOVER = owned_by(r.REPLICASETS, make.replicaset("gone"), {"metadata": make.meta("leftover")})
FORGETFUL = changed(make.replicaset("web", 0), spec={"revisionHistoryLimit": 0})
OLD_REVISION = {"metadata": make.meta("old", labels=WEB), "revision": 1, "data": {"spec": {"template": {}}}}
NAMESPACE = deleted({"metadata": make.meta("default", ""), "spec": {"finalizers": ["kubernetes"]}})
DECISIONS: dict[str, tuple[Callable[[Context], Any], str, list[Stored]]] = {
    "taint": (TaintEvictionController, "default/p", [(r.PODS, make.pod("p")), TAINTED]),
    "replicaset": (
        functools.partial(ReplicaSetController, workers=1),
        "default/web",
        with_surplus_pod(r.REPLICASETS),
    ),
    "statefulset": (StatefulSetController, "default/web", with_surplus_pod(r.STATEFULSETS)),
    "daemonset": (DaemonSetController, "default/web", [*with_surplus_pod(r.DAEMONSETS), TAINTED]),
    "job": (JobController, "default/web", with_surplus_pod(r.JOBS, parallelism=0)),
    "ttl": (TTLAfterFinishedController, "default/job", [(r.JOBS, FINISHED)]),
    "cronjob": (
        CronJobController,
        "default/web",
        [(r.JOBS, owned_by(r.CRONJOBS, CRON, FINISHED)), (r.CRONJOBS, CRON)],
    ),
    "deployment": (
        DeploymentController,
        "default/web",
        [(r.REPLICASETS, owned_by(r.DEPLOYMENTS, PAUSED, OLD_SET)), (r.DEPLOYMENTS, PAUSED)],
    ),
    "history": (
        StatefulSetController,
        "default/web",
        [
            (r.CONTROLLERREVISIONS, owned_by(r.STATEFULSETS, FORGETFUL, OLD_REVISION)),
            (r.STATEFULSETS, FORGETFUL),
        ],
    ),
    "podgc": (podgc.PodGarbageCollector, "", [(r.PODS, deleted(make.pod("p", node="", phase="Failed")))]),
    "garbage": (GarbageCollector, o.uid(LEFTOVER), [(r.CONFIGMAPS, LEFTOVER)]),
    "namespace": (NamespaceController, "default", [(r.NAMESPACES, NAMESPACE), (r.PODS, make.pod("p"))]),
}


@pytest.mark.parametrize("decision", DECISIONS)
def test_a_new_object_of_the_same_name_is_spared(decision: str) -> None:
    assert not virtualtime.run(survives(*DECISIONS[decision], lambda unchanged: unchanged))
    assert virtualtime.run(survives(*DECISIONS[decision], created_again))


@pytest.mark.parametrize(
    ("decision", "patch"),
    [
        ("taint", {"spec": {"tolerations": [toleration("k", None)]}}),
        ("ttl", {"spec": {"ttlSecondsAfterFinished": 9999}}),
        ("ttl", {"spec": {"ttlSecondsAfterFinished": None}}),
        ("garbage", {"metadata": {"ownerReferences": None}}),
    ],
)
def test_an_object_that_was_rescued_meanwhile_is_spared(decision: str, patch: Object) -> None:
    assert virtualtime.run(survives(*DECISIONS[decision], lambda obj: changed(obj, **patch)))


@pytest.mark.parametrize(
    ("steps", "evicted_at"),
    [
        ([], 10),
        ([(r.NODES, make.node("n1"))], None),
        ([(r.NODES, make.node("n1")), TAINTED], 16),
        ([(r.NODES, make.node("n1", taints=[taint("other")]))], 10),  # as from not-ready to unreachable
        ([(r.PODS, tolerating(toleration("", 20)))], 20),
        ([(r.PODS, tolerating(toleration("", 2)))], 6),
        ([(r.PODS, tolerating(toleration("", None)))], None),
        ([(r.PODS, None), (r.PODS, tolerating(toleration("", 10)))], 16),
    ],
)
def test_a_change_after_six_of_ten_tolerated_seconds(
    steps: list[tuple[r.GVR, Object | None]], evicted_at: int | None
) -> None:
    async def time_of_eviction() -> int | None:
        world = World()
        world.api.put(*TAINTED)
        world.api.put(r.PODS, tolerating(toleration("", 10)))
        async with world.running(TaintEvictionController):
            await world.settle()
            await world.pass_time(6, step=6)
            for gvr, obj in steps:
                if obj is None:
                    world.api.drop(gvr, "p", "default")
                else:
                    world.api.put(gvr, obj)
                await world.settle()
            for second in range(6, 30, 2):
                if deletions(world):
                    return second
                await world.pass_time(2, step=2)
        return None

    assert virtualtime.run(time_of_eviction()) == evicted_at


# -- one thing under two names -------------------------------------------------------------------------------

OWNER = make.replicaset("owner")
REFERENCE = o.owner_reference(OWNER, "apps/v1", "ReplicaSet")
ABSENT = {**REFERENCE, "name": "gone", "uid": "gone"}


@pytest.mark.parametrize(
    ("references", "kept"),
    [
        ([REFERENCE, ABSENT], True),
        ([ABSENT, REFERENCE], True),
        ([{**REFERENCE, "apiVersion": "apps/v1beta2"}], True),
        ([{**REFERENCE, "name": "alias"}, REFERENCE], True),
        ([{**REFERENCE, "name": "alias"}], False),
        ([{**REFERENCE, "uid": "predecessor"}], False),
    ],
)
def test_one_right_reference_keeps_a_dependent(references: list[Object], kept: bool) -> None:
    dependent = changed(LEFTOVER, metadata={"ownerReferences": references})
    stored = [(r.CONFIGMAPS, dependent), (r.REPLICASETS, OWNER)]
    assert virtualtime.run(survives(GarbageCollector, o.uid(dependent), stored, lambda same: same)) is kept


def test_a_zone_is_the_same_under_its_old_and_its_new_label() -> None:
    """As two zones, one would be down completely, and its nodes would be evicted at full speed."""
    old = [
        make.node(name, ready="False", labels={"failure-domain.beta.kubernetes.io/zone": "a"})
        for name in "123"
    ]
    new = make.node("4", labels={"topology.kubernetes.io/zone": "a"})
    assert list(zones.compute_states([*old, new], 0.55).values()) == [zones.ZoneState.PARTIAL]


def test_a_taint_of_the_same_key_with_another_effect_evicts_nothing() -> None:
    pod = tolerating({**toleration("k", 10), "effect": "NoExecute"})
    assert tolerated_for(pod, [taint("k", "NoSchedule"), taint("k")]) == 10
