"""A leader whose lease has expired writes nothing, even in the middle of a sync."""

from __future__ import annotations

import pytest

from componentbase import virtualtime
from kubeclient.fence import Fence, FencedTransport
from kubeclient.resources import CONFIGMAPS
from kubeclient.rest import ConnectionFailed, RestClient
from kubeclient.transport import Target
from tests.support.fakeapi.api import FakeApi


def test_writes_pass_while_the_lease_is_fresh() -> None:
    async def scenario() -> None:
        clock = virtualtime.running_clock()
        fence = Fence("kube-system/manager", "me", 15.0, clock)
        fenced = FencedTransport(FakeApi(), fence)
        async with RestClient(Target("http://api"), transport=fenced, clock=clock) as client:

            async def write(name: str) -> None:
                await client.create(CONFIGMAPS, {"metadata": {"name": name, "namespace": "default"}})

            with pytest.raises(ConnectionFailed, match="another manager may be leading"):
                await write("before")
            fence.renewed(clock.monotonic())
            await write("a")
            clock.advance(14)
            await write("b")
            clock.advance(2)
            with pytest.raises(ConnectionFailed, match="another manager may be leading"):
                await write("late")
            assert len((await client.list(CONFIGMAPS, "default"))["items"]) == 2  # reads pass
            fence.renewed(clock.monotonic())
            await write("c")

    virtualtime.run(scenario())
