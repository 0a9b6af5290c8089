"""The examples of docs/testing.md and docs/devices.md work."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.hardway.conftest import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

BLOCK = re.compile(r"<!-- (?P<kind>file|run|fail): (?P<detail>.+?) -->\n```\w+\n(?P<text>.*?)```", re.DOTALL)
"""A file with its name, or a command that passes or fails with a text in its output."""


def test_the_page_leads_from_a_test_to_a_bug_and_its_correction(python: Path, tmp_path: Path) -> None:
    blocks = list(BLOCK.finditer((ROOT / "docs" / "testing.md").read_text()))
    assert len(blocks) == 10
    follow(blocks, python, tmp_path)


@pytest.mark.needs("kubectl")
def test_the_pod_of_the_page_on_devices_gets_the_large_gpu(python: Path, tmp_path: Path) -> None:
    blocks = list(BLOCK.finditer((ROOT / "docs" / "devices.md").read_text()))
    assert len(blocks) == 3
    follow(blocks, python, tmp_path)


def follow(blocks: list[re.Match[str]], python: Path, tmp_path: Path) -> None:
    """Save the files and run the commands, as a reader does."""
    # Its `pytest` is the one of the environment, which has the package installed.
    (tmp_path / "pytest").write_text(f'#!/bin/sh\nexec "{python}" -m pytest -p no:cacheprovider "$@"\n')
    (tmp_path / "pytest").chmod(0o755)
    environment = {
        **os.environ,
        "PATH": f"{tmp_path}:{python.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}",
    }
    for block in blocks:
        if block["kind"] == "file":
            (tmp_path / block["detail"]).parent.mkdir(exist_ok=True)
            (tmp_path / block["detail"]).write_text(block["text"])
            continue
        ran = subprocess.run(
            ["sh", "-ec", block["text"]],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=600,
        )
        assert ran.returncode == (block["kind"] == "fail"), ran.stdout + ran.stderr
        assert block["detail"] in ran.stdout
