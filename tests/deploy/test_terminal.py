"""A step of set-up shows the output of its command only if that fails."""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import subprocess
import sys

from deploy import ROOT


def step(script: str) -> subprocess.CompletedProcess[str]:
    """Run a step as the first `make` does: with -S, no library is installed."""
    command = [sys.executable, "-S", "-m", "deploy.system.terminal", "libraries", "sh", "-c", script]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)


def test_success_is_one_line_and_the_warnings() -> None:
    done = step("echo noise; echo more >&2; echo warning: slow >&2")
    assert re.fullmatch(r" +[\d.]+ s  libraries\n", done.stdout)
    assert (done.returncode, done.stderr) == (0, "warning: slow\n")


def test_a_failure_shows_all_output() -> None:
    done = step("echo noise; echo cause >&2; exit 3")
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr == "noise\ncause\nsetup failed at step: libraries\n"


def test_a_second_step_leaves_the_changing_line_to_the_first() -> None:
    command = [sys.executable, "-S", "-c", "from deploy.system import terminal; assert terminal._take_line()"]
    with contextlib.ExitStack() as stack:
        _, screen = (stack.enter_context(os.fdopen(end, "wb")) for end in os.openpty())
        assert subprocess.call(command, cwd=ROOT, stdout=screen) == 0
        fcntl.lockf(screen, fcntl.LOCK_EX)
        assert subprocess.call(command, cwd=ROOT, stdout=screen) == 1
