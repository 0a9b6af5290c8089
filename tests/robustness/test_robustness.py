"""A short round with etcdlite has no errors, and the deliberate bugs are found.

`make robustness` is the long form. Each run is a process of its own, since it leaves the machine's network.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.robustness import netns
from tests.robustness.broken import BROKEN
from tests.support.launcher import ROOT

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(600),
    pytest.mark.needs("root", *netns.TOOLS),
]


def run(folder: Path, store: str, seconds: float, *more: str) -> tuple[int, str]:
    """Run one round. Returns its exit status and its output."""
    length = [f"--minutes={seconds / 60}", f"--round-seconds={seconds}"]
    argv = ["-m", "tests.robustness", "--store", store, "--folder", str(folder), *length, *more]
    done = subprocess.run(
        [sys.executable, *argv], cwd=ROOT, capture_output=True, text=True, timeout=550, check=False
    )
    return done.returncode, done.stdout + done.stderr


@pytest.mark.ci
def test_etcdlite_keeps_its_promises_under_faults(tmp_path: Path) -> None:
    status, output = run(tmp_path, "etcdlite", 20, "--seed=1", "--gap=1")
    assert status == 0, output
    assert "0 violations" in output
    assert "faults: none" not in output


@pytest.mark.serial  # a bug shows in so short a round only if the clients get enough requests through
@pytest.mark.parametrize(
    ("store", "rule"), [("stale-reads", "stale read"), ("skipped-event", "watch: reliable")]
)
def test_a_member_with_a_bug_is_caught(tmp_path: Path, store: str, rule: str) -> None:
    status, output = run(tmp_path, store, 6, "--scenario=calm", "--seed=1", "--pace=0.005")
    assert status == 1, output
    assert f"\n{rule}: " in output
    (saved,) = tmp_path.rglob("history.json.gz")
    again = subprocess.run(
        [sys.executable, "-m", "tests.robustness", "--replay-history", str(saved)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert again.returncode == 1
    assert f"{rule}: " in again.stdout


def test_an_unknown_store_is_refused(tmp_path: Path) -> None:
    status, output = run(tmp_path, "no-such-store", 1)
    assert status == 2
    assert all(name in output for name in BROKEN)
