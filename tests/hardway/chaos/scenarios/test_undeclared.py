"""Each expectation finds an outage that the scenario does not declare."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from hardway.chaos.scenarios import schema
from tests.hardway.chaos.scenarios.undeclared import CASES, MOMENTS
from tests.support.launcher import ROOT
from tests.support.seeds import IS_LONG, sample

RUNS = [(case, moment) for case in CASES for moment in ((*MOMENTS, "never") if IS_LONG else ["middle"])]


def test_each_expectation_has_a_case() -> None:
    assert {case.expectation for case in CASES.values()} == schema.ASKED.keys()


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize(("case", "moment"), sample(RUNS, 2))
def test_only_the_outage_is_a_violation(case: str, moment: str) -> None:
    command = [sys.executable, "-m", "tests.hardway.chaos.scenarios.undeclared", case, moment]
    said = subprocess.check_output(command, cwd=ROOT, env={**os.environ, "PYTHONHASHSEED": "0"}, text=True)
    assert said.startswith("held" if moment == "never" else "violated"), said
