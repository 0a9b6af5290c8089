"""The Makefile's rules for the environment, with a Python that only notes its calls."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from deploy import ROOT

pytestmark = [pytest.mark.medium, pytest.mark.needs("make")]
SOURCES = (
    "pyproject.toml",
    "requirements.lock",
    "requirements-test.lock",
    "hatch_build.py",
    "hardway/importhook.py",
    "componentbase/version.py",
    "proto/any.proto",
    "tests/programs/system.py",
    *(f"deploy/system/{name}.py" for name in ("packages", "debs", "pinned", "browserlibs")),
)
PYTHON = """\
[ $2 = create ] || exit 0
mkdir -p .venv/bin
echo "command = /usr/bin/python3 -m venv $PWD/.venv" > .venv/pyvenv.cfg
for name in python python3.14 pip hardway pytest ruff mypy lint-imports; do
    echo 'echo "$@" >> calls; exit ${CODE:-0}' > .venv/bin/$name
done
chmod +x .venv/bin/*
echo >> built
"""


def status(checkout: Path, code: int = 0) -> int:
    command = ["make", "status", "PYTHON=sh python", "AS_OWNER=", f"CODE={code}"]
    return subprocess.run(command, cwd=checkout, capture_output=True, check=False).returncode


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    checkout = tmp_path / "my checkout"
    for name in SOURCES:
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout / name).touch()
    for name in ("Makefile", "setup.mk", ".python-version"):
        shutil.copy(ROOT / name, checkout)
    (checkout / "python").write_text(PYTHON)
    return checkout


def test_an_environment_of_another_python_version_is_replaced(checkout: Path) -> None:
    assert status(checkout) == 0
    (checkout / ".venv/bin/python3.14").rename(old := checkout / ".venv/bin/python3.11")
    assert status(checkout) == status(checkout) == 0
    assert (checkout / "built").read_text() == "\n\n"
    assert not old.exists()


def test_an_environment_is_kept_if_it_cannot_be_replaced(checkout: Path) -> None:
    assert status(checkout) == 0
    (checkout / ".venv/bin/python3.14").rename(old := checkout / ".venv/bin/python3.11")
    (checkout / "python").write_text("exit 1")
    assert status(checkout) == 2
    assert old.exists()


def test_what_an_interrupted_download_has_left_is_removed(checkout: Path) -> None:
    (checkout / "python").write_text("[ $2 != create ] || { mkdir -p .venv/python/half; exit 130; }")
    assert status(checkout) == 2
    assert (checkout / ".venv/python/half").exists()
    (checkout / "python").write_text(PYTHON)
    assert status(checkout) == 0
    assert not (checkout / ".venv/python").exists()


def test_up_stops_before_the_libraries_if_the_machine_can_have_no_cluster(checkout: Path) -> None:
    command = ["make", "up", "PYTHON=sh python", "AS_OWNER=", "CODE=1"]
    assert subprocess.run(command, cwd=checkout, capture_output=True, check=False).returncode == 2
    assert (checkout / "calls").read_text() == "-B -m deploy.system.firstcheck\n"


@pytest.mark.parametrize(
    ("programs", "chosen"),
    [
        (["bin/python3.14"], "python3.14"),
        (["bin/python3.15"], "python3.15"),
        (["shims/python3", "bin/python3.11"], "python3.11"),
        (["another/.venv/bin/python3", "bin/python3.13"], "python3.13"),
        (["shims/python3"], ""),
    ],
)
def test_any_python_that_runs_can_start_the_set_up(
    checkout: Path, tmp_path: Path, programs: list[str], chosen: str
) -> None:
    (tools := tmp_path / "tools").mkdir()
    for name in ("cat", "sed", "ls", "id", "stat", "find"):
        (tools / name).symlink_to(shutil.which(name) or name)
    for file in (files := [tmp_path / name for name in programs]):
        file.parent.mkdir(parents=True)
        file.write_text("#!/bin/sh\n" + ("exit 127" if file.parent.name == "shims" else f"echo {file.name}"))
        file.chmod(0o755)
    path = os.pathsep.join(map(str, [*(file.parent for file in files), tools]))
    command = [
        shutil.which("make") or "make",
        "--eval=chosen: ; @echo $(PYTHON)",
        "chosen",
        "SYSTEM_PYTHON=/absent",
    ]
    done = subprocess.run(command, cwd=checkout, env={"PATH": path}, capture_output=True, text=True)
    assert done.stdout.strip() == chosen
    assert ("install the package python3" in done.stderr) == (not chosen)


@pytest.mark.parametrize("is_in_use", [True, False])
def test_clean_keeps_an_environment_from_which_a_cluster_runs(checkout: Path, is_in_use: bool) -> None:
    assert status(checkout) == 0
    (checkout / "python").write_text(f"[ $2 = unused ] && exit {int(is_in_use)}")
    done = subprocess.run(["make", "clean", "PYTHON=sh python"], cwd=checkout, capture_output=True)
    assert (checkout / ".venv").exists() == bool(done.returncode) == is_in_use


def test_a_renamed_checkout_gets_a_new_environment(checkout: Path, tmp_path: Path) -> None:
    assert [status(checkout, code) for code in (0, 3, 4, 1, 127)] == [0, 0, 0, 2, 2]
    assert (checkout / "built").read_text() == "\n"
    renamed = checkout.rename(tmp_path / "renamed")
    assert status(renamed) == status(renamed) == 0
    assert (renamed / "built").read_text() == "\n\n"


@pytest.mark.parametrize(
    ("targets", "installed"),
    [
        (["status"], ["requirements.lock"]),
        (["status", "verify"], ["requirements-test.lock", "requirements.lock"]),
        (["test"], ["requirements-test.lock", "requirements.lock"]),
        (["test", "verify"], ["requirements-test.lock", "requirements.lock"]),
        (["verify", "test"], ["requirements-test.lock", "requirements.lock"]),
    ],
)
def test_only_the_needed_libraries_are_installed_and_only_once(
    checkout: Path, targets: list[str], installed: list[str]
) -> None:
    for target in targets:
        command = ["make", target, "PYTHON=sh python", "AS_OWNER="]
        subprocess.run(command, cwd=checkout, capture_output=True, check=True)
    calls = (checkout / "calls").read_text()
    assert sorted(re.findall(r"-r (\S+\.lock)", calls)) == installed
    assert calls.count("tests.programs.system basic\n") == ("test" in targets)


@pytest.mark.parametrize(("target", "count"), [("up", 1), ("status", 0)])
def test_only_the_set_up_of_a_cluster_runs_apt_and_only_in_one_of_two_makes(
    checkout: Path, target: str, count: int
) -> None:
    command = ["make", target, "PYTHON=sh python", "AS_OWNER="]
    both = [subprocess.Popen(command, cwd=checkout) for _ in range(2)]
    assert [each.wait(60) for each in both] == [0, 0]
    assert (checkout / "calls").read_text().count("deploy.system.provide") == count
    assert (checkout / "built").read_text() == "\n"


def test_the_step_beside_pip_imports_no_library() -> None:
    assert subprocess.call([sys.executable, "-S", "-c", "import tests.programs.system"], cwd=ROOT) == 0


def test_pytest_uses_the_bytecode_of_the_set_up(tmp_path: Path) -> None:
    (tmp_path / "test_sample.py").write_text("def test_sum():\n    assert 1 + 1 == 3\n")
    subprocess.run([sys.executable, "-m", "tests.programs.bytecode", tmp_path], cwd=ROOT, check=True)
    (cache,) = tmp_path.glob("__pycache__/*")
    made = cache.stat()
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "--import-mode=importlib"]
    done = subprocess.run(command, cwd=tmp_path, env={}, capture_output=True, text=True)
    assert "E       assert (1 + 1) == 3" in done.stdout
    assert [file.stat().st_ino for file in cache.parent.iterdir()] == [made.st_ino]
