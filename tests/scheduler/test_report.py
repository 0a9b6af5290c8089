"""The events that the scheduler writes. Clients find them under the names that Kubernetes' scheduler uses."""

from __future__ import annotations

import asyncio
from typing import Any

import orjson
import pytest

from componentbase import virtualtime
from kubeclient.eventseries import SeriesRecorder
from kubeclient.http1.message import Request, Response
from kubeclient.resources import PODS
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from scheduler.podinfo import compile_pod
from scheduler.report import Reporter
from tests.kubeclient.scripted import Scripted, json
from tests.scheduler.objects import pod
from tests.support.fakeapi.api import FakeApi


def test_events_have_action_controller_and_related_pod() -> None:
    written: list[dict[str, Any]] = []
    complete = asyncio.Event()

    def respond(request: Request) -> Response:
        if request.path.startswith("/apis/events.k8s.io/v1/"):
            written.append(orjson.loads(request.body))
            if len(written) == 3:
                complete.set()
        return json(200, {})

    async def test() -> None:
        one, other = (compile_pod(pod(name, schedulerName="mine")) for name in ("one", "other"))
        async with RestClient(Target("http://api"), transport=Scripted(respond)) as client:
            recorder = SeriesRecorder(client, "here")
            reporter = Reporter(client, recorder)
            reporter.scheduled(one, "n1")
            await reporter.unschedulable(one, "no node", nominated=None)
            await reporter.evict(other, one, "n1")
            async with asyncio.timeout(60), asyncio.TaskGroup() as group:
                task = group.create_task(recorder.run())
                await complete.wait()
                task.cancel()

    asyncio.run(test())
    names = ("type", "reason", "action", "note", "reportingController", "reportingInstance")
    by = ("mine", "mine-here")
    assert [tuple(event[name] for name in names) for event in written] == [
        ("Normal", "Scheduled", "Binding", "Successfully assigned default/one to n1", *by),
        ("Warning", "FailedScheduling", "Scheduling", "no node", *by),
        ("Normal", "Preempted", "Preempting", "Preempted by pod uid-one on node n1", *by),
    ]
    assert [event["regarding"]["name"] for event in written] == ["one", "one", "other"]
    assert written[2]["related"]["name"] == "one"
    assert all(event["eventTime"] for event in written)


@pytest.mark.parametrize("node_name", ["", "n1"])
def test_a_late_refusal_is_written_only_on_a_pod_without_a_node(node_name: str) -> None:
    api = FakeApi()
    seen = compile_pod(api.put(PODS, pod("p")))
    api.put(PODS, pod("p", labels={"changed": "since"}, node_name=node_name))

    async def report() -> None:
        async with RestClient(Target("http://api"), transport=api) as client:
            reporter = Reporter(client, SeriesRecorder(client, "here"))
            assert await reporter.unschedulable(seen, "no room", nominated=None)

    virtualtime.run(report())
    (stored,) = api.all(PODS)
    assert ("conditions" in stored["status"]) == (not node_name)
