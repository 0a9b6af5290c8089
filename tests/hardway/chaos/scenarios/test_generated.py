"""Generated scenario files never accuse a healthy cluster, and find a broken etcd."""

from __future__ import annotations

import subprocess
import sys

import pytest

from hardway.chaos import targets
from hardway.chaos.catalogue import MAINTENANCE, RELEASES
from hardway.chaos.scenarios import schema
from hardway.simulation.faults import SIMULATED
from tests.hardway.chaos.scenarios.generate import generate
from tests.support.launcher import ROOT
from tests.support.seeds import sample

pytestmark = pytest.mark.timeout(900)


def simulate(*words: str, code: int) -> str:
    command = [sys.executable, "-m", "tests.hardway.chaos.scenarios", *words]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (code, ""), done.stdout + done.stderr
    return done.stdout


@pytest.mark.slow
def test_the_files_have_each_fault_target_and_expectation() -> None:
    scenarios = [schema.parse(generate(seed)) for seed in range(1, 201)]
    steps = [step for scenario in scenarios for step in scenario.steps]
    assert {step.fault for step in steps} == {*SIMULATED, *MAINTENANCE} - set(RELEASES)
    assert {targets.split(step.target)[0] for step in steps} >= targets.SELECTORS.keys()
    assert {step.until for step in steps} == {None, *schema.UNTIL}
    assert {step.duration is None for step in steps} == {True, False}
    assert {name for scenario in scenarios for name in scenario.expect} == schema.ASKED.keys()


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [str(seed) for seed in sample(range(1, 11), 3)])
def test_a_healthy_cluster_is_not_accused(seeds: str) -> None:
    assert simulate(seeds, code=0).endswith("failed: none\n")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "check"),
    sample(
        [
            ("190 --bug stale-reads --clients-only", "linearizable"),
            ("11 --bug no-quorum", "Raft commits"),
            ("1-2 --bug old-logs", "Raft elections"),
        ],
        1,
    ),
)
def test_a_broken_etcd_is_found(options: str, check: str) -> None:
    assert f"VIOLATED  {check}" in simulate(*options.split(), code=1)
