"""Every shipped scenario passes on a real cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from hardway.chaos.scenarios import schema
from tests.e2e.cluster import Cluster
from tests.hardway.application.samples import Sample, text_of

pytestmark = [pytest.mark.own_cluster, pytest.mark.minutes(7)]

CLUSTERS = 3
IN_MAKE_TEST = "leader-killed"  # by test_etcd_leader.py
# Test machines went down while these may have been running. No cause is known, so they run only in a guest.
IN_THE_GUEST = ("members-killed", "minority-partition", "majority-partition", "member-replaced")


def on_cluster(number: int) -> pytest.MarkDecorator:
    return pytest.mark.fork_group(f"chaos-scenarios-{number}")


def marks_of(index: int, name: str) -> list[pytest.MarkDecorator]:
    if name in IN_THE_GUEST:
        return [pytest.mark.needs("guest"), on_cluster(0)]
    return [on_cluster(index % CLUSTERS)]


SHIPPED = {scenario.name: scenario for scenario in schema.shipped()}
# A renamed scenario would silently run twice, or outside the guest.
assert {IN_MAKE_TEST, *IN_THE_GUEST} <= SHIPPED.keys()
SCENARIOS = [
    pytest.param(scenario, id=name, marks=marks_of(index, name))
    for index, (name, scenario) in enumerate(SHIPPED.items())
    if name != IN_MAKE_TEST
]


def two_versions(folder: Path) -> list[str]:
    """Write two versions of a sound application, and return the options that name them."""
    old, new = folder / "old.yaml", folder / "new.yaml"
    old.write_text(text_of({"upgraded": Sample()}))
    new.write_text(text_of({"upgraded": replace(Sample(), start=1)}))
    return ["--from", str(old), "-f", str(new)]


def check_run(cluster: Cluster, scenario: str, report: Path) -> None:
    text = cluster.hardway("chaos", "run", scenario, "--report", str(report), timeout=800)
    assert "0 violations in 1 scenario" in text, text
    assert "0 violations: everything held" in report.read_text()


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_a_scenario_passes(cluster: Cluster, tmp_path: Path, scenario: schema.Scenario) -> None:
    if scenario.needs_two_versions:
        text = cluster.hardway("chaos", "run", scenario.name, *two_versions(tmp_path), timeout=800)
        assert "rollback" in text, text
    else:
        check_run(cluster, scenario.name, tmp_path / "report.html")
