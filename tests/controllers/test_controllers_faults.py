"""Every controller reaches the same end state with and without faults.

The faults: at a write, the manager is killed, the connection breaks, the write is refused, or its response is
too late. Watch events come late or twice. A normal run tests a sample of the controllers, with a fault at
every fourth write; HARDWAY_LONG=1 tests every fault at every write.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import get_type_hints

import pytest

from componentbase import virtualtime
from controllers.registry import CONTROLLERS
from controllers.runtime import Runnable
from tests.controllers.faults import cluster, devices, nodes, storage, workloads
from tests.controllers.faults.stage import Build
from tests.controllers.faults.story import Story, run_story
from tests.controllers.faults.wire import AT_A_WRITE, EVENTS, Fault
from tests.support.seeds import IS_LONG, sample

STORIES: dict[str, Story] = {
    **workloads.STORIES,
    **cluster.STORIES,
    **nodes.STORIES,
    **storage.STORIES,
    **devices.STORIES,
}
STRIDE = 4


def faults(writes: int) -> Iterator[Fault]:
    """The faults to test in a scenario with this number of writes."""
    for events in EVENTS:
        yield Fault(events=events)
    if IS_LONG:
        for number in range(1, writes + 1):
            yield from (Fault(kind, number) for kind in AT_A_WRITE)
        return
    kinds = max(len(AT_A_WRITE), (writes + STRIDE - 1) // STRIDE)
    for turn in range(kinds):
        yield Fault(AT_A_WRITE[turn % len(AT_A_WRITE)], 1 + turn * writes // kinds)


def made(writes: list[str]) -> Counter[str]:
    """The number of created objects by path. Reviews are left out, because they may be repeated."""
    return Counter(each for each in writes if each.startswith("POST") and not each.endswith("reviews"))


def built_by(build: Build) -> type[Runnable]:
    found = build if isinstance(build, type) else get_type_hints(build)["return"]
    assert isinstance(found, type)
    return found


def test_every_controller_has_its_story() -> None:
    played = {built_by(build) for story in STORIES.values() for build in story.builders}
    assert {entry.controller for entry in CONTROLLERS} <= played


@pytest.mark.timeout(3600 if IS_LONG else 120)
@pytest.mark.parametrize("name", sample(STORIES, 12))
@pytest.mark.slow
def test_whatever_goes_wrong_the_end_is_the_same(name: str, tmp_path: Path) -> None:
    async def scenario() -> None:
        calm = await run_story(STORIES[name], tmp_path)
        assert calm.writes and bool(calm.outcome) is not STORIES[name].leaves_nothing
        for fault in faults(len(calm.writes)):
            played = await run_story(STORIES[name], tmp_path, fault)
            assert played.outcome == calm.outcome, f"{fault}: {played.writes}"
            if fault.events != "plain":
                assert made(played.writes) == made(calm.writes), f"{fault}: something was made twice"

    virtualtime.run(scenario(), real_timeout=3600)
