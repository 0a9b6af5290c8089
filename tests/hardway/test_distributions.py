"""The wheel, the sdist and a git URL each install outside the checkout, and run a cluster.

pip resolves the dependencies as it does for a user, without our lock files.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from componentbase.version import VERSION
from tests.e2e.cluster import run, small_topology
from tests.hardway.chaos.application.samples import Sample, text_of
from tests.hardway.conftest import git_url

pytestmark = [pytest.mark.install, pytest.mark.timeout(1800), pytest.mark.needs("root", "git", "apt")]


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The argument of pip for each form, and their commit."""
    place = tmp_path_factory.mktemp("built")
    url, tree = git_url(place / "repository"), place / "tree"
    run(["git", "clone", str(place / "repository"), str(tree)])
    subprocess.run([sys.executable, "-m", "hatchling", "build"], cwd=tree, check=True, timeout=600)
    return {
        "wheel": str(tree / f"dist/hardway-{VERSION}-py3-none-any.whl"),
        "sdist": str(tree / f"dist/hardway-{VERSION}.tar.gz"),
        "git": url,
        "commit": run(["git", "-C", str(tree), "rev-parse", "HEAD"]).strip(),
    }


@pytest.mark.parametrize("form", ["wheel", "sdist", "git"])
def test_it_knows_its_commit_and_passes_the_smoke_test(
    built: dict[str, str], form: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    foreign = [folder for folder in os.get_exec_path() if not Path(folder).is_relative_to(sys.prefix)]
    monkeypatch.setenv("PATH", os.pathsep.join(foreign))
    monkeypatch.chdir("/")
    with tempfile.TemporaryDirectory(prefix="hardway-install-", dir="/var/tmp") as place:
        run([sys.executable, "-m", "venv", f"{place}/environment"])
        run([f"{place}/environment/bin/pip", "install", "--quiet", built[form]], timeout=900)
        hardway = [f"{place}/environment/bin/hardway"]
        versions = json.loads(run([*hardway, "version", "-o", "json"]))
        assert (versions["hardway"], versions["commit"]) == (VERSION, built["commit"])
        run([*hardway, "install-packages"], timeout=900)
        hardway += ["--topology", str(small_topology(Path(place), form)), "--state", f"{place}/state"]
        try:
            run([*hardway, "up"], timeout=600)
            print(run([*hardway, "smoke"], timeout=600))
        finally:
            run([*hardway, "clean"])


def simulate_as_nobody(place: str, line: str, stdin: str = "") -> str:
    done = subprocess.run(
        [f"{place}/environment/bin/hardway", "chaos", "run", "--simulate", *line.split()],
        input=stdin,
        user="nobody",
        group="nogroup",
        extra_groups=[],
        env={"PATH": "/nonexistent", "HOME": "/nonexistent", "TMPDIR": place},
        cwd="/",
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )
    print(done.stdout)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def test_the_wheel_simulates_for_an_ordinary_user_without_any_program(built: dict[str, str]) -> None:
    with tempfile.TemporaryDirectory(prefix="hardway-install-", dir="/var/tmp") as place:
        run([sys.executable, "-m", "venv", f"{place}/environment"])
        run([f"{place}/environment/bin/pip", "install", "--quiet", built["wheel"]], timeout=900)
        shutil.chown(place, "nobody")
        text = simulate_as_nobody(place, "maintenance -f -", text_of({"shop": Sample()}))
        assert "maintenance: passed." in text
        text = simulate_as_nobody(place, "leader-killed --seed 7")
        assert re.search(r"(?m)^history: [0-9a-f]{16}$", text)
        report = Path(text.rpartition("Report: ")[2].strip())
        assert "This run was simulated" in report.read_text()
