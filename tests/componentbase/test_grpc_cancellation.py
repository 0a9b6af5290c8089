"""grpcio can swallow the cancellation of a task whose call ends at that moment. Each caller restores it."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from unittest import mock

import grpc.aio
import pytest
from grpc import StatusCode
from grpc.aio import AioRpcError, Metadata

from apiserver.auth import externalsigner
from componentbase import grpcio, virtualtime
from componentbase.csi import client
from kubelet.cri.channel import StubChannel
from kubelet.devices.plugin import Plugin
from kubelet.dra.drivers import Driver
from kubelet.sync import prober

LOST = AioRpcError(StatusCode.UNAVAILABLE, Metadata(), Metadata())


async def fetch_keys() -> None:
    async with externalsigner.over_socket("/absent") as call:
        await call("FetchKeys", {}, 60)


CALLERS = {
    "CRI call": lambda _: StubChannel("unix:///absent").unary_unary("/call")(b""),
    "CRI stream": lambda _: StubChannel("unix:///absent").follow("/events", lambda: None),
    "CSI": lambda call: client.invoke(mock.Mock(Probe=call), "Probe", b"", 60),
    "device call": lambda _: Plugin(Path("/absent")).read_options(),
    "device stream": lambda _: Plugin(Path("/absent")).watch_devices(print),
    "DRA": lambda _: Driver("gpu", "/absent", "v1.DRAPlugin").unprepare([]),
    "probe": lambda _: prober._grpc("127.0.0.1", {"port": 1}, 60),
    "signer": lambda _: fetch_keys(),
}


@pytest.mark.parametrize("outcome", [None, LOST], ids=["ends", "fails"])
@pytest.mark.parametrize("caller", CALLERS)
def test_a_cancelled_task_ends_even_if_its_call_ends_too(monkeypatch, caller, outcome) -> None:
    async def swallowing(*_, **__):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        if outcome:
            raise outcome
        return b""

    async def responses(_):
        for response in await swallowing():
            yield response

    stream = mock.MagicMock(write=swallowing, done_writing=mock.AsyncMock())
    channel = mock.MagicMock(channel_ready=mock.AsyncMock())
    channel.__aenter__.return_value = channel
    channel.unary_unary.return_value = swallowing
    channel.unary_stream.return_value = responses
    channel.stream_stream.return_value = lambda: stream
    monkeypatch.setattr(grpcio, "connect", lambda endpoint: channel)
    monkeypatch.setattr(grpc.aio, "insecure_channel", lambda *_, **__: channel)

    async def scenario() -> None:
        async with asyncio.timeout(1):
            await CALLERS[caller](swallowing)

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
