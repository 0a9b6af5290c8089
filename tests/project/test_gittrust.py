"""Under sudo, tests can use git on the user's checkout, but not on that of a third user."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import gittrust
from tests.support.needs import ROOT

pytestmark = pytest.mark.needs("root", "git")
USER, STRANGER = 4321, 4322
USES_GIT = """
import os, subprocess

def test_uses_git(pytestconfig):
    assert "SUDO_UID" not in os.environ
    subprocess.run(["git", "-C", pytestconfig.rootpath, "log"], check=True)
"""


def git(*arguments: str | Path) -> bool:
    author = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    return subprocess.run(["git", *author, *arguments], cwd="/").returncode == 0


@pytest.fixture(params=["my checkout", "my worktree"])
def checkout(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for scope in ("SYSTEM", "GLOBAL"):  # the machine's settings may trust every folder
        monkeypatch.setenv(f"GIT_CONFIG_{scope}", os.devnull)
    main = tmp_path / "home/my checkout"
    assert git("init", "--quiet", main) and git("-C", main, "commit", "--allow-empty", "--message=first")
    assert git("-C", main, "worktree", "add", "--detach", "../my worktree")
    subprocess.run(["chown", "-R", str(USER), main.parent], check=True)
    return main.with_name(request.param)


@pytest.mark.parametrize(("sudoer", "works"), [(USER, True), (STRANGER, False)])
def test_git_accepts_only_the_checkout_of_the_sudoer(
    checkout: Path, tmp_path: Path, sudoer: int, works: bool
) -> None:
    with gittrust.trusting(checkout, sudoer):
        assert git("-C", checkout, "archive", f"--output={tmp_path}/archive", "HEAD") is works
        assert not works or git("clone", "--quiet", checkout, tmp_path / "clone")
    assert not git("-C", checkout, "log")


@pytest.mark.slow
@pytest.mark.parametrize("checkout", ["my checkout"], indirect=True)
def test_a_run_under_sudo_trusts_its_checkout(checkout: Path) -> None:
    (checkout / "test_a.py").write_text(USES_GIT)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.conftest"]
    variables = {"SUDO_UID": str(USER), "PYTHONPATH": str(ROOT)}
    subprocess.run(command, cwd=checkout, env=os.environ | variables, check=True)
