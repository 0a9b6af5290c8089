"""The runner of `make test` runs each test once, and hides no failure. A test may fork too."""

from __future__ import annotations

import gc
import os
import subprocess
import sys
import threading
import weakref
from pathlib import Path

import pytest

from componentbase.tracing.config import Config
from componentbase.tracing.sdk import Recorder
from tests.support.needs import ROOT

pytestmark = pytest.mark.medium

FILES = {
    "conftest.py": """
import os, pytest

@pytest.fixture(scope="session", autouse=True)
def _once_in_each_fork():
    with open("sessions", "a") as file:
        print(os.getpid(), file=file)
""",
    "test_a.py": """
import pytest

@pytest.mark.parametrize("number", range(5))
def test_passes(number): pass

def test_is_skipped(): pytest.skip("a reason")
""",
    "test_b.py": """
def test_fails():
    print("its own output")
    assert 1 == 2
""",
    "test_c.py": "def test_passes(): pass",
    "test_d.py": "import os\ndef test_dies(): os._exit(0)",
}


def run_in_forks(folder: Path, *options: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.support.forks", "--forks=2", *options]
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


def test_each_outcome_reaches_the_summary(tmp_path: Path) -> None:
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    done = run_in_forks(tmp_path)
    assert (done.returncode, done.stderr) == (1, "")
    assert "2 failed, 6 passed, 1 skipped" in done.stdout
    assert done.stdout.count("Captured stdout call") == done.stdout.count("\nits own output\n") == 1
    assert "FAILED test_d.py::test_dies" in done.stdout
    processes = (tmp_path / "sessions").read_text().split()
    assert len(processes) == len(set(processes)) <= 2


GROUPED = """
import os, warnings, pytest

@pytest.mark.parametrize("group", [pytest.param(name, marks=pytest.mark.fork_group(name)) for name in "xyz"])
def test_notes_its_process(tmp_path, group):
    (tmp_path / f"{group}-{os.getpid()}").touch()
    warnings.warn("it is getting late", DeprecationWarning)
"""


def test_groups_stay_together_and_files_and_warnings_are_kept(tmp_path: Path) -> None:
    for name in ("test_a.py", "test_b.py"):
        (tmp_path / name).write_text(GROUPED)
    done = run_in_forks(tmp_path, "--basetemp=base")
    assert "6 passed, 6 warnings" in done.stdout and "it is getting late" in done.stdout
    notes = {file.resolve() for file in tmp_path.glob("base/f?/*/?-*")}
    assert (len(notes), len({file.name for file in notes})) == (6, 3)


def test_a_forked_child_does_not_collect_the_garbage_of_its_parent() -> None:
    class Cycle:
        def __init__(self) -> None:
            self.itself = self

    gc.disable()
    try:
        garbage = weakref.ref(Cycle())
        if (pid := os.fork()) == 0:
            gc.collect()
            os._exit(1 if garbage() is None else 0)
    finally:
        gc.enable()
    assert os.waitpid(pid, 0)[1] == 0


def test_tracing_starts_no_thread_in_a_forked_child(monkeypatch: pytest.MonkeyPatch) -> None:
    recorder = Recorder("test", Config(endpoint="127.0.0.1:1"), "")
    started = []
    start = threading.Thread.start
    monkeypatch.setattr(threading.Thread, "start", lambda thread: (started.append(thread), start(thread)))
    try:
        if (pid := os.fork()) == 0:
            os._exit(len(started))
    finally:
        recorder.close(10)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
