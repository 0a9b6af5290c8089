"""The goals of `up`: their order, and what they do. test_up.py runs them all together."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from deploy.access.goals import Reporter, pursue
from deploy.addons import table
from deploy.bringup import apiclients
from deploy.bringup.goals import DNS_SERVICE, Goals, applied
from deploy.bringup.plan import Plan
from deploy.bringup.start import UpError
from deploy.bringup.up import BringUp
from deploy.plan import steps
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, load
from deploy.topology.fields import UNITS
from tests.deploy.up import Up

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
CONTROLLER = TOPOLOGY.by_role("controller")[0]


@pytest.mark.parametrize(
    ("has", "refused"), [(UNITS["controller"], False), (UNITS["controller"][:-1], True), ((), True)]
)
def test_a_host_that_lacks_a_unit(tmp_path: Path, has: tuple[str, ...], refused: bool) -> None:
    run = BringUp(Up(TOPOLOGY, State("lab", tmp_path), has=has), Reporter())
    if refused:
        with pytest.raises(UpError, match="controller-0 was started for the labs and does not have"):
            run.refuse_incomplete_hosts([CONTROLLER])
    else:
        run.refuse_incomplete_hosts([CONTROLLER])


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
        (DNS_SERVICE, applied(table.DNS)),
        (DNS_SERVICE, "add-on 30-metrics-server applied"),
        ("worker-2: node Ready", applied(table.DNS)),
    ):
        assert order.index(earlier) < order.index(later)


@pytest.mark.parametrize("are_applied", [True, False])
def test_the_clients_start_after_one_attempt_to_apply_their_roles(goals: Goals, are_applied: bool) -> None:
    roles = [applied(addon) for addon in table.ADDONS.values() if not addon.has_pods]
    probed: list[str] = []

    def probe(name: str) -> str | None:
        probed.append(name)
        return "a webhook is down" if name in roles and not are_applied else None

    recorded = [replace(goal, probe=partial(probe, goal.name)) for goal in goals.all()]
    pursue(recorded, timeout=0, on_reached=Mock())
    assert set(roles) <= set(probed[: probed.index(apiclients.STARTED)])


def test_only_the_servers_start_at_once(tmp_path: Path) -> None:
    plan = Plan(TOPOLOGY, State("lab", tmp_path))
    units = apiclients.hold(unit for host in TOPOLOGY.hosts for unit in plan.units(host))
    assert {unit.name for unit in units if not unit.held} == {
        "etcdlite",
        "apiserver",
        "haproxy",
        "containerd",
    }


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
