"""The machine decides the runtime and the egress that a topology leaves open, and the user is told why."""

from __future__ import annotations

from dataclasses import replace

import pytest

from componentbase import installed, version
from deploy.access import runtimes
from deploy.bringup.settlement import settle
from deploy.gateway import egress
from deploy.system import rootless
from deploy.topology import TopologyError
from tests.deploy.bringup import stubhosts
from tests.deploy.bringup.stubhosts import TemporaryState
from tests.support.privatemachine import PrivateMachine

pytestmark = pytest.mark.needs("root")
SMALL = replace(stubhosts.SMALL, kept_version=version.NEWEST)
AUTO = replace(SMALL, runtime="auto")
OPEN = replace(SMALL, network=replace(SMALL.network, outside="machine"))


@pytest.fixture(autouse=True)
def _programs(machine: PrivateMachine, monkeypatch: pytest.MonkeyPatch) -> None:
    machine.hide_programs()
    machine.empty(*installed.CNI_FOLDERS)
    for name in ("containerd", "slirp4netns", *installed.CNI_PLUGINS):
        machine.install(name)
    monkeypatch.setenv("CNI_PATH", str(machine.bin))


@pytest.mark.parametrize(
    ("asked", "absent", "runtime", "why"),
    [
        ("auto", [], "containerd", ""),
        ("embedded", [], "embedded", ""),
        ("auto", ["containerd"], "embedded", "containerd is not installed"),
        (
            "auto",
            ["containerd", "bridge"],
            "embedded",
            "containerd, containernetworking-plugins are not installed",
        ),
        ("containerd", ["containerd"], "containerd", ""),
    ],
)
def test_containerd_is_chosen_if_it_is_installed(
    machine: PrivateMachine, state: TemporaryState, asked: str, absent: list[str], runtime: str, why: str
) -> None:
    machine.uninstall(*absent)
    settled = settle(replace(SMALL, runtime=asked), state)
    assert settled.topology == replace(SMALL, runtime=runtime)
    assert settled.notes == ((f"runtime: {runtime}, since {why}",) if why else ())


def test_without_root_there_is_only_the_embedded_runtime(
    state: TemporaryState, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(rootless.WHO, "1000")
    assert settle(AUTO, state).notes == ("runtime: embedded, since the command is not running as root",)
    with pytest.raises(TopologyError, match="containerd needs root"):
        settle(replace(SMALL, runtime="containerd"), state)


def test_a_running_cluster_keeps_its_runtime(state: TemporaryState) -> None:
    state.run.mkdir()
    runtimes.remember(state, SMALL)
    assert settle(AUTO, state) == settle(SMALL, state) == (SMALL, (), "")
    with pytest.raises(TopologyError, match="the cluster is running with embedded"):
        settle(replace(SMALL, runtime="containerd"), state)


def test_egress_closes_without_its_program_or_its_device(
    machine: PrivateMachine, state: TemporaryState
) -> None:
    machine.empty("/dev")
    closed = settle(OPEN, state)
    assert closed.topology == SMALL and closed.notes == (f"no egress, since {closed.why_no_egress}",)
    assert closed.why_no_egress.startswith(f"{egress.TUN} cannot be opened")
    machine.write(egress.TUN)
    assert settle(OPEN, state) == (OPEN, (), "")
    machine.uninstall("slirp4netns")
    assert settle(OPEN, state).why_no_egress == "package slirp4netns is not installed"
