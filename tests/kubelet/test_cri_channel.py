"""grpcio can swallow the cancellation of a task whose call ends at that moment. The channel restores it."""

from __future__ import annotations

import asyncio
import contextlib
from unittest import mock

import pytest
from grpc import StatusCode
from grpc.aio import AioRpcError, Metadata

from componentbase import grpcio, virtualtime
from kubelet.cri.channel import StubChannel

LOST = AioRpcError(StatusCode.UNAVAILABLE, Metadata(), Metadata())


@pytest.mark.parametrize("outcome", [None, LOST], ids=["ends", "fails"])
@pytest.mark.parametrize("is_stream", [False, True], ids=["call", "stream"])
def test_a_cancelled_task_ends_even_if_its_call_ends_too(monkeypatch, is_stream, outcome) -> None:
    async def swallowing(*_):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        if outcome:
            raise outcome

    stream = mock.MagicMock(write=swallowing, done_writing=mock.AsyncMock())
    fake = mock.Mock(unary_unary=lambda path: swallowing, stream_stream=lambda path: lambda: stream)
    monkeypatch.setattr(grpcio, "connect", lambda endpoint: fake)
    channel = StubChannel("unix:///absent")

    async def scenario() -> None:
        async with asyncio.timeout(1):
            await (
                channel.follow("/events", lambda: None) if is_stream else channel.unary_unary("/call")(b"")
            )

    with pytest.raises(TimeoutError):
        virtualtime.run(scenario())


def test_a_cancelled_task_can_still_make_calls_to_clean_up(monkeypatch) -> None:
    fake = mock.Mock(unary_unary=lambda path: mock.AsyncMock(return_value="stopped"))
    monkeypatch.setattr(grpcio, "connect", lambda endpoint: fake)
    responses = []

    async def scenario() -> None:
        async with asyncio.timeout(1):
            try:
                await asyncio.Event().wait()
            finally:
                responses.append(await StubChannel("unix:///absent").unary_unary("/stop")(b""))

    with pytest.raises(TimeoutError):
        virtualtime.run(scenario())
    assert responses == ["stopped"]
