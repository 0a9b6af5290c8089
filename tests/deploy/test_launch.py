"""The order in which hosts start, with a run that only notes its steps in a file."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from deploy.access.goals import Reporter
from deploy.bringup.imagegoals import ImageArchive
from deploy.bringup.launch import Launch
from deploy.bringup.up import Raise, UpError
from deploy.hosts.start import HostError
from deploy.images import stock
from deploy.plan.state import State
from deploy.plan.units import Unit
from deploy.topology import TOPOLOGIES, Host, load

LAB = load(TOPOLOGIES / "lab.yaml")
Make = Callable[..., "Noting"]


class Noting(Raise):
    """Notes each group of hosts, and if a child started it. The group with the role `failing` fails."""

    failing = ""
    parent = os.getpid()

    def warm(self, units: Iterable[Unit]) -> None:
        if self.failing == "controller" and any(unit.name == "apiserver" for unit in units):
            raise UpError("no imports")

    def raise_hosts(self, down: Sequence[Host], inventory: Any) -> None:
        if down[0].role == self.failing:
            raise HostError("no namespaces")
        with (self.state.root / "steps").open("a") as file:
            print(down[0].role, "here" if os.getpid() == self.parent else "in a child", file=file)

    def launch(self) -> None:
        images = SimpleNamespace(basic=Mock(), dns=Mock())
        images.basic.name, images.dns.name = "basic", "dns"
        Launch(self, Mock(), images).start(LAB.hosts)  # type: ignore[arg-type]

    @property
    def noted(self) -> list[str]:
        steps = self.state.root / "steps"
        return steps.read_text().splitlines() if steps.exists() else []


@pytest.fixture
def make(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Make:
    """Makes a run. Of its workers, only worker-1 cannot get the stock."""

    def make(*, cores: int = 2, holds: bool = True, stocked: bool = True, failing: str = "") -> Noting:
        monkeypatch.setattr(os, "cpu_count", lambda: cores)
        monkeypatch.setattr(stock, "find", lambda dns: tmp_path if stocked else None)
        monkeypatch.setattr(stock, "give", lambda dns, target: "worker-1" not in target.parts)
        run = Noting(LAB, State("lab", tmp_path), Reporter(), holds=holds)
        run.failing, run.parent = failing, os.getpid()
        return run

    return make


@pytest.mark.parametrize(
    ("settings", "order"),
    [
        ({}, ["worker in a child", "controller here"]),
        ({"cores": 1}, ["controller here", "worker here"]),
        ({"holds": False}, ["controller here", "worker here"]),
        ({"stocked": False}, ["worker here", "controller here"]),
    ],
)
def test_the_order_of_the_groups(make: Make, settings: dict[str, Any], order: list[str]) -> None:
    run = make(**settings)
    run.launch()
    assert run.noted == order


@pytest.mark.parametrize("cores", [1, 2])
def test_only_workers_without_the_stock_import_images(make: Make, cores: int) -> None:
    run = make(cores=cores)
    run.launch()
    assert {host for host, _ in run.imports} == {"worker-0", "worker-2"}
    assert [type(goal) for goal in run.imports.values()] == [ImageArchive] * 4


def test_an_error_of_the_child_ends_the_start(make: Make) -> None:
    run = make(failing="worker")
    with pytest.raises(HostError, match=r"starting the workers: .*no namespaces"):
        run.launch()
    assert run.noted == []


def test_the_child_ends_before_an_error_is_reported(make: Make) -> None:
    run = make(failing="controller")
    with pytest.raises(UpError, match="no imports"):
        run.launch()
    assert run.noted == ["worker in a child"]
