"""Runs the scheduler with a test's plugins."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from typing import Any

from kubeclient.eventseries import SeriesRecorder
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from scheduler.cluster import Cluster
from scheduler.columns import Columns
from scheduler.framework import Profile
from scheduler.loop import SchedulingLoop
from scheduler.queue import SchedulingQueue
from tests.kubeclient.scripted import Scripted
from tests.scheduler.fakeapi import Api, created
from tests.scheduler.objects import node, pod


def run(
    profile: Profile,
    until: Callable[[Api, Cluster], bool],
    meddle: Callable[[SchedulingLoop], None] = lambda _: None,
    *pods: dict[str, Any],
) -> tuple[Api, Cluster]:
    """Schedule on one node until the condition holds. Without `pods` there is one pod that requests 1 CPU.

    `meddle` is called at every step.
    """
    api, made = Api(created), Cluster(Columns(), SchedulingQueue(lambda: 0.0), {"default-scheduler"})
    made.add_node(node("n1", cpu="2"))
    for each in pods or (pod("p", cpu="1"),):
        made.add_pod(each)

    async def drive() -> None:
        async with RestClient(Target("http://api"), transport=Scripted(api)) as client:
            recorder = SeriesRecorder(client, "here")
            loop = SchedulingLoop(client, made, {profile.scheduler_name: profile}, recorder, random.Random(1))
            async with asyncio.timeout(10), asyncio.TaskGroup() as group:
                running = group.create_task(loop.run())
                while not until(api, made):
                    meddle(loop)
                    await asyncio.sleep(0)
                running.cancel()

    asyncio.run(drive())
    return api, made
