"""`up` on hosts that are up already: those of the labs are refused, those of an earlier version are not."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from deploy.access.goals import Reporter, pursue
from deploy.bringup import held
from deploy.bringup.up import DNS_APPLIED, Raise, UpError
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, Host, load
from deploy.topologyfields import UNITS

LAB = load(TOPOLOGIES / "lab.yaml")
CONTROLLER = LAB.by_role("controller")[0]
EARLIER = UNITS["controller"][:-1]


class Up(Raise):
    """Runs on a controller that is up with the units `has`."""

    has: tuple[str, ...] = ()

    def control(self, host: Host) -> Any:
        return SimpleNamespace(call=lambda action: {"units": {name: {} for name in self.has}})

    def root(self, host: Host) -> Path:
        return self.state.root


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
    run = Up(LAB, State("lab", tmp_path), Reporter())
    run.has = has
    if refused:
        with pytest.raises(UpError, match="controller-0 was raised for the labs and has no"):
            run.refuse_bare([CONTROLLER])
    else:
        run.refuse_bare([CONTROLLER])
    assert ("started by an earlier version and has no addonmanager" in capsys.readouterr().out) == warned


def test_daemons_start_when_they_can_succeed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Raise, "control", Mock())
    run = Raise(LAB, State("lab", tmp_path), Reporter(), holds=True)
    goals = [replace(goal, probe=lambda: None) for goal in run.goals(run.certificates(), Mock())]
    order: list[str] = []
    assert not pursue(
        reversed(goals),
        timeout=1,
        on_reached=lambda goal: order.append(goal.name),
        clock=lambda: 0.0,
        sleep=Mock(),
    )
    for earlier, later in (
        ("controller-2: apiserver ready", held.BALANCER.name),
        (run.api_answers, held.CORE.name),
        ("add-on 12-cloud-controller-manager applied", held.WITH_ROLES.name),
        ("add-on 15-network-policy applied", held.WITH_ROLES.name),
        ("Service of cluster DNS applied", DNS_APPLIED),
        ("Service of cluster DNS applied", "add-on 30-metrics-server applied"),
        ("worker-2: node Ready", DNS_APPLIED),
    ):
        assert order.index(earlier) < order.index(later)
    assert order[-1] == held.STANDBY.name


@pytest.mark.parametrize(
    ("stage", "started"),
    [
        (held.CORE, {"controllers", "scheduler", "kubelet"}),
        (
            held.WITH_ROLES,
            {"controllers", "scheduler", "kubelet", "cloudcontroller", "metricsserver", "kubeproxy"},
        ),
    ],
)
def test_the_units_that_run_after_a_stage(stage: held.Stage, started: set[str]) -> None:
    run = Raise(LAB, State("lab", Path("/nowhere")), Reporter())
    units = held.hold([*run.units(CONTROLLER), *run.units(LAB.by_role("worker")[0])])
    assert {unit.name for unit in units if not unit.held} == {"etcdlite", "apiserver", "containerd"}
    assert {unit.name for unit in units if unit.held} - set(stage.later) == started


def test_only_one_node_is_asked_for_its_cidr_at_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Raise, "control", Mock())
    run = Raise(LAB, State("lab", tmp_path), Reporter(), holds=True)
    goals = run.goals(run.certificates(), Mock())
    first, *others = [goal for goal in goals if goal.name.endswith("pods' network configured")]
    assert not first.prefers
    assert [goal.prefers for goal in others] == [(first.name,)] * 2
