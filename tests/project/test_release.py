"""The files that a release and the forge rely on."""

from __future__ import annotations

import re
import subprocess
import tomllib

import pytest
from packaging.specifiers import SpecifierSet

import environment
from componentbase.version import VERSION
from tests.support.needs import ROOT


def test_the_changelog_has_this_version_first() -> None:
    assert re.findall(r"(?m)^## (\d\S+)", (ROOT / "CHANGELOG.md").read_text())[0] == VERSION


@pytest.mark.needs("make")
@pytest.mark.parametrize("target", ["test", "test-ci", "test-all"])
def test_a_dry_run_of_make_only_prints_its_tests(target: str) -> None:
    command = ["make", "--dry-run", target, "PYTEST=false"]
    printed = subprocess.check_output(command, cwd=ROOT, text=True, timeout=60)
    assert re.search("^false", printed, re.MULTILINE)


def test_the_package_and_the_workflows_name_the_python_of_the_checkout() -> None:
    required = SpecifierSet(
        tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"]
    )
    assert list(required.filter(f"3.{minor}" for minor in range(30))) == [environment.VERSION]
    assert f"python:{environment.VERSION}-" in (ROOT / ".github/workflows/run.yaml").read_text()


@pytest.mark.needs("actionlint")
def test_actionlint_accepts_the_workflows() -> None:
    done = subprocess.run(["actionlint"], cwd=ROOT, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout + done.stderr) == (0, "")
