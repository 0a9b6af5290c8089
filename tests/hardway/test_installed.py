"""The package that pip builds from a git URL is the whole product, and needs no checkout."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300), pytest.mark.needs("git")]


def test_it_has_the_labs_and_keeps_clusters_outside_its_environment(python: Path, tmp_path: Path) -> None:
    def hardway(*arguments: str) -> str:
        environment = {"HOME": str(tmp_path), "PATH": "/usr/bin:/bin", "HARDWAY_OUTSIDE": "none"}
        command = [python.with_name("hardway"), *arguments]
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True).stdout

    texts = [Path(line.split()[-1]) for line in hardway("lab", "list").splitlines()]
    assert len(texts) > 20
    assert all(each.is_file() and each.is_relative_to(python.parents[1]) for each in texts)
    assert hardway("kubeconfig") == f"{tmp_path}/.local/state/hardway/lab/pki/admin.kubeconfig\n"


def test_an_exercise_is_made_and_graded_from_the_package(python: Path, tmp_path: Path) -> None:
    script = f"""
        {python.with_name("hardway")} lab filter
        . ~/hardway-exercises/activate
        echo 'def unfinished(:' >> apimachinery/tolerations.py
        hardway lab check filter
        git checkout --quiet -- .
        hardway lab check filter
        git checkout --quiet original -- .
        hardway lab check filter
    """
    environment = {"HOME": str(tmp_path), "PATH": "/usr/bin:/bin"}
    result = subprocess.run(
        ["sh", "-c", script], cwd=tmp_path, env=environment, capture_output=True, text=True
    )
    assert "Your code cannot be imported" in result.stdout, result.stderr
    assert "Not written yet: tolerates" in result.stdout, result.stderr
    assert result.stdout.endswith("simulation: passed\n"), result.stdout + result.stderr
