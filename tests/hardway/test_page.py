"""The examples of docs/testing.md and docs/devices.md work."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path

import pytest

from tests.hardway import tutorial

pytestmark = [pytest.mark.slow, pytest.mark.minutes(3), pytest.mark.timeout(900)]


def test_the_page_leads_from_a_test_to_a_bug_and_its_correction(python: Path, tmp_path: Path) -> None:
    blocks = tutorial.blocks("testing.md")
    assert len(blocks) == 10
    follow(blocks, python, tmp_path)


@pytest.mark.needs("kubectl")
def test_the_pod_of_the_page_on_devices_gets_the_large_gpu(python: Path, tmp_path: Path) -> None:
    blocks = tutorial.blocks("devices.md")
    assert len(blocks) == 5
    follow(blocks, python, tmp_path)


def follow(blocks: list[re.Match[str]], python: Path, tmp_path: Path) -> None:
    # Its `pytest` is the one of the environment, which has the package installed.
    (tmp_path / "pytest").write_text(f'#!/bin/sh\nexec "{python}" -m pytest -p no:cacheprovider "$@"\n')
    (tmp_path / "pytest").chmod(0o755)
    path = f"{tmp_path}:{python.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    tutorial.follow(blocks, tmp_path, ["env", f"PATH={path}"])
