"""Tables for the garbage collector's graph of owners and dependents, and for the collection of pods."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any
from unittest.mock import AsyncMock

import pytest

from apimachinery import errors
from apimachinery.objects import Object
from apimachinery.selectors import from_set
from controllers import podgc
from controllers.claims import Claimer
from controllers.garbage import GarbageCollector
from controllers.garbage.decision import Delete, Keep, OwnerState, decide
from controllers.garbage.graph import Graph, Identity, Node
from kubeclient.informer import Informer
from kubeclient.resources import CONFIGMAPS, PODS, REPLICASETS
from tests.controllers import make
from tests.controllers.conftest import run
from tests.controllers.world import World


def child(name: str, *owner_uids: str, **extra: Any) -> Object:
    references = [
        {"apiVersion": "v1", "kind": "ConfigMap", "name": u, "uid": u, "blockOwnerDeletion": True}
        for u in owner_uids
    ]
    return {"metadata": {"name": name, "namespace": "d", "uid": name, "ownerReferences": references, **extra}}


def test_graph_checks_dependents_of_unknown_and_of_deleted_owners() -> None:
    graph = Graph()
    assert graph.put(CONFIGMAPS, child("b", "a")).delete == {"b"}
    assert graph.put(CONFIGMAPS, child("a")).delete == frozenset()
    assert list(graph.node("a").dependents) == ["b"]  # type: ignore[union-attr]
    assert graph.remove("a").delete == {"b"}
    graph.remove("b")
    assert len(graph) == 0


def test_an_object_that_owns_itself_leaves_the_graph() -> None:
    graph = Graph()
    graph.put(CONFIGMAPS, child("a", "a"))
    graph.remove("a")
    assert len(graph) == 0


def test_graph_follows_a_foreground_deletion() -> None:
    graph = Graph()
    graph.put(CONFIGMAPS, child("a"))
    graph.put(CONFIGMAPS, child("b", "a"))
    going = child("a", deletionTimestamp=make.START, finalizers=["foregroundDeletion"])
    assert graph.put(CONFIGMAPS, going).delete == {"a", "b"}
    assert [n.identity.uid for n in graph.node("a").blocking] == ["b"]  # type: ignore[union-attr]
    assert graph.remove("b").delete == {"a"}
    orphaning = child("c", deletionTimestamp=make.START, finalizers=["orphan"])
    assert graph.put(CONFIGMAPS, orphaning).orphan == {"c"}


def test_a_reference_across_namespaces_is_checked() -> None:
    graph = Graph()
    graph.put(CONFIGMAPS, child("a"))
    foreign = child("b", "a")
    foreign["metadata"]["namespace"] = "elsewhere"
    assert graph.put(CONFIGMAPS, foreign).delete == {"b"}


@pytest.mark.parametrize(
    ("solid", "dangling", "waiting", "finalizers", "delete", "drop"),
    [
        (["a"], [], [], [], "", []),
        (["a"], ["b"], ["c"], [], "", ["b", "c"]),
        ([], ["b"], [], [], "Background", []),
        ([], ["b"], [], ["orphan"], "Orphan", []),
        ([], ["b"], [], ["foregroundDeletion"], "Foreground", []),
        ([], [], ["c"], [], "Background", []),
        ([], [], [], [], "", []),
    ],
)
def test_decisions(
    solid: list[str],
    dangling: list[str],
    waiting: list[str],
    finalizers: list[str],
    delete: str,
    drop: list[str],
) -> None:
    node = Node(Identity(PODS, "v1", "Pod", "d", "p", "p"), finalizers=frozenset(finalizers))
    decision = decide(node, solid, dangling, waiting)
    assert decision == (Delete(delete) if delete else Keep(frozenset(drop)))


def test_a_dependent_with_dependents_goes_in_the_foreground_when_its_owner_waits() -> None:
    leaf = Node(Identity(PODS, "v1", "Pod", "d", "p", "p"))
    node = Node(Identity(REPLICASETS, "apps/v1", "ReplicaSet", "d", "r", "r"), dependents={"p": leaf})
    assert decide(node, [], [], ["d"]) == Delete("Foreground")


def test_a_wrong_reference_does_not_make_its_owner_absent_for_others() -> None:
    async def scenario() -> None:
        world = World()
        uid = world.api.put(CONFIGMAPS, child("a"))["metadata"]["uid"]
        async with world.running(GarbageCollector) as (collector,):
            assert isinstance(collector, GarbageCollector)
            await collector.monitors.resync()
            collector.graph.remove(uid)  # it has not seen the owner yet
            node = Node(Identity(PODS, "v1", "Pod", "d", "p", "p"))
            right = {"apiVersion": "v1", "kind": "ConfigMap", "name": "a", "uid": uid}
            assert (
                await collector.owners.classify(node.identity, {**right, "name": "wrong"})
                is OwnerState.DANGLING
            )
            assert await collector.owners.classify(node.identity, right) is OwnerState.SOLID

    run(scenario())


@pytest.mark.parametrize(("threshold", "deleted"), [(0, ""), (3, ""), (2, "c"), (1, "ca")])
def test_evicted_pods_are_collected_before_old_ones(threshold: int, deleted: str) -> None:
    finished = [make.pod(name, phase="Failed") for name in "abc"]
    finished[2]["status"]["reason"] = "Evicted"
    plan = podgc.compute_plan([*finished, make.pod("running")], {}, (), threshold)
    assert "".join(pod["metadata"]["name"] for pod in plan.terminated) == deleted


def test_a_collected_pod_is_marked_as_failed() -> None:
    async def scenario() -> None:
        world = World()
        held: dict[str, Any] = {"deletionTimestamp": make.START, "finalizers": ["example.com/x"]}
        world.api.put(PODS, make.pod("p", node="", phase="Pending", **held))
        async with world.running(podgc.PodGarbageCollector):
            await world.until(lambda: world.api.all(PODS)[0]["status"]["phase"] == "Failed")

    run(scenario())


ADOPTER = make.replicaset()


@pytest.mark.parametrize(
    ("stored", "refusal", "expected"),
    [
        (ADOPTER, None, "orphan"),
        (make.replicaset(), None, ""),  # the same name with another UID
        (make.deleted(ADOPTER), None, ""),
        (errors.not_found("", "", ""), None, ""),
        (errors.internal_error(""), None, None),
        (ADOPTER, errors.not_found("", "", ""), ""),
        (ADOPTER, errors.conflict("", "", "", ""), ""),
        (ADOPTER, errors.invalid("", "", "", []), ""),
        (ADOPTER, errors.internal_error(""), None),
    ],
)
def test_adoption_needs_both_objects_as_they_were(stored: Any, refusal: Any, expected: str | None) -> None:
    client, orphan = AsyncMock(), make.pod("orphan")
    client.get.side_effect, client.patch.side_effect = [stored], [refusal or orphan]
    with pytest.raises(errors.StatusError) if expected is None else contextlib.nullcontext():
        assert make.names(asyncio.run(claimer_of(client, orphan).claim(ADOPTER, from_set({})))) == expected
    assert all("finalizers" not in call.args[2]["metadata"] for call in client.patch.call_args_list)


def test_a_terminating_owner_releases_nothing() -> None:
    claimer = claimer_of(client := AsyncMock(), make.pod("p", owner=ADOPTER))
    assert asyncio.run(claimer.claim(make.deleted(ADOPTER), from_set({"matches": "nothing"}))) == []
    assert client.mock_calls == []


def claimer_of(client: Any, pod: Any) -> Claimer[Any]:
    pods: Informer[Any] = Informer(client, PODS)
    pods.store.put(pod)
    return Claimer(client, REPLICASETS, pods)


def linked(name: str, /, *owners: str, finalizer: str = "", **reference: Any) -> Object:
    """A pod whose UID is its name. It blocks its first owner."""
    base = {"apiVersion": "v1", "kind": "Pod"}
    references = [
        base | {"name": each, "uid": each, "blockOwnerDeletion": each == owners[0]} | reference
        for each in owners
    ]
    return {"metadata": make.meta(name, uid=name, ownerReferences=references, finalizers=[finalizer])}


PARENT, CHILD = linked("a"), linked("b", "a")
WAITING, ORPHANING = (make.deleted(linked("a", finalizer=each)) for each in ("foregroundDeletion", "orphan"))


@pytest.mark.parametrize(
    ("changes", "delete", "orphan", "size"),
    [
        ([PARENT, CHILD], "", "", 2),
        ([CHILD, linked("a", finalizer="foregroundDeletion")], "", "", 2),
        ([CHILD, linked("a", finalizer="orphan")], "", "", 2),
        ([CHILD, make.deleted(PARENT)], "", "", 2),
        ([CHILD, WAITING], "ab", "", 2),
        ([CHILD, WAITING, WAITING], "", "", 2),
        ([CHILD, WAITING, CHILD], "", "", 2),
        ([ORPHANING], "", "a", 1),
        ([ORPHANING, ORPHANING], "", "", 1),
        ([PARENT, CHILD, linked("b", "a", name="other")], "b", "", 2),
        ([PARENT, linked("b", "a", kind="Node")], "b", "", 2),
        ([PARENT, linked("b", "a", apiVersion="x.dev/v1")], "b", "", 2),
        ([CHILD, linked("b")], "", "", 1),
        ([PARENT, CHILD, "b"], "", "", 1),
        ([CHILD, linked("c", "a"), "b"], "", "", 2),
        ([linked("b", "a", "a"), "b"], "", "", 0),
        (["unknown"], "", "", 0),
    ],
)
def test_the_work_after_the_last_change(changes: list[Any], delete: str, orphan: str, size: int) -> None:
    """A UID stands for a removal."""
    graph = Graph()
    *_, work = (graph.remove(each) if isinstance(each, str) else graph.put(PODS, each) for each in changes)
    assert (work.delete, work.orphan, len(graph)) == (set(delete), set(orphan), size)


def test_each_reference_blocks_only_its_own_owner() -> None:
    graph = Graph()
    for each in (
        PARENT,
        linked("b", "a", "x"),
        make.deleted(linked("c", "x", "a", finalizer="foregroundDeletion")),
    ):
        graph.put(PODS, each)
    assert [each.identity.uid for each in graph.node("a").blocking] == ["b"]
    assert decide(graph.node("a"), [], [], ["waits"]).unblock_owners
    assert decide(graph.node("a"), [], ["gone"], []) == Delete("Background")
