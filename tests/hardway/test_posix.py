"""The test API and the simulation run without Linux's extras. Other commands say that they need Linux."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

RUN_A_POD = """
import contextlib
from hardway.testing import start
with contextlib.closing(start("nodes", nodes=1)) as cluster:
    namespace = cluster.namespace()
    spec = {"containers": [{"name": "web", "image": "nginx"}]}
    pod = namespace.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
    namespace.wait_for(pod, lambda pod: pod["status"]["phase"] == "Running", seconds=120)
    cluster.put_forward(60)
    namespace.delete(pod)
    namespace.wait_gone(pod, seconds=120)
    print("gone")
"""
ORPHAN = """
import os, signal, time
from componentbase import portable
reading, writing = os.pipe()
child = os.fork()
if child == 0:
    portable.die_with_parent()
    os.write(writing, b"ready")
    time.sleep(30)
    print("the child has survived")
else:
    os.read(reading, 5)
    while portable.is_busy(child):
        pass
    print(portable.is_busy(os.getpid()))  # `ps` is a child too, and it runs
"""


@pytest.fixture(scope="module")
def posix_python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An interpreter with our libraries. The daemons that it starts lack the extras too."""
    folder = tmp_path_factory.mktemp("posix") / "My Projects/größe"
    venv.create(folder, symlinks=True)
    site = Path(sysconfig.get_path("purelib", vars={"base": str(folder)}))
    shutil.copy(Path(__file__).with_name("withoutlinux.py"), site)
    libraries = sysconfig.get_path("purelib")
    (site / "posix.pth").write_text(f"import withoutlinux, site; site.addsitedir({libraries!a})\n")
    return folder / "bin/python"


def run(python: Path | str, *arguments: str, exit_code: int = 0) -> str:
    done = subprocess.run([python, *arguments], capture_output=True, text=True, timeout=500)
    assert done.returncode == exit_code, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_a_command_that_needs_linux_says_so(posix_python: Path) -> None:
    (line,) = run(posix_python, "-m", "hardway", "list", exit_code=1).splitlines()
    assert line.startswith("hardway: list: needs Linux")


@pytest.mark.needs("ps")
def test_a_child_is_watched_and_dies_with_its_parent(posix_python: Path) -> None:
    assert run(posix_python, "-c", ORPHAN) == "True\n"


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_test_api_runs_a_pod(posix_python: Path) -> None:
    assert run(posix_python, "-c", RUN_A_POD) == "gone\n"


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_seed_has_the_same_history_as_on_linux(posix_python: Path) -> None:
    command = ("-m", "hardway", "chaos", "run", "generated", "--simulate", "--seed=1", "--length=10s")
    outputs = [run(python, *command) for python in (posix_python, sys.executable)]
    without_extras, on_linux = (re.findall(r"history: (.*)", output) for output in outputs)
    assert without_extras == on_linux != []
