"""A running preemption: it holds its pod back, and treats each victim by its state."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from apimachinery.objects import Object
from componentbase import virtualtime
from componentbase.tasks import Background
from kubeclient.eventseries import SeriesRecorder
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from scheduler.cluster import Cluster
from scheduler.columns import Columns
from scheduler.config import default_profile
from scheduler.evictions import LONGEST_ECHO
from scheduler.framework import Handle, Permission
from scheduler.loop import SchedulingLoop
from scheduler.podinfo import PodInfo
from scheduler.queue import Place, SchedulingQueue
from tests.kubeclient.scripted import Scripted
from tests.scheduler.fakeapi import Api, created
from tests.scheduler.objects import node, pod
from tests.scheduler.volumes import claim, storage_class

HIGH = pod("high", cpu="2", priority=9)
LOW = pod("low", cpu="2", node_name="n1")


class Slow:
    """Delays each pod at the extension point that it is named after."""

    name = "Slow"

    def permit(self, pod: PodInfo, node: str) -> Permission:
        return Permission(wait=600 if pod.name == "permit" else 0)

    async def pre_bind(self, handle: Handle, pod: PodInfo, node: str) -> None:
        await asyncio.sleep(5 if pod.name == "prebind" else 0)


def play(scenario: Callable[[Api, Cluster], Awaitable[None]]) -> None:
    async def run() -> None:
        api, cluster = (
            Api(created),
            Cluster(Columns(), SchedulingQueue(time.monotonic), {"default-scheduler"}),
        )
        cluster.add_node(node("n1", cpu="2"))
        profile = default_profile()
        profile = replace(profile, permits=(Slow(),), pre_binds=(*profile.pre_binds, Slow()))
        async with (
            RestClient(Target("http://api"), transport=Scripted(api)) as client,
            Background("test") as tasks,
        ):
            recorder = SeriesRecorder(client, "here")
            loop = SchedulingLoop(
                client, cluster, {profile.scheduler_name: profile}, recorder, random.Random(1)
            )
            tasks.spawn("loop", loop.run())
            await scenario(api, cluster)

    virtualtime.run(run())


async def add(cluster: Cluster, *pods: Object) -> None:
    for each in pods:
        cluster.add_pod(each)
        await asyncio.sleep(1)


def bound(api: Api) -> list[str]:
    return [each["metadata"]["name"] for each in api.bound]


def test_a_pod_preempts_once_while_the_watch_lags() -> None:
    async def scenario(api: Api, cluster: Cluster) -> None:
        await add(cluster, LOW, HIGH)
        cluster.add_node(node("n2", cpu="2"))
        await add(cluster, pod("lower", cpu="2", node_name="n2", priority=-1))
        await asyncio.sleep(20)
        cluster.delete_pod(LOW)
        await asyncio.sleep(0.1)
        assert (api.methods.count("DELETE"), bound(api)) == (1, ["high"])

    play(scenario)


def test_a_deletion_that_the_watch_never_shows_is_repeated() -> None:
    async def scenario(api: Api, cluster: Cluster) -> None:
        await add(cluster, LOW, HIGH)
        await asyncio.sleep(LONGEST_ECHO + 5)
        assert api.methods.count("DELETE") == 2

    play(scenario)


@pytest.mark.parametrize("name", ["volume", "permit", "prebind"])
def test_a_victim_that_is_not_bound_returns_to_the_queue(name: str) -> None:
    async def scenario(api: Api, cluster: Cluster) -> None:
        cluster.set_storage_class(storage_class("csi.example.com"))
        cluster.set_claim(claim())
        volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}] if name == "volume" else []
        await add(cluster, pod(name, cpu="2", volumes=volumes), HIGH)
        await asyncio.sleep(10)
        assert "DELETE" not in api.methods and bound(api) == ["high"]
        assert cluster.queue.count_in(Place.UNSCHEDULABLE) == 1
        assert not cluster.columns.volumes.plans and not cluster.nominated

    play(scenario)


def test_a_victim_whose_binding_was_sent_is_deleted() -> None:
    async def scenario(api: Api, cluster: Cluster) -> None:
        await add(cluster, pod("assumed", cpu="2"), HIGH)
        assert (api.methods.count("DELETE"), bound(api)) == (1, ["assumed"])

    play(scenario)


def test_a_terminating_victim_is_left_alone() -> None:
    async def scenario(api: Api, cluster: Cluster) -> None:
        await add(cluster, {**LOW, "metadata": {**LOW["metadata"], "deletionTimestamp": "x"}}, HIGH)
        assert api.methods == ["PATCH"] and api.patched[0]["status"]["nominatedNodeName"] == "n1"

    play(scenario)


def test_a_change_of_the_preemptor_during_its_preemption_is_not_lost() -> None:
    async def scenario(api: Api, cluster: Cluster) -> None:
        tainted = node("n2", cpu="2") | {"spec": {"taints": [{"key": "k", "effect": "NoSchedule"}]}}
        cluster.add_node(tainted)
        await add(cluster, LOW, HIGH)
        cluster.update_pod(HIGH, pod("high", cpu="2", priority=9, tolerations=[{"operator": "Exists"}]))
        await add(cluster, {**LOW, "metadata": {**LOW["metadata"], "deletionTimestamp": "x"}})
        assert bound(api) == ["high"]

    play(scenario)
