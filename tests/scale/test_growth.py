"""A small version of `python -m bench scale`, which has 5,000 nodes."""

from __future__ import annotations

import re

import pytest

from bench.scale import growth

# The benchmark counts a call as failed, and a burst as unfinished, if it takes too long.
pytestmark = [pytest.mark.serial, pytest.mark.timeout(600)]


def test_each_size_gets_its_table(capsys: pytest.CaptureFixture[str]) -> None:
    growth.run(growth.Plan(sizes=(5, 12), steady=6.0, burst=20))
    printed = capsys.readouterr().out

    def values(measure: str) -> list[float]:
        return [float(each) for each in re.findall(rf"^{measure} +([\d.]+)", printed, re.MULTILINE)]

    assert values("nodes that are ready") == [5, 12]
    assert values("their pods that have started") == [50, 120]
    assert values("calls that have failed") == [0, 0]
    assert printed.count("list all pods, p99") == 2
    assert "not over in time" not in printed
