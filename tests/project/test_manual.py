"""`make docs` builds the manual. A broken link or anchor fails the build."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from deploy import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.minutes(2), pytest.mark.timeout(1200), pytest.mark.needs("make")]


def test_the_manual_builds(tmp_path: Path) -> None:
    # Other tests run from the environment, so make must not build it again.
    subprocess.run(["make", "--old-file=.venv/.ready", "docs", f"BUILD={tmp_path}"], cwd=ROOT, check=True)
    assert "Hardway" in (tmp_path / "site/index.html").read_text()
    assert (tmp_path / "site/docs/install.html").exists()
