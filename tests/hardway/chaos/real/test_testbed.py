"""The testbed of real processes, with faults that only note what is done."""

from __future__ import annotations

import asyncio
import threading
from unittest.mock import Mock

import pytest

from componentbase import virtualtime
from hardway.chaos.real import testbed
from hardway.chaos.scenarios.schema import Step


def test_no_fault_begins_or_ends_while_the_cluster_sleeps(monkeypatch: pytest.MonkeyPatch) -> None:
    done = []

    def inject(cluster: object, fault: str, *more: object) -> Mock:
        done.append(fault)
        return Mock(undo=lambda: done.append(f"end of {fault}"))

    async def hold(real: testbed.RealTestbed, fault: str, at: float, seconds: float) -> None:
        await asyncio.sleep(at)
        undo = await real.inject(Step(at, fault, "all", seconds), ())
        await asyncio.sleep(seconds)
        await undo()

    async def scenario() -> None:
        real = testbed.RealTestbed(Mock(), Mock())
        await asyncio.gather(hold(real, "kill", 0, 5), hold(real, "sleep", 2, 10), hold(real, "pause", 8, 1))

    monkeypatch.setattr(testbed.active, "inject", inject)
    virtualtime.run(scenario())
    done[3:5] = sorted(done[3:5])  # both have waited for the sleep, and then run in two threads at once
    assert done == ["kill", "sleep", "end of sleep", "end of kill", "pause", "end of pause"]


def test_a_fault_ends_while_another_is_still_beginning(monkeypatch: pytest.MonkeyPatch) -> None:
    is_healed = threading.Event()

    def inject(cluster: object, fault: str, *more: object) -> Mock:
        assert fault == "partition" or is_healed.wait(30)
        return Mock(undo=is_healed.set)

    async def scenario() -> None:
        real = testbed.RealTestbed(Mock(), Mock())
        heal = await real.inject(Step(0, "partition", "leader", 14), ())
        await asyncio.gather(real.inject(Step(1, "replace-member", "follower"), ()), heal())

    monkeypatch.setattr(testbed.active, "inject", inject)
    asyncio.run(scenario())
