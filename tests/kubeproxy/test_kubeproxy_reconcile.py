"""The delay between two syncs, and the period of comparisons."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

from componentbase import virtualtime
from componentbase.tasks import Background
from componentbase.virtualtime import VirtualClock
from kubeproxy.reconcile import Reconciler


def test_only_a_sync_that_changed_rules_delays_the_next() -> None:
    clock, rules, times = VirtualClock(), iter("aabc"), list[float]()

    async def sync() -> None:
        times.append(clock.monotonic())
        reconciler.programmed = next(rules)

    reconciler = Reconciler("rules", sync, cast("Any", None), clock, min_sync_period=1.0, sync_period=30.0)

    async def scenario() -> None:
        async with Background("test") as tasks:
            tasks.spawn("loop", reconciler.run(cast("Any", SimpleNamespace(until_synced=AsyncMock()))))
            for _ in range(10):
                reconciler.touch()
                await clock.settle()
                clock.advance(0.25)

    virtualtime.run(scenario(), clock)
    assert times == [0.0, 1.0, 1.25, 2.25]


def test_constant_changes_do_not_put_off_the_comparison() -> None:
    clock = VirtualClock()
    compared_at: list[int] = []

    async def sync() -> None:
        reconciler.programmed = object()
        reconciler.touch()

    async def differences(programmed: object) -> list[str]:
        compared_at.append(round(clock.monotonic()))
        return []

    reconciler = Reconciler("rules", sync, differences, clock, min_sync_period=1.0, sync_period=30.0)

    async def scenario() -> None:
        async with Background("test") as tasks:
            tasks.spawn("loop", reconciler.run(cast("Any", SimpleNamespace(until_synced=AsyncMock()))))
            await asyncio.sleep(100)

    virtualtime.run(scenario(), clock)
    assert compared_at == [30, 60, 90]
