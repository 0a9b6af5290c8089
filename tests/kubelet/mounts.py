"""Runs a test in a mount namespace of its own."""

from __future__ import annotations

import os
import subprocess
import sys
import traceback
from collections.abc import Callable

import pytest

from componentbase import linux
from tests.support.needs import require

RESTARTED = "HARDWAY_TEST_HAS_OWN_MOUNTS"


def in_own_mounts(work: Callable[[], None]) -> None:
    """Run `work` in a child with its own mount namespace. Its exceptions fail the test."""
    require("root" if os.getuid() == 0 else "user-namespaces")
    pid = os.fork()
    if pid == 0:
        try:
            linux.unshare(linux.CLONE_NEWNS | (linux.CLONE_NEWUSER if os.getuid() else 0))
            linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
            work()
            os._exit(0)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)
    assert os.waitpid(pid, 0)[1] == 0, "see what the child printed"


def in_own_mounts_without_fork(request: pytest.FixtureRequest, work: Callable[[], None]) -> None:
    """The same for work that uses gRPC, which can abort in a forked child. A new pytest runs the test."""
    if os.environ.get(RESTARTED):
        work()
        return
    require("root" if os.getuid() == 0 else "user-namespaces")
    unshare = ["unshare", "--mount", *(["--map-root-user"] if os.getuid() else [])]
    folder = request.getfixturevalue("tmp_path") / "again"
    again = [sys.executable, "-m", "pytest", "-q", f"--basetemp={folder}", request.node.nodeid]
    environment = os.environ | {RESTARTED: "1"}
    done = subprocess.run(
        [*unshare, *again], cwd=request.config.rootpath, env=environment, capture_output=True, text=True
    )
    assert done.returncode == 0 and "1 passed" in done.stdout, done.stdout + done.stderr
