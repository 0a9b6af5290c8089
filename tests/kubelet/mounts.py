"""Runs a test in a mount namespace of its own."""

from __future__ import annotations

import os
import traceback
from collections.abc import Callable

from componentbase import linux
from tests.support.needs import require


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
