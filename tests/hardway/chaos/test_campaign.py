"""A campaign always ends with a table, a report and an exit status, also if a scenario fails."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from deploy import topology
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES
from hardway.chaos import active, campaign
from hardway.chaos.checker.history import from_json
from hardway.chaos.cluster import Cluster
from hardway.chaos.record import Run
from hardway.chaos.runner import Say
from hardway.chaos.schema import Scenario
from tests.hardway.chaos import runs

FILE = TOPOLOGIES / "lab.yaml"


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return Cluster(topology.load(FILE), State("lab", tmp_path), FILE)


def outcomes(monkeypatch: pytest.MonkeyPatch, *found: Run | BaseException) -> list[int]:
    """Replace the runs of scenarios by these results, in order. Gives the seeds of the runs."""
    seeds: list[int] = []
    left = list(found)

    def run_scenario(cluster: Cluster, scenario: Scenario, seed: int, say: Say) -> Run:
        seeds.append(seed)
        one = left.pop(0)
        if isinstance(one, BaseException):
            raise one
        return one

    monkeypatch.setattr(campaign, "run_scenario", run_scenario)
    monkeypatch.setattr(active, "sweep", lambda cluster: [])
    return seeds


def test_all_held(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    good = runs.good()
    seeds = outcomes(monkeypatch, good, good)
    file = cluster.folder / "r.html"
    assert campaign.run(cluster, [good.scenario, good.scenario], seed=None, report=file)
    said = capsys.readouterr().out
    lines = [line.split() for line in said.splitlines() if line.startswith("good  ")]
    assert lines == [["good", "1", "30", "30", "0", "1.00", "s", "0.20", "s", "0"]] * 2
    assert "0 violations in 2 scenarios" in said
    assert seeds == [1, 1]
    assert file.read_text().count("<svg") == 2
    assert [path.name for path in cluster.folder.iterdir()] == ["r.html"]


def test_a_scenario_that_breaks_does_not_end_the_others(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    bad = runs.good()
    bad.bindings.append((104, "p1", "w0"))
    seeds = outcomes(monkeypatch, RuntimeError("nobody expected this"), bad, runs.good())
    file = cluster.folder / "r.html"
    assert not campaign.run(cluster, [bad.scenario] * 3, seed=5, report=file)
    said = capsys.readouterr().out
    assert "RuntimeError: nobody expected this" in said
    assert "VIOLATED  bound-once" in said
    assert "replay: hardway chaos run good --seed 5" in said
    assert "violations in 3 scenarios" in said
    assert seeds == [5, 5, 5]
    kept = cluster.folder / "r.good.json"
    assert from_json(json.loads(kept.read_text())) is not None


def test_ctrl_c_reports_what_is_done(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    good = runs.good()
    outcomes(monkeypatch, good, KeyboardInterrupt())
    file = cluster.folder / "r.html"
    with pytest.raises(KeyboardInterrupt):
        campaign.run(cluster, [good.scenario] * 3, seed=None, report=file)
    said = capsys.readouterr().out
    assert said.startswith("3 scenarios to go, about ")
    assert "Interrupted after 1 of 3 scenarios" in said
    assert "0 violations in 1 scenario," in said
    assert file.read_text().count("<svg") == 1
