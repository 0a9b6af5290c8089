"""Random histories end alike under our controllers and the real ones."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path

import pytest
import yaml

from tests.real.control import steps, tables
from tests.real.control.histories import compare, generate
from tests.support.seeds import IS_LONG, sample


@pytest.mark.slow
@pytest.mark.minutes(2)
@pytest.mark.timeout(3600)
@pytest.mark.needs("etcd", "kube-controller-manager", "kube-scheduler")
def test_histories_agree(tmp_path: Path) -> None:
    outcomes: list[compare.Outcome] = []
    seeds = sample(range(200 if IS_LONG else 40), 6)
    compare.run(seeds, tmp_path, outcomes.append)
    assert len(outcomes) == len(seeds)
    if text := "\n".join(each.difference for each in outcomes if each.difference):
        pytest.fail(text, pytrace=False)


def test_a_seed_gives_one_history() -> None:
    assert generate.history(5) == generate.history(5) != generate.history(9)


def test_shrinking_keeps_what_the_failure_needs() -> None:
    async def fails(items: Sequence[int]) -> bool:
        return {3, 6} <= set(items)

    assert asyncio.run(compare.shrink(range(9), fails)) == [0, 3, 6]


def test_a_difference_is_printed_as_a_scenario() -> None:
    rows = list(generate.history(0)[0].rows)
    text = compare.Difference(rows, 1, {"Pod": []}, {"Pod": [{"name": "w-*"}]}).scenario("s")
    found = tables.parse("s", yaml.safe_load(text)["s"]).steps
    assert [step.verb for step in found] == ["create", "keep"] and found[0].verb in steps.VERBS
    assert found[1].body == [{"name": "w-*"}]
