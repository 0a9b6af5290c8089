"""A streamed response runs in the task of its request, and ends when its client leaves."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from apiserver.flowcontrol.flow import FlowControl
from apiserver.request.message import STATE, Message, Receive, Scope, Send, Stream
from apiserver.rest.chain import WATCH_START_SECONDS, Describe, TakeSeat
from apiserver.rest.responsewriters import write_response
from componentbase import virtualtime
from componentbase.http2.asgi import report_disconnect


class Watch:
    """A watch that gets no events, and never frees its seat by itself."""

    def __init__(self, group: asyncio.TaskGroup) -> None:
        self.flow = FlowControl(10, 10)
        self.extensions: dict[str, Any] = {"tls": {}}
        self.sent: list[Message] = []
        self.is_open = False
        scope = {"type": "http", "method": "GET", "raw_path": b"/api/v1/pods", "query_string": b"watch=1"}
        app = Describe(TakeSeat(self._handle, self.flow))
        request = app(
            {**scope, "headers": [], "extensions": self.extensions}, asyncio.Queue().get, self._send
        )
        self.task = group.create_task(request)

    async def _handle(self, scope: Scope, receive: Receive, send: Send) -> None:
        await write_response(scope[STATE], Stream(self._chunks()), send)

    async def _chunks(self) -> AsyncIterator[bytes]:
        self.is_open = True
        try:
            yield b"first"
            await asyncio.Event().wait()
        finally:
            self.is_open = False

    async def _send(self, message: Message) -> None:
        self.sent.append(message)


def run(test: Callable[[asyncio.TaskGroup], Awaitable[None]]) -> None:
    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            await test(group)

    virtualtime.run(main())


@pytest.mark.parametrize("started", [False, True])
def test_a_stream_ends_quietly_when_its_client_leaves(started: bool) -> None:
    async def test(group: asyncio.TaskGroup) -> None:
        watch = Watch(group)
        if started:
            await asyncio.sleep(1)
            assert watch.is_open
        report_disconnect(watch.extensions)
        await asyncio.wait_for(watch.task, 1)
        assert watch.sent[0]["status"] == 200
        assert not watch.is_open and not watch.flow.arrivals and not watch.task.cancelling()

    run(test)


@pytest.mark.parametrize("client_leaves_too", [False, True])
def test_a_shutdown_cancels_a_stream(client_leaves_too: bool) -> None:
    async def test(group: asyncio.TaskGroup) -> None:
        watch = Watch(group)
        await asyncio.sleep(1)
        watch.task.cancel()
        if client_leaves_too:
            report_disconnect(watch.extensions)
        await asyncio.wait([watch.task], timeout=1)
        assert watch.task.cancelled() and not watch.is_open

    run(test)


def test_a_watch_has_one_task_and_loses_its_seat_in_time() -> None:
    async def test(group: asyncio.TaskGroup) -> None:
        tasks_before = asyncio.all_tasks()
        watch = Watch(group)
        await asyncio.sleep(WATCH_START_SECONDS - 1)
        assert asyncio.all_tasks() - tasks_before == {watch.task}
        assert watch.flow.arrivals
        await asyncio.sleep(2)
        assert watch.is_open and not watch.flow.arrivals
        report_disconnect(watch.extensions)
        await watch.task

    run(test)
