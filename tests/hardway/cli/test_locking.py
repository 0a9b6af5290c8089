"""A command acts on the cluster that it finds under the lock, whatever it has read before."""

import contextlib
import io
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from componentbase import linux
from deploy import hostkinds
from deploy.bringup import applied, clusters, down
from deploy.plan import sizes
from deploy.plan.lock import Busy
from deploy.plan.state import State
from hardway.chaos import active
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import poweron
from hardway.cli import app, commandline, dispatch, images, table
from tests.deploy import archives
from tests.deploy.machines import Machines
from tests.support import privatemachine

pytestmark = pytest.mark.needs("root")


@pytest.fixture
def state(tmp_path: Path) -> Iterator[State]:
    with privatemachine.entered(tmp_path):
        (made := State("lab", tmp_path / "state")).make()
        resize(made, 2)
        yield made


def resize(state: State, workers: int) -> None:
    file = clusters.write(state.root, sizes.sized(clusters.read(clusters.DEFAULT), 1, workers))
    applied.Snapshot.of(file).record(state.root)


def hardway(state: State, *words: str) -> int:
    return app.main(["--state", str(state.root), *words])


def load_while(state: State, monkeypatch: pytest.MonkeyPatch, meanwhile: Callable[[], object]) -> int:
    """Run `load -`, and call `meanwhile` when it begins to read."""

    class Slow(io.BytesIO):
        def read(self, size: int | None = -1) -> bytes:
            if not self.tell():
                meanwhile()
            return super().read(size)

    content = archives.oci(state.root.parent / "image.tar", archives.NAME).read_bytes()
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(Slow(content)))
    return hardway(state, "load", "-")


def test_a_handler_gets_the_hosts_of_a_command_that_ended_just_before_the_lock(
    state: State, monkeypatch: pytest.MonkeyPatch
) -> None:
    lock = hostkinds.lock
    monkeypatch.setattr(hostkinds, "lock", lambda *given: resize(state, 3) or lock(*given))
    arguments = commandline.parse(app.parser(), ["--state", str(state.root), "down"])
    command = replace(table.COMMANDS["down"], local=lambda context: len(context.topology.by_role("worker")))
    assert dispatch.run(command, arguments, lambda: 0) == 3


@pytest.mark.parametrize(("workers", "names"), [(1, "worker-0"), (3, "worker-0, worker-1, worker-2")])
def test_load_reads_the_workers_after_its_input(
    state: State,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    workers: int,
    names: str,
) -> None:
    def change() -> None:
        with state.lock():
            resize(state, workers)

    monkeypatch.setattr(
        dispatch.settlement, "settle", lambda found, _: (replace(found, runtime="containerd"), (), "")
    )
    assert load_while(state, monkeypatch, change) == 0
    assert f"{names}: not up" in capsys.readouterr().out


@pytest.mark.parametrize(("purpose", "code"), [(images.LOADING, 0), ("", 1)])
def test_load_waits_longer_for_another_load_than_for_other_commands(
    state: State, monkeypatch: pytest.MonkeyPatch, purpose: str, code: int
) -> None:
    with privatemachine.skipped_sleeps(2 * images.BUSY_TIMEOUT), contextlib.ExitStack() as other:
        other.enter_context(state.lock(purpose))
        sleep, ends = time.sleep, iter([lambda: None, other.close])
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(time, "sleep", lambda seconds: sleep(seconds) or next(ends)())
            assert load_while(state, monkeypatch, lambda: None) == code


def test_only_the_end_of_a_fault_starts_hosts_while_down_holds_the_lock(
    state: State, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, steps = Cluster.load(state.root / clusters.KEPT, state.root), []
    state.chaos.mkdir()  # the record of a fault would have created it

    def undo(_: Cluster) -> None:
        with pytest.raises(Busy), state.lock():
            pass
        poweron._start(cluster, [])
        steps.append("undo")

    def stop(*_: object, **__: object) -> down.Stopped:
        with pytest.raises(Busy):
            poweron._start(cluster, [])
        steps.append("stop")
        return down.Stopped((), ())

    monkeypatch.setattr(active, "undo_all", undo)
    monkeypatch.setattr(down, "stop", stop)
    assert (hardway(state, "down"), steps) == (0, ["undo", "stop"])


def test_clean_refuses_a_mount_before_it_stops_anything(
    state: State, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    linux.mount("tmpfs", state.images, "tmpfs")
    monkeypatch.setattr(down, "stop", lambda *_, **__: pytest.fail("the cluster was stopped"))
    assert hardway(state, "clean") == 1
    assert "is a mount point" in capsys.readouterr().err


def test_a_refused_command_creates_no_state_for_machines(tmp_path: Path) -> None:
    assert Machines(tmp_path).hardway("reboot", "absent") == 1
    assert not (tmp_path / "state").exists()
