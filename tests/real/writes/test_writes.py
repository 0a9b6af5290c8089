"""Writes of built-in kinds get the responses of the real kube-apiserver."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.real.writes import accepted, stories, tables
from tests.real.writes.pair import Pair, both_servers

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "ip", "etcd", "kube-apiserver")]


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    with both_servers(tmp_path) as both:
        yield both


def check(pair: Pair) -> None:
    findings = accepted.unexplained(pair.findings)
    assert not findings, "\n".join(map(str, findings))
    assert min(pair.counts["accepted"], pair.counts["refused"]) > 500


def test_the_tables_and_the_accepted_differences(pair: Pair, tmp_path: Path) -> None:
    for row in tables.collect(tmp_path):
        tables.play(pair, row)
    accepted.play_examples(pair)
    check(pair)
    assert accepted.needless(pair.findings) == []


def test_generated_stories(pair: Pair) -> None:
    stories.play(pair, seed=1, rounds=2)
    check(pair)
