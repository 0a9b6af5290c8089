"""A run that passes prints a few lines, and a run that fails prints its cause once."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support import progress
from tests.support.needs import ROOT

PASSING = "import pytest\n@pytest.mark.parametrize('n', range(300))\ndef test_passes(n): pass\n"
FAILING = "def test_fails():\n    print('its own output')\n    assert 1 == 2\n"
BREAKS_THE_START = """
from pathlib import Path
import deploy.topology, yaml

document = yaml.safe_load((deploy.topology.TOPOLOGIES / "lab.yaml").read_text())
deploy.topology.TOPOLOGIES = Path(__file__).parent
Path(__file__).with_name("lab.yaml").write_text(yaml.safe_dump(document | {"runtime": "no-such-runtime"}))
"""


def python(*arguments: str, cwd: Path = ROOT, path: Path = ROOT) -> tuple[int, str]:
    environment = os.environ | {"PYTHONPATH": str(path)}
    merged = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run([sys.executable, *arguments], cwd=cwd, env=environment, text=True, **merged)
    return done.returncode, done.stdout


@pytest.mark.parametrize(("seconds_each", "lines"), [(0.001, 0), (0.1, 2), (10, progress.STEPS - 1)])
def test_the_lines_of_progress_are_few_however_long_a_run_takes(
    capsys: pytest.CaptureFixture[str], seconds_each: float, lines: int
) -> None:
    now = 0.0
    plugin = progress.Progress("part", lambda: now)
    plugin.pytest_collection_finish(SimpleNamespace(items=range(1000)))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(progress.forks, "worker_name", lambda: "")
        for _ in range(1000):
            now += seconds_each
            plugin.pytest_runtest_logreport(SimpleNamespace(failed=False, when="teardown"))
    first, *others = capsys.readouterr().err.splitlines()
    assert first == "   0.00 s  part: running 1000 tests"
    assert len(others) == lines and all(line.endswith(" of 1000 tests") for line in others)


@pytest.mark.slow
@pytest.mark.parametrize("forks", ["--forks=0", "--forks=2"])
def test_progress_replaces_the_dots_but_not_the_report(tmp_path: Path, forks: str) -> None:
    command = ["-m", "pytest", "-q", "-p", "tests.conftest", "--progress=part", forks]
    (tmp_path / "test_a.py").write_text(PASSING)
    code, output = python(*command, cwd=tmp_path)
    assert code == 0 and ".." not in output and "\x1b" not in output
    assert "part: running 300 tests" in output and output.splitlines()[-1].startswith("300 passed in ")
    (tmp_path / "test_b.py").write_text(FAILING)
    code, output = python(*command, cwd=tmp_path)
    assert code == 1 and output.count("part: test_b.py::test_fails failed") == 1
    assert "\nits own output\n" in output and "FAILED test_b.py::test_fails - assert 1 == 2" in output


@pytest.mark.parametrize("status", [0, 3])
def test_a_static_check_shows_its_output_only_if_it_fails(status: int) -> None:
    code, output = python("-m", "tests.support.check", "lint", "sh", "-c", f"echo a finding; exit {status}")
    if status:
        assert (code, output) == (1, "a finding\nThis check failed: lint\n")
    else:
        assert code == 0 and output.endswith(" s  verify: lint\n") and output.count("\n") == 1


@pytest.mark.slow
@pytest.mark.needs("root", "kubectl", "containerd")
@pytest.mark.parametrize("forks", ["--forks=0", "--forks=1"])
def test_a_shared_cluster_that_cannot_start_ends_the_run(tmp_path: Path, forks: str) -> None:
    (tmp_path / "broken.py").write_text(BREAKS_THE_START)
    files = [f"tests/e2e/test_{name}.py" for name in ("etcd_leader", "etcdctl", "smoke")]
    options = ["-q", "-p", "broken", "-m", "core", f"--basetemp={tmp_path}/base", forks]
    code, output = python("-m", "pytest", *options, *files, path=tmp_path)
    assert code == 1 and " 1 error in " in output.splitlines()[-1], output
    assert "no-such-runtime" in output and "the shared cluster did not start" in output
    assert output.count("\n") < 25, output
