"""A node's kubelet starts only once the node has its loaded images."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from deploy.access.goals import Goal, Missed
from deploy.bringup import doctor, loadedimages
from deploy.bringup.goals import Goals
from deploy.bringup.imagegoals import ImageImport
from deploy.bringup.plan import Plan
from deploy.bringup.progress import Progress
from deploy.bringup.start import Start
from deploy.bringup.up import BringUp
from deploy.images import catchup, cleanup, nodes
from deploy.images.catchup import CatchUp
from deploy.images.load import Loader
from tests.deploy import archives
from tests.deploy.bringup.livecluster import LiveCluster
from tests.deploy.bringup.runningcluster import Running, any_machine, boot
from tests.deploy.bringup.stubhosts import SMALL, Lines, StubHosts, TemporaryState
from tests.deploy.fakectr import Workers
from tests.deploy.up import Up
from tests.support.polling import poll

__all__ = ["any_machine"]
pytestmark = pytest.mark.medium


def load_while_down(directory: Path, scratch: Path) -> None:
    assert (
        Loader(directory, cleanup.Workers([], set)).run([str(archives.oci(scratch / "web.tar"))], None) == 0
    )


@pytest.mark.parametrize(
    ("runtime", "is_loaded", "waits"),
    [("containerd", True, True), ("containerd", False, False), ("embedded", True, False)],
)
def test_a_kubelet_waits_only_for_images_that_containerd_must_import(
    state: TemporaryState, tmp_path: Path, runtime: str, is_loaded: bool, waits: bool
) -> None:
    if is_loaded:
        load_while_down(state.images, tmp_path)
    plan = Plan(replace(SMALL, runtime=runtime), state)
    start = Start(plan, Lines(), imports_first=loadedimages.are_imported(plan))
    units = start.host_plan(SMALL.host("worker-0"), doctor.machine()).units
    assert [unit.name for unit in units if not unit.starts_at_boot] == ["kubelet"] * waits


def test_static_pods_wait_for_the_images_but_the_import_needs_no_api(state: TemporaryState) -> None:
    plan = Up(replace(SMALL, runtime="containerd", control_plane="pods"), state)
    early = {goal.name: goal for goal in Goals(plan, Mock(), imports_first=True).all() if goal.early}
    assert early[early["controller-0: kubelet running"].after].name == "controller-0: loaded images imported"


@pytest.fixture
def running(
    hosts: StubHosts, cluster: LiveCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Running:
    """A cluster with a loaded image that no node has, and a worker whose kubelet has not started."""
    made = boot(hosts, cluster)
    load_while_down(hosts.state.images, tmp_path)
    hosts.change("worker-0", "kubelet", state="stopped")
    monkeypatch.setattr(loadedimages, "are_imported", lambda _: True)
    monkeypatch.setattr(ImageImport, "_advance", lambda _: None)
    return made


def test_up_starts_a_kubelet_only_after_the_import(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(CatchUp, "__call__", lambda _: "its disk is full")
    assert "worker-0: kubelet running" in running.up(timeout=1)
    assert running.hosts.not_running("worker-0") == ["kubelet"]
    monkeypatch.setattr(CatchUp, "__call__", lambda _: None)
    assert running.up() == []
    assert running.hosts.journal("start") == ["worker-0 start kubelet"]


@pytest.fixture
def late(tmp_path: Path) -> Iterator[CatchUp]:
    """The probe of the worker `one`, which was down during a load."""
    load_while_down(tmp_path / "images", tmp_path)
    yield CatchUp(Workers(tmp_path).controls[0], tmp_path / "images")
    (tmp_path / "one.unpacking").unlink(missing_ok=True)


def test_an_import_that_keeps_failing_ends_with_its_cause(
    late: CatchUp, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "one.full").touch()
    monkeypatch.setattr(nodes, "Import", imports := Mock(wraps=nodes.Import))
    problem = poll(lambda: (said := late()) and not said.startswith("importing") and said)
    assert problem.startswith(f"{archives.NAME} cannot be imported: its disk is full. ")
    assert f"load --remove {archives.NAME}`" in problem
    assert (late(), imports.call_count) == (problem, catchup.ATTEMPTS)


def test_a_slow_import_is_awaited_while_it_unpacks_files(
    late: CatchUp, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(catchup, "SAMPLE_INTERVAL", 0)
    (tmp_path / "one.unpacking").touch()
    goal, clock = loadedimages.imported(late), Mock(return_value=0)
    progress = Progress(Lines(), [goal], list, 90, clock)

    def goes_on_after(seconds: int) -> bool:
        clock.return_value += seconds
        progress.waiting([Missed(goal, "importing")])
        return progress.goes_on()

    for files in (100, 200, 300):
        line = f"extract-1 sha256:a 4096 {files}"
        (tmp_path / "one.usage").write_text(f"KEY SIZE INODES\na-container 4096 {files}\n{line}")
        poll(lambda line=line: late() and line in str(late.progress()))
        assert goes_on_after(100) and "a-container" not in str(late.progress())
    assert goes_on_after(89) and not goes_on_after(1)
    (tmp_path / "one.unpacking").unlink()
    poll(lambda: late() is None)


def test_up_waits_beyond_its_timeout_for_a_goal_that_advances(
    state: TemporaryState, cluster: LiveCluster
) -> None:
    rounds = list(range(100))  # five seconds of the cluster's virtual time
    goal = Goal("slow", lambda: "importing" if rounds.pop() else None, progress=lambda: len(rounds))
    assert not BringUp(Plan(SMALL, state), Lines(), timeout=1, follows_progress=True).pursue([goal])
