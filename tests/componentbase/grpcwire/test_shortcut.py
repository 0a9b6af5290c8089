"""Unary calls that wait for one future and have no task."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from componentbase.grpcwire.client import Channel
from componentbase.grpcwire.server import Begun, Caller, Reply, Server, Unary
from componentbase.grpcwire.status import Code, RpcError

PATH = "/test.Service/Method"


class Method:
    """Its shortcut takes all messages except `slow`. The test gives each call its result."""

    def __init__(self) -> None:
        self.begun: asyncio.Queue[asyncio.Future[bytes]] = asyncio.Queue()
        self.finished: asyncio.Queue[bytes] = asyncio.Queue()
        self.replies: list[Reply] = []

    async def handler(self, message: bytes, call: Caller) -> bytes:
        return b"by the handler"

    def shortcut(self, message: bytes, reply: Reply) -> Begun | None:
        if message == b"slow":
            return None
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self.begun.put_nowait(future)
        self.replies.append(reply)

        def finish() -> bytes:
            self.finished.put_nowait(message)
            return future.result()

        return future, finish


@contextlib.asynccontextmanager
async def served() -> AsyncIterator[tuple[Method, Channel]]:
    method = Method()
    async with asyncio.timeout(60), Server({PATH: Unary(method.handler, method.shortcut)}) as server:
        channel = Channel("127.0.0.1", await server.listen("127.0.0.1", 0))
        try:
            yield method, channel
        finally:
            await channel.aclose()
        assert not server.deadlines


def test_results_and_errors_reach_the_client() -> None:
    async def test() -> None:
        async with served() as (method, channel), asyncio.TaskGroup() as group:
            assert await channel.unary(PATH, b"slow", timeout=30) == b"by the handler"
            call = group.create_task(channel.unary(PATH, b"one", timeout=30))
            (await method.begun.get()).set_result(b"by the shortcut")
            assert await call == b"by the shortcut"

            async def refuse() -> None:
                (await method.begun.get()).set_exception(RpcError(Code.ABORTED, "no"))

            group.create_task(refuse())
            with pytest.raises(RpcError) as refused:
                await channel.unary(PATH, b"two", timeout=30)
            assert (refused.value.code, refused.value.text) == (Code.ABORTED, "no")

    asyncio.run(test())


def test_a_call_that_its_client_leaves_is_finished() -> None:
    async def test() -> None:
        async with served() as (method, channel), asyncio.TaskGroup() as group:
            call = group.create_task(channel.unary(PATH, b"left", timeout=30))
            future = await method.begun.get()
            call.cancel()
            assert await method.finished.get() == b"left"
            assert future.cancelled()

    asyncio.run(test())


def test_a_reply_leaves_at_once_and_is_the_only_response(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        async with served() as (method, channel), asyncio.TaskGroup() as group:
            call = group.create_task(channel.unary(PATH, b"one", timeout=30))
            future = await method.begun.get()
            method.replies[0](b"at once")
            assert await call == b"at once"
            assert channel._connection is not None
            heard: list[bytes] = []
            core, receive = channel._connection.core, channel._connection.core.receive
            monkeypatch.setattr(core, "receive", lambda data: (heard.append(data), receive(data)))
            method.replies[0](b"again")
            future.set_result(b"late")
            assert await method.finished.get() == b"one"
            assert await channel.unary(PATH, b"slow", timeout=30) == b"by the handler"
            assert b"again" not in b"".join(heard) and b"late" not in b"".join(heard)

    asyncio.run(test())
