"""An informer that waits for its server has no timer, unless it detects changed objects."""

from __future__ import annotations

import asyncio
from typing import Any, cast

import pytest

from componentbase import virtualtime
from componentbase.tasks import Background
from kubeclient.informer import Informer
from kubeclient.resources import PODS
from kubeclient.store import DETECTOR_VARIABLE


@pytest.mark.parametrize(("detector", "timers"), [("", 0), ("1", 1)])
def test_timers(monkeypatch: pytest.MonkeyPatch, detector: str, timers: int) -> None:
    monkeypatch.setenv(DETECTOR_VARIABLE, detector)
    monkeypatch.setattr("kubeclient.reflector.Reflector.run", lambda _: asyncio.Event().wait())

    async def scenario() -> None:
        clock = virtualtime.running_clock()
        async with Background("test") as tasks:
            tasks.spawn("informer", Informer(cast("Any", None), PODS, clock=clock).run())
            await clock.settle()
            assert len(vars(asyncio.get_running_loop())["_scheduled"]) == timers

    virtualtime.run(scenario())
