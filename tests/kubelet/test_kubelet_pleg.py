"""When the kubelet lists the runtime's pods."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from componentbase import virtualtime
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.interface import RuntimeFailure, Unavailable, Unimplemented
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods.observed import POD_UID
from kubelet.runtime.cache import KILLED, REASON_WITHIN, RuntimeCache
from kubelet.runtime.interrupted import Interrupted
from kubelet.runtime.pleg import Relister


class Node:
    """A runtime with events, and a cache that counts its lists."""

    def __init__(self) -> None:
        self.clock = virtualtime.running_clock()
        self.relisted_at: float | None = None
        self.settled = True
        self.failure: RuntimeFailure | None = None
        self.broken = asyncio.Event()
        self.event: Callable[[], None] = lambda: None
        self.relister = Relister(self, self, self.clock)

    async def announce(self, heard: Callable[[], None]) -> None:
        if self.failure is None:
            self.event = heard
            heard()
            await self.broken.wait()
        raise self.failure or Unavailable("closed")

    async def relist(self) -> None:
        self.relisted_at = self.clock.monotonic()

    async def lists(self, seconds: int) -> list[int]:
        """Let time pass. Returns the seconds, from 1, in which the pods were listed."""
        found = []
        for second in range(1, seconds + 1):
            await self.clock.settle()
            self.clock.advance(1)
            await self.relister.relist_if_due()
            if self.relisted_at == self.clock.monotonic():
                found.append(second)
        return found


def play(scenario: Callable[[Node], Awaitable[None]]) -> None:
    async def run() -> None:
        node = Node()
        async with asyncio.TaskGroup() as group:
            listening = group.create_task(node.relister.follow_events())
            await scenario(node)
            listening.cancel()

    virtualtime.run(run())


def test_a_quiet_runtime_is_listed_every_ten_seconds_and_an_event_ends_that() -> None:
    async def scenario(node: Node) -> None:
        assert await node.lists(27) == [1, 2, 3, 4, 5, 15, 25]
        node.event()
        assert await node.lists(16) == [1, 2, 3, 4, 5, 15]

    play(scenario)


def test_a_pod_that_must_be_read_again_ends_the_quiet() -> None:
    async def scenario(node: Node) -> None:
        await node.lists(7)
        node.settled = False
        assert await node.lists(3) == [1, 2, 3]

    play(scenario)


@pytest.mark.parametrize("cause", ["it cannot be read", "the reason for a kill may follow"])
def test_the_cache_is_not_settled_while_a_pod_must_be_read_again(cause: str, tmp_path: Path) -> None:
    async def scenario() -> None:
        clock, runtime, labels = virtualtime.running_clock(), AsyncMock(), {POD_UID: "uid"}
        runtime.list_sandboxes.return_value = []
        runtime.list_containers.return_value = [pb.Container(id="c", labels=labels)]
        killed = pb.ContainerStatus(id="c", state=pb.CONTAINER_EXITED, exit_code=KILLED, labels=labels)
        ended = pb.ContainerStatus(id="c", state=pb.CONTAINER_EXITED, labels=labels)
        responses = [RuntimeFailure("broken"), ended] if cause == "it cannot be read" else [killed, killed]
        runtime.container_status.side_effect = responses
        cache = RuntimeCache(runtime, clock, Mock(), lambda *_: tmp_path / "message", Interrupted(tmp_path))
        await cache.relist()
        assert not cache.settled
        clock.advance(REASON_WITHIN)
        await cache.relist()
        assert cache.settled

    virtualtime.run(scenario())


def test_the_quiet_ends_with_the_connection_and_begins_again_after_it_is_back() -> None:
    async def scenario(node: Node) -> None:
        await node.lists(7)
        node.failure = Unavailable("down")
        node.broken.set()
        assert await node.lists(30) == list(range(1, 31))
        node.failure = None
        node.broken.clear()
        await node.lists(20)
        assert len(await node.lists(20)) == 2

    play(scenario)


@pytest.mark.parametrize("kind", ["another CRI runtime", "in the same process"])
def test_a_runtime_without_events_is_listed_every_second(kind: str) -> None:
    async def scenario() -> None:
        node = Node()
        node.failure = Unimplemented("unknown service")
        if kind == "in the same process":
            node.relister = Relister(FakeRuntime(node.clock.now), node, node.clock)
        await node.relister.follow_events()
        assert await node.lists(20) == list(range(1, 21))

    virtualtime.run(scenario())
