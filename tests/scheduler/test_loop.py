"""The scheduling loop with a simulated API: bindings, refusals, events and conditions."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable

import pytest

from componentbase import tracing
from componentbase.tracing.objects import stamp
from kubeclient.eventseries import SeriesRecorder
from kubeclient.http1.message import Request, Response
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from scheduler import binding
from scheduler.cluster import Cluster
from scheduler.columns import Columns
from scheduler.config import default_profile
from scheduler.framework import ClusterEvent, Decision, Failures
from scheduler.loop import SchedulingLoop, events_that_may_help
from scheduler.queue import Place, SchedulingQueue
from tests.kubeclient.scripted import Scripted, json
from tests.scheduler.fakeapi import Api, Bind, created
from tests.scheduler.objects import node, pod
from tests.scheduler.volumes import claim, storage_class
from tests.support.traces import traced


def conflict(_: Request) -> Response:
    status = {"kind": "Status", "status": "Failure", "reason": "Conflict", "code": 409, "message": "moved"}
    return json(409, status)


def gone(_: Request) -> Response:
    status = {"kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404, "message": "no pod"}
    return json(404, status)


async def drive(api: Api, cluster: Cluster, until: Callable[[], bool]) -> None:
    """Run the loop until the condition holds."""
    target = Target("http://api")
    async with RestClient(target, transport=Scripted(api)) as client:
        recorder = SeriesRecorder(client, "here")
        profile = default_profile()
        loop = SchedulingLoop(client, cluster, {profile.scheduler_name: profile}, recorder, random.Random(1))
        async with asyncio.timeout(10), asyncio.TaskGroup() as group:
            running = group.create_task(loop.run())
            while not until():  # noqa: ASYNC110 - the condition is made of plain state that signals nothing
                await asyncio.sleep(0)
            running.cancel()


def cluster(*names: str) -> Cluster:
    made = Cluster(Columns(), SchedulingQueue(lambda: 0.0), {"default-scheduler"})
    for name in names:
        made.add_node(node(name, cpu="2"))
    return made


def test_a_pod_is_bound_with_its_uid() -> None:
    api, made = Api(created), cluster("n1")
    made.add_pod(pod("p", cpu="1"))
    asyncio.run(drive(api, made, lambda: len(made.queue) == 0))
    assert api.bound == [
        {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"name": "p", "namespace": "default", "uid": "uid-p"},
            "target": {"kind": "Node", "name": "n1"},
        }
    ]
    assert "default/p" in made.columns.pods


def test_decisions_see_the_pods_whose_binding_is_on_its_way() -> None:
    api, made = Api(created), cluster("n1", "n2")
    for name in "abcd":
        made.add_pod(pod(name, cpu="1"))
    asyncio.run(drive(api, made, lambda: len(api.bound) == 4))
    assert sorted(each["target"]["name"] for each in api.bound) == ["n1", "n1", "n2", "n2"]


def test_an_attempt_continues_the_trace_of_its_pod() -> None:
    api, made, traced_pod = Api(created), cluster("n1"), pod("p")
    with traced() as spans:
        with tracing.begin("create"):
            traced_pod["metadata"]["annotations"] = stamp(tracing.current(), time.time())
        made.add_pod(traced_pod)
        made.add_pod(pod("untraced"))
        asyncio.run(drive(api, made, lambda: len(made.queue) == 0))
    names = {span.id: span.name for span in spans}
    ours = [span for span in spans if span.name in ("scheduleOne", "schedulingCycle", "bindingCycle")]
    assert [(names[span.parent], span.name) for span in ours] == [
        ("scheduleOne", "schedulingCycle"),
        ("scheduleOne", "bindingCycle"),
        ("create", "scheduleOne"),
    ]


@pytest.mark.parametrize(("codes", "is_bound"), [([500, 503, 201], True), ([503] * 4, False), ([403], False)])
def test_a_binding_is_repeated_after_a_brief_fault(
    codes: list[int], is_bound: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(binding, "BIND_RETRY_DELAYS", (0, 0, 0))
    responses = (json(code, {"kind": "Status", "code": code}) for code in codes)
    api, made = Api(lambda _: next(responses)), cluster("n1")
    made.add_pod(pod("p"))
    asyncio.run(drive(api, made, lambda: len(made.queue) == 0 or bool(api.patched)))
    assert (len(api.bound), "default/p" in made.columns.pods) == (len(codes), is_bound)


def nonsense(_: Request) -> Response:
    return Response(200, content=b"<html>no JSON</html>")


@pytest.mark.parametrize("bind", [conflict, nonsense])
def test_a_failed_binding_backs_off_and_frees_the_node(bind: Bind) -> None:
    api, made = Api(bind), cluster("n1")
    made.add_pod(pod("p", cpu="1"))
    queued = made.queue.get("default/p")
    assert queued is not None
    asyncio.run(drive(api, made, lambda: queued.place is Place.BACKOFF))
    assert not made.columns.pods


def test_a_vanished_pod_is_dropped() -> None:
    api, made = Api(gone), cluster("n1")
    made.add_pod(pod("p", cpu="1"))
    asyncio.run(drive(api, made, lambda: len(made.queue) == 0))
    assert not made.columns.pods


def test_an_unschedulable_pod_is_parked_and_its_condition_has_the_reason() -> None:
    api, made = Api(created), cluster("n1")
    made.add_pod(pod("p", cpu="8"))
    asyncio.run(drive(api, made, lambda: bool(api.patched)))
    queued = made.queue.get("default/p")
    assert queued is not None
    assert queued.place is Place.UNSCHEDULABLE
    condition = api.patched[0]["status"]["conditions"][0]
    assert condition["type"] == "PodScheduled"
    assert condition["reason"] == "Unschedulable"
    assert condition["message"] == (
        "0/1 nodes are available: 1 Insufficient cpu. "
        "preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling."
    )
    assert not api.bound


def test_a_pod_is_told_which_claim_is_missing() -> None:
    api, made = Api(created), cluster("n1")
    made.add_pod(pod("p", resourceClaims=[{"name": "gpu", "resourceClaimName": "gpu"}]))
    asyncio.run(drive(api, made, lambda: bool(api.patched)))
    message = api.patched[0]["status"]["conditions"][0]["message"]
    assert message.startswith("0/1 nodes are available: could not find ResourceClaim")
    assert "default/gpu" in message and not api.bound


def test_a_refusal_wakes_on_the_events_of_the_plugins_that_refused() -> None:
    profile = default_profile()
    by_taint = events_that_may_help(profile, Decision(None, 0, 1, Failures(rejected_by={"TaintToleration"})))
    assert by_taint & ClusterEvent.NODE_TAINTS
    assert not by_taint & ClusterEvent.POD_REMOVED
    assert events_that_may_help(profile, Decision(None, 0, 0, Failures())) == ClusterEvent.NODE_ADDED


def test_a_pod_keeps_its_node_until_its_last_victim_has_terminated() -> None:
    api, made = Api(created), cluster("n1")
    victims = [pod(name, cpu="1", node_name="n1", priority=1) for name in ("v1", "v2")]
    important = pod("important", cpu="2", priority=9)
    for each in (*victims, important):
        made.add_pod(each)
    asyncio.run(drive(api, made, lambda: api.methods.count("DELETE") == 2))
    made.update_pod(important, important)  # a version from before the nomination
    made.delete_pod(victims[0])
    evicted = {"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler"}
    terminating = {**victims[1]["metadata"], "deletionTimestamp": "x"}
    made.update_pod(victims[1], {**victims[1], "metadata": terminating, "status": {"conditions": [evicted]}})
    made.queue.delete("default/important")
    made.add_pod(important)  # without back-off
    made.add_pod(pod("replacement", cpu="1", priority=1))
    api.patched.clear()
    asyncio.run(drive(api, made, lambda: len(api.patched) + len(api.bound) == 2))
    assert not api.bound
    assert api.patched[0]["status"]["nominatedNodeName"] == "n1"


def test_the_condition_names_the_generation_that_was_refused() -> None:
    api, made, waiting = Api(created), cluster("n1"), pod("p", cpu="8")
    waiting["metadata"]["generation"] = 3
    made.add_pod(waiting)
    asyncio.run(drive(api, made, lambda: bool(api.patched)))
    assert api.patched[0]["status"]["conditions"][0]["observedGeneration"] == 3


@pytest.mark.parametrize(
    ("code", "place"), [(500, Place.BACKOFF), (503, Place.BACKOFF), (403, Place.UNSCHEDULABLE)]
)
def test_a_pod_whose_condition_is_lost_is_tried_again(code: int, place: Place) -> None:
    api, made = Api(created), cluster("n1")
    api.refuses_patches_with = code
    made.add_pod(pod("p", cpu="8"))
    asyncio.run(drive(api, made, lambda: bool(api.patched)))
    assert made.queue.count_in(place) == 1


def test_a_victim_is_not_deleted_without_its_condition() -> None:
    api, made = Api(created), cluster("n1")
    api.refuses_patches_with = 503
    made.add_pod(pod("victim", cpu="2", node_name="n1"))
    made.add_pod(pod("p", cpu="2", priority=10))
    asyncio.run(drive(api, made, lambda: len(api.patched) == 2))
    assert "DELETE" not in api.methods
    assert made.queue.count_in(Place.BACKOFF) == 1


def test_pods_that_wait_for_volumes_hold_up_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(binding, "STALLED", 3600.0)
    api, made = Api(created), cluster("n1")
    made.set_storage_class(storage_class("csi.example.com"))
    for name in map(str, range(binding.MAX_BINDINGS + 1)):
        made.set_claim(claim(name))
        made.add_pod(pod(name, volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": name}}]))
    made.add_pod(pod("plain"))
    asyncio.run(drive(api, made, lambda: bool(api.bound)))
    assert [each["metadata"]["name"] for each in api.bound] == ["plain"]
    assert all(each["status"] == {"nominatedNodeName": "n1"} for each in api.patched)


def test_requests_that_hang_lose_their_slots(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(binding, "STALLED", 0.0)

    async def test() -> int:
        slots = binding.Slots()
        for number in range(3 * binding.MAX_BINDINGS):
            await slots.wait_until_free()
            slots.take(str(number))
        return len(slots._holders)

    assert asyncio.run(test()) == binding.MAX_BINDINGS


def test_a_refused_binding_is_reported_on_the_pod() -> None:
    api, made = Api(conflict), cluster("n1")
    made.add_pod(pod("p"))
    asyncio.run(drive(api, made, lambda: bool(api.patched)))
    condition = api.patched[0]["status"]["conditions"][0]
    assert (condition["status"], condition["reason"]) == ("False", "SchedulerError")
    assert condition["message"] == 'running Bind plugin "DefaultBinder": moved'


def test_a_pod_that_was_deleted_while_its_node_was_gone_does_not_come_back() -> None:
    made, gone = cluster("n1"), pod("p", node_name="n1")
    made.add_pod(gone)
    made.delete_node(node("n1"))
    made.delete_pod(gone)
    made.add_node(node("n1"))
    assert not made.columns.pods
