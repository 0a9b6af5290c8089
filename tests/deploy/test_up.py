"""`up`: hosts that are up already, the order of hosts, and the order of goals."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from deploy.access.goals import Goal, Reporter, pursue
from deploy.addons import table
from deploy.addons.folders import REMOVED, Folders
from deploy.bringup import apiclients
from deploy.bringup.goals import DNS_SERVICE, HANDED_OVER, Goals, applied
from deploy.bringup.plan import Plan
from deploy.bringup.start import Start, UpError
from deploy.bringup.up import BringUp
from deploy.images import stock
from deploy.plan import steps
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, load
from deploy.topology.fields import UNITS
from tests.deploy.up import Up

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
CONTROLLER = TOPOLOGY.by_role("controller")[0]
EARLIER = UNITS["controller"][:-1]


@pytest.mark.parametrize(
    ("has", "services", "refused", "warned"),
    [
        (UNITS["controller"], (), False, False),
        (EARLIER, (), False, True),
        (EARLIER, EARLIER, True, False),
        ((), (), True, False),
    ],
)
def test_a_host_that_lacks_a_unit(
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    has: tuple[str, ...],
    services: tuple[str, ...],
    refused: bool,
    warned: bool,
) -> None:
    folder = tmp_path / "etc/systemd/system"
    folder.mkdir(parents=True)
    for name in services:
        (folder / f"{name}.service").write_text("")
    run = BringUp(Up(TOPOLOGY, State("lab", tmp_path), has=has), Reporter())
    if refused:
        with pytest.raises(UpError, match="controller-0 was started for the labs and has no"):
            run.refuse_bare([CONTROLLER])
    else:
        run.refuse_bare([CONTROLLER])
    assert ("started by an earlier version and has no addonmanager" in capsys.readouterr().out) == warned


def test_controllers_start_before_workers_and_new_workers_get_the_stock(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    done: list[object] = []
    plan = Plan(replace(TOPOLOGY, runtime="containerd"), State("lab", tmp_path))
    (plan.state.host("worker-1") / "var-lib/containerd").mkdir(parents=True)
    monkeypatch.setattr(Start, "import_daemons", lambda self, units: done.append("imported"))
    monkeypatch.setattr(Start, "fork", lambda self, group: done.append({host.role for host in group}))
    monkeypatch.setattr(stock, "give", lambda image, target: done.append(target.parts[-3]))
    Start(plan, Reporter()).run(TOPOLOGY.hosts)
    assert done == ["imported", {"controller", "balancer"}, "worker-0", "worker-2", "imported", {"worker"}]


@pytest.fixture
def goals(tmp_path: Path) -> Goals:
    plan = Up(TOPOLOGY, State("lab", tmp_path))
    plan.make_certificates(Reporter())
    return Goals(plan, Mock(), holds=True)


def test_daemons_start_when_they_can_succeed(goals: Goals) -> None:
    order: list[str] = []
    assert not pursue(
        [replace(goal, probe=lambda: None) for goal in reversed(goals.all())],
        timeout=1,
        on_reached=lambda goal: order.append(goal.name),
        clock=lambda: 0.0,
        sleep=Mock(),
    )
    for earlier, later in (
        (goals.api_responds, apiclients.STARTED),
        ("add-on 12-cloud-controller-manager applied", apiclients.STARTED),
        ("add-on 15-network-policy applied", apiclients.STARTED),
        (DNS_SERVICE, applied(table.DNS)),
        (DNS_SERVICE, "add-on 30-metrics-server applied"),
        ("worker-2: node Ready", applied(table.DNS)),
    ):
        assert order.index(earlier) < order.index(later)


def test_only_the_servers_start_at_once(tmp_path: Path) -> None:
    plan = Plan(TOPOLOGY, State("lab", tmp_path))
    units = apiclients.hold(unit for host in TOPOLOGY.hosts for unit in plan.units(host))
    assert {unit.name for unit in units if not unit.held} == {
        "etcdlite",
        "apiserver",
        "haproxy",
        "containerd",
    }


def test_the_manager_gets_all_add_ons_at_once_except_removed_ones(
    goals: Goals, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would delete the objects of an add-on that is applied and not yet in its folder."""
    monkeypatch.setattr("deploy.addons.apply.settle", lambda api, objects: None)
    monkeypatch.setattr("deploy.addons.apply.withdraw", lambda api, objects: None)
    monkeypatch.setattr("deploy.bringup.goals.ImageImport", lambda *_: Mock(done=True, logs=()))
    folders = Folders(TOPOLOGY, goals.plan.state)
    folders.write("40-webui.yaml", REMOVED)
    probes = {goal.name: goal.probe for goal in goals.all()}
    for addon in (each for each in table.ADDONS.values() if each.name != "40-webui"):
        assert probes[HANDED_OVER]() == f"waits for: {applied(addon)}"
        assert list(folders.copies()) == ["40-webui.yaml"]
        assert probes[applied(addon)]() is None
    assert probes[HANDED_OVER]() is None
    assert list(folders.copies()) == [f"{name}.yaml" for name in table.ADDONS]
    assert folders.removed() == {"40-webui"}


def test_only_one_node_is_asked_for_its_cidr_at_first(goals: Goals) -> None:
    first, *others = [goal for goal in goals.all() if goal.name.endswith("pods' network configured")]
    assert not first.prefers
    assert [goal.prefers for goal in others] == [(first.name,)] * 2


@pytest.mark.parametrize("control_plane", ["units", "pods"])
@pytest.mark.parametrize("lab", [8, 99])
def test_a_goal_waits_only_for_goals_of_its_own_run(goals: Goals, control_plane: str, lab: int) -> None:
    """The name of a goal that is absent counts as reached, so a wrong name would go unnoticed."""
    plan = Up(replace(TOPOLOGY, control_plane=control_plane), goals.plan.state, steps.before(lab))
    found = Goals(plan, Mock()).all()
    names = [goal.name for goal in found]
    assert len(set(names)) == len(names)
    assert {name for goal in found for name in (goal.after, *goal.prefers) if name} <= set(names)


def test_volumes_of_former_workers_are_tied_although_another_goal_is_missed(tmp_path: Path) -> None:
    wanted = [Goal("API", lambda: None), Goal("node", lambda: "it is not Ready")]
    goals = Mock(all=lambda: wanted, api_responds="API")
    former = Mock(has_work=lambda: True)
    run = BringUp(Plan(TOPOLOGY, State("lab", tmp_path)), Reporter(), timeout=0)
    assert [missed.goal.name for missed in run._finish(goals, former)] == ["node"]
    former.tie_volumes.assert_called_once_with(goals.api)
    former.after_the_start.assert_not_called()
