"""Passed tests leave no files, failed tests keep theirs, and nothing is removed through a mount."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.support import tempfolders
from tests.support.needs import ROOT

pytestmark = pytest.mark.slow
FIXTURES = """
import pytest

@pytest.fixture(scope="session")
def of_session(tmp_path_factory):
    (file := tmp_path_factory.mktemp("session") / "session.data").touch()
    return file

@pytest.fixture(scope="module")
def of_module(tmp_path_factory, request):
    (file := tmp_path_factory.mktemp("module") / f"{request.module.__name__}.data").touch()
    return file

@pytest.fixture
def failing_teardown():
    yield
    assert False
"""
PASSING = """
import os, subprocess, tempfile

def test_writes(tmp_path, of_module, of_session):
    (tmp_path / "locked").mkdir()
    (tmp_path / "locked/passed.data").touch()
    (tmp_path / "locked").chmod(0)
    (tmp_path / "link").symlink_to(os.getcwd())
    subprocess.run(["mkdir", "-p", tmp_path.joinpath(*"d" * 1200)], check=True)
    tempfile.mkdtemp()
    subprocess.run(["mktemp"], check=True)

def test_finds_only_the_files_in_use(tmp_path, of_module, of_session):
    assert set(tmp_path.parent.rglob("*.data")) == {of_module, of_session}
"""
FAILING = """
def test_fails(tmp_path, of_module):
    (tmp_path / "failed.data").touch()
    assert False

def test_fails_later(failing_teardown, tmp_path):
    (tmp_path / "teardown.data").touch()

def test_passes(tmp_path):
    (tmp_path / "passed.data").touch()
"""
MOUNTING = """
import subprocess

def test_forgets_a_mount(tmp_path):
    subprocess.run(["mount", "--bind", "precious", tmp_path], check=True)
"""
STARTING_ANOTHER_RUN = """
import os, pathlib, subprocess, sys

def test_keeps_its_files(tmp_path):
    pathlib.Path("other.py").write_text("def test_other(tmp_path): pass")
    variables = os.environ | {"TMPDIR": str(tmp_path.parents[2])}
    command = [sys.executable, "-m", "pytest", "-o", "tmp_path_retention_count=1", "other.py"]
    subprocess.run(command, env=variables, check=True)
    assert tmp_path.exists()
"""


def run(folder: Path, files: dict[str, str], *options: str, front: Sequence[str] = ()) -> tuple[int, str]:
    """Run these tests with the project's settings, and with `folder/tmp` as the machine's TMPDIR."""
    for name, text in {"conftest.py": FIXTURES, **files}.items():
        (folder / name).write_text(text)
    (folder / "tmp").mkdir()
    plugins = ["-p", "pytest_timeout", "-p", "tests.support.forks", "-p", "tests.support.tempfolders"]
    settings = [f"--config-file={ROOT}/pyproject.toml", "--rootdir=.", "--confcutdir=."]
    command = [*front, sys.executable, "-m", "pytest", "-q", *plugins, *settings, *options, *files]
    variables = {"TMPDIR": str(folder / "tmp"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=folder, env=os.environ | variables, capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("forks", ["--forks=0", "--forks=2"])
def test_a_run_that_passes_leaves_nothing(tmp_path: Path, forks: str) -> None:
    code, output = run(tmp_path, {f"test_{name}.py": PASSING for name in "abc"}, forks)
    assert code == 0 and "6 passed" in output, output
    assert [path for path in (tmp_path / "tmp").rglob("*") if not path.match("pytest-of-*")] == []
    assert (tmp_path / "test_a.py").exists(), "the removal followed a link"


@pytest.mark.parametrize("forks", ["--forks=0", "--forks=1"])
def test_only_failed_tests_keep_their_files(tmp_path: Path, forks: str) -> None:
    code, output = run(tmp_path, {"test_a.py": PASSING, "test_b.py": FAILING, "test_c.py": ""}, forks)
    assert code == 1 and f"files of the tests are in {tmp_path}/tmp/" in output
    kept = {path.stem for path in (tmp_path / "tmp").rglob("*.data")}
    assert kept == {"failed", "teardown", "test_b", "session"}


def test_another_run_does_not_remove_the_files_of_this_one(tmp_path: Path) -> None:
    code, output = run(tmp_path, {"test_a.py": "def test_passes(): pass", "test_b.py": STARTING_ANOTHER_RUN})
    assert code == 0 and "2 passed" in output, output


@pytest.mark.needs("user-namespaces")
@pytest.mark.parametrize("forks", ["--forks=0", "--forks=1"])
def test_a_forgotten_mount_keeps_its_files_and_fails_the_run(tmp_path: Path, forks: str) -> None:
    (tmp_path / "precious").mkdir()
    (tmp_path / "precious/data").touch()
    own_mounts = ["unshare", "--mount", "--map-root-user"]
    code, output = run(tmp_path, {"test_a.py": MOUNTING}, forks, front=own_mounts)
    assert code == 1 and "1 passed" in output and "test_forgets_a_mount0 is still mounted" in output
    assert (tmp_path / "precious/data").exists()


def test_this_run_has_a_tmpdir_of_its_own() -> None:
    assert Path(tempfile.gettempdir()) == Path(os.environ["TMPDIR"]) != tempfolders.MACHINE_TMPDIR
