"""The state directory of a cluster, and the lock that lets only one process change it."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import pytest

from deploy.plan import state as state_module
from deploy.plan.lock import Busy
from deploy.plan.state import State

pytestmark = pytest.mark.usefixtures("run_folder")


def test_two_clusters_of_one_name_share_nothing() -> None:
    one, other = State("lab", Path("/a")), State("lab", Path("/b"))
    assert one.run != other.run
    assert one.cgroup != other.cgroup
    assert one.socket("controller-0") != other.socket("controller-0")


def test_the_same_directory_is_the_same_cluster() -> None:
    assert State("lab", Path("/a")).id == State("lab", Path("/a")).id


def test_socket_paths_are_short_wherever_the_state_lies() -> None:
    state = State("a" * 15, Path("/x" * 500))
    name = Path("/run/hardway") / state.socket("b" * 15).relative_to(state_module.RUN)
    assert len(os.fspath(name)) < 108


@pytest.mark.parametrize("bad", ["/a,b", "/a:b", "/a\\b"])
def test_separators_of_mount_options_are_refused(bad: str) -> None:
    with pytest.raises(ValueError, match="must not contain"):
        State("lab", Path(bad))


def test_the_second_is_told_who_the_first_is() -> None:
    state = State("lab", Path("/a"))
    with state.lock(), pytest.raises(Busy, match=f"being changed by process {os.getpid()}"), state.lock():
        pass
    with state.lock():
        pass


def test_clusters_do_not_block_each_other() -> None:
    with State("lab", Path("/a")).lock(), State("lab", Path("/b")).lock():
        pass


def test_the_lock_outlasts_the_runtime_files() -> None:
    state = State("lab", Path("/a"))
    with state.lock("stopping"):
        state.forget()
        with pytest.raises(Busy) as raised, state.lock():
            pass
    assert raised.value.purpose == "stopping"


def test_a_lock_leaves_no_file() -> None:
    state = State("lab", Path("/a"))
    with state.lock():
        with pytest.raises(Busy), state.lock():
            pass
        assert state.lock_file.exists()
    assert not state_module.RUN.exists()


def test_a_holder_leaves_the_file_of_its_successor() -> None:
    state = State("lab", Path("/a"))
    with contextlib.ExitStack() as first:
        first.enter_context(state.lock())
        state.lock_file.unlink()
        with state.lock():
            first.close()
            with pytest.raises(Busy), state.lock():
                pass


def test_the_lock_is_taken_while_another_cluster_goes_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = State("lab", tmp_path / "lab")
    others = [State("other", tmp_path / "other")]
    mkdir = os.mkdir

    def mkdir_and_lose_it(path: Path, mode: int) -> None:
        mkdir(path, mode)
        if others:
            with others.pop().lock():
                pass

    monkeypatch.setattr(os, "mkdir", mkdir_and_lose_it)
    with state.lock():
        assert state.lock_file.exists()
    assert not others
