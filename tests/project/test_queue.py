"""The queue of `make test-all`: its order, its lanes, and how it resumes."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import seeds

pytestmark = pytest.mark.medium
CONFTEST = """
import os, pathlib, signal, time, pytest

def note(text):
    with open("log", "a") as file:
        print(text, file=file)

@pytest.fixture(scope="session", autouse=True)
def _session():
    note("+")
    yield
    note("-")

@pytest.fixture(autouse=True)
def _each(request):
    note(request.path.stem.removeprefix("test_"))

@pytest.fixture
def wait_for():
    def wait(name):
        deadline = time.monotonic() + 60
        while name not in pathlib.Path("log").read_text().split():
            assert time.monotonic() < deadline
            time.sleep(0.01)
    return wait

@pytest.fixture
def interrupt():
    if not os.path.exists("interrupted"):
        open("interrupted", "w").close()
        os.killpg(0, signal.SIGINT)
        time.sleep(60)
"""


def write(folder: Path, name: str, *marks: str, fixture: str = "", body: str = "pass") -> None:
    lines = ["import pytest", *(f"@pytest.mark.{mark}" for mark in marks), f"def test({fixture}): {body}"]
    (folder / f"test_{name}.py").write_text("\n".join(lines))


def run(folder: Path, *options: str, seed: str = "1") -> tuple[int, str, list[str]]:
    """Returns the exit code, the output, and the log: + and - for a fork's fixtures, and the tests' files."""
    (folder / "conftest.py").write_text(CONFTEST)
    (log := folder / "log").write_text("")
    plugins = ["-p", "tests.support.parts", "-p", "tests.support.forks"]
    variables = {"PYTHONPATH": str(seeds.ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "HARDWAY_SEED": seed}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-ra", *plugins, *options],
        cwd=folder,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        start_new_session=True,
    )
    return done.returncode, done.stdout + done.stderr, log.read_text().split()


def test_the_longest_units_start_first(tmp_path: Path) -> None:
    write(tmp_path, "a")
    write(tmp_path, "b", "minutes(2)")
    write(tmp_path, "c", "slow")
    for name in "de":
        write(tmp_path, name, "minutes(1.5)", "fork_group('both')")
    assert run(tmp_path, "--forks=1")[2] == list("+debca-")


def test_each_cluster_has_a_fork_of_its_own_and_serial_tests_run_last(tmp_path: Path) -> None:
    write(tmp_path, "a", "serial", "minutes(9)")
    write(tmp_path, "b", "cluster")
    write(tmp_path, "c", "cluster")
    assert run(tmp_path, "--forks=2", "--clusters=1")[2] == list("+b-+c-+a-")


def test_clusters_run_beside_each_other_and_beside_the_tests_that_compute(tmp_path: Path) -> None:
    write(tmp_path, "a", "cluster", fixture="wait_for", body="wait_for('b'); wait_for('c')")
    write(tmp_path, "b", "cluster", fixture="wait_for", body="wait_for('a')")
    write(tmp_path, "c", fixture="wait_for", body="wait_for('a')")
    write(tmp_path, "d", "serial")
    code, output, log = run(tmp_path, "--forks=1", "--clusters=2")
    assert (code, log[-3:]) == (0, list("+d-")), output


def test_a_cluster_that_gives_up_ends_only_its_own_unit(tmp_path: Path) -> None:
    give_up = "request.session.shouldfail = 'no cluster'; assert False"
    write(tmp_path, "a", "cluster", "fork_group('one')", fixture="request", body=give_up)
    write(tmp_path, "b", "cluster", "fork_group('one')")
    write(tmp_path, "c", "cluster")
    code, output, log = run(tmp_path, "--forks=1")
    assert (code, "".join(log)) == (1, "+a-+c-") and "no cluster" in output


@pytest.mark.needs("git")
@pytest.mark.parametrize("change", ["nothing", "seed", "source"])
def test_an_interrupted_run_resumes_with_its_results(tmp_path: Path, change: str) -> None:
    write(tmp_path, "a", "cluster", body="assert 'one' == 'other'")
    write(tmp_path, "b", "cluster", body="pytest.skip('a reason')")
    write(tmp_path, "c", "cluster")
    write(tmp_path, "z", "cluster", fixture="interrupt")
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    (tmp_path / ".gitignore").write_text("log\ninterrupted\n__pycache__\n")
    code, output, log = run(tmp_path, "--forks=1", "--resume")
    assert (code, log[-1]) == (pytest.ExitCode.INTERRUPTED, "-"), output

    if change == "source":
        (tmp_path / "helper.py").touch()
    code, output, log = run(tmp_path, "--forks=1", "--resume", seed="2" if change == "seed" else "1")
    assert "".join(log) == ("+z-" if change == "nothing" else "+a-+b-+c-+z-")
    assert code == 1 and "1 failed, 2 passed, 1 skipped" in output
    assert "assert 'one' == 'other'" in output and "a reason" in output
    assert list(tmp_path.glob(".pytest_cache/d/journals/*")) == []


def test_a_sample_follows_the_seed_and_is_whole_in_a_long_run(monkeypatch: pytest.MonkeyPatch) -> None:
    def sample(seed: int, *, is_long: bool = False) -> list[int]:
        monkeypatch.setattr(seeds, "seed", lambda: seed)
        monkeypatch.setattr(seeds, "IS_LONG", is_long)
        return seeds.sample(range(100), 5)

    assert sample(1) == sorted(set(sample(1))) != sample(2)
    assert len(sample(1)) == 5 and sample(1, is_long=True) == list(range(100))
