"""A user's modules win over ours, and ours still work: in the checkout's environment, and from the wheel."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.fixture(
    params=[
        "checkout",
        pytest.param("wheel", marks=[pytest.mark.slow, pytest.mark.timeout(300), pytest.mark.needs("git")]),
    ]
)
def interpreter(request: pytest.FixtureRequest) -> str:
    return sys.executable if request.param == "checkout" else str(request.getfixturevalue("python"))


def run_in_project(interpreter: str, project: Path, files: list[str], *arguments: str) -> str:
    for name in files:
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text("print('the user has', __name__)\n")
    done = subprocess.run([interpreter, *arguments], cwd=project, env={}, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("files", "module"),
    [
        (["controllers/greeting.py"], "controllers.greeting"),
        (["controllers/__init__.py", "controllers/greeting.py"], "controllers.greeting"),
        (["controllers/pods.py"], "controllers.pods"),  # we have this module too
        (["controllers/job/plan.py"], "controllers.job.plan"),  # ours is a package
        (["controllers/pods/web.py"], "controllers.pods.web"),  # ours is a file
        (["scheduler.py"], "scheduler"),
    ],
)
def test_the_users_module_is_imported(
    interpreter: str, tmp_path: Path, files: list[str], module: str
) -> None:
    assert f"the user has {module}\n" in run_in_project(
        interpreter, tmp_path, files, "-c", f"import {module}"
    )


def test_it_wins_from_the_end_of_the_search_path(interpreter: str, tmp_path: Path) -> None:
    program = "import sys; sys.path.append('src'); import deploy.build"
    assert "deploy.build" in run_in_project(interpreter, tmp_path, ["src/deploy/build.py"], "-c", program)


def test_ours_are_found_beside_scripts_and_data(interpreter: str, tmp_path: Path) -> None:
    files = ["deploy/build.py", "deploy/topology/lab.yaml", "pki/ca/ca.crt"]
    program = "from deploy.topology import load; from pki.ca import Authority; import deploy.build"
    assert run_in_project(interpreter, tmp_path, files, "-c", program) == "the user has deploy.build\n"


@pytest.mark.slow
@pytest.mark.parametrize("daemon", ["etcdlite", "controllers"])
def test_our_daemons_run_our_code(interpreter: str, tmp_path: Path, daemon: str) -> None:
    files = ["controllers/app.py", "etcdlite/member/db", "pki/kubeconfig.py"]
    output = run_in_project(interpreter, tmp_path, files, "-m", daemon, "--help")
    assert "Usage:" in output
    assert "the user has" not in output


def test_a_later_copy_of_hardway_does_not_win(interpreter: str, tmp_path: Path) -> None:
    files = ["copy/componentbase/version.py", "copy/deploy/__init__.py"]
    program = "import sys; sys.path.append('copy'); import deploy"
    assert run_in_project(interpreter, tmp_path, files, "-c", program) == ""


@pytest.mark.slow
def test_pytest_does_not_warn_of_the_hook(interpreter: str, tmp_path: Path) -> None:
    (tmp_path / "test_a.py").write_text("def test_a(): pass\n")
    assert "1 passed in" in run_in_project(interpreter, tmp_path, [], "-m", "pytest", "-q", "-Werror")
