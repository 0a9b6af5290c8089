"""Scratch folders disappear, and their guard deletes nothing else."""

import subprocess
import sys
from pathlib import Path

import pytest

from deploy import ROOT
from deploy.system import scratch
from tests.support.polling import poll

KILLED = """
import os, pathlib, sys
from deploy.system import scratch
with scratch.folder(pathlib.Path(sys.argv[1])) as folder:
    (folder / "key.pem").touch()
    os.killpg(0, 9)
"""


def test_a_killed_command_leaves_no_folder(tmp_path: Path) -> None:
    done = subprocess.run([sys.executable, "-c", KILLED, tmp_path], cwd=ROOT, process_group=0, check=False)
    assert done.returncode == -9
    poll(lambda: not any(tmp_path.iterdir()))


def test_the_guard_leaves_a_moved_folder_and_its_successor(tmp_path: Path) -> None:
    (folder := tmp_path / "a").mkdir()
    with scratch.guarded(folder):
        (folder / "result").touch()
        folder.rename(tmp_path / "b")
        (folder / "other").mkdir(parents=True)
    assert (tmp_path / "b/result").exists() and (folder / "other").exists()


@pytest.mark.parametrize(("name", "left"), [("ready", ["ready"]), ("half", [])])
def test_the_guard_keeps_finished_work_or_else_a_marker(tmp_path: Path, name: str, left: list[str]) -> None:
    with scratch.guarded(tmp_path, unless="ready", as_marker=True):
        (tmp_path / name).touch()
    assert [path.name for path in tmp_path.iterdir()] == left


@pytest.mark.parametrize("exists", [False, True])
def test_an_output_folder_gets_all_files_or_none(tmp_path: Path, exists: bool) -> None:
    target = tmp_path / "logs"
    if exists:
        target.mkdir()
    with pytest.raises(KeyboardInterrupt), scratch.output_folder(target) as folder:
        (folder / "half").touch()
        raise KeyboardInterrupt
    assert list(tmp_path.rglob("*")) == ([target] if exists else [])
    with scratch.output_folder(target) as folder:
        (folder / "whole").touch()
    assert sorted(tmp_path.rglob("*")) == [target, target / "whole"]
