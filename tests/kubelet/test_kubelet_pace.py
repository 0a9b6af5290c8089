"""A kubelet notices readiness early, and skips work while nothing happens."""

from __future__ import annotations

import asyncio
import itertools
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from componentbase import virtualtime
from componentbase.tasks import Background
from componentbase.virtualtime import VirtualClock
from kubelet.agent import Kubelet
from kubelet.base.directories import holds_nothing
from kubelet.config.file import KubeletConfig
from kubelet.config.settings import Settings
from kubelet.cri.fake import FakeRuntime
from kubelet.linux import cgroups
from kubelet.node.agent import NETWORK_POLL
from kubelet.sync.housekeeping import SEARCH
from kubelet.sync.prober import Outcome
from kubelet.sync.probeworkers import ProbeCounter, Probes
from tests.kubelet.builders import container, pod, sandbox, seen, view

REFUSED = Outcome(False, "dial tcp 10.0.0.1:80: connect: connection refused")
FAILED, GOOD = Outcome(False, "HTTP probe failed with statuscode: 503"), Outcome(True)


@pytest.mark.parametrize(
    ("kind", "threshold", "outcomes"),
    [
        ("readinessProbe", 1, [REFUSED, REFUSED, GOOD]),
        ("readinessProbe", 1, [REFUSED, FAILED]),
        ("readinessProbe", 1, [*[REFUSED] * 15, GOOD]),
        ("readinessProbe", 1, [FAILED]),
        ("readinessProbe", 2, [REFUSED]),
        ("livenessProbe", 1, [REFUSED]),
    ],
)
def test_the_attempts_in_the_first_period(kind: str, threshold: int, outcomes: list[Outcome]) -> None:
    clock, ask, unhealthy = VirtualClock(), AsyncMock(side_effect=outcomes), Mock()

    async def scenario() -> None:
        async with Background("test") as tasks:
            probes = Probes(FakeRuntime(clock.now), clock, tasks, Mock(), unhealthy, ask)
            made = pod(container() | {kind: {"httpGet": {}, "successThreshold": threshold}})
            probes.sync(made, view(sandbox(), seen()), "10.0.0.1")
            for _ in range(40):
                await clock.settle()
                clock.advance(0.25)
            assert (ask.call_count, unhealthy.call_count) == (len(outcomes), 1)
            assert any(probes.ready().values()) == (GOOD in outcomes)
            await clock.settle()
            assert ask.call_count == len(outcomes) + 1, "the period begins at the first attempt"

    virtualtime.run(scenario(), clock)


@pytest.mark.parametrize("period", [1, 10])
def test_a_closed_port_is_tried_often_for_ten_seconds_and_counts_once_a_period(period: int) -> None:
    clock, unhealthy = VirtualClock(), Mock()
    requested: list[float] = []

    async def ask(*_: object) -> Outcome:
        requested.append(clock.monotonic())
        return REFUSED

    async def scenario() -> None:
        async with Background("test") as tasks:
            probes = Probes(FakeRuntime(clock.now), clock, tasks, Mock(), unhealthy, ask)
            made = pod(container() | {"readinessProbe": {"httpGet": {}, "periodSeconds": period}})
            probes.sync(made, view(sandbox(), seen()), "10.0.0.1")
            for _ in range(30 * 16):
                await clock.settle()
                clock.advance(1 / 16)

    virtualtime.run(scenario(), clock)
    early = [when for when in requested if when < 10]
    assert 20 < len(early) < 40
    assert all(after - before <= 0.2 + before / 8 for before, after in itertools.pairwise(early))
    assert requested[len(early) :] == list(range(10, 30, period))
    assert unhealthy.call_count == 30 // period


def test_a_container_that_was_ready_is_probed_once_a_period() -> None:
    clock, ask = VirtualClock(), AsyncMock(side_effect=[GOOD, *[REFUSED] * 50])

    async def scenario() -> None:
        async with Background("test") as tasks:
            probes = Probes(FakeRuntime(clock.now), clock, tasks, Mock(), Mock(), ask)
            made = pod(container() | {"readinessProbe": {"httpGet": {}, "periodSeconds": 1}})
            probes.sync(made, view(sandbox(), seen()), "10.0.0.1")
            for _ in range(5 * 4):
                await clock.settle()
                clock.advance(0.25)
            assert ask.call_count == 5

    virtualtime.run(scenario(), clock)


def test_directories_that_hold_nothing(tmp_path: Path) -> None:
    assert holds_nothing(tmp_path) and holds_nothing(tmp_path / "file")
    (tmp_path / "file").touch()
    assert not holds_nothing(tmp_path) and not holds_nothing(tmp_path / "file")


async def idle_kubelet(root: Path, clock: VirtualClock) -> Any:
    """A kubelet without pods, none of whose loops runs."""
    client = AsyncMock(within=asyncio.timeout)
    client.get.return_value = client.patch.return_value = {}
    settings = Settings(KubeletConfig(eviction_hard={}), "node", ("10.0.0.1",), root)
    made = Kubelet(settings, client, FakeRuntime(clock.now), clock, Mock())
    made.pod_informer = Mock(synced=True)
    await made.cache.relist()
    return made


def test_a_new_node_is_ready_soon_after_its_network(tmp_path: Path) -> None:
    async def scenario() -> None:
        made = await idle_kubelet(tmp_path, clock := virtualtime.running_clock())
        made.runtime.network_ready = False
        async with Background("test") as tasks:
            tasks.spawn("status", made.node._report_for_ever())
            for _ in range(10):
                clock.advance(10)
                await clock.settle()
            assert not made.node.ready
            made.runtime.network_ready = True
            clock.advance(NETWORK_POLL)
            await clock.settle()
            assert made.node.ready

    virtualtime.run(scenario())


def test_leftovers_are_searched_when_there_may_be_some(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cgroups, "sweep", sweep := Mock(side_effect=[True, *[False] * 9]))

    async def scenario() -> None:
        made = await idle_kubelet(tmp_path, clock := virtualtime.running_clock())

        async def searches() -> int:
            before = sweep.call_count
            for _ in range(3):
                await made._remove_orphans()
            return sweep.call_count - before

        assert await searches() == 2, "until nothing is found"
        await made.forget_pod(pod(container()))
        assert await searches() == 1
        clock.advance(SEARCH)
        assert await searches() == 1

    virtualtime.run(scenario())


def test_no_statistics_are_read_without_pressure_or_limits(tmp_path: Path) -> None:
    async def scenario() -> None:
        made = await idle_kubelet(tmp_path, virtualtime.running_clock())
        made.runtime.container_stats = AsyncMock()
        await made.eviction_manager.once()
        made.runtime.container_stats.assert_not_called()

    virtualtime.run(scenario())


@pytest.mark.parametrize(
    ("steps", "counts"),
    [
        ([0.125] * 8, True),
        ([0.125] * 40, True),
        ([0.5, *[0.125] * 4], True),
        ([600], False),
        ([0.25] * 4, False),
    ],
    ids=["hangs", "slow to kill", "one hiccup", "frozen", "starved"],
)
def test_a_first_timeout_does_not_count_if_the_node_stood_still(steps: list[float], counts: bool) -> None:
    clock = VirtualClock()

    async def times_out(*_: object) -> Outcome:
        await clock.sleep(sum(steps))
        return Outcome(False, "timed out", timed_out=True)

    async def scenario() -> None:
        async with Background("test") as tasks:
            probes = Probes(FakeRuntime(clock.now), clock, tasks, Mock(), Mock(), times_out)
            made = pod(container() | {"livenessProbe": {"httpGet": {}, "failureThreshold": 1}})
            probes.sync(made, view(sandbox(), seen()), "10.0.0.1")
            for seconds in steps:
                await clock.settle()
                clock.advance(seconds)
            await clock.settle()
            assert [counter.result for counter in probes._counters.values()] == [False if counts else None]

    virtualtime.run(scenario(), clock)


def test_only_one_timeout_between_two_successes_is_excused() -> None:
    late, wrong, good = Outcome(False, timed_out=True), Outcome(False), Outcome(True)
    counter = ProbeCounter(1, 3)
    counted = [counter.excuse(each, 600, 1).ok for each in (wrong, late, late, wrong, late, good, late)]
    assert counted == [False, None, False, False, False, True, None]
