"""Writes of built-in kinds get the responses of the real kube-apiserver."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.real.writes import accepted, stories, tables
from tests.real.writes.pair import Pair, both_servers
from tests.support.seeds import IS_LONG, sample

pytestmark = [pytest.mark.minutes(3), pytest.mark.needs("root", "ip", "kube-apiserver")]


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    with both_servers(tmp_path) as both:
        yield both


def check(pair: Pair) -> None:
    findings = accepted.unexplained(pair.findings)
    assert not findings, "\n".join(map(str, findings))
    assert min(pair.counts["accepted"], pair.counts["refused"]) > (500 if IS_LONG else 10)


def test_the_tables_and_the_accepted_differences(pair: Pair, tmp_path: Path) -> None:
    for row in sample(tables.collect(tmp_path), 400):
        tables.play(pair, row)
    accepted.play_examples(pair)
    check(pair)
    if IS_LONG:  # otherwise a row outside the sample may need the entry
        assert accepted.needless(pair.findings) == []


def test_generated_stories(pair: Pair) -> None:
    kinds = sorted({entry["object"]["kind"] for entry in stories.load_objects()})
    stories.play(pair, seed=1, rounds=2, only="|".join(sample(kinds, 6)))
    check(pair)
