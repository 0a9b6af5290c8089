"""Starvation and sleep on a cgroup of plain files, and the checks of their scenarios."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from deploy import topology
from deploy.plan.state import State
from deploy.system import cgroups
from hardway.chaos.catalogue import FAULTS, CatalogueError
from hardway.chaos.checks.deployments import Rollout
from hardway.chaos.checks.expectations import decide
from hardway.chaos.checks.record import Run
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.load.rollout import all_report
from hardway.chaos.scenarios import schema
from hardway.chaos.targets import Target
from tests.hardway.chaos.runs import fault as add_fault
from tests.hardway.chaos.runs import good

FILE = topology.TOPOLOGIES / "lab.yaml"


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    monkeypatch.setattr(State, "run", tmp_path)
    monkeypatch.setattr(State, "cgroup", "/")
    monkeypatch.setattr(cgroups, "find", lambda: cgroups.Hierarchies(2, (tmp_path,)))
    return Cluster(topology.load(FILE), State("lab", tmp_path), FILE)


def fault(cluster: Cluster, name: str, key: str, **values: object) -> Fault:
    return FAULTS[name].build(cluster, (), FAULTS[name].values(values), key)


@pytest.mark.parametrize(
    ("version", "name", "file", "before", "both", "one", "after"),
    [
        (2, "starve", "cpu.max", "max 100000", "2000 100000", "25000 100000", "max"),
        (2, "starve", "cpu.max", "10000 100000", "2000 100000", "10000 100000", "10000 100000"),
        (1, "starve", "cpu.cfs_quota_us", "-1", "1000", "12500", "-1"),
        (2, "sleep", "cgroup.freeze", "0", "1", "1", "0"),
        (1, "sleep", "freezer.state", "THAWED", "FROZEN", "FROZEN", "THAWED"),
    ],
)
def test_faults_overlap_and_another_process_undoes_them_in_any_order(
    cluster: Cluster,
    monkeypatch: pytest.MonkeyPatch,
    version: int,
    name: str,
    file: str,
    before: str,
    both: str,
    one: str,
    after: str,
) -> None:
    root = cluster.state.root
    monkeypatch.setattr(cgroups, "find", lambda: cgroups.Hierarchies(version, (root,)))
    (root / "cpu.cfs_period_us").write_text("50000\n")
    (root / file).write_text(before)
    for key, percent in (("first", 2), ("second", 25)):
        fault(cluster, name, key, **({"percent": percent} if name == "starve" else {})).apply()
    assert (root / file).read_text() == both
    for key, left in (("first", one), ("first", one), ("second", after)):
        adopted = fault(cluster, name, key)
        adopted.adopt()
        adopted.undo()
        assert (root / file).read_text() == left
    assert not list(root.glob("chaos-*"))


@pytest.mark.parametrize("name", ["starve", "sleep"])
def test_they_need_a_cgroup_and_all_hosts(cluster: Cluster, name: str) -> None:
    with pytest.raises(FaultError, match="started as root"):
        fault(cluster, name, "key").apply()
    everyone = tuple(Target(host.name) for host in cluster.topology.hosts)
    assert FAULTS[name].check(cluster, everyone) == everyone
    with pytest.raises(CatalogueError, match="its target must be `all`"):
        FAULTS[name].check(cluster, everyone[1:])


@pytest.mark.parametrize(
    ("ready", "renewed", "result"),
    [("True", "00:10", True), ("True", "00:09", False), ("Unknown", "00:10", False)],
)
def test_a_node_counts_once_it_has_reported_again(ready: str, renewed: str, result: bool) -> None:
    node = {"metadata": {"name": "n"}, "status": {"conditions": [{"type": "Ready", "status": ready}]}}
    lease = {"metadata": {"name": "n"}, "spec": {"renewTime": f"1970-01-01T00:{renewed}.000000Z"}}
    assert all_report([node], [lease], 10.0) is result


def violated(run: Run) -> dict[str, tuple[str, ...]]:
    return {each.check: each.violations for each in decide(run).results if each.violations}


def test_the_checks_of_a_rollout_and_of_restarts() -> None:
    run = good()
    run.rollout = Rollout(3.0, 42.0)
    assert (violated(run), decide(run).back.all) == ({}, 42.0)
    run.rollout = Rollout(3.0, None)
    run.strikes.clear()
    add_fault(run, "starve", "c0 c1 c2 w0 w1 lb", -50.0, 10.0, until="rolled-out").met = False
    run.rollout.began = -50.0
    run.service.looks[-1] = replace(run.service.looks[-1], restarts={"w0": 2})
    assert violated(run) == {
        "rolls-out": (
            "not seen: new Deployment",
            "starve c0, c1, c2, w0, w1, lb: the rollout did not finish within 60 s",
        ),
        "no-restart": ("container restarts on w0: 2",),
    }


def test_a_fault_cannot_wait_for_a_rollout_that_nobody_starts() -> None:
    step = {"at": "0s", "fault": "starve", "target": "all", "for": "9s", "until": "rolled-out"}
    with pytest.raises(schema.ScenarioError, match="needs `rolls-out`"):
        schema.parse({"name": "x", "title": "x", "length": "1s", "faults": [step]})
